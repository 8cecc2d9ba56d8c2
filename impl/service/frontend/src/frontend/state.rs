//! What all client connections of a node share, and the way from a JSON request to its answer.

use super::answers::AnswerMemory;
use super::answers::NeedsLeader;
use super::connections::Activity;
use super::http::body::BodyMemory;
use super::http::origin::Origins;
use super::output::{Content, Output};
use super::pacer::Pacer;
use crate::access::{Access, Caller, Site};
use crate::cache::Cache;
use bytes::Bytes;
use hyper::http::request::Parts;
use ringleader_api::regions::{Named, noting};
use ringleader_api::{Answer, ApiError, Call, Wording};
use ringleader_cluster::rotation::{Keys, SharedVerifier};
use ringleader_cluster::service::Service;
use ringleader_cluster::settings::ClusterSettings;
use ringleader_platform::auth::signature::Claim;
use ringleader_platform::clock::{unfollowed_ms, unix_ms};
use ringleader_platform::metrics::Metrics;
use ringleader_platform::workers;
use ringleader_subsystems::admission::Admission;
use ringleader_subsystems::backup::Backups;
use ringleader_subsystems::global::Global;
use ringleader_subsystems::health::Monitor;
use ringleader_subsystems::kv::Kv;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The operation of a request that cannot be read.
pub(super) const NO_OPERATION: &str = "none";

/// What any thread may use.
pub(super) struct Shared {
    pub(super) origins: Origins,
    /// Bounds the bytes of HTTP request bodies in memory.
    pub(super) bodies: BodyMemory,
    pub(super) verifier: SharedVerifier,
    pub(super) site: Site,
    pub(super) wording: Wording,
    pub(super) region: String,
    /// The last result of [`Server::check_open`]. While it is false, no body is read without asking again.
    pub(super) is_open: AtomicBool,
    /// The session token of answers to requests that have none.
    pub(super) untracked_token: OnceLock<String>,
}

impl Shared {
    /// Checks all of a signature that does not depend on the body, if the server has credentials.
    pub(super) fn claim(&self, parts: &Parts) -> Result<Option<Claim>, ApiError> {
        self.claim_for(None, parts)
    }

    /// Does the same for a signature that may be for another region.
    pub(super) fn claim_for(
        &self,
        region: Option<&str>,
        parts: &Parts,
    ) -> Result<Option<Claim>, ApiError> {
        let Some(verifier) = self.verifier.get() else { return Ok(None) };
        let claim = |unix_ms: u64| match region {
            Some(region) => verifier.claim_for(region, parts, unix_ms / 1_000),
            None => verifier.claim(parts, unix_ms / 1_000),
        };
        // Clients have usually made a step of the clocks that the cluster still waits out.
        claim(unix_ms())
            .or_else(|error| unfollowed_ms().and_then(|it| claim(it).ok()).ok_or(error))
            .map(Some)
    }

    /// Parses a request, on a worker if it is long.
    pub(super) async fn parse(
        &self,
        target: Target,
        body: Bytes,
    ) -> Result<(Call, Named), ApiError> {
        let wording = self.wording;
        let length = body.len();
        let parse = move || match target {
            Target::Http(target) => ringleader_api::parse_call(&target, &body, wording),
            Target::Native(operation) => {
                ringleader_api::native::parse_json_call(&operation, &body, wording)
            }
        };
        let (call, named) = workers::run(length, move || noting(parse)).await;
        Ok((call?, named))
    }
}

/// What only the protocol thread may use.
pub(super) struct Server {
    pub(super) service: Rc<Service>,
    pub(super) access: Rc<Access>,
    /// False on a storage node behind routers.
    pub(super) serves_clients: bool,
    /// `None` unless requests are throttled.
    pub(super) admission: Option<Rc<Admission>>,
    /// `None` except on a router with `cache_bytes`.
    pub(super) cache: Option<Rc<Cache>>,
    pub(super) kv: Kv,
    pub(super) backups: Rc<Backups>,
    pub(super) global: Rc<Global>,
    pub(super) health: Rc<Monitor>,
    pub(super) keys: Rc<Keys>,
    pub(super) settings: Rc<ClusterSettings>,
    pub(super) shared: Arc<Shared>,
    /// Bounds the long requests of the native protocol. It is separate, so that a client that does not
    /// finish them cannot keep others from using HTTP.
    pub(super) long_requests: Semaphore,
    /// Bounds the long answers that are being put together.
    pub(super) answers: AnswerMemory,
    /// Whether the node listens on all addresses of its machine.
    pub(super) listens_everywhere: bool,
    pub(super) pacer: Pacer,
    pub(super) metrics: Metrics,
}

/// An open connection. Its request holds it too, so the bound on connections is one on the requests in progress.
pub(super) struct Client {
    pub(super) ends: Ends,
    pub(super) activity: Activity,
    pub(super) _slot: OwnedSemaphorePermit,
}

/// The two ends of a client's connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) client: SocketAddr,
    pub(super) node: SocketAddr,
}

impl Ends {
    /// Whether the client runs on the node's machine.
    pub(super) fn is_local(self) -> bool {
        let client = self.client.ip().to_canonical();
        client.is_loopback() || client == self.node.ip().to_canonical()
    }
}

/// What the transport knows about a request.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) ends: Ends,
    pub(super) caller: &'a Caller,
    /// The `Host` header.
    pub(super) host: Option<&'a str>,
    /// The id that an SDK sends with every attempt of one call.
    pub(super) invocation: Option<&'a str>,
}

/// How a JSON request names its operation.
pub(super) enum Target {
    /// The value of the `X-Amz-Target` header.
    Http(String),
    /// The operation alone.
    Native(String),
}

impl Server {
    /// Executes an authorized request once there is memory for its answer.
    pub(super) async fn call(
        &self,
        request: Call,
        context: Context<'_>,
    ) -> Result<Output, ApiError> {
        let operation = request.operation();
        if operation == "DescribeEndpoints" && self.listens_everywhere {
            // The address that the client has used is the only one known to work.
            let node =
                SocketAddr::new(context.ends.node.ip().to_canonical(), context.ends.node.port());
            let endpoint = context.host.map_or_else(|| node.to_string(), str::to_owned);
            return Ok(Content::from(Answer::DescribeEndpoints(endpoint)).into());
        }
        let caller = context.caller;
        let is_hit = || matches!((&self.cache, &request), (Some(cache), Call::Request(it)) if cache.has_answer(it, caller));
        let needs_leader = match (&self.cache, &caller.session) {
            (Some(_), _) => NeedsLeader::UnlessCached(&is_hit),
            (None, Some(_)) => NeedsLeader::Yes,
            (None, None) => NeedsLeader::No,
        };
        let memory = self.answers.reserve(&request, caller.from.user_key(), needs_leader).await?;
        Ok(Output { content: self.answer_call(request, context).await?, _memory: memory })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_on_the_same_machine_is_local_by_any_of_its_addresses() {
        let is_local = |client: &str, node: &str| {
            Ends { client: client.parse().unwrap(), node: node.parse().unwrap() }.is_local()
        };
        assert!(is_local("127.0.0.1:5", "127.0.0.2:1"));
        assert!(is_local("[::ffff:127.0.0.1]:5", "[::ffff:127.0.0.2]:1"));
        assert!(is_local("192.0.2.1:5", "192.0.2.1:1"));
        assert!(!is_local("192.0.2.2:5", "192.0.2.1:1"));
        assert!(!is_local("[::ffff:192.0.2.2]:5", "[::ffff:192.0.2.1]:1"));
    }
}
