//! What a step of the search costs on one thread, and what would be left if the protocol cost nothing.
//!
//! ```text
//! cargo bench -p ringleader-checker --bench steps
//! ```
//!
//! A world is explored twice. The second search finds every step of a node memoised, and the caches of the
//! first: no machine runs. Twice its rate is more than two threads can reach.

#![allow(clippy::unwrap_used, reason = "a tool for measuring: what it does not expect ends it")]

use ringleader_checker::engine::fingerprint::Width;
use ringleader_checker::engine::{Explore, Found, JournalError, Settings, explore};
use ringleader_checker::ladder;
use ringleader_checker::protocol::Kind;
use std::sync::{Mutex, MutexGuard};

const MODEL: &str = "r3-t3-c2-x1";
const ROUNDS: usize = 11;

/// A model whose one worker outlives a search.
struct Kept<'e, E: Explore> {
    model: &'e E,
    worker: Mutex<E::Worker<'e>>,
}

impl<'e, E: Explore> Kept<'e, E> {
    fn kept(&self) -> MutexGuard<'_, E::Worker<'e>> {
        self.worker.lock().unwrap()
    }
}

impl<E: Explore> Explore for Kept<'_, E> {
    type Worker<'w>
        = ()
    where
        Self: 'w;

    fn worker(&self, _: Width) {}

    fn start(&self, (): &mut (), found: &mut Found) {
        self.model.start(&mut self.kept(), found);
    }

    fn expand(&self, (): &mut (), packed: &[u8], found: &mut Found) {
        self.model.expand(&mut self.kept(), packed, found);
    }

    fn expand_all(&self, (): &mut (), all: &[&[u8]], found: &mut Found) {
        self.model.expand_all(&mut self.kept(), all, found);
    }

    fn finish(&self, (): &mut (), raw: &[u8], packed: &mut Vec<u8>) -> u32 {
        self.model.finish(&mut self.kept(), raw, packed)
    }

    fn properties(&self) -> &[(&'static str, Kind)] {
        self.model.properties()
    }

    fn coverage(&self, counts: &[u64]) -> Vec<(&'static str, u64)> {
        self.model.coverage(counts)
    }

    fn accepts(&self, packed: &[u8]) -> bool {
        self.model.accepts(packed)
    }

    fn journal(&self) -> Option<Vec<u8>> {
        self.model.journal()
    }

    fn repeat(&self, journal: &[u8]) -> Result<(), JournalError> {
        self.model.repeat(journal)
    }
}

fn main() {
    let entry = ladder::quick().into_iter().find(|it| it.name == MODEL).unwrap();
    let settings = Settings { threads: 1, ..Settings::default() };
    for _ in 0..ROUNDS {
        let world = entry.world();
        let kept = Kept { model: &world, worker: Mutex::new(world.worker(settings.width)) };
        let [first, second] = [(); 2].map(|()| {
            let outcome = explore(&kept, &settings, &mut |_| ()).unwrap();
            assert_eq!(outcome.states, entry.pinned as u64);
            outcome.elapsed.as_nanos() / u128::from(outcome.transitions)
        });
        println!("{MODEL}: {first} ns a step, {second} ns with everything memoised");
    }
}
