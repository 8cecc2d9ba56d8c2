//! Checks the invariants of a [`WorldSpec`] with its [`Reduction`]s, and turns off any reduction
//! that could give a misleading result.

use super::WorldSpec;
use crate::check::{confirm, shorten};
use crate::world::World;
use crate::world::protocol::Bounded;
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::check::{Answer, Progress, Query, Reduction, Report, Verdict};
use ringleader_engine::search::{Checkpoint, RandomWalk, random_walk};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// If a reduced search finds a violation within this many states, the unreduced world is searched
/// again for a shortest counterexample.
const SEARCH_AGAIN_MAX: usize = 100_000;
/// The random walks through the unreduced world that test the assumption of
/// [`Reduction::DoomedNode`].
const WALKS: RandomWalk = RandomWalk { steps: 4_000, seed: 1, threads: 1 };

/// Returns the report's line for a reduction that is in use.
fn describe(reduction: Reduction) -> String {
    let effect = if reduction == Reduction::DoomedNode {
        "assumes that no violation needs pending writes on several nodes at once, unless that many can still crash"
    } else {
        "takes the steps that only add messages first"
    };
    format!("{}: {effect}", reduction.name())
}

fn describe_off(reduction: Reduction, why: &str) -> String {
    format!("{} is off: {why}", reduction.name())
}

/// Returns the report's line about symmetry, if any set of interchangeable nodes has more than one
/// member.
fn describe_symmetry(sets: &[ReplicaSet]) -> Option<String> {
    let list =
        |set: &ReplicaSet| set.iter().map(|it| it.0.to_string()).collect::<Vec<_>>().join(", ");
    let sets: Vec<_> = sets.iter().filter(|it| it.size() > 1).map(list).collect();
    let sets = sets.join(", or the nodes ");
    (!sets.is_empty())
        .then(|| format!("symmetry: assumes that nothing tells apart the nodes {sets}"))
}

/// Returns the checkpoint for a search that is repeated without the `dropped` reductions. It uses a
/// separate file, so that a later run can tell that the reduced search is finished.
fn without(checkpoint: &Checkpoint, dropped: &[Reduction]) -> Checkpoint {
    let mut checkpoint = checkpoint.clone();
    for reduction in dropped {
        checkpoint.path.as_mut_os_string().push(format!(".no-{}", reduction.name()));
    }
    checkpoint
}

/// Returns the reductions that an earlier run turned off, based on the name of the checkpoint file
/// that it left.
fn dropped_earlier(checkpoint: Option<&Checkpoint>, taken: &[Reduction]) -> Vec<Reduction> {
    let mut candidates = [taken].into_iter().chain(taken.chunks(1));
    let saved =
        candidates.find(|dropped| checkpoint.is_some_and(|it| without(it, dropped).path.exists()));
    saved.unwrap_or_default().to_vec()
}

impl<P: Bounded> WorldSpec<P> {
    /// Returns the reductions that the model or the query requests.
    fn wanted(&self, query: &Query<'_>) -> Vec<Reduction> {
        let mut wanted = [&self.reductions[..], &query.added_reductions].concat();
        wanted.retain(|it| !query.removed_reductions.contains(it));
        wanted.sort_unstable();
        wanted.dedup();
        wanted
    }

    /// Adds a note to `answer` for each requested reduction, saying why this search does not use
    /// it.
    pub(super) fn unreduced(&self, mut answer: Answer, query: &Query<'_>, why: &str) -> Answer {
        answer.notes.extend(self.wanted(query).into_iter().map(|it| describe_off(it, why)));
        answer
    }

    /// Checks the invariants with those of the requested reductions that are safe for them.
    pub(super) fn check_invariants(
        &self,
        query: &Query<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Answer {
        let (mut taken, mut notes) = (self.wanted(query), Vec::new());
        taken.retain(|&it| {
            let obstacle = self.obstacle_to(it, query);
            notes.extend(obstacle.map(|why| describe_off(it, why)));
            obstacle.is_none()
        });
        let checkpoint = query.options.checkpoint.clone();
        let (mut query, mut spent) = (query.clone(), Report::empty(Verdict::Holds));
        let mut dropped = dropped_earlier(checkpoint.as_ref(), &taken);
        taken.retain(|it| !dropped.contains(it));
        notes.extend(
            dropped.iter().map(|&it| describe_off(it, "the saved search had turned it off")),
        );
        let mut report = loop {
            query.options.checkpoint = checkpoint.as_ref().map(|it| without(it, &dropped));
            let saw_silence = Arc::new(AtomicBool::new(false));
            let make = || {
                let mut world = taken.iter().copied().fold(self.world_for(&query), World::reduced);
                world.report_silence_to(&saw_silence);
                world
            };
            let report = self.check_states(&query, &make, progress);
            let Some((doubted, why)) =
                doubt(&taken, &report.verdict, saw_silence.load(Ordering::Relaxed))
            else {
                break report;
            };
            notes.push(describe_off(doubted, why));
            taken.retain(|&it| it != doubted);
            dropped.push(doubted);
            dropped.sort_unstable();
            begin_again(&mut query, &report);
            add_time(&mut spent, &report);
        };
        if !taken.is_empty() && matches!(report.verdict, Verdict::Violated { .. }) {
            let is_shortest;
            (report, is_shortest) = self.shortened(report, (&mut query, &mut spent), progress);
            let names: Vec<_> = taken.drain(..).map(Reduction::name).collect();
            notes.push(if is_shortest {
                format!(
                    "the counterexample is a shortest one: it was found again without {}",
                    names.join(" and ")
                )
            } else {
                format!(
                    "the counterexample may not be a shortest one; `--no-reduce {}` finds one",
                    names.join(",")
                )
            });
        }
        add_time(&mut spent, &report);
        (report.elapsed, report.cpu) = (spent.elapsed, spent.cpu);
        if matches!(report.verdict, Verdict::Holds)
            && query.options.symmetry
            && self.bounds.symmetry
        {
            notes.extend(describe_symmetry(&self.protocol.interchangeable_sets()));
        }
        let mut answer = Answer::from(report);
        answer.notes = taken.into_iter().map(describe).chain(notes).collect();
        answer
    }

    /// Returns the reason why a query's search cannot use a reduction, if that is known before the
    /// search.
    fn obstacle_to(&self, reduction: Reduction, query: &Query<'_>) -> Option<&'static str> {
        let whole = self.world_for(query);
        let is_refuted = || random_walk(&whole, WALKS, &mut |_| ()).violated.is_some();
        whole
            .obstacle_to(reduction)
            .or(query.depth_max.map(|_| "a depth limit counts the steps of the whole world"))
            .or_else(|| {
                (reduction == Reduction::DoomedNode && is_refuted())
                    .then_some("a random run without it violates a property")
            })
    }

    /// Shortens the counterexample of a reduced search. Also returns whether the result is known to
    /// be a shortest one.
    fn shortened(
        &self,
        mut report: Report,
        (query, spent): (&mut Query<'_>, &mut Report),
        progress: &mut dyn FnMut(Progress),
    ) -> (Report, bool) {
        if report.states <= SEARCH_AGAIN_MAX {
            begin_again(query, &report);
            let whole = self.check_states(query, &|| self.world_for(query), progress);
            if matches!(whole.verdict, Verdict::Violated { .. }) {
                add_time(spent, &report);
                return (whole, true);
            }
            add_time(spent, &whole);
        }
        if let Verdict::Violated { trace, .. } = &mut report.verdict {
            let world = self.world_for(query);
            if let Ok(shorter) =
                confirm::invariant(&world, &shorten::trace(&world.with_names(), trace))
            {
                *trace = shorter;
            }
        }
        (report, false)
    }
}

/// Returns a reduction that may have distorted this verdict, and the reason to suspect it.
fn doubt(
    taken: &[Reduction],
    verdict: &Verdict,
    saw_silence: bool,
) -> Option<(Reduction, &'static str)> {
    let is_taken = |it: &(Reduction, &str)| taken.contains(&it.0);
    let silence = (Reduction::EagerSends, "a property depends on whether the network is silent");
    match verdict {
        Verdict::Holds | Verdict::Vacuous { .. } if saw_silence && is_taken(&silence) => {
            Some(silence)
        }
        Verdict::Vacuous { .. } => {
            let suspect = [Reduction::DoomedNode, Reduction::EagerSends]
                .into_iter()
                .find(|it| taken.contains(it));
            suspect.map(|it| (it, "something never happened with it"))
        }
        Verdict::Unusable { .. } if verdict.why_undecided().is_some() => {
            taken.first().map(|&it| (it, "the check was undecided with it"))
        }
        Verdict::Holds
        | Verdict::Violated { .. }
        | Verdict::Incomplete { .. }
        | Verdict::Unusable { .. } => None,
    }
    .filter(is_taken)
}

/// Prepares a query for another search, which gets the remaining time but no checkpoint.
fn begin_again(query: &mut Query<'_>, last: &Report) {
    query.options.checkpoint = None;
    query.options.time_limit = query.options.time_limit.map(|it| it.saturating_sub(last.elapsed));
}

fn add_time(spent: &mut Report, search: &Report) {
    spent.elapsed += search.elapsed;
    spent.cpu = search.cpu.map(|it| it + spent.cpu.unwrap_or_default());
}
