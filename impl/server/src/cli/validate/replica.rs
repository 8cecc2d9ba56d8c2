//! One replica in one process. This module rebuilds the replica's disk as the models define it, by
//! applying its durable writes in order, and checks the replica's events against that disk.

use super::group::{Joined, holds};
use super::report::{Check, Report, entry};
use ringleader_core::group::{Durable, Group, Message, Write, invariant};
use ringleader_core::ids::{IoNumber, LogEnd, LogIndex, ReplicaId, Term};
use ringleader_core::machine::Machine;
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_protocols::host::PeerId;
use ringleader_wire::full_recording::{Digest, State};
use std::collections::{BTreeMap, VecDeque};

type Disk = Durable<Digest>;

pub(super) struct Replica {
    pub(super) peer_id: PeerId,
    /// The disk that results from the writes that were reported as durable.
    disk: Disk,
    /// The writes that have not been reported as durable yet, oldest first.
    pending: VecDeque<(IoNumber, Write<Digest>)>,
    /// The disk that results from all writes, including the pending ones.
    written: Disk,
    /// The replica's state after the last turn.
    state: Option<State>,
    commit: LogIndex,
    /// The term and index of the latest acknowledgement that the replica has sent.
    promised: (Term, LogIndex),
    /// The latest acknowledgement received from each peer and, in `votes`, the term of the latest
    /// vote.
    acknowledgements: BTreeMap<ReplicaId, (Term, LogIndex)>,
    votes: BTreeMap<ReplicaId, Term>,
    pub(super) is_removed: bool,
}

impl Replica {
    pub(super) fn start(
        peer_id: PeerId,
        disk: Disk,
        joined: &mut Joined,
        report: &mut Report,
    ) -> Self {
        let (log, commit) = (&disk.log, disk.log.released());
        let previous = LogEnd { term: log.term_at(commit).unwrap_or_default(), index: commit };
        joined.append(previous, &log.entries_after(commit, u64::MAX), report);
        // The term of the commit is unknown: the replica may have applied an entry during a term
        // that the crash erased from its disk.
        joined.commit(None, log, (LogIndex::ZERO, commit), report);
        Self {
            peer_id,
            written: disk.clone(),
            disk,
            pending: VecDeque::new(),
            state: None,
            commit,
            promised: Default::default(),
            acknowledgements: BTreeMap::new(),
            votes: BTreeMap::new(),
            is_removed: false,
        }
    }

    /// Checks the disk that the next process has recovered. It must consist of the durable writes
    /// and some prefix of the pending writes.
    pub(super) fn restart(mut self, recovered: &Disk, report: &mut Report) {
        let reported = describe(&self.disk);
        let mut is_prefix = is_same(&self.disk, recovered);
        for (_, write) in &self.pending {
            Group::fold(&mut self.disk, write);
            is_prefix |= is_same(&self.disk, recovered);
        }
        let progress = |it: &Disk| (it.term, it.log.end(), it.vote.is_some());
        if !is_prefix && progress(recovered) > progress(&self.written) {
            let gap =
                format!("at {}, a replica recovers writes that were not recorded", report.place);
            report.gap.get_or_insert(gap);
            return;
        }
        report.check(Check::Restart, is_prefix, || match describe(recovered) {
            found if found == reported => format!("it recovers {found}, but other entries"),
            found => format!("it recovers {found}, but {reported} were reported as durable"),
        });
    }

    /// Records a write. Returns `false` if the write does not fit the log, in which case the log's
    /// contents are unknown from then on.
    pub(super) fn log(
        &mut self,
        (io, write): (IoNumber, Write<Digest>),
        joined: &mut Joined,
        report: &mut Report,
    ) -> bool {
        let fits = follows(&self.written, &write);
        report.check(Check::Written, fits, || {
            format!("a record does not follow from {}", describe(&self.written))
        });
        if !fits {
            return false;
        }
        if let Write::Append { after, entries } = &write {
            let Disk { term, log, .. } = &self.written;
            if *after < log.last() {
                let is_free = *after >= self.commit && (*term, *after) >= self.promised;
                report.check(Check::Majority, is_free, || {
                    format!(
                        "it truncates entry {}, which it has committed or acknowledged",
                        after.0 + 1
                    )
                });
            }
            let previous = LogEnd { term: log.term_at(*after).unwrap_or_default(), index: *after };
            joined.append(previous, entries, report);
        }
        Group::fold(&mut self.written, &write);
        self.pending.push_back((io, write));
        true
    }

    pub(super) fn sync(&mut self, upto: IoNumber) {
        while let Some((_, write)) = self.pending.pop_front_if(|(io, _)| *io <= upto) {
            Group::fold(&mut self.disk, &write);
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the other messages promise nothing")]
    pub(super) fn send(
        &mut self,
        (to, message): (ReplicaId, &Message<Digest>),
        joined: &mut Joined,
        report: &mut Report,
    ) {
        match *message {
            Message::Vote { term } => joined.vote(self.peer_id, term, to, report),
            Message::RequestVote { term, .. } => {
                joined.vote(self.peer_id, term, self.peer_id.slot, report);
            }
            Message::Appended { term, matched } => {
                self.promised = self.promised.max((term, matched));
            }
            Message::RequestPreVote { .. } | Message::NewerTerm { .. } => {}
            _ => return,
        }
        report.check(
            Check::Promise,
            invariant::promise_is_durable(&self.disk, to, message),
            || {
                let (message, disk) = (name_of(message), describe(&self.disk));
                format!("it sends replica {} {message}, while its disk holds {disk}", to.0)
            },
        );
    }

    pub(super) fn receive(&mut self, from: ReplicaId, message: &Message<Digest>) {
        if let Message::Appended { term, matched } = *message {
            let latest = self.acknowledgements.entry(from).or_default();
            *latest = (term, matched).max(*latest);
        } else if let Message::Vote { term } = *message {
            let latest = self.votes.entry(from).or_default();
            *latest = term.max(*latest);
        }
    }

    pub(super) fn reach(&mut self, state: State, joined: &mut Joined, report: &mut Report) {
        let State { term, vote, end, commit, applied, .. } = state;
        let (before, Disk { log, .. }) = (self.state.replace(state), &self.written);
        let is_written = (term, vote, end) == (self.written.term, self.written.vote, log.end());
        report.check(Check::Written, is_written, || {
            let (memory, records) = (words(term, vote, end), describe(&self.written));
            format!("it has {memory}, but its records hold {records}")
        });
        if before.is_none_or(|it| it.applied != applied) && applied > LogIndex::ZERO {
            let is_durable = match log.term_at(applied) {
                Some(term) => holds(&self.disk.log, LogEnd { term, index: applied }),
                None => applied <= self.disk.log.last(),
            };
            report.check(Check::Apply, is_durable && applied <= commit, || {
                let (applied, commit, disk) = (applied.0, commit.0, describe(&self.disk));
                format!("it applies entry {applied} at commit index {commit}, while its disk holds {disk}")
            });
        }
        // Accept a quorum of the configuration before or after the turn. A turn may span one
        // configuration change but not two, because the first must be committed before the second
        // starts.
        let configurations = [state.voters, before.map_or(state.voters, |it| it.voters)];
        let has_led = before.is_some_and(|it| it.is_leader && it.term == term);
        if state.is_leader && !has_led {
            let is_elected = configurations.iter().any(|voters| self.is_elected(term, *voters));
            report.check(Check::Election, is_elected, || {
                format!("it leads term {} without the durable votes of a majority", term.0)
            });
            joined.lead(term, log, report);
        }
        if commit > self.commit {
            if has_led {
                let id = LogEnd { term, index: commit };
                let is_safe = configurations.iter().any(|voters| self.may_commit(id, *voters));
                report.check(Check::Majority, is_safe, || {
                    format!(
                        "it commits index {} before a majority holds {} durably",
                        commit.0,
                        entry(id)
                    )
                });
            }
            joined.commit(Some(term), log, (self.commit.next(), commit), report);
            self.commit = commit;
        }
    }

    /// Returns whether a quorum of `voters` has durably voted for this replica in `term`.
    ///
    /// A vote or an acknowledgement received from a peer counts as durable, because the peer's own
    /// recording is checked for that.
    fn is_elected(&self, term: Term, voters: ReplicaSet) -> bool {
        let own = self.peer_id.slot;
        is_quorum(Quorum::Election, voters, |voter| {
            if voter == own {
                (self.disk.term, self.disk.vote) == (term, Some(own))
            } else {
                self.votes.get(&voter) == Some(&term)
            }
        })
    }

    /// Returns whether this leader may commit the entry `id`: a quorum of `voters` must hold it
    /// durably. As in Raft, copies count only for an entry of the leader's own term.
    fn may_commit(&self, id: LogEnd, voters: ReplicaSet) -> bool {
        let covers = |&(term, matched): &(Term, LogIndex)| term == id.term && matched >= id.index;
        holds(&self.written.log, id)
            && is_quorum(Quorum::Commit, voters, |voter| {
                if voter == self.peer_id.slot {
                    holds(&self.disk.log, id)
                } else {
                    self.acknowledgements.get(&voter).is_some_and(covers)
                }
            })
    }
}

/// Returns whether the voters that agree form this quorum. Only the quorum's size is taken from the
/// code under test.
fn is_quorum(quorum: Quorum, voters: ReplicaSet, agrees: impl Fn(ReplicaId) -> bool) -> bool {
    let agreeing = voters.iter().filter(|voter| agrees(*voter)).count();
    quorum.is_met_by_count(agreeing, voters.iter().count())
}

/// Returns whether a write is valid for the current contents of a disk.
fn follows(disk: &Disk, write: &Write<Digest>) -> bool {
    let log = &disk.log;
    match write {
        Write::Ballot { .. } => true,
        Write::Append { after, entries } => log.term_at(*after).is_some_and(|before| {
            let terms = std::iter::once(before).chain(entries.iter().map(|entry| entry.term));
            *after >= log.released() && terms.is_sorted()
        }),
        Write::Trim { upto } => log.term_at(*upto).is_some(),
        Write::Install { mark } => mark.is_well_formed(disk.term),
    }
}

/// Returns whether two disks agree. Entries and payloads are compared only where both logs have
/// them, because a recovered log lacks the payloads of applied entries.
fn is_same(expected: &Disk, found: &Disk) -> bool {
    let summary = |it: &Disk| {
        // Ignore a configuration at index 0. A copied log stores the initial configuration there
        // explicitly.
        let members = it.log.members().filter(|(at, _)| *at > LogIndex::ZERO);
        (it.term, it.vote, it.log.end(), members)
    };
    let (ours, theirs) = (&expected.log, &found.log);
    let agree = |index: LogIndex| {
        let payloads = ours.payload(index).zip(theirs.payload(index));
        ours.term_at(index) == theirs.term_at(index) && payloads.is_none_or(|(a, b)| a == b)
    };
    let first = ours.start().index.max(theirs.start().index);
    summary(expected) == summary(found) && (first.0..=ours.last().0).map(LogIndex).all(agree)
}

fn describe(disk: &Disk) -> String {
    words(disk.term, disk.vote, disk.log.end())
}

fn words(term: Term, vote: Option<ReplicaId>, end: LogEnd) -> String {
    let vote = vote.map_or("no vote".to_owned(), |it| format!("a vote for replica {}", it.0));
    format!("term {}, {vote} and a log up to {}", term.0, entry(end))
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other messages promise only their term")]
fn name_of(message: &Message<Digest>) -> String {
    let term = message.term().0;
    match message {
        Message::Vote { .. } => format!("its vote in term {term}"),
        Message::Appended { matched, .. } => {
            format!("an acknowledgement of entry {} in term {term}", matched.0)
        }
        _ => format!("a message of term {term}"),
    }
}
