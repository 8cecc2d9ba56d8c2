//! Checks the refinement on the *stories*, which are the scripted schedules of the core's tests.
//! Each story was written for one rule, and reaches a situation that needs more replicas than a
//! model has and that a random walk is unlikely to find.

use super::mapping::{Command, Event, Mapping, Memory, Run};
use super::turns::follow;
use crate::report::{Finding, Verdict};
use anyhow::{Context, Result};
use ringleader_core::group::script::{Cause, Stage, Turn};
use ringleader_core::group::{Durable, Entry, Write};
use ringleader_core::ids::{LogEnd, LogIndex, ReplicaId, Term};
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

pub(crate) use ringleader_core::group::script::STORIES;

/// The coverage mark for a story that was written for a different protocol or different quorums, so
/// that part of it had to be skipped.
pub(crate) const OUTDATED: &str = "a story does not fit the code";

/// Plays a story, and checks each turn against the abstract protocol.
pub(crate) fn check(story: &str) -> Finding {
    let (mut stage, mut abstraction, mut steps) = (Stage::new(), None, 0);
    let mut is_outdated = false;
    for (number, line) in (1..).zip(story.lines()) {
        let Some(command) = line.strip_prefix("> ") else { continue };
        if !stage.allows(command) {
            is_outdated = true;
            continue;
        }
        // A wrong step may make the stage panic. Check the turns up to that point first, because
        // they show what went wrong.
        let told = catch_unwind(AssertUnwindSafe(|| stage.command(command)));
        let turns = stage.take_turns();
        if abstraction.is_none() && !turns.is_empty() {
            let Ok(first) = begin(&turns) else { return Finding::holds(0, [OUTDATED].into()) };
            abstraction = Some(first);
        }
        steps += turns.len();
        if let Some((mapping, run)) = &mut abstraction
            && let Err(error) = turns.into_iter().try_for_each(|turn| follow(mapping, run, turn))
        {
            let text = format!(
                "line {number}, `{command}`, is no step of the proved protocol: {error:#}\n"
            );
            return Finding::failed(Verdict::Violated, text);
        }
        if let Err(panic) = told {
            resume_unwind(panic);
        }
    }
    let mut coverage = abstraction.map_or_default(|it| it.0.coverage());
    coverage.extend(is_outdated.then_some(OUTDATED));
    Finding::holds(steps, coverage)
}

/// A replica at the beginning of a story.
struct Start {
    id: ReplicaId,
    memory: Memory,
    term: Term,
    entries: Vec<Entry<u32>>,
}

impl Start {
    fn of(turn: &Turn<char>) -> Option<Self> {
        let Cause::Start(Durable { term, log, .. }) = &turn.cause else { return None };
        let log = log.clone().map(&mut char::number);
        Some(Self {
            id: turn.replica.id(),
            memory: Memory::of(&turn.replica, turn.now),
            term: *term,
            entries: log.entries_after(LogIndex::ZERO, log.last().0),
        })
    }

    /// Returns the replica's entries up to the end of a term.
    fn until(&self, term: Term) -> &[Entry<u32>] {
        &self.entries[..self.entries.partition_point(|it| it.term <= term)]
    }
}

/// Builds an abstract state that matches the disks with which a story's replicas start, by
/// constructing an abstract run that leads to it.
///
/// The leader of each term that has entries is the replica that holds the most entries of that
/// term. No entry becomes durable before the last election, so every replica that has reached a
/// term is able to vote in it.
fn begin(turns: &[Turn<char>]) -> Result<(Mapping, Run)> {
    let mut ids = BTreeSet::new();
    let starts: Vec<Start> =
        turns.iter().map_while(Start::of).filter(|it| ids.insert(it.id)).collect();
    let voters = turns[0].replica.first_members().voters;
    let mut mapping = Mapping::new(u8::try_from(starts.len())?, voters, LogEnd::default());
    let mut run = mapping.initial();
    let mut play = |start: &Start, events: Vec<Event>| {
        let mut turn = mapping.turn(&mut run, start.id, start.memory);
        events.into_iter().try_for_each(|event| turn.event(event))
    };
    let ballot = |term, vote| vec![Event::Wrote(Write::Ballot { term, vote }), Event::Synced];
    let append = |after: usize, entries: &[Entry<u32>]| {
        Event::Wrote(Write::Append { after: LogIndex(after as u64), entries: entries.to_vec() })
    };
    let terms: BTreeSet<Term> =
        starts.iter().flat_map(|it| &it.entries).map(|it| it.term).collect();
    for &term in &terms {
        let holders = starts.iter().filter(|it| it.entries.iter().any(|entry| entry.term == term));
        let leader =
            holders.max_by_key(|it| it.until(term).len()).context("a term has an entry")?;
        let voters = starts.iter().filter(|it| it.term >= term && it.id != leader.id);
        for voter in [leader].into_iter().chain(voters) {
            play(voter, ballot(term, Some(leader.id)))?;
        }
        let base = leader.until(Term(term.0 - 1));
        let own = &leader.until(term)[base.len()..];
        play(leader, vec![append(0, base), append(base.len(), own), Event::Crashed])?;
    }
    for start in &starts {
        if !terms.contains(&start.term) {
            play(start, ballot(start.term, None))?;
        }
        play(start, vec![append(0, &start.entries), Event::Synced])?;
    }
    for start in &starts {
        run.overlook_vote(start.id);
    }
    Ok((mapping, run))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_story_is_followed_to_its_end() {
        for (name, story) in STORIES {
            let Finding { verdict, coverage, explanation, .. } = check(story);
            assert_eq!(verdict, Verdict::Holds, "{name}: {explanation}");
            assert!(
                !coverage.contains(OUTDATED),
                "{name} has a command or a disk that is impossible"
            );
        }
    }

    #[test]
    fn an_impossible_command_or_disk_is_noted() {
        for story in ["> timeout 0\n> deliver 1>0", "> log 0: 1\n> timeout 0"] {
            assert!(check(story).coverage.contains(OUTDATED), "{story}");
        }
    }

    #[test]
    fn a_clock_that_is_too_fast_breaks_the_refinement() {
        let story = "> option lease 30\n> pass 100\n> timeout 0\n> settle\n> heartbeat 0\n> settle\n\
                     > pass 60 1\n> timeout 1\n> persist 1";
        let explanation = check(story).explanation;
        assert!(
            explanation.starts_with("line 9") && explanation.contains("`not_bound`"),
            "{explanation}"
        );
    }
}
