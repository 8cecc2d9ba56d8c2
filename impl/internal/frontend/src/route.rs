//! The path that every call takes, whichever transport it arrived on.
//!
//! [`Server::begin`] processes a call as far as is possible without waiting, and [`Server::finish`]
//! does the rest. A transport that waits for many writes in one task sends a [`Begun::Encoded`]
//! write itself, which saves one task per write.

use super::output::{Content, Output};
use super::state::{Context, Server};
use ringleader_access::Caller;
use ringleader_access::need::Need;
use ringleader_api::{ApiError, Call, Request};
use ringleader_cluster::router::{Sent, size};
use ringleader_cluster::service::Stored;
use ringleader_item::{Get, ReturnCapacity};
use ringleader_table::request::Operation;
use tokio::time::Instant;

/// The state of a call after everything that needs no waiting has been done.
pub(super) enum Begun {
    /// A single-item read that was answered from memory.
    Found(Stored),
    Refused(ApiError),
    /// A single-item write that is encoded and ready to be sent to its group.
    Encoded(Sent),
    /// A single-item call that is authorized and needs no audit record, but has not been executed.
    Authorized(Call),
    /// A call that has been neither authorized nor executed.
    Unchecked(Call),
}

impl Server {
    /// Answers a single-item read or encodes a single-item write, if that is possible without
    /// waiting.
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

    /// Completes a call that `begin` has started.
    pub(super) async fn finish(
        &self,
        begun: Begun,
        context: Context<'_>,
    ) -> Result<Output, ApiError> {
        // Box the futures of the two general paths, because they are large and most calls need
        // neither.
        match begun {
            Begun::Found(stored) => Ok(Content::Stored(stored).into()),
            Begun::Refused(error) => Err(error),
            Begun::Encoded(sent) => Output::of_write(self.service.router.send_item(sent).await),
            Begun::Authorized(call) => Box::pin(self.call(call, context)).await,
            Begun::Unchecked(call) => Box::pin(self.guarded(call, context)).await,
        }
    }

    /// Returns whether an authorized write may go straight to its group, because no enabled feature
    /// needs to see it.
    ///
    /// The pattern names every field of `Server`. A new feature therefore does not compile until
    /// its author has considered it here and in [`Self::stored`].
    fn lets_writes_pass(&self) -> bool {
        let Self {
            admission,
            cache,
            // `begin` has already checked these.
            access: _,
            global: _,
            serves_clients: _,
            settings: _,
            // Backups work on the log, not on requests.
            backups: _,
            // These fields do not affect a single-item request.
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
        admission.is_none() && cache.is_none() && ringleader_cluster::clock::is_checked()
    }

    /// Returns an item in its stored form. Returns `None` if the read has a projection, asks for
    /// the consumed capacity, or would have to wait.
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
