//! The moment at which a node's writes become durable.

/// When writes become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fsync {
    /// Each write becomes durable in a separate step, in order. A crash may happen before, between
    /// or after these steps.
    OwnStep {
        /// The maximum number of pending writes on one node. If a step issues more, the oldest
        /// become durable within that step.
        pending_max: usize,
    },
    /// Like `OwnStep` while a crash may still follow, and like `Immediate` afterward. After the
    /// last crash no write can be lost, and the network may delay the messages that a write
    /// releases anyway. Writes that are pending at the last crash become durable before anything
    /// else happens.
    OwnStepUntilLastCrash {
        /// The maximum number of pending writes on one node, as in `OwnStep`.
        pending_max: usize,
    },
    /// Each write becomes durable within the step that issued it, so a crash loses only volatile
    /// state.
    Immediate,
}

impl Fsync {
    /// Returns the mode that applies to a step after which `crashes` more crashes may happen.
    #[must_use]
    pub(crate) fn with_crashes_left(self, crashes: u8) -> Self {
        match self {
            Self::OwnStepUntilLastCrash { .. } if crashes == 0 => Self::Immediate,
            Self::OwnStepUntilLastCrash { pending_max } => Self::OwnStep { pending_max },
            Self::OwnStep { .. } | Self::Immediate => self,
        }
    }
}
