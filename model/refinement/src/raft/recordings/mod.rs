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
            let count = histories.len();
            histories.sort_by_key(|it| (it.seat.slot, it.seat.serial));
            histories.dedup_by_key(|it| it.seat.slot);
            let is_partial = histories.len() < count;
            partial += usize::from(is_partial);
            finding.add(&format!("group {}", group.0), replay(histories, is_partial));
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

fn replay(histories: Vec<History>, is_partial: bool) -> Finding {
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
                replica.history.batches.pop_front_if(|it| group.is_ready(id, it))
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
    match replicas.iter().find_map(|it| it.history.batches.front()).filter(|_| !is_partial) {
        Some(stuck) => Finding::failed(
            Verdict::Void,
            format!("{} receives a message that no recording sends\n", stuck.place),
        ),
        None => Finding::holds(turns, group.mapping.coverage),
    }
}

impl Group {
    fn is_ready(&self, to: ReplicaId, batch: &Batch) -> bool {
        batch.events.iter().all(|event| {
            let Recorded::Received(from, message) = event else { return true };
            self.sent.contains(&(*from, to, message.clone()))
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
