//! Injects the failure (a [`Failpoint`]) that a simulator has chosen for a request.

use super::Driver;
use crate::error::NodeError;
use crate::input::{Asked, Input, Reply, Request};
use crate::outcome::{Outcome, RefusedBecause};
use crate::system::{self, Call, Failpoint};
use ringleader_replica::ReplicatedState;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// Returns the failure to inject into a request, if any. Always returns `None` outside a simulator.
pub(super) fn choose(request: &Request) -> Option<Failpoint> {
    let (system, group) = (system::simulated()?, request.group);
    if system.is_overloaded() {
        return Some(Failpoint::Overloaded);
    }
    system.failpoint(if request.asked.is_write() { Call::Write(group) } else { Call::Read(group) })
}

impl<S: ReplicatedState + 'static> Driver<S> {
    /// Handles a request from one of this node's clients, and injects the given failure.
    pub(super) fn open_with(
        &mut self,
        failpoint: Failpoint,
        request: Request,
        reply: Reply,
    ) -> Result<(), NodeError> {
        let is_write = request.asked.is_write();
        let unknown =
            if is_write { Outcome::Unknown } else { Outcome::Refused(RefusedBecause::TimedOut) };
        match failpoint {
            Failpoint::Refused => reply.send(Outcome::Refused(RefusedBecause::NoLeader)),
            Failpoint::Overloaded => reply.send(Outcome::Refused(RefusedBecause::Overloaded)),
            Failpoint::Lost => reply.send(unknown),
            Failpoint::Unanswered => {
                reply.send(unknown);
                self.open(request, oneshot::channel().0.into())?;
            }
            // Writes to the local leader must stay in order, so the next arm delays their answers
            // instead.
            Failpoint::SlowRequest(delay) if request.asked != Asked::WriteHere => {
                let inputs = self.services.inputs.clone();
                self.services.spawner.spawn(async move {
                    sleep(delay).await;
                    // If the send fails, the request is dropped and ends like any other request to
                    // a stopping node.
                    let _ = inputs.send(Input::Request { request, reply }).await;
                });
            }
            Failpoint::SlowRequest(delay) | Failpoint::SlowAnswer(delay) => {
                let (inner, answer) = oneshot::channel();
                self.services.spawner.spawn(async move {
                    let outcome = answer.await.unwrap_or(unknown);
                    sleep(delay).await;
                    reply.send(outcome);
                });
                self.open(request, inner.into())?;
            }
        }
        Ok(())
    }
}
