//! Newtypes for every id, index and number, so that two kinds of integers cannot be confused.

/// A replica's id within its replication group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReplicaId(pub u8);

/// An election term (a ballot in Paxos). It starts at 0, and never decreases on any one replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Term(pub u64);

impl Term {
    /// The term after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A position in a group's log. The first entry has index 1; 0 is "before the first entry".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// The index before the first entry.
    pub const ZERO: Self = Self(0);

    /// The index after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the index before this one, or 0 if this index is 0.
    #[must_use]
    pub fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

/// The term and index of an entry, such as the last entry of a log or the entry before an append.
///
/// Values compare by term first and then by index, as in Ongaro & Ousterhout 2014, section 5.4.1.
/// So `a <= b` means that log `b` is at least as up to date as log `a`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogEnd {
    /// Term of the last entry; 0 for an empty log.
    pub term: Term,
    /// Index of the last entry; 0 for an empty log.
    pub index: LogIndex,
}

/// The number of one I/O of one machine. I/Os are totally ordered, and numbered from 1 after each
/// start. They become durable in that order, so the durable I/Os are always those up to some
/// number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct IoNumber(pub u64);

impl IoNumber {
    /// The value that an effect uses if it does not wait for any I/O.
    pub const NONE: Self = Self(0);
}

/// A reading of the driver's monotonic clock, in microseconds from a start the driver chose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Tick(pub u64);

/// The id of a client request to one replica. The driver chooses it, and it must be unique among
/// the requests that are open on that replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct RequestId(pub u64);

#[cfg(test)]
mod tests {
    use super::*;

    fn end(term: u64, index: u64) -> LogEnd {
        LogEnd { term: Term(term), index: LogIndex(index) }
    }

    #[test]
    fn a_later_term_is_more_up_to_date_than_a_longer_log() {
        let in_order = [end(0, 0), end(1, 1), end(1, 9), end(2, 1), end(2, 2)];
        assert!(in_order.is_sorted_by(|a, b| a < b));
    }

    #[test]
    fn nothing_is_before_the_beginning() {
        assert_eq!(LogIndex(7).next().previous(), LogIndex(7));
        assert_eq!(LogIndex::ZERO.previous(), LogIndex::ZERO);
    }
}
