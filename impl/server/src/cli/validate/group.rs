//! The merged state of one group: every vote, leader, entry and commit that any of its replicas has
//! recorded.
//!
//! Raft's invariants are statements about the whole history, so the order in which the replicas'
//! events are added does not matter.

use super::report::{Check, Place, Report, entry};
use ringleader_core::group::{Entry, Log, Payload};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use ringleader_protocols::host::{NodeId, PeerId};
use ringleader_wire::full_recording::Digest;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Joined {
    votes: BTreeMap<(Term, PeerId), ReplicaId>,
    leaders: BTreeMap<Term, Leader>,
    /// For each log entry: the term of the preceding entry, the payload, and the first node on
    /// which the entry was seen.
    entries: BTreeMap<LogEnd, (Term, Payload<Digest>, NodeId)>,
    /// The term of each committed entry, and the first node that committed it.
    committed: BTreeMap<LogIndex, (Term, NodeId)>,
    /// For each term, the last entry that any replica regarded as committed while it was in that
    /// term.
    commit_in: BTreeMap<Term, LogEnd>,
}

struct Leader {
    place: Place,
    /// The leader's log at the time of its election, without the payloads.
    log: Log<Digest>,
}

impl Joined {
    /// Records a vote that a replica has sent, and checks that the replica votes only once in the
    /// term.
    pub(super) fn vote(&mut self, voter: PeerId, term: Term, vote: ReplicaId, report: &mut Report) {
        let first = *self.votes.entry((term, voter)).or_insert(vote);
        report.check(Check::Election, first == vote, || {
            format!("it votes for replicas {} and {} in term {}", first.0, vote.0, term.0)
        });
    }

    /// Records that a replica has become leader, and checks that this happens only once per term.
    /// That holds even for the same node, because a leader that restarts cannot lead its old term
    /// again.
    pub(super) fn lead(&mut self, term: Term, log: &Log<Digest>, report: &mut Report) {
        let (place, mut log) = (report.place, log.clone());
        log.release(log.last());
        let first = self.leaders.entry(term).or_insert(Leader { place, log }).place;
        report.check(Check::Election, first == place, || {
            format!("it leads term {}, which was also led at {first}", term.0)
        });
    }

    /// Records that a log holds `entries` after `previous`, and checks that no entry has two
    /// different predecessors or payloads. Log matching follows from that by induction.
    pub(super) fn append(
        &mut self,
        mut previous: LogEnd,
        entries: &[Entry<Digest>],
        report: &mut Report,
    ) {
        for Entry { term, payload } in entries {
            let id = LogEnd { term: *term, index: previous.index.next() };
            let ours = || (previous.term, payload.clone(), report.place.node);
            let (before, known, node) = self.entries.entry(id).or_insert_with(ours);
            report.check(Check::LogMatching, *before == previous.term && known == payload, || {
                let what =
                    if known == payload { "follows another entry" } else { "has other content" };
                format!("{} {what} on node {node}", entry(id))
            });
            previous = id;
        }
    }

    /// Records that a replica regards the entries from `first` to `last` as committed, and checks
    /// that the other replicas agree. `term` is the replica's term at the time, if known.
    pub(super) fn commit(
        &mut self,
        term: Option<Term>,
        log: &Log<Digest>,
        (first, last): (LogIndex, LogIndex),
        report: &mut Report,
    ) {
        let held = first.max(log.start().index).0.max(1)..=last.min(log.last()).0;
        for index in held.map(LogIndex) {
            let Some(ours) = log.term_at(index).map(|term| LogEnd { term, index }) else {
                continue;
            };
            let (known, node) =
                *self.committed.entry(index).or_insert((ours.term, report.place.node));
            report.check(Check::CommitsAgree, known == ours.term, || {
                format!("it commits {}, and node {node} one of term {}", entry(ours), known.0)
            });
            if let Some(term) = term {
                let latest = self.commit_in.entry(term).or_insert(ours);
                *latest = std::cmp::max_by_key(*latest, ours, |it| it.index);
            }
        }
    }

    /// Checks each leader against the last entry that was committed in an earlier term. Log matching covers the
    /// entries before that one.
    pub(super) fn finish(&self, report: &mut Report) {
        let (mut commits, mut latest) = (self.commit_in.iter().peekable(), LogEnd::default());
        for (term, Leader { place, log }) in &self.leaders {
            while let Some((_, end)) = commits.next_if(|(earlier, _)| *earlier < term) {
                latest = std::cmp::max_by_key(latest, *end, |it| it.index);
            }
            if latest.index > LogIndex::ZERO {
                report.place = *place;
                report.check(Check::LeaderComplete, holds(log, latest), || {
                    format!("it leads term {} without the committed {}", term.0, entry(latest))
                });
            }
        }
    }
}

/// Returns whether a log holds an entry, or has been trimmed past its index.
pub(super) fn holds(log: &Log<Digest>, id: LogEnd) -> bool {
    id.index < log.start().index || log.term_at(id.index) == Some(id.term)
}
