//! Moves leaders away from a node whose disk is slow, or that has a broken link to another member.
//!
//! Raft notices neither fault, because heartbeats need no disk and reach a majority. So each node grades its own disk
//! and its own links, and announces the grades. A leader with a failed grade transfers its group to a member whose
//! grades are both sound. Any transfer is safe, so these rules are only about progress:
//!
//! * `FIT-1` leaders do not circle: once disks and links stop changing, the transfers come to an end;
//! * `FIT-2` disks that become slow together move no leader, because a disk is suspect before it fails;
//! * `FIT-3` a leader does not stay on a failed node while a sound member could be elected;
//! * `FIT-4` a grade that has failed becomes sound only after a probation without any slow sample.
//!
//! Source: the slow score of `TiKV`.

use crate::ids::ReplicaId;
use crate::quorum::Quorum;

/// What a node has measured during one tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Sample {
    /// Nothing is wrong.
    Quick,
    /// Too slow for a successor, and not slow enough for a transfer.
    Middling,
    /// Slow or broken.
    Slow,
}

/// The state of a disk, or of a node's links. The numbers are the wire form.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Grade {
    /// The node may take over.
    #[default]
    Sound = 0,
    /// The node keeps its leaders, and gets no further one.
    Suspect = 1,
    /// The node gives up its leaders.
    Failed = 2,
}

/// How quickly a grade changes, in ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Grading {
    /// By how many the slow samples must outnumber the quick ones. An announcement must arrive sooner.
    pub strikes: u8,
    /// How many quick samples end a failure.
    pub probation: u8,
}

/// Turns samples into a grade.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Gauge {
    grade: Grade,
    strikes: u8,
    /// The quick samples that a failed grade still needs.
    probation: u8,
}

impl Gauge {
    /// Takes the sample of one tick.
    pub fn tick(&mut self, sample: Sample, grading: Grading) {
        match sample {
            Sample::Quick => {
                self.strikes = self.strikes.saturating_sub(1);
                self.probation = self.probation.saturating_sub(1);
            }
            Sample::Middling => {}
            Sample::Slow => self.strikes = (self.strikes + 1).min(grading.strikes),
        }
        if sample == Sample::Slow && (self.strikes == grading.strikes || self.probation > 0) {
            self.probation = grading.probation;
        }
        self.grade = match (self.probation, self.strikes, sample) {
            (1.., ..) => Grade::Failed,
            (0, 0, Sample::Quick) => Grade::Sound,
            (0, ..) => Grade::Suspect,
        };
    }

    /// The present grade.
    #[must_use]
    pub const fn grade(self) -> Grade {
        self.grade
    }
}

/// What a node announces.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Fitness {
    /// The grade of its disk.
    pub disk: Grade,
    /// The grade of its links to the other nodes that run.
    pub links: Grade,
}

impl Fitness {
    /// Whether the node may be given a leader, by a transfer for any reason that can wait.
    #[must_use]
    pub fn may_take_over(self) -> bool {
        self.disk == Grade::Sound && self.links == Grade::Sound
    }
}

/// Another voter of a group, as its leader sees it.
#[derive(Clone, Copy, Debug)]
pub struct Voter {
    /// Its slot.
    pub slot: ReplicaId,
    /// What its node has announced, unless that node is out of reach.
    pub fitness: Option<Fitness>,
    /// Whether it is a storage replica that has every committed entry.
    pub is_current: bool,
    /// Whether the link between it and the leader is broken.
    pub is_cut_off: bool,
}

/// Returns the voter to which a leader should transfer its group, if it should. Earlier voters are preferred.
#[must_use]
pub fn successor(own: Fitness, others: &[Voter]) -> Option<ReplicaId> {
    let is_cut_off = own.links == Grade::Failed && others.iter().any(|it| it.is_cut_off);
    if own.disk != Grade::Failed && !is_cut_off {
        return None;
    }
    // If no quorum can do without a failed disk, no leader could commit sooner.
    let voters = others.iter().filter_map(|it| it.fitness).chain([own]);
    let sound = voters.filter(|it| it.disk != Grade::Failed).count();
    if !Quorum::both_are_met_by_count(sound, others.len() + 1) {
        return None;
    }
    let is_fit = |it: &&Voter| it.fitness.is_some_and(Fitness::may_take_over);
    others.iter().filter(is_fit).find(|it| it.is_current).map(|it| it.slot)
}
