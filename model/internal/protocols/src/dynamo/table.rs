//! Table definitions, and the guarantee that each combination of settings gives.

use alloc::string::String;

/// The largest replication factor.
pub const REPLICAS_MAX: u8 = 9;

/// What a table does with concurrent writes to one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub enum Conflicts {
    /// Keeps all concurrent values as siblings, until a later write replaces the siblings that it
    /// has seen.
    Siblings,
    /// Keeps the value with the highest timestamp.
    LastWriteWins,
    /// Keeps the value with the highest timestamp for each attribute.
    LastWriteWinsPerAttribute,
    /// Orders the writes with the ABD algorithm, so that the key is a linearizable register.
    Strong,
}

/// A table of Dynamo mode.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Table {
    /// The table's id. It is never reused, even by a later table of the same name.
    pub id: u64,
    /// The table's name.
    pub name: String,
    /// The number of replicas of each key.
    pub n: u8,
    /// The default read quorum.
    pub r: u8,
    /// The default write quorum.
    pub w: u8,
    /// How concurrent writes are resolved.
    pub conflicts: Conflicts,
    /// Whether nodes keep hints for unreachable owners. Without hints every quorum is strict.
    pub hints: bool,
}

/// The quorum of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Quorums {
    /// The replies that a read waits for.
    pub r: u8,
    /// The durable copies that a write waits for.
    pub w: u8,
    /// Whether fallback nodes count in place of unreachable owners.
    pub sloppy: bool,
}

/// The consistency guarantee of reads. The `dynamo-guarantee` models derive it for every
/// combination of settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Guarantee {
    /// Replicas converge. A read may miss acknowledged writes.
    Eventual,
    /// A read returns every write that was acknowledged before it began, unless a write that had
    /// seen it replaced it.
    Causal,
    /// Operations on a key are linearizable.
    Strong,
}

impl Guarantee {
    /// Returns the guarantee's name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Eventual => "eventual",
            Self::Causal => "causal",
            Self::Strong => "strong",
        }
    }
}

impl Table {
    /// Creates a table with hints enabled. [`Layout::with_table`](super::Layout::with_table)
    /// assigns its id.
    #[must_use]
    pub fn new(name: &str, (n, r, w): (u8, u8, u8), conflicts: Conflicts) -> Self {
        Self { id: 0, name: name.into(), n, r, w, conflicts, hints: true }
    }

    /// The default quorums, which are strict.
    #[must_use]
    pub fn quorums(&self) -> Quorums {
        Quorums { r: self.r, w: self.w, sloppy: false }
    }

    /// The guarantee between reads and writes that use these quorums.
    #[must_use]
    pub fn guarantee(&self, quorums: Quorums) -> Guarantee {
        let overlap = quorums.r.saturating_add(quorums.w) > self.n && !quorums.sloppy;
        match self.conflicts {
            Conflicts::Strong if overlap => Guarantee::Strong,
            Conflicts::Siblings if overlap => Guarantee::Causal,
            // Last-write-wins is only eventual with any quorums, because a coordinator with a slow
            // clock can make a later write lose.
            Conflicts::LastWriteWins
            | Conflicts::LastWriteWinsPerAttribute
            | Conflicts::Strong
            | Conflicts::Siblings => Guarantee::Eventual,
        }
    }
}
