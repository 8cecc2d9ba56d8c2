//! The faults on one link, as a value that can be combined with others.

use std::time::Duration;

/// The faults that a link applies to the data sent on it. The default forwards everything
/// immediately. Several conditions on one link are combined.
///
/// Probabilities are in thousandths. They apply to whole frames between replicas, because the
/// protocol assumes a network that may lose, duplicate and reorder *messages*. A `Hello`
/// always passes. A request that one node forwards to another may be lost, but is never duplicated or
/// reordered, because TCP never does that and so nothing guards against it. On a connection that
/// does not carry Ringleader's frames, a loss closes the connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Whether the link closes its existing connections and every new one.
    pub cut: bool,
    /// Whether the link holds back all data until it is healed.
    pub stalled: bool,
    /// The fixed delay added to all data.
    pub delay: Duration,
    /// The maximum additional random delay. It does not reorder data.
    pub jitter: Duration,
    /// The number of frames per thousand that are lost.
    pub lost: u32,
    /// The number of messages per thousand that arrive twice. The copy arrives a little later.
    pub doubled: u32,
    /// The number of messages per thousand that are overtaken by later ones.
    pub swapped: u32,
    /// The bandwidth limit.
    pub bytes_per_second: Option<u32>,
}

impl Condition {
    /// Connections are closed.
    pub(crate) const CUT: Self = Self { cut: true, ..Self::WHOLE };
    /// Connections stay open, and their data is held back.
    pub(crate) const STALLED: Self = Self { stalled: true, ..Self::WHOLE };
    /// Data passes unchanged.
    pub(crate) const WHOLE: Self = Self {
        cut: false,
        stalled: false,
        delay: Duration::ZERO,
        jitter: Duration::ZERO,
        lost: 0,
        doubled: 0,
        swapped: 0,
        bytes_per_second: None,
    };

    /// Returns the condition that applies both `self` and `other`.
    #[must_use]
    pub(crate) fn and(self, other: Self) -> Self {
        let slower = match (self.bytes_per_second, other.bytes_per_second) {
            (Some(one), Some(two)) => Some(one.min(two)),
            (one, two) => one.or(two),
        };
        Self {
            cut: self.cut || other.cut,
            stalled: self.stalled || other.stalled,
            delay: self.delay + other.delay,
            jitter: self.jitter + other.jitter,
            lost: self.lost.max(other.lost),
            doubled: self.doubled.max(other.doubled),
            swapped: self.swapped.max(other.swapped),
            bytes_per_second: slower,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_add_up() {
        let slow = Condition { bytes_per_second: Some(9), lost: 5, ..Condition::WHOLE };
        let late = Condition { delay: Duration::from_millis(3), lost: 2, ..Condition::WHOLE };
        let both = slow.and(late).and(late).and(Condition::WHOLE);
        assert_eq!(both.delay, Duration::from_millis(6));
        assert_eq!((both.lost, both.bytes_per_second), (5, Some(9)));
        assert!(Condition::CUT.and(late).cut && !late.and(slow).stalled);
        assert_eq!(Condition::WHOLE, Condition::default());
    }
}
