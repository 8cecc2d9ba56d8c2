//! The turn that activates new replicas, ends this region's own replica, and applies the shared
//! settings.

use super::{Call, End, Next, Reply};
use crate::global::{MemberId, Membership, Removal};
use alloc::vec::Vec;

/// The call whose reply the turn waits for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Beginning,
    Surveying,
    /// The listed replicas have yet to be told that they are active. This replica's departure, if
    /// any, follows after that.
    Activating(Vec<MemberId>, Option<Removal>),
    Telling(Removal),
    Ending,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Reconciliation {
    known: Membership,
    differs: bool,
    /// Whether an activation has failed. A failure does not hold back the other activations or the
    /// settings.
    has_failed: bool,
    stage: Stage,
}

impl Reconciliation {
    pub(super) fn new(known: Membership, differs: bool) -> Self {
        Self { known, differs, has_failed: false, stage: Stage::Beginning }
    }

    pub(super) fn resume(&mut self, reply: Reply) -> Next {
        let view = &self.known.view;
        match (core::mem::replace(&mut self.stage, Stage::Ending), reply) {
            (Stage::Beginning, _) if view.is_changing() => {
                self.call(Call::Survey, Stage::Surveying)
            }
            (Stage::Beginning, _) if self.differs => Next::Call(Call::Follow),
            (Stage::Beginning, _) => Next::End(End::Idle),
            (Stage::Surveying, Reply::Progress(progress)) => {
                self.proceed(view.completed(&progress).collect(), view.departure(&progress))
            }
            (Stage::Activating(left, departure), reply) => {
                self.has_failed |= reply.is_failure();
                self.proceed(left, departure)
            }
            (Stage::Telling(departure), reply) if !reply.is_failure() => {
                Next::Call(Call::Remove(departure))
            }
            (Stage::Ending, Reply::Done) => self.end(),
            _ => Next::End(End::Failed),
        }
    }

    fn call(&mut self, call: Call, stage: Stage) -> Next {
        self.stage = stage;
        Next::Call(call)
    }

    fn proceed(&mut self, mut completed: Vec<MemberId>, departure: Option<Removal>) -> Next {
        let Membership { view, dismissed, .. } = &self.known;
        if let Some(peer) = completed.pop() {
            let call = Call::Exchange { peer, view: view.activating(peer), invites: false };
            return self.call(call, Stage::Activating(completed, departure));
        }
        let is_removing = view.peers().any(|it| dismissed.contains(&it.0));
        match departure {
            // Before departing, tell the successor about the removals that this region has
            // accepted.
            Some(departure @ Removal::Depart(Some(peer))) if is_removing => {
                let call = Call::Exchange { peer, view: view.clone(), invites: false };
                self.call(call, Stage::Telling(departure))
            }
            Some(departure) => Next::Call(Call::Remove(departure)),
            None if self.differs => Next::Call(Call::Follow),
            None => self.end(),
        }
    }

    const fn end(&self) -> Next {
        Next::End(if self.has_failed { End::Failed } else { End::Again })
    }
}
