//! Seeded random walks through the models of a [`Family`], as one entry of a catalog.

use super::family::{Combination, Family};
use super::{
    Adjustable, Listed, Options, Progress, ReplayError, Replayed, Report, Resource, Verdict,
    cpu_since, cpu_time,
};
use crate::search::fingerprint::{self, Width};
use crate::search::random::Random;
use crate::search::{RandomWalk, WalkReport};
use ringleader_trace::Trace;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Instant;

impl Family {
    /// Returns an entry for a catalog whose check takes `rounds` rounds of random walks, of `steps` steps each. The
    /// family's bounds should be too large for an exhaustive search, and the catalog needs the family to replay a
    /// trace.
    ///
    /// Every eighth round has all features on. The others have a random quarter, half or three quarters of them, because
    /// one feature can keep a walk away from the bug of another (swarm testing: Groce et al., ISSTA 2012).
    #[must_use]
    pub fn walks(
        &self,
        (name, subject): (&'static str, &'static str),
        rounds: u64,
        steps: u64,
    ) -> Box<dyn Listed> {
        let family = self.clone();
        Box::new(Adjustable::new(move |bounds| Walks {
            name,
            subject,
            whole: family.model(family.combination(family.everything())),
            plan: Plan {
                family: family.clone(),
                salt: fingerprint::of_bytes(name.as_bytes(), Width::Narrow).0[0],
                rounds: bounds.get("rounds", rounds, 1..=u32::MAX.into()),
                steps,
                seed: bounds.get("seed", 1, 0..=u32::MAX.into()),
            },
        }))
    }
}

struct Walks {
    name: &'static str,
    subject: &'static str,
    /// The model with all features on.
    whole: Box<dyn Listed>,
    plan: Plan,
}

struct Plan {
    family: Family,
    /// Makes the walks differ from those of other entries with the same seed.
    salt: u64,
    rounds: u64,
    steps: u64,
    seed: u64,
}

/// The results of the rounds so far, which the threads share.
#[derive(Default)]
struct Tally {
    begun: u64,
    steps: u64,
    longest: u64,
    /// The violation of the earliest round that has one, so that the result does not depend on the threads.
    violated: Option<(u64, &'static str, Trace)>,
}

impl Plan {
    /// Returns the features of a round, and its walks.
    fn round(&self, round: u64) -> (Combination, RandomWalk) {
        let mut random = Random::nth(self.salt ^ self.seed, round);
        let quarters = if round.is_multiple_of(8) { 4 } else { [1, 2, 2, 3][random.below(4)] };
        let is_on = |_: &usize| random.below(4) < quarters;
        let mask = (0..self.family.features.len()).filter(is_on).map(|at| 1 << at).sum();
        let how =
            RandomWalk { steps: self.steps, seed: random.below(usize::MAX) as u64, threads: 1 };
        (self.family.combination(mask), how)
    }

    /// Takes rounds until none is left, one has found a violation, or the time is up.
    fn work(&self, tally: &Mutex<Tally>, is_late: &dyn Fn() -> bool) {
        let lock = || tally.lock().expect("no thread panics while it holds the lock");
        loop {
            let round = {
                let mut tally = lock();
                if tally.begun == self.rounds || tally.violated.is_some() || is_late() {
                    return;
                }
                tally.begun += 1;
                tally.begun - 1
            };
            let (combination, how) = self.round(round);
            let (walked, violated) = self.family.model(combination).roam(how, &mut |_| ());
            let mut tally = lock();
            tally.steps += walked.steps;
            tally.longest = tally.longest.max(walked.longest);
            if let Some((property, trace)) = violated
                && tally.violated.as_ref().is_none_or(|it| round < it.0)
            {
                let trace = Trace { model: combination.name().to_owned(), ..trace };
                tally.violated = Some((round, property, trace));
            }
        }
    }
}

impl Walks {
    /// Asks the model in which a trace was found.
    fn of_trace<T>(&self, trace: &Trace, ask: impl FnOnce(&dyn Listed) -> T) -> T {
        match self.plan.family.parse(&trace.model) {
            Some(Ok(combination)) => ask(&*self.plan.family.model(combination)),
            Some(Err(_)) | None => ask(&*self.whole),
        }
    }
}

impl Listed for Walks {
    fn name(&self) -> &'static str {
        self.name
    }

    fn question(&self) -> &'static str {
        "whether random walks at larger bounds, with many features on, find a violation"
    }

    fn subject(&self) -> &'static str {
        self.subject
    }

    fn is_served(&self) -> bool {
        self.whole.is_served()
    }

    fn is_sampled(&self) -> bool {
        true
    }

    fn built_in(&self) -> Vec<&'static str> {
        self.whole.built_in()
    }

    fn initial_state(&self, trace: &Trace) -> Vec<String> {
        self.of_trace(trace, |it| it.initial_state(trace))
    }

    fn describe_bounds(&self) -> String {
        let Plan { family, rounds, seed, .. } = &self.plan;
        let bounds = self.whole.describe_bounds();
        format!(
            "{rounds} rounds of random walks through {} with the seed {seed}: {bounds}",
            family.name
        )
    }

    fn properties(&self) -> Vec<&'static str> {
        self.whole.properties()
    }

    fn expected(&self) -> Option<&'static str> {
        None
    }

    fn pinned(&self) -> usize {
        0
    }

    fn nodes(&self) -> u8 {
        self.whole.nodes()
    }

    fn judges_states(&self, property: &str) -> bool {
        self.whole.judges_states(property)
    }

    fn check(&self, options: &Options<'_>, _: &mut dyn FnMut(Progress)) -> Report {
        let (plan, tally) = (&self.plan, Mutex::default());
        let (started, before, limit) = (Instant::now(), cpu_time(), options.time_limit);
        let work = || plan.work(&tally, &|| limit.is_some_and(|it| started.elapsed() >= it));
        std::thread::scope(|scope| {
            for _ in 1..options.threads {
                scope.spawn(work);
            }
            work();
        });
        let Tally { begun, steps, longest, violated } =
            tally.into_inner().expect("no thread panics while it holds the lock");
        let verdict = match violated {
            Some((_, property, trace)) => Verdict::Violated { property, trace },
            None if begun < plan.rounds => Verdict::Incomplete { out_of: Resource::Time },
            None => Verdict::Holds,
        };
        Report {
            transitions: usize::try_from(steps).unwrap_or(usize::MAX),
            depth: usize::try_from(longest).unwrap_or(usize::MAX),
            elapsed: started.elapsed(),
            cpu: cpu_since(before),
            ..Report::empty(verdict)
        }
    }

    fn roam(
        &self,
        how: RandomWalk,
        progress: &mut dyn FnMut(u64),
    ) -> (WalkReport, Option<(&'static str, Trace)>) {
        self.whole.roam(how, progress)
    }

    fn replay(&self, trace: &Trace) -> Result<Replayed, ReplayError> {
        self.of_trace(trace, |it| it.replay(trace))
    }

    fn explore(&self, address: SocketAddr) {
        self.whole.explore(address);
    }
}
