//! The runs of a log, and the marks with which others detect that the log was rolled back.

use alloc::vec::Vec;

/// The number of runs that are kept. A mark of an older run cannot be checked, and is accepted.
const RUNS_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
struct Run {
    /// A random id. Two copies of a disk give their next runs the same number, but different ids.
    id: u64,
    /// The end of the log when the run began.
    start: u64,
}

/// The latest runs of a log. A run is the lifetime of one process of a node, or of one leader of a
/// cluster's control plane.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Runs {
    /// A counter that increases when the log is safely replaced, which makes all marks of the old
    /// log obsolete.
    pub(crate) epoch: u64,
    /// The number of the first run in `latest`.
    first: u64,
    latest: Vec<Run>,
}

/// An observer's record of a log: the log's latest run, and the position up to which it was
/// durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Mark {
    pub(crate) epoch: u64,
    number: u64,
    pub(crate) run: u64,
    pub(crate) position: u64,
}

impl Runs {
    /// Returns the runs for a log that safely replaces this one. The local runs may be lost or
    /// outdated, so pass as `epoch` the highest epoch that any peer requires.
    #[must_use]
    pub fn renewed(&self, epoch: u64) -> Self {
        Self { epoch: epoch.max(self.epoch.saturating_add(1)), ..Self::default() }
    }

    /// Adds a run that begins with the log ending at `start`. The new run must be durable before it
    /// is shown to anyone else.
    pub fn begin(&mut self, id: u64, start: u64) {
        if self.latest.len() >= RUNS_MAX {
            self.latest.remove(0);
            self.first = self.first.saturating_add(1);
        }
        self.latest.push(Run { id, start });
    }

    /// Returns the mark of a position in the latest run, if there is a run.
    pub(crate) fn mark(&self, position: u64) -> Option<Mark> {
        let run = self.latest.last()?.id;
        let number = self.first.saturating_add(self.latest.len() as u64 - 1);
        Some(Mark { epoch: self.epoch, number, run, position })
    }

    /// Returns whether a log that now ends at `end` has kept everything up to the mark ever since
    /// the mark was taken.
    pub(crate) fn covers(&self, end: u64, mark: Mark) -> bool {
        if mark.epoch != self.epoch {
            return mark.epoch < self.epoch;
        }
        let Some(skipped) = mark.number.checked_sub(self.first) else { return true };
        let mut runs = self.latest.iter().skip(skipped.try_into().unwrap_or(usize::MAX));
        runs.next().is_some_and(|it| it.id == mark.run)
            && runs.all(|it| it.start >= mark.position)
            && end >= mark.position
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_may_miss_more_runs_than_a_node_remembers() {
        let mut runs = Runs::default();
        (0..100).for_each(|id| runs.begin(id, id));
        assert_eq!(runs.latest.len(), RUNS_MAX);
        let covers = |number, run| runs.covers(99, Mark { epoch: 0, number, run, position: 1 });
        assert!(covers(3, 3) && covers(70, 70) && !covers(70, 71) && !covers(100, 100));
    }
}
