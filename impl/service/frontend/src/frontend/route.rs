//! The route of every call, whatever its transport.
//!
//! [`Server::begin`] takes a call as far as it gets without waiting, and [`Server::finish`] does the rest. A transport
//! that waits for many writes in one task sends a [`Begun::Encoded`] write itself, and so saves a task for each.

use super::output::{Content, Output};
use super::state::{Context, Server};
use crate::access::Caller;
use crate::access::need::Need;
use ringleader_api::{ApiError, Call, Request};
use ringleader_cluster::router::{Sent, size};
use ringleader_cluster::service::Stored;
use ringleader_item::{Get, ReturnCapacity};
use ringleader_table::request::Operation;
use tokio::time::Instant;

/// How far a call has got without waiting.
pub(super) enum Begun {
    /// A read of one item that memory has answered.
    Found(Stored),
    Refused(ApiError),
    /// A write of one item that is ready for its group.
    Encoded(Sent),
    /// A call on one item that is allowed, and needs no audit record. Nothing else has happened.
    Authorized(Call),
    /// Nothing has happened.
    Unchecked(Call),
}

impl Server {
    /// Answers a read or encodes a write of one item, if that needs no waiting.
    #[expect(clippy::wildcard_enum_match_arm, reason = "only a call on one item passes at once")]
    pub(super) fn begin(&self, call: Call, caller: &Caller, now: Instant) -> Begun {
        if let Err(error) = self.check_open() {
            return Begun::Refused(error);
        }
        let is_authorized = |request: &Request| {
            caller.session.is_none()
                && !self.global.holds_clients()
                && Need::of_item(request).is_some_and(|it| caller.passes_at_once(&it, now))
        };
        let request = match call {
            Call::Request(request) if is_authorized(&request) => request,
            call => return Begun::Unchecked(call),
        };
        let may_send = self.lets_writes_pass() && size::is_short_write(&request);
        let operation = match request {
            Request::GetItem(get) if let Some(stored) = self.stored(&get, caller) => {
                return Begun::Found(stored);
            }
            Request::PutItem(put) if may_send => Operation::Put(put),
            Request::UpdateItem(update) if may_send => Operation::Update(update),
            Request::DeleteItem(delete) if may_send => Operation::Delete(delete),
            request => return Begun::Authorized(request.into()),
        };
        self.service.router.begin_item(operation).map_or_else(Begun::Refused, Begun::Encoded)
    }

    /// Takes a call that has begun to its end.
    pub(super) async fn finish(
        &self,
        begun: Begun,
        context: Context<'_>,
    ) -> Result<Output, ApiError> {
        // The futures of the general paths are large, and most calls need neither.
        match begun {
            Begun::Found(stored) => Ok(Content::Stored(stored).into()),
            Begun::Refused(error) => Err(error),
            Begun::Encoded(sent) => Output::of_write(self.service.router.send_item(sent).await),
            Begun::Authorized(call) => Box::pin(self.call(call, context)).await,
            Begun::Unchecked(call) => Box::pin(self.guarded(call, context)).await,
        }
    }

    /// Whether no feature stands between an authorized write and its group. The pattern names every field, so a new
    /// feature does not compile until it has been considered here and in [`Self::stored`].
    fn lets_writes_pass(&self) -> bool {
        let Self {
            admission,
            cache,
            // `begin` has asked these.
            access: _,
            global: _,
            serves_clients: _,
            settings: _,
            // This acts on the log, and not on requests.
            backups: _,
            // These have no say in a request on one item.
            answers: _,
            health: _,
            keys: _,
            kv: _,
            listens_everywhere: _,
            long_requests: _,
            metrics: _,
            pacer: _,
            service: _,
            shared: _,
        } = self;
        admission.is_none() && cache.is_none() && ringleader_platform::clock::is_checked()
    }

    /// The stored form of an item. `None` if the read asks for more or less than the item, or has to wait.
    fn stored(&self, get: &Get, caller: &Caller) -> Option<Stored> {
        if get.projection.is_some() || get.capacity != ReturnCapacity::None {
            return None;
        }
        if let Some(cache) = self.cache.as_ref().filter(|_| !get.consistent_read) {
            return cache.stored(get, caller);
        }
        match &self.admission {
            Some(admission) => admission.read_at_once(get, || self.service.stored(get)),
            None => self.service.stored(get),
        }
    }
}
