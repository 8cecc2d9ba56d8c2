//! The search under every check: parallel, breadth first, and one level at a time.
//!
//! Its first counterexample is a shortest one. It can be checkpointed and resumed, and it reports its memory use and
//! the probability of a fingerprint collision. Stateright's checker remains the reference for state counts.
//!
//! ```text
//!   level n           expand             visited set           level n + 1
//!   ┌───────┐   ┌────────────────┐   ┌─────────────────┐   ┌────────────────────┐
//!   │waiting│──▶│ successors and │──▶│ known? dropped  │──▶│ judged, and        │
//!   │states │   │ fingerprints   │   │ new? kept       │   │ put into a chunk   │
//!   └───────┘   └────────────────┘   └─────────────────┘   └────────────────────┘
//! ```
//!
//! Waiting states have one of two representations. A [`Spec`](crate::Spec) keeps the model's own values, so it takes
//! any model. An [`Explore`] packs them as bytes and keeps no parents, which is faster and smaller. When one of its
//! properties fails, a second search with parents goes as far as the failing state. It decides only `always` and
//! `sometimes`.

pub mod fingerprint;
pub mod packed;
// These three are for `ringleader-world`. They are no part of the stable interface.
#[doc(hidden)]
pub mod digest;
#[doc(hidden)]
pub mod panics;
#[doc(hidden)]
pub mod random;

pub(crate) mod checkpoint;
pub(crate) mod frontier;
pub(crate) mod levels;
pub(crate) mod limits;
pub(crate) mod sieve;
pub(crate) mod words;

mod found;
mod packed_space;
mod path;
mod plain;
mod random_walk;
mod settings;
mod visited;

pub use checkpoint::CheckpointError;
pub use found::Found;
pub use packed_space::explore;
#[doc(hidden)]
pub use packed_space::explore_to_depth;
pub use plain::{Plain, RefusedEventually};
pub use random_walk::{RandomWalk, WalkReport, random_walk};
// The names of version 0.1.0.
pub use random_walk::{RandomWalk as Roam, WalkReport as Roamed, random_walk as roam};
pub use settings::{Checkpoint, Ending, Limits, Outcome, Progress, Settings, Step};

use fingerprint::Width;

/// Whether a property is about all states or about one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Holds in every reachable state.
    Always,
    /// Some reachable state shows it: the run is not vacuous.
    Sometimes,
}

/// Something that can be explored: a `World` of `ringleader-world`, or a stateright model as a
/// [`Plain`].
pub trait Explore: Sync {
    /// What one thread keeps between two states.
    type Worker<'w>: Send
    where
        Self: 'w;

    /// What a thread starts with.
    fn worker(&self, width: Width) -> Self::Worker<'_>;

    /// Reports the initial states.
    fn start<'w>(&'w self, worker: &mut Self::Worker<'w>, found: &mut Found);

    /// Reports the successors of a packed state, in any order.
    fn expand<'w>(&'w self, worker: &mut Self::Worker<'w>, packed: &[u8], found: &mut Found);

    /// The same for several states, where it does not matter whose successor a state is: what they
    /// need from memory can then be fetched at once.
    fn expand_all<'w>(&'w self, worker: &mut Self::Worker<'w>, all: &[&[u8]], found: &mut Found) {
        for packed in all {
            self.expand(worker, packed, found);
        }
    }

    /// Packs a state that was reported and is new, and judges it: bit `n` says whether the
    /// predicate of property `n` holds there.
    fn finish<'w>(&'w self, worker: &mut Self::Worker<'w>, raw: &[u8], packed: &mut Vec<u8>)
    -> u32;

    /// The same for several states, in order: `each` gets the packed state and its verdict.
    fn finish_all<'w>(
        &'w self,
        worker: &mut Self::Worker<'w>,
        all: &[&[u8]],
        each: &mut dyn FnMut(&[u8], u32),
    ) {
        let mut packed = Vec::new();
        for raw in all {
            packed.clear();
            let verdict = self.finish(worker, raw, &mut packed);
            each(&packed, verdict);
        }
    }

    /// The properties, in the order of their bits; at most 32.
    fn properties(&self) -> &[(&'static str, Kind)];

    /// What [`Found::taken`] counted, by name.
    fn coverage(&self, counts: &[u64]) -> Vec<(&'static str, u64)>;

    /// Whether these bytes are a packed state of this model: what a file says need not be.
    fn accepts(&self, packed: &[u8]) -> bool;

    /// What has to be repeated before packed states of an earlier process mean anything.
    fn journal(&self) -> Vec<u8>;

    /// Repeats what another process wrote down, before anything else was explored.
    ///
    /// # Errors
    ///
    /// If it was another model that wrote this.
    fn repeat(&self, journal: &[u8]) -> Result<(), JournalError>;
}

/// The properties that must hold in every state, as bits.
fn always_bits<E: Explore>(explore: &E) -> u32 {
    let properties = explore.properties();
    assert!(properties.len() <= 32, "a verdict has 32 bits");
    let always = properties.iter().enumerate().filter(|(_, (_, kind))| *kind == Kind::Always);
    always.fold(0, |bits, (bit, _)| bits | 1 << bit)
}

/// A journal that does not belong to this model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalError;

impl std::fmt::Display for JournalError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the journal is of another model, or of another version of its protocol")
    }
}

impl std::error::Error for JournalError {}
