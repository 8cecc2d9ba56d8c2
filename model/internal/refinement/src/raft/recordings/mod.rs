//! Checks the refinement on the full flight recordings of a real cluster.
//!
//! No common clock orders the turns of different nodes. Instead, a turn is replayed once every
//! message that it receives has been sent, so each group's turns are replayed in an order that
//! could have happened.

mod load;
mod sent;

use super::mapping::{Event, Mapping, Memory, NeverApplied, Run};
use crate::report::{Finding, Row, Verdict};
use anyhow::{Result, bail, ensure};
use load::{Batch, History};
use ringleader_core::group::{Durable, Message, Write};
use ringleader_core::ids::{IoNumber, LogEnd, LogIndex, ReplicaId};
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::cli::output::grouped;
use ringleader_wire::full_recording::{Event as Recorded, State};
use sent::Sent;
use std::collections::VecDeque;
use std::path::PathBuf;

/// Checks every group in these recordings, or directories of recordings.
pub(crate) fn check(paths: &[PathBuf]) -> Result<Row> {
    let cluster = load::read(paths)?;
    let (mut finding, groups, mut partial) = (Finding::default(), cluster.groups.len(), 0);
    let recorded: usize = cluster.groups.values().flatten().map(|it| it.batches.len()).sum();
    let halt = cluster.halt();
    if let Some(gap) = cluster.gap {
        finding = Finding::failed(Verdict::Void, format!("{gap}\n"));
    } else {
        for (group, mut histories) in cluster.groups {
            // Replay only the first replica in each slot. The proved protocol does not cover a
            // replica that starts afresh under an old id.
            histories.sort_by_key(|it| (it.peer_id.slot, it.peer_id.serial));
            let pairs = histories.windows(2).map(|it| (it[0].peer_id.slot, it[1].peer_id.slot));
            let reused: Vec<ReplicaId> = pairs.filter(|it| it.0 == it.1).map(|it| it.0).collect();
            histories.dedup_by_key(|it| it.peer_id.slot);
            partial += usize::from(!reused.is_empty());
            finding.add(&format!("group {}", group.0), replay(histories, &reused));
        }
    }
    // Treat a halt as a violation, even in turns that cannot be replayed. It changes no abstract
    // state, so it would otherwise hide the wrong step that the replica refused to take.
    if let Some((group, text)) = halt {
        finding.add(&format!("group {}", group.0), Finding::failed(Verdict::Violated, text));
    }
    finding.require(["lead", "commit"]);
    let (checked, nodes) = (grouped(finding.steps), cluster.nodes);
    let detail = if partial == 0 {
        format!("{checked} turns; nodes: {nodes}, groups: {groups}")
    } else {
        format!(
            "{checked} of {} turns; nodes: {nodes}, groups: {groups}, of which {partial} only until a repair or the reuse of a slot",
            grouped(recorded)
        )
    };
    Ok(Row::of("raft-recordings", finding, detail))
}

/// One replica during the replay.
struct Replica {
    history: History,
    /// The replica's in-memory state after its last turn. `vote` is its vote at that point.
    memory: Option<Memory>,
    vote: Option<ReplicaId>,
    /// Whether `memory` has the replica's real applied index, which is unknown just after a start.
    knows_applied: bool,
    /// The numbers of the replica's pending writes.
    pending: VecDeque<IoNumber>,
    /// The index up to which a leader has allowed the replica to trim its log.
    may_trim: LogIndex,
    /// Whether the replica's behavior has shown that it is a storage replica. A recording does not
    /// state the kind of a replica, but a log replica never campaigns, applies nothing, and trims
    /// only what a leader has allowed.
    has_state: bool,
}

struct Group {
    mapping: Mapping,
    run: Run,
    origin: LogEnd,
    sent: Sent,
}

/// Returns the entry after which a group's log begins, and the group's initial voters.
fn beginning(histories: &[History]) -> Result<(LogEnd, ReplicaSet)> {
    let mut origin = LogEnd::default();
    for history in histories {
        let Some(Recorded::Started(_, disk)) =
            history.batches.front().and_then(|it| it.events.first())
        else {
            continue;
        };
        let (end, is_unused) =
            (disk.log.end(), disk.vote.is_none() && disk.log.end() == disk.log.start());
        // The child of a split begins in term 1, after entry 1.
        if !is_unused || end.index.0 > 1 || disk.term != end.term {
            bail!("replica {} has run before its first recording", history.peer_id.slot.0);
        }
        origin = origin.max(end);
    }
    let states = histories
        .iter()
        .flat_map(|it| it.batches.iter().map(|batch| (it.peer_id.slot, batch.reached)));
    let mut founders = states
        .filter_map(|(id, state)| state.filter(|it| it.end == origin && it.voters.contains(id)));
    Ok((origin, founders.next().map_or_default(|it| it.voters)))
}

fn replay(histories: Vec<History>, reused: &[ReplicaId]) -> Finding {
    let (origin, voters) = match beginning(&histories) {
        Ok(found) => found,
        Err(error) => return Finding::failed(Verdict::Void, format!("{error}\n")),
    };
    let mapping = Mapping::new(ReplicaSet::IDS, voters, origin);
    let mut group = Group { run: mapping.initial(), mapping, origin, sent: Sent::default() };
    let new = |history| Replica {
        history,
        memory: None,
        vote: None,
        knows_applied: false,
        pending: VecDeque::new(),
        may_trim: LogIndex::ZERO,
        has_state: false,
    };
    let states = histories.iter().flat_map(|it| &it.batches).filter_map(|it| it.reached);
    let (committed, mut gap) = (states.map(|it| it.commit).max().unwrap_or_default(), None);
    let mut replicas: Vec<Replica> = histories.into_iter().map(new).collect();
    let (mut turns, mut before) = (0, None);
    while before.replace(turns) != Some(turns) {
        for replica in &mut replicas {
            let id = replica.history.peer_id.slot;
            while let Some(batch) =
                replica.history.batches.pop_front_if(|it| group.awaited(id, it).is_none())
            {
                let (place, is_ahead) = (batch.place, replica.restarts_ahead(&batch));
                if let Err(error) = group.replay(replica, batch) {
                    // A process that kept no recording may have written more, or applied what was committed.
                    if is_ahead
                        || error.downcast_ref().is_some_and(|NeverApplied(it)| *it <= committed)
                    {
                        gap.get_or_insert(format!(
                            "the recordings are incomplete: before {place}, replica {} has run without one: {error:#}\n",
                            id.0
                        ));
                        replica.history.batches.clear();
                        break;
                    }
                    let text = format!(
                        "{place}, replica {}, is no step of the proved protocol: {error:#}\n",
                        id.0
                    );
                    return Finding::failed(Verdict::Violated, text);
                }
                turns += 1;
            }
        }
    }
    if let Some(gap) = gap {
        return Finding::failed(Verdict::Void, gap);
    }
    let wait_of = |replica: &Replica| {
        let (id, batch) = (replica.history.peer_id.slot, replica.history.batches.front()?);
        Some((id, group.awaited(id, batch)?, batch.place))
    };
    match unexplained(&replicas.iter().filter_map(wait_of).collect::<Vec<_>>(), reused) {
        Some(place) => Finding::failed(
            Verdict::Void,
            format!("{place} receives a message that no recording sends\n"),
        ),
        None => Finding::holds(turns, group.mapping.coverage()),
    }
}

/// Finds a stuck replica whose wait is not explained by a reused slot, and returns its place in the
/// recordings. Each element of `waits` is a stuck replica, the sender that it waits for, and its
/// place. A chain of waits that ends at a reused slot is expected, because the later replicas in
/// such a slot are not replayed.
fn unexplained<P: Copy>(waits: &[(ReplicaId, ReplicaId, P)], reused: &[ReplicaId]) -> Option<P> {
    let next = |id: &ReplicaId| waits.iter().find(|it| it.0 == *id).map(|it| it.1);
    let is_explained = |sender| {
        std::iter::successors(Some(sender), next).take(waits.len()).any(|it| reused.contains(&it))
    };
    waits.iter().find(|it| !is_explained(it.1)).map(|it| it.2)
}

impl Group {
    /// Returns the sender of a message that this turn receives but that has not been sent yet, if
    /// there is one.
    fn awaited(&self, to: ReplicaId, batch: &Batch) -> Option<ReplicaId> {
        batch.events.iter().find_map(|event| {
            let Recorded::Received(from, message) = event else { return None };
            (!self.sent.covers(*from, to, message.clone())).then_some(*from)
        })
    }

    fn replay(&mut self, replica: &mut Replica, batch: Batch) -> Result<()> {
        let id = replica.history.peer_id.slot;
        let mut events = batch.events;
        if let Some(Recorded::Started(_, disk)) = events.first() {
            self.start(replica, disk)?;
        }
        replica.note_kind(&events, batch.reached, self.origin);
        // A turn that changes nothing in memory records no state, so keep the previous state then.
        // Recordings contain no reads or leases.
        let Some(before) = replica.memory else { bail!("the replica has not started") };
        let memory = batch.reached.map_or(before, |it| Memory {
            term: it.term,
            is_leader: it.is_leader,
            voters: it.voters,
            end: it.end,
            commit: it.commit,
            applied: it.applied,
            ..before
        });
        replica.memory = Some(memory);
        // After a start, the applied index is unknown until the replica first records its state.
        replica.knows_applied |= batch.reached.is_some();
        let has_state = replica.has_state && replica.knows_applied;
        let mut turn = self.mapping.turn(&mut self.run, id, Memory { has_state, ..memory });
        // A recording does not show whether a confirmation was sent before or after the replica
        // moved to a later term in the same turn. Assume that it came first, which is the legal
        // order.
        let is_confirmation =
            |it: &mut Recorded| matches!(it, Recorded::Sent(_, Message::Confirmed { .. }));
        for event in events.extract_if(.., is_confirmation).collect::<Vec<_>>() {
            if let Recorded::Sent(to, message @ Message::Confirmed { term, round }) = event {
                ensure!(term <= memory.term, "it confirms a round of the later term {}", term.0);
                turn.confirm(term, round)?;
                self.sent.insert(id, to, message);
            }
        }
        let mut messages = Vec::new();
        for event in events {
            if let Recorded::Logged(io, write) = event {
                replica.pending.push_back(io);
                turn.event(Event::Wrote(write))?;
            } else if let Recorded::Synced(upto) = event {
                while replica.pending.pop_front_if(|io| *io <= upto).is_some() {
                    turn.event(Event::Synced)?;
                }
            } else if let Recorded::Sent(to, message) = event {
                messages.push((to, message));
            }
        }
        turn.finish(&messages)?;
        for (to, message) in messages {
            self.sent.insert(id, to, message);
        }
        replica.vote = batch.reached.map_or(replica.vote, |it| it.vote);
        self.run.check_vote(id, replica.vote)
    }

    /// Follows a start of a replica.
    fn start(&mut self, replica: &mut Replica, disk: &Durable<u32>) -> Result<()> {
        let memory = Memory {
            term: disk.term,
            is_leader: false,
            voters: disk.log.members().map_or_default(|it| it.1.voters),
            end: disk.log.end(),
            commit: disk.log.released(),
            applied: LogIndex::ZERO,
            has_state: false,
            rounds: 0,
            lease: None,
        };
        let mut turn = self.mapping.turn(&mut self.run, replica.history.peer_id.slot, memory);
        if replica.memory.replace(memory).is_none() {
            turn.event(Event::Wrote(Write::Ballot { term: disk.term, vote: None }))?;
        }
        replica.pending.clear();
        (replica.vote, replica.knows_applied) = (disk.vote, false);
        turn.restart(disk)?;
        turn.finish::<u32>(&[])
    }
}

impl Replica {
    /// Returns whether a batch restarts the replica with a disk that is further on than all its recorded writes.
    fn restarts_ahead(&self, batch: &Batch) -> bool {
        let (Some(Recorded::Started(_, disk)), Some(known)) = (batch.events.first(), self.memory)
        else {
            return false;
        };
        (disk.term, disk.log.end(), disk.vote.is_some())
            > (known.term, known.end, self.vote.is_some())
    }

    /// Updates `has_state` from whatever a turn reveals about the kind of this replica.
    fn note_kind(&mut self, events: &[Recorded], reached: Option<State>, origin: LogEnd) {
        let id = self.history.peer_id.slot;
        for event in events {
            if let Recorded::Received(_, Message::Trim { end, .. }) = event {
                self.may_trim = self.may_trim.max(end.index);
            } else if let Recorded::Logged(_, Write::Trim { upto }) = event {
                self.has_state |= *upto > self.may_trim;
            }
        }
        self.has_state |=
            reached.is_some_and(|it| it.applied > origin.index || it.vote == Some(id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reused_slot_explains_only_the_waits_that_lead_to_it() {
        let [a, b, c, missing] = [0, 1, 2, 3].map(ReplicaId);
        assert_eq!(unexplained(&[(a, b, 'a'), (b, c, 'b')], &[c]), None);
        assert_eq!(unexplained(&[(a, b, 'a'), (b, c, 'b')], &[]), Some('a'));
        assert_eq!(unexplained(&[(a, c, 'a'), (b, missing, 'b')], &[c]), Some('b'));
        assert_eq!(unexplained(&[(a, b, 'a'), (b, a, 'b')], &[c]), Some('a'));
    }
}
