//! The full flight recordings of a real cluster.
//!
//! No clock orders the turns of different nodes. A turn is replayed once every message that it receives has been sent,
//! so each group's turns are replayed in some order that could have happened.

mod load;

use super::mapping::{Event, Mapping, Memory, Run};
use crate::report::{Finding, Row, Verdict};
use anyhow::{Result, bail};
use load::{Batch, History};
use ringleader_core::group::{Durable, Message, Write};
use ringleader_core::ids::{IoNumber, LogEnd, ReplicaId};
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::cli::output::grouped;
use ringleader_wire::full_recording::Event as Recorded;
use rustc_hash::FxHashSet;
use std::collections::VecDeque;
use std::path::PathBuf;

/// Checks every group in these recordings, or directories of recordings.
pub(crate) fn check(paths: &[PathBuf]) -> Result<Row> {
    let cluster = load::read(paths)?;
    let (mut finding, groups, mut partial) = (Finding::default(), cluster.groups.len(), 0);
    let recorded: usize = cluster.groups.values().flatten().map(|it| it.batches.len()).sum();
    if let Some(gap) = cluster.gap {
        finding = Finding::failed(Verdict::Void, format!("{gap}\n"));
    } else {
        for (group, mut histories) in cluster.groups {
            // The proved protocol has no replica that starts anew under an old id.
            histories.sort_by_key(|it| (it.seat.slot, it.seat.serial));
            let pairs = histories.windows(2).map(|it| (it[0].seat.slot, it[1].seat.slot));
            let reused: Vec<ReplicaId> = pairs.filter(|it| it.0 == it.1).map(|it| it.0).collect();
            histories.dedup_by_key(|it| it.seat.slot);
            partial += usize::from(!reused.is_empty());
            finding.add(&format!("group {}", group.0), replay(histories, &reused));
        }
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
    /// Its memory after its last turn.
    memory: Option<Memory>,
    /// The numbers of its pending writes.
    pending: VecDeque<IoNumber>,
}

struct Group {
    mapping: Mapping,
    run: Run,
    /// Every message so far, with its sender and its receiver.
    sent: FxHashSet<(ReplicaId, ReplicaId, Message<u32>)>,
}

/// Returns the entry after which a group's log begins, and its first voters.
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
            bail!("replica {} has run before its first recording", history.seat.slot.0);
        }
        origin = origin.max(end);
    }
    let states = histories
        .iter()
        .flat_map(|it| it.batches.iter().map(|batch| (it.seat.slot, batch.reached)));
    let mut founders = states
        .filter_map(|(id, state)| state.filter(|it| it.end == origin && it.voters.contains(id)));
    Ok((origin, founders.next().map(|it| it.voters).unwrap_or_default()))
}

fn replay(histories: Vec<History>, reused: &[ReplicaId]) -> Finding {
    let (origin, voters) = match beginning(&histories) {
        Ok(found) => found,
        Err(error) => return Finding::failed(Verdict::Void, format!("{error}\n")),
    };
    let mapping = Mapping::new(ReplicaSet::IDS, voters, origin);
    let mut group = Group { run: mapping.initial(), mapping, sent: FxHashSet::default() };
    let new = |history| Replica { history, memory: None, pending: VecDeque::new() };
    let mut replicas: Vec<Replica> = histories.into_iter().map(new).collect();
    let (mut turns, mut before) = (0, None);
    while before.replace(turns) != Some(turns) {
        for replica in &mut replicas {
            let id = replica.history.seat.slot;
            while let Some(batch) =
                replica.history.batches.pop_front_if(|it| group.awaited(id, it).is_none())
            {
                let place = batch.place;
                if let Err(error) = group.replay(replica, batch) {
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
    let wait_of = |replica: &Replica| {
        let (id, batch) = (replica.history.seat.slot, replica.history.batches.front()?);
        Some((id, group.awaited(id, batch)?, batch.place))
    };
    match unexplained(&replicas.iter().filter_map(wait_of).collect::<Vec<_>>(), reused) {
        Some(place) => Finding::failed(
            Verdict::Void,
            format!("{place} receives a message that no recording sends\n"),
        ),
        None => Finding::holds(turns, group.mapping.coverage),
    }
}

/// Takes each replica that cannot go on, with the sender that it waits for and its place. Returns the place of one whose
/// wait does not lead back to a reused slot, whose later replicas are not replayed.
fn unexplained<P: Copy>(waits: &[(ReplicaId, ReplicaId, P)], reused: &[ReplicaId]) -> Option<P> {
    let next = |id: &ReplicaId| waits.iter().find(|it| it.0 == *id).map(|it| it.1);
    let is_explained = |sender| {
        std::iter::successors(Some(sender), next).take(waits.len()).any(|it| reused.contains(&it))
    };
    waits.iter().find(|it| !is_explained(it.1)).map(|it| it.2)
}

impl Group {
    /// The sender of a message that a turn receives, and that has not been sent yet.
    fn awaited(&self, to: ReplicaId, batch: &Batch) -> Option<ReplicaId> {
        batch.events.iter().find_map(|event| {
            let Recorded::Received(from, message) = event else { return None };
            (!self.sent.contains(&(*from, to, message.clone()))).then_some(*from)
        })
    }

    fn replay(&mut self, replica: &mut Replica, batch: Batch) -> Result<()> {
        let id = replica.history.seat.slot;
        let mut events = batch.events.into_iter().peekable();
        if let Some(Recorded::Started(_, disk)) =
            events.next_if(|it| matches!(it, Recorded::Started(..)))
        {
            self.start(replica, &disk)?;
        }
        let reached = batch.reached.map(|it| Memory {
            term: it.term,
            is_leader: it.is_leader,
            voters: it.voters,
            end: it.end,
            commit: it.commit,
        });
        // A turn that changes nothing in memory records no state.
        replica.memory = reached.or(replica.memory);
        let Some(memory) = replica.memory else { bail!("the replica has not started") };
        let (mut turn, mut messages) = (self.mapping.turn(&mut self.run, id, memory), Vec::new());
        for event in events {
            if let Recorded::Logged(io, write) = event {
                replica.pending.push_back(io);
                turn.event(Event::Wrote(write))?;
            } else if let Recorded::Synced(upto) = event {
                while replica.pending.pop_front_if(|io| *io <= upto).is_some() {
                    turn.event(Event::Synced)?;
                }
            } else if let Recorded::Sent(to, message) = event {
                messages.push((id, to, message));
            }
        }
        turn.finish()?;
        messages.iter().try_for_each(|(_, to, message)| turn.check_promise(*to, message))?;
        self.sent.extend(messages);
        Ok(())
    }

    /// Follows a start of a replica, which is a `crash` after the writes that the disk has kept.
    fn start(&mut self, replica: &mut Replica, disk: &Durable<u32>) -> Result<()> {
        let (term, end, commit) = (disk.term, disk.log.end(), disk.log.released());
        let memory = Memory { term, is_leader: false, voters: ReplicaSet::default(), end, commit };
        let mut turn = self.mapping.turn(&mut self.run, replica.history.seat.slot, memory);
        if replica.memory.replace(memory).is_none() {
            turn.event(Event::Wrote(Write::Ballot { term, vote: None }))?;
        }
        replica.pending.clear();
        turn.sync_until(term, disk.vote, end)?;
        turn.event(Event::Crashed)?;
        turn.finish()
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
