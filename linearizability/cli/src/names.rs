//! The command-line names of the models and levels.

use clap::ValueEnum;
use lincheck::format::Vocabulary;
use lincheck::levels::causal::Causality;
use lincheck::levels::isolation::Isolation;
use lincheck::levels::session::Guarantee;

/// Returns the name by which a value is given on the command line.
pub(crate) fn name(value: impl ValueEnum + Copy) -> String {
    value.to_possible_value().map_or_default(|it| it.get_name().to_owned())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ModelName {
    /// Registers: read, write
    Register,
    /// Registers: read, write, cas
    CasRegister,
    /// Groups of registers, read and written several at a time
    MultiRegister,
    /// Items: get, put, delete, conditional puts
    Item,
    /// Strings: get, put, append, delete, cas
    Kv,
    /// Sets: add, remove, contains, read
    Set,
    /// Growing sets that are read throughout: add, read
    SetFull,
    /// FIFO queues: enqueue, dequeue
    #[value(alias = "fifo-queue")]
    Queue,
    /// Queues without an order: enqueue, dequeue, drain
    UnorderedQueue,
    /// Queues that are drained at the end: enqueue, dequeue, drain
    TotalQueue,
    /// Mutexes: acquire, release
    Mutex,
    /// Counters: add, read
    Counter,
    /// Values with siblings: get, put
    Siblings,
    /// Transactions on lists: append, r
    ListAppend,
    /// Transactions on registers: w, r
    RwRegister,
    /// Transactions on registers with version numbers: w, r
    Versioned,
    /// Accounts: transfer, read
    Bank,
    /// Keys that are written once and read in groups
    LongFork,
    /// Inserts that must become visible in their real-time order: write, read
    Comments,
    /// Identifiers: generate
    UniqueIds,
    /// Logs and streams: send, poll, txn, assign, subscribe, watch, commit
    #[value(alias = "kafka")]
    Log,
    /// Your own object, described by --model-program
    Program,
}

impl ModelName {
    /// Returns the names that a register model uses for its operations, or `None` for other models.
    pub(crate) fn vocabulary(self) -> Option<Vocabulary> {
        let all = [
            (Self::Register, Vocabulary::Register),
            (Self::CasRegister, Vocabulary::CasRegister),
            (Self::Item, Vocabulary::Item),
        ];
        all.into_iter().find(|(model, _)| *model == self).map(|(_, vocabulary)| vocabulary)
    }

    /// Whether the value of an operation is a list of reads and writes.
    pub(crate) const fn has_steps(self) -> bool {
        use ModelName::{ListAppend, LongFork, MultiRegister, RwRegister, Versioned};
        matches!(self, ListAppend | RwRegister | Versioned | MultiRegister | LongFork)
    }

    /// Returns the model's default level for histories in lincheck's own formats.
    pub(crate) const fn level(self) -> LevelName {
        match self {
            Self::ListAppend | Self::RwRegister | Self::Versioned => LevelName::StrictSerializable,
            Self::Siblings => LevelName::Convergence,
            Self::SetFull
            | Self::TotalQueue
            | Self::Bank
            | Self::LongFork
            | Self::Comments
            | Self::Log
            | Self::UniqueIds => LevelName::Invariant,
            Self::Register
            | Self::CasRegister
            | Self::MultiRegister
            | Self::Item
            | Self::Kv
            | Self::Set
            | Self::Queue
            | Self::UnorderedQueue
            | Self::Mutex
            | Self::Program
            | Self::Counter => LevelName::Linearizable,
        }
    }

    /// Whether histories of this model can be checked at a level.
    pub(crate) fn has(self, level: LevelName) -> bool {
        use LevelName::{Bounds, Convergence, FinalRead, Linearizable, Sequential};
        let is_object = matches!(level, Linearizable | Sequential);
        let is_isolation = level.is_isolation();
        level == self.level()
            || match self {
                Self::Register | Self::CasRegister | Self::Item => {
                    is_object
                        || level == Convergence
                        || !level.guarantees().is_empty()
                        || level.causality().is_some()
                }
                Self::Set => is_object || matches!(level, Convergence | FinalRead),
                Self::Counter => is_object || matches!(level, Bounds | FinalRead),
                Self::Kv | Self::Queue | Self::Mutex | Self::Program => is_object,
                Self::MultiRegister => is_object || is_isolation,
                Self::ListAppend | Self::RwRegister | Self::Versioned => is_isolation,
                Self::LongFork => is_isolation || level == Linearizable,
                Self::SetFull | Self::Bank => level == Linearizable,
                Self::UnorderedQueue
                | Self::TotalQueue
                | Self::Siblings
                | Self::Comments
                | Self::Log
                | Self::UniqueIds => false,
            }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LevelName {
    /// Behaves like one copy of the data, and respects real-time order
    Linearizable,
    /// Behaves like one copy of the data, and respects the order of each process
    Sequential,
    /// No read misses a write on which it depends, through any session and key; also for transactions
    Causal,
    /// Causal, and all sessions order concurrent writes alike
    #[value(alias = "causal+")]
    CausalPlus,
    /// All four session guarantees
    Session,
    /// A process reads what it wrote, or something newer
    ReadYourWrites,
    /// A process reads what it read before, or something newer
    MonotonicReads,
    /// The writes of a process take effect in the order in which it issued them
    MonotonicWrites,
    /// A write takes effect after the writes that its process had read
    WritesFollowReads,
    /// In the end all reads agree and nothing is lost or invented
    Convergence,
    /// The invariant of the workload, as Jepsen checks it
    Invariant,
    /// The final read of a set or counter reflects every acknowledged add
    FinalRead,
    /// Each read of a counter lies between the acknowledged and the attempted adds
    Bounds,
    /// No write cycles (G0)
    #[value(alias = "PL-1")]
    ReadUncommitted,
    /// No aborted or intermediate reads, no circular information flow (G1)
    #[value(alias = "PL-2")]
    ReadCommitted,
    /// Read committed without lost updates
    #[value(alias = "PL-CS")]
    CursorStability,
    /// Once a transaction has seen one write of another, its later reads see all of them
    MonotonicAtomicView,
    /// A transaction sees all writes of another or none (no fractured reads)
    ReadAtomic,
    /// Read atomic, and concurrent transactions write different keys; may be undecided
    UpdateAtomic,
    /// Read atomic, and visibility between transactions is transitive; may be undecided
    CausalCerone,
    /// Transactions see prefixes of one order; may be undecided
    Prefix,
    /// No cycle with a single anti-dependency (G-single); may be undecided
    #[value(alias = "PL-2+")]
    ConsistentView,
    /// Consistent view, and reads may only see later commits consistently; may be undecided
    #[value(alias = "PL-FCV")]
    ForwardConsistentView,
    /// Snapshot isolation that allows long forks; may be undecided
    ParallelSnapshotIsolation,
    /// The transactions that write are serializable; may be undecided
    #[value(alias = "PL-3U")]
    UpdateSerializable,
    /// Transactions read from a snapshot, and concurrent ones write different keys
    #[value(alias = "PL-SI")]
    SnapshotIsolation,
    /// No dependency cycles on items (G2-item)
    #[value(alias = "PL-2.99")]
    RepeatableRead,
    /// Transactions have a serial order
    #[value(alias = "conflict-serializable", alias = "PL-3")]
    Serializable,
    /// Read uncommitted, in the order of each process
    StrongSessionReadUncommitted,
    /// Read committed, in the order of each process
    StrongSessionReadCommitted,
    /// Snapshot isolation, in the order of each process
    StrongSessionSnapshotIsolation,
    /// Serializable, in the order of each process
    StrongSessionSerializable,
    /// Read uncommitted, in real time
    StrongReadUncommitted,
    /// Read committed, in real time
    StrongReadCommitted,
    /// Snapshot isolation, in real time
    StrongSnapshotIsolation,
    /// Serializable, in real time
    #[value(alias = "strong-serializable", alias = "PL-SS")]
    StrictSerializable,
}

/// The stronger and weaker levels that are used to decide a level that has no check of its own.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    /// A history that satisfies this level is legal.
    pub(crate) stronger: LevelName,
    /// A history that violates any of these levels is illegal.
    pub(crate) weaker: &'static [LevelName],
    pub(crate) cycles: Cycles,
}

/// The cycles with one anti-dependency that a level forbids.
#[derive(Clone, Copy)]
pub(crate) enum Cycles {
    None,
    /// Cycles whose other edges are all read dependencies.
    Causal,
    /// All cycles with exactly one anti-dependency.
    Single,
}

impl LevelName {
    pub(crate) fn is_isolation(self) -> bool {
        self.isolation().is_some() || self.bounds().is_some()
    }

    pub(crate) fn bounds(self) -> Option<Bounds> {
        const ATOMIC: &[LevelName] = &[LevelName::ReadAtomic];
        const STABLE: &[LevelName] = &[LevelName::ReadAtomic, LevelName::CursorStability];
        let all = [
            (Self::UpdateAtomic, Self::SnapshotIsolation, STABLE, Cycles::None),
            (Self::CausalCerone, Self::SnapshotIsolation, ATOMIC, Cycles::Causal),
            (Self::Prefix, Self::SnapshotIsolation, ATOMIC, Cycles::Causal),
            (Self::ConsistentView, Self::SnapshotIsolation, STABLE, Cycles::Single),
            (Self::ForwardConsistentView, Self::SnapshotIsolation, STABLE, Cycles::Single),
            (Self::ParallelSnapshotIsolation, Self::SnapshotIsolation, STABLE, Cycles::Single),
            (Self::UpdateSerializable, Self::Serializable, STABLE, Cycles::Single),
        ];
        let (_, stronger, weaker, cycles) = all.into_iter().find(|(level, ..)| *level == self)?;
        Some(Bounds { stronger, weaker, cycles })
    }

    /// Returns whether this isolation level is known to forbid everything that `other` forbids.
    pub(crate) fn implies(self, other: Self) -> bool {
        let other = other.bounds().map_or(other, |bounds| bounds.stronger);
        self.isolation().zip(other.isolation()).is_some_and(|(one, other)| one.is_at_least(other))
    }

    pub(crate) fn isolation(self) -> Option<Isolation> {
        Isolation::named(&name(self))
    }

    pub(crate) fn causality(self) -> Option<Causality> {
        Causality::named(&name(self))
    }

    /// Returns the session guarantees that make up this level, if any.
    pub(crate) fn guarantees(self) -> Vec<Guarantee> {
        let is_part = |it: &Guarantee| self == Self::Session || it.name() == name(self);
        Guarantee::ALL.into_iter().filter(is_part).collect()
    }

    /// Words a verdict at this level, for example `not linearizable` or
    /// `satisfies snapshot-isolation`.
    pub(crate) fn verdict(self, holds: bool) -> String {
        let name = if self == Self::Invariant { "the invariant".to_owned() } else { name(self) };
        match (name.ends_with("able"), holds) {
            (true, true) => name,
            (true, false) => format!("not {name}"),
            (false, true) => format!("satisfies {name}"),
            (false, false) => format!("violates {name}"),
        }
    }
}
