//! The isolation levels, and which implies which.

/// What transactions may observe of each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Base {
    ReadUncommitted,
    ReadCommitted,
    /// Incomparable with the next three levels: it neither implies them nor is implied by them.
    CursorStability,
    MonotonicAtomicView,
    ReadAtomic,
    /// Always has the order of sessions.
    Causal,
    Snapshot,
    /// Differs from serializability only in predicate reads, which these histories do not have.
    RepeatableRead,
    Serializable,
}

/// The order that transactions must respect in addition to their dependencies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Order {
    None,
    Session,
    RealTime,
}

impl Order {
    pub(super) const ALL: [Self; 3] = [Self::None, Self::Session, Self::RealTime];
}

/// An isolation level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Isolation {
    pub(super) base: Base,
    pub(super) order: Order,
}

impl Isolation {
    /// The levels that every report covers, ordered so that no level implies a later one.
    pub const ALL: [Self; 13] = [
        Self::new(Base::ReadUncommitted, Order::None),
        Self::new(Base::ReadCommitted, Order::None),
        Self::new(Base::Snapshot, Order::None),
        Self::new(Base::RepeatableRead, Order::None),
        Self::new(Base::Serializable, Order::None),
        Self::new(Base::ReadUncommitted, Order::Session),
        Self::new(Base::ReadCommitted, Order::Session),
        Self::new(Base::Snapshot, Order::Session),
        Self::new(Base::Serializable, Order::Session),
        Self::new(Base::ReadUncommitted, Order::RealTime),
        Self::new(Base::ReadCommitted, Order::RealTime),
        Self::new(Base::Snapshot, Order::RealTime),
        Self::new(Base::Serializable, Order::RealTime),
    ];

    /// The levels between read committed and snapshot isolation. A report covers one of them only if
    /// it was asked for.
    pub const INTERMEDIATE: &[Self] = &[
        Self::new(Base::CursorStability, Order::None),
        Self::new(Base::MonotonicAtomicView, Order::None),
        Self::new(Base::ReadAtomic, Order::None),
        Self::new(Base::Causal, Order::Session),
    ];

    const fn new(base: Base, order: Order) -> Self {
        Self { base, order }
    }

    /// Returns the level with the given [`name`](Self::name).
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().chain(Self::INTERMEDIATE).copied().find(|level| level.name() == name)
    }

    /// Returns the level's name on the command line, which is the same as in Elle.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match (self.order, self.base) {
            (Order::None, Base::ReadUncommitted) => "read-uncommitted",
            (Order::None, Base::ReadCommitted) => "read-committed",
            (_, Base::CursorStability) => "cursor-stability",
            (_, Base::MonotonicAtomicView) => "monotonic-atomic-view",
            (_, Base::ReadAtomic) => "read-atomic",
            (_, Base::Causal) => "causal",
            (Order::None, Base::Snapshot) => "snapshot-isolation",
            (Order::None, Base::RepeatableRead) => "repeatable-read",
            (Order::None, Base::Serializable) => "serializable",
            (Order::Session, Base::ReadUncommitted) => "strong-session-read-uncommitted",
            (Order::Session, Base::ReadCommitted) => "strong-session-read-committed",
            (Order::Session, Base::Snapshot) => "strong-session-snapshot-isolation",
            (Order::Session, _) => "strong-session-serializable",
            (Order::RealTime, Base::ReadUncommitted) => "strong-read-uncommitted",
            (Order::RealTime, Base::ReadCommitted) => "strong-read-committed",
            (Order::RealTime, Base::Snapshot) => "strong-snapshot-isolation",
            (Order::RealTime, _) => "strict-serializable",
        }
    }

    /// Returns whether this level forbids everything that `other` forbids, assuming that each
    /// process runs one transaction at a time.
    #[must_use]
    pub fn is_at_least(self, other: Self) -> bool {
        let is_apart = other.base == Base::CursorStability
            && matches!(self.base, Base::MonotonicAtomicView | Base::ReadAtomic | Base::Causal);
        self.base >= other.base && !is_apart && self.order >= other.order
    }

    /// Returns whether a write must directly follow the version of its key that its transaction read.
    pub(super) fn has_cursors(self) -> bool {
        self.base == Base::CursorStability || self.has_anti_dependencies()
    }

    /// Returns whether cycles with anti-dependencies can violate this level.
    pub(super) fn has_anti_dependencies(self) -> bool {
        self.base >= Base::Snapshot
    }
}
