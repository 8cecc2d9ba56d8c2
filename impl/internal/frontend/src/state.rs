//! The state that all client connections of a node share, and the functions that parse and execute
//! a JSON request.

use super::answers::AnswerMemory;
use super::answers::NeedsLeader;
use super::connections::Activity;
use super::http::body::BodyMemory;
use super::http::origin::Origins;
use super::output::{Content, Output};
use super::pacer::Pacer;
use bytes::Bytes;
use hyper::http::request::Parts;
use ringleader_access::{Access, Caller, Site};
use ringleader_admission::Admission;
use ringleader_api::regions::{Named, noting};
use ringleader_api::{ApiAnswer, ApiError, Call, Wording};
use ringleader_auth::signature::Claim;
use ringleader_backup::Backups;
use ringleader_cache::Cache;
use ringleader_cluster::clock::{unfollowed_ms, unix_ms};
use ringleader_cluster::rotation::{Keys, SharedVerifier};
use ringleader_cluster::service::Service;
use ringleader_cluster::settings::ClusterSettings;
use ringleader_global::Global;
use ringleader_health::Monitor;
use ringleader_kv::Kv;
use ringleader_metrics::Metrics;
use ringleader_node::CLIENT;
use ringleader_system::workers;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The operation name that metrics use for a request that cannot be parsed.
pub(super) const NO_OPERATION: &str = "none";

/// The server state that any thread may use.
pub(super) struct Shared {
    pub(super) origins: Origins,
    /// Bounds the bytes of HTTP request bodies in memory.
    pub(super) bodies: BodyMemory,
    pub(super) verifier: SharedVerifier,
    pub(super) site: Site,
    pub(super) wording: Wording,
    pub(super) region: String,
    /// The last result of [`Server::check_open`]. While it is `false`, a front-end thread repeats
    /// that check on the protocol thread before it reads a body.
    pub(super) is_open: AtomicBool,
    /// The session token that is returned for requests that carry no token.
    pub(super) untracked_token: OnceLock<String>,
}

impl Shared {
    /// Verifies the parts of a signature that do not depend on the body. Returns `None` if the
    /// server has no credentials.
    pub(super) fn claim(&self, parts: &Parts) -> Result<Option<Claim>, ApiError> {
        self.claim_for(None, parts)
    }

    /// Verifies a signature like `claim`, but for `region` if one is given.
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
        // After a clock step that the cluster has not accepted yet, clients usually have the new
        // time. Accept a signature with either time.
        claim(unix_ms())
            .or_else(|error| unfollowed_ms().and_then(|it| claim(it).ok()).ok_or(error))
            .map(Some)
    }

    /// Parses a request. A long request is parsed on a worker thread.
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

/// The server state that only the protocol thread may use.
pub(super) struct Server {
    pub(super) service: Rc<Service>,
    pub(super) access: Rc<Access>,
    /// Whether this server accepts client requests. It is `false` on a storage node behind routers.
    pub(super) serves_clients: bool,
    /// The admission controller, or `None` if admission control is off.
    pub(super) admission: Option<Rc<Admission>>,
    /// The cache. Only a router with `cache_bytes` has one.
    pub(super) cache: Option<Rc<Cache>>,
    pub(super) kv: Kv,
    pub(super) backups: Rc<Backups>,
    pub(super) global: Rc<Global>,
    pub(super) health: Rc<Monitor>,
    pub(super) keys: Rc<Keys>,
    pub(super) settings: Rc<ClusterSettings>,
    pub(super) shared: Arc<Shared>,
    /// Limits the number of long native requests in memory. It is separate from the limit for HTTP
    /// bodies, so that a native client that never finishes its requests cannot block HTTP clients.
    pub(super) long_requests: Semaphore,
    /// Limits the memory of the long responses that are being assembled.
    pub(super) answers: AnswerMemory,
    /// Whether the node listens on all addresses of its machine.
    pub(super) listens_everywhere: bool,
    pub(super) pacer: Pacer,
    pub(super) metrics: Metrics,
}

/// An open connection. A request in progress also holds a reference, so the limit on connections
/// also limits the requests in progress.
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
    /// Returns whether the client runs on the node's machine.
    pub(super) fn is_local(self) -> bool {
        let client = self.client.ip().to_canonical();
        client.is_loopback() || client == self.node.ip().to_canonical()
    }
}

/// The information about a request that comes from its transport.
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
    /// The bare operation name.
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
            return Ok(Content::from(ApiAnswer::DescribeEndpoints(endpoint)).into());
        }
        let caller = context.caller;
        let is_hit = || matches!((&self.cache, &request), (Some(cache), Call::Request(it)) if cache.has_answer(it, caller));
        let needs_leader = match (&self.cache, &caller.session) {
            (Some(_), _) => NeedsLeader::UnlessCached(&is_hit),
            (None, Some(_)) => NeedsLeader::Yes,
            (None, None) => NeedsLeader::No,
        };
        let user = caller.from.user_key();
        let client =
            BuildHasherDefault::<DefaultHasher>::new().hash_one((&user, context.ends.client.ip()));
        let memory = self.answers.reserve(&request, user, needs_leader).await?;
        let answer = CLIENT.scope(client, self.answer_call(request, context)).await?;
        Ok(Output { content: answer, _memory: memory })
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
