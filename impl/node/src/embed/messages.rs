//! The calls and one-way messages between the members of a group, outside Raft.
//!
//! A message of a hosted group has its service's number plus [`HOSTED`], and begins with the id of
//! the group.

use super::agreement::{FINAL_ID_SERVICE, NOTE_SERVICE};
use super::changes::CHANGE_SERVICE;
use super::leading::FITNESS_SERVICE;
use super::reads::QUERY_SERVICE;
use super::service::{Service, State};
use super::upkeep::{
    ADDRESS_SERVICE, APPLIED_SERVICE, FENCE_SERVICE, LOG_SERVICE, MOVED_SERVICE, TABLE_SERVICE,
};
use super::vetting::{VETTING_SERVICE, restate_all};
use crate::outcome::CallError;
use bytes::{Buf, Bytes};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_replica::embed::Members;
use std::rc::Rc;
use std::time::Duration;

const HOSTED: u8 = 32;

const CALLS: [u8; 4] = [CHANGE_SERVICE, LOG_SERVICE, QUERY_SERVICE, VETTING_SERVICE];
const MESSAGES: [u8; 8] = [
    ADDRESS_SERVICE,
    TABLE_SERVICE,
    FENCE_SERVICE,
    APPLIED_SERVICE,
    MOVED_SERVICE,
    NOTE_SERVICE,
    FINAL_ID_SERVICE,
    FITNESS_SERVICE,
];

impl<S: State> Service<S> {
    /// Registers the handlers of this group and of the groups that it hosts. Must be called before
    /// the node's tasks first run.
    pub(super) fn listen(self: &Rc<Self>) {
        let root = Rc::clone(self);
        self.node.0.local.gate.replace(Some(Rc::new(move |group, from, is_write, request| {
            root.find(group)?.pass(from, is_write, request)
        })));
        let root = Rc::clone(self);
        self.node.on_change(move |group| {
            if let Some(service) = root.find(group) {
                service.publish();
                service.note_change();
                service.stirred.notify_one();
            }
        });
        for offset in [0, HOSTED] {
            // A machine on bytes cannot vet commands, which its peers learn from the missing service.
            for number in
                CALLS.into_iter().filter(|&it| it != VETTING_SERVICE || self.dialect.is_some())
            {
                let root = Rc::clone(self);
                self.node.serve(number + offset, move |from, mut request| {
                    let service = root.addressee(offset, &mut request);
                    Box::pin(async move {
                        let Some(service) = service else { return Bytes::new() };
                        service.on_call(number, from, request).await
                    })
                });
            }
            for number in MESSAGES {
                let root = Rc::clone(self);
                self.node.listen(number + offset, move |from, mut message| {
                    if let Some(service) = root.addressee(offset, &mut message) {
                        service.on_message(number, from, &message);
                    }
                });
            }
        }
    }

    /// Returns the service for which a message is meant, and takes the group's id off the message.
    fn addressee(self: &Rc<Self>, offset: u8, message: &mut Bytes) -> Option<Rc<Self>> {
        self.find(if offset == 0 { self.group } else { GroupId(message.try_get_u64_le().ok()?) })
    }

    fn addressed(&self, number: u8, message: Bytes) -> (u8, Bytes) {
        if !self.is_hosted() {
            return (number, message);
        }
        (number + HOSTED, [&self.group.0.to_le_bytes()[..], &message].concat().into())
    }

    /// Sends a one-way message. Returns `false` if it was certainly dropped.
    pub(super) fn send(&self, to: NodeId, number: u8, message: Bytes) -> bool {
        let (number, message) = self.addressed(number, message);
        self.node.send(to, number, message)
    }

    /// Calls a service of this group on a node. The answer is empty if that node lacks the group.
    pub(super) async fn ask(
        &self,
        to: NodeId,
        (number, request): (u8, Bytes),
        time_limit: Duration,
    ) -> Result<Bytes, CallError> {
        let (number, request) = self.addressed(number, request);
        self.node.0.services.call_once(to, number, request, time_limit).await
    }

    async fn on_call(&self, number: u8, from: NodeId, request: Bytes) -> Bytes {
        self.rouse();
        match (number, self.dialect) {
            (CHANGE_SERVICE, _) => self.serve_change(from, request).await,
            (LOG_SERVICE, _) => {
                self.serve_log_start(&request).await.0.to_le_bytes().to_vec().into()
            }
            (QUERY_SERVICE, _) => self.serve_queries(from, request).await,
            (VETTING_SERVICE, Some(dialect)) => restate_all(dialect, request).await,
            _ => Bytes::new(),
        }
    }

    fn on_message(&self, number: u8, from: NodeId, message: &[u8]) {
        match number {
            ADDRESS_SERVICE => self.learn(&Members::decode(message).unwrap_or_default()),
            TABLE_SERVICE => self.learn(&Members::decode_with_table(message).unwrap_or_default()),
            FENCE_SERVICE => self.on_notice(from),
            APPLIED_SERVICE => {
                let applied = message.try_into().map_or(0, u64::from_le_bytes);
                self.applied_by.borrow_mut().insert(from, applied);
            }
            MOVED_SERVICE => self.on_moved(message),
            NOTE_SERVICE => self.on_note(from, message),
            FINAL_ID_SERVICE => self.on_final_id(message),
            FITNESS_SERVICE => self.on_fitness(from, message),
            _ => {}
        }
    }
}
