//! A client of a whole Raft group. It finds the leader, and retries when that is safe.
//!
//! A read is always safe to retry, and so is a write that certainly had no effect. A write with an
//! unknown outcome is never retried, because another client may have written in between. It is
//! reported as unknown, and the caller decides.

use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ringleader_api::native::{NativeAnswer, NativeRequest};
use ringleader_item::{Delete, Get, PackedItem, Put};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout_at};

use crate::access::Access;
use crate::native::{Native, document, item, json_request};
use crate::outcome::{Outcome, Reason};
use crate::session::Session;

/// The average wait before the second attempt. It doubles with each further attempt.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest wait between attempts, which is about half the time that an election takes.
const PAUSE_MAX: Duration = Duration::from_millis(320);

/// How long to wait for the answer to a read before retrying, since another node may answer sooner.
/// This is about the time of two elections. It doubles with each attempt, so that a distant cluster
/// can answer too.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to wait for each node when searching for the leader. While no node answers in time,
/// this doubles up to `LOOK_TIMEOUT_MAX`.
const LOOK_TIMEOUT: Duration = Duration::from_millis(500);
const LOOK_TIMEOUT_MAX: Duration = Duration::from_secs(8);

/// How often to check that the chosen node is still the leader. A node that has lost its leadership
/// forwards requests in the meantime, which is slower.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// The prefixes of the names of read-only operations.
const READS: [&str; 7] = ["Get", "Query", "Scan", "BatchGet", "TransactGet", "Describe", "List"];

/// A client of the nodes of one group. All requests go over one connection, which clones share.
///
/// ```no_run
/// # async fn example() {
/// use ringleader_client::{Cluster, Outcome};
/// use std::time::Duration;
///
/// let nodes = [8000, 8001, 8002].map(|port| ([127, 0, 0, 1], port).into());
/// let cluster = Cluster::new(nodes, Duration::from_secs(5));
/// let tables = cluster.call("ListTables", &serde_json::json!({})).await;
/// assert!(matches!(tables, Outcome::Ok(_)), "{tables:?}");
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Cluster {
    nodes: Vec<SocketAddr>,
    access: Access,
    session: Option<Session>,
    timeout: Duration,
    current: Arc<Mutex<Current>>,
    /// The lock that is held by the task that searches for the leader. All other requests wait, and
    /// use that task's result.
    looking: Arc<tokio::sync::Mutex<()>>,
}

/// The node to which requests are currently sent, and the state of the search for it.
#[derive(Debug, Default)]
struct Current {
    node: Option<Native>,
    /// The time at which the node was chosen, either because it is the leader or because no leader
    /// was found.
    since: Option<Instant>,
    /// The index of the node at which the next search starts.
    next: usize,
    /// How long the next search waits for a node, if that is longer than [`LOOK_TIMEOUT`].
    connect_timeout: Duration,
}

impl Cluster {
    /// Creates a client of these nodes. Each request ends after `timeout` at the latest, including
    /// all attempts and waits. Nothing is sent before the first request.
    ///
    /// # Panics
    /// Panics if `nodes` is empty.
    #[must_use]
    pub fn new(nodes: impl IntoIterator<Item = SocketAddr>, timeout: Duration) -> Self {
        let nodes: Vec<SocketAddr> = nodes.into_iter().collect();
        assert!(!nodes.is_empty(), "a group has at least one node");
        let (access, current, looking) = Default::default();
        Self { nodes, access, session: None, timeout, current, looking }
    }

    /// Uses these TLS settings and credentials to connect to the nodes.
    #[must_use]
    pub fn with_access(self, access: Access) -> Self {
        Self { access, session: self.session, ..Self::new(self.nodes, self.timeout) }
    }

    /// Makes all requests in this session. The connection stays shared with earlier clones.
    #[must_use]
    pub fn with_session(self, session: Session) -> Self {
        Self { session: Some(session), ..self }
    }

    /// Reads an item.
    pub async fn get(&self, get: Get) -> Outcome<Option<PackedItem>> {
        item(self.ask(true, &NativeRequest::Get(get)).await)
    }

    /// Stores an item, and returns the item that the request asks for, if any.
    pub async fn put(&self, put: Put) -> Outcome<Option<PackedItem>> {
        item(self.ask(false, &NativeRequest::Put(put)).await)
    }

    /// Removes an item, and returns the item that the request asks for, if any.
    pub async fn delete(&self, delete: Delete) -> Outcome<Option<PackedItem>> {
        item(self.ask(false, &NativeRequest::Delete(delete)).await)
    }

    /// Performs any operation of the API, such as `Query`. The request body and the result are the
    /// operation's JSON documents.
    pub async fn call(&self, operation: &str, body: &Value) -> Outcome<Value> {
        document(self.ask(is_read(operation), &json_request(operation, body)).await)
    }

    pub(crate) async fn ask(
        &self,
        is_read: bool,
        request: &NativeRequest,
    ) -> Outcome<NativeAnswer> {
        let deadline = Instant::now() + self.timeout;
        let (mut pause, mut read_timeout) = (PAUSE_MIN, READ_TIMEOUT);
        loop {
            let outcome = match self.node(deadline).await {
                // No time is left, so do not send the request. Its outcome is then a definite
                // refusal rather than unknown.
                Ok(_) if left(deadline).is_zero() => Outcome::Refused(too_late()),
                Ok(node) => {
                    // Recompute the remaining time, because finding the node has used some of it.
                    let left = left(deadline);
                    let time = if is_read { left.min(read_timeout) } else { left };
                    node.with_timeout(time).ask_in(self.session.as_ref(), request).await
                }
                Err(reason) => Outcome::Refused(reason),
            };
            let goes_on = match &outcome {
                Outcome::Ok(_) | Outcome::ConditionFailed { .. } => false,
                Outcome::Refused(reason) => reason.is_passing(),
                Outcome::Unknown(_) => is_read,
            };
            if goes_on || matches!(outcome, Outcome::Unknown(_)) {
                self.current().since = None;
            }
            if matches!(outcome, Outcome::Unknown(_)) {
                read_timeout = read_timeout.saturating_mul(2);
            }
            let wait = jittered(pause);
            if !goes_on || left(deadline) <= wait {
                return outcome;
            }
            sleep(wait).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the node to send requests to: the leader, or else any node that answers.
    async fn node(&self, deadline: Instant) -> Result<Native, Reason> {
        if let Some(node) = self.fresh() {
            return Ok(node);
        }
        let found = async {
            let looking = Arc::clone(&self.looking).lock_owned().await;
            if let Some(node) = self.fresh() {
                return Ok(node);
            }
            // Run the search as a task that can outlive this request. The request that gets the
            // lock has waited longest, so it has the least time left.
            let cluster = self.clone();
            let search = tokio::spawn(async move {
                let _looking = looking;
                cluster.choose().await
            });
            search.await.map_err(|error| Reason::new("not connected", error))?
        };
        timeout_at(deadline, found).await.map_err(|_| too_late())?
    }

    /// Keeps the current node if it is still the leader, and otherwise searches for another.
    async fn choose(&self) -> Result<Native, Reason> {
        let known = self.current().node.take();
        let node = match known {
            Some(node) if node.leads().await => node,
            Some(_) | None => self.look().await?,
        };
        let mut current = self.current();
        (current.node, current.since) = (Some(node.clone()), Some(Instant::now()));
        Ok(node)
    }

    /// Returns the current node if it was chosen recently, is still connected, and no request has
    /// failed on it since.
    fn fresh(&self) -> Option<Native> {
        let current = self.current();
        let is_fresh = current.since.is_some_and(|since| since.elapsed() < LOOK_AGAIN);
        current.node.clone().filter(|node| is_fresh && node.is_connected())
    }

    /// Asks each node in turn whether it is the leader. Returns the leader, or else the first node
    /// that answered.
    async fn look(&self) -> Result<Native, Reason> {
        let (first, connect_timeout) = {
            let current = self.current();
            (current.next, current.connect_timeout.max(LOOK_TIMEOUT))
        };
        let (mut any, mut reason) = (None, Reason::new("not connected", "no node answers"));
        let mut has_timed_out = false;
        for step in 0..self.nodes.len() {
            let (at, began) = ((first + step) % self.nodes.len(), Instant::now());
            // Start the next search after this node. If it is chosen now, the next search will be
            // for its replacement.
            self.current().next = at + 1;
            match Native::connect_with(self.nodes[at], &self.access, connect_timeout).await {
                Ok(node) => {
                    let Some(leads) = node.says_it_leads().await else {
                        has_timed_out = true;
                        continue;
                    };
                    self.current().connect_timeout = (2 * began.elapsed()).min(LOOK_TIMEOUT_MAX);
                    if leads {
                        return Ok(node);
                    }
                    any = any.or(Some(node));
                }
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                    return Err(Reason::new("not signed in", error));
                }
                Err(error) => {
                    has_timed_out |= error.kind() == ErrorKind::TimedOut;
                    reason = Reason::new("not connected", error);
                }
            }
        }
        if any.is_none() && has_timed_out {
            self.current().connect_timeout = (2 * connect_timeout).min(LOOK_TIMEOUT_MAX);
        }
        any.ok_or(reason)
    }
}

pub(crate) fn is_read(operation: &str) -> bool {
    READS.iter().any(|read| operation.starts_with(read))
}

fn too_late() -> Reason {
    Reason::new("not connected", "no time was left")
}

fn left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

/// Returns a random duration between 0.5 and 1.5 times `pause`, so that clients that were refused
/// together do not all retry together.
fn jittered(pause: Duration) -> Duration {
    // Each new `RandomState` has different keys, so this hash serves as a random number.
    let random = RandomState::new().hash_one(0) % 1024;
    pause / 2 + pause * u32::try_from(random).expect("it is below 1024") / 1024
}

#[cfg(test)]
mod tests;
