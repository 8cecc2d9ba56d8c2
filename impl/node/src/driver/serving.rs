//! Serves the requests that peers and clients forward to this node. A forwarded request is never
//! forwarded again: a node that cannot serve it replies accordingly, and the sender tries another
//! node.

use super::requests::PeerRequest;
use super::{Driver, timing};
use crate::error::NodeError;
use crate::input::Asked;
use crate::limits::SPACE_SERVICE;
use crate::space::Notice;
use ringleader_core::ids::RequestId;
use ringleader_replica::{Outcome as ReplicaOutcome, ReplicatedState};
use ringleader_wire::Command;
use ringleader_wire::limits::ANSWER_LENGTH_MAX;
use ringleader_wire::peer::{Access, PeerFrame, Response};

impl<S: ReplicatedState + 'static> Driver<S> {
    pub(super) fn serve(
        &mut self,
        peer: PeerRequest,
        access: Access,
        command: Command,
    ) -> Result<(), NodeError> {
        let group = peer.group;
        let found = self.local.with_replica(group, |it| {
            (it.is_halted(), self.local.readable_eventually(group, it).is_some())
        });
        let is_behind = || self.local.with_host(|host| host.is_behind(group)) == Some(true);
        let refusal = match found {
            None => Response::NoReplica,
            // Another replica may lead by now.
            Some((true, _)) => Response::NotLeader(None),
            Some(_) if access == Access::Write && is_behind() => Response::Behind,
            Some(_) if access == Access::Write && self.watch.holds_writes(group, self.instant) => {
                Response::NotLeader(None)
            }
            // While the disk is stalled, this node's replicas receive no messages from their peers,
            // so another replica will soon be the leader.
            Some(_) if self.disk.as_ref().is_some_and(|it| it.has_stalled(self.instant)) => {
                Response::NotLeader(None)
            }
            Some(_)
                if access == Access::Write
                    && let Some(node) =
                        self.local.lacks_room(self.network.id(), group, &command, |it| {
                            self.network.is_up(it)
                        }) =>
            {
                self.services.send(
                    peer.from,
                    SPACE_SERVICE,
                    Notice::Refused(peer.request_id, node).encode(),
                );
                Response::Refused
            }
            Some((_, is_readable)) => {
                let asked = match access {
                    Access::Write => Asked::Write,
                    Access::ReadEventual if is_readable => Asked::ReadEventual,
                    Access::Read | Access::ReadEventual | _ => Asked::Read,
                };
                let Some(command) = self.local.pass(group, peer.from, asked.is_write(), command)
                else {
                    self.respond(peer, Response::Refused);
                    return Ok(());
                };
                let mut timeline = self.local.stopwatch.begin(self.instant);
                timing::hand_to_replica(&self.local, &self.clocks, &mut timeline, group, asked);
                let number = self.requests.open_for(peer, timeline, asked.is_write());
                let event = asked.event(RequestId(number), command);
                let is_taken = self.step(|host, now| host.request(now, group, event))?;
                assert!(is_taken, "the replica was there a moment ago");
                return Ok(());
            }
        };
        self.respond(peer, refusal);
        Ok(())
    }

    /// Sends the local replica's outcome for a forwarded request back to the peer.
    pub(super) fn answer_peer(&mut self, peer: PeerRequest, outcome: ReplicaOutcome) {
        let response = match outcome {
            ReplicaOutcome::Done(answer) if answer.len() <= ANSWER_LENGTH_MAX => {
                if self.answered.last() != Some(&peer.group) {
                    self.answered.push(peer.group);
                }
                Response::Done(answer)
            }
            ReplicaOutcome::Done(answer) => {
                let length = answer.len();
                tracing::error!(length, limit = ANSWER_LENGTH_MAX, "an answer is too long to send");
                Response::Unknown
            }
            ReplicaOutcome::NotLeader { leader } => {
                Response::NotLeader(leader.and_then(|slot| {
                    self.local.with_host(|host| host.node_of(peer.group, slot))?
                }))
            }
            ReplicaOutcome::Refused(_) => Response::Refused,
            ReplicaOutcome::Unknown => Response::Unknown,
            ReplicaOutcome::GivesWay => unreachable!("no peer asks for a transfer"),
        };
        self.respond(peer, response);
    }

    /// Sends a response to a peer. If the response is dropped, the peer treats the request's
    /// outcome as unknown.
    pub(super) fn respond(&self, peer: PeerRequest, response: Response) {
        self.network.push_answer(peer.from, &PeerFrame::Response(peer.request_id, response));
    }

    /// Announces the commit index of each group that has answered a peer in this turn, and returns
    /// whether there was such a group. A client that writes through a peer often reads from that
    /// peer's replica next, so the peer should learn of the commit together with the answer.
    pub(super) fn announce_commits(&mut self) -> Result<bool, NodeError> {
        for &group in &self.answered {
            self.step(|host, now| host.announce_commit(now, group))?;
        }
        Ok(self.answered.drain(..).len() > 0)
    }
}
