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

/// Wait before the second attempt, on average; doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Longest wait between attempts: half an election.
const PAUSE_MAX: Duration = Duration::from_millis(320);

/// Wait for the answer to a read, which another node may give sooner: two elections. It doubles with each attempt,
/// so that a distant cluster can answer too.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Wait for a node when looking for the leader. While no node answers in time, it doubles up to the second of these.
const LOOK_TIMEOUT: Duration = Duration::from_millis(500);
const LOOK_TIMEOUT_MAX: Duration = Duration::from_secs(8);

/// A node that led is asked again after so long whether it still does. Until then it passes on what it
/// is asked, which takes longer.
const LOOK_AGAIN: Duration = Duration::from_secs(2);

/// Operations that change nothing begin with one of these.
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
    /// Held by who looks for the leader: all others use what that one finds.
    looking: Arc<tokio::sync::Mutex<()>>,
}

/// Who is asked.
#[derive(Debug, Default)]
struct Current {
    node: Option<Native>,
    /// When it said that it leads, or that it knows no other leader.
    since: Option<Instant>,
    /// Where to look first for another one.
    next: usize,
    /// How long the next search waits for a node, if that is longer than [`LOOK_TIMEOUT`].
    connect_timeout: Duration,
}

impl Cluster {
    /// A client of these nodes. Each request ends after `timeout` at the latest, attempts and waits
    /// included. Nothing is sent before the first request.
    ///
    /// # Panics
    /// Without a node.
    #[must_use]
    pub fn new(nodes: impl IntoIterator<Item = SocketAddr>, timeout: Duration) -> Self {
        let nodes: Vec<SocketAddr> = nodes.into_iter().collect();
        assert!(!nodes.is_empty(), "a group has at least one node");
        let (access, current, looking) = Default::default();
        Self { nodes, access, session: None, timeout, current, looking }
    }

    /// Speaks to the nodes in this way.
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

    /// Stores an item; returns what the request wants returned.
    pub async fn put(&self, put: Put) -> Outcome<Option<PackedItem>> {
        item(self.ask(false, &NativeRequest::Put(put)).await)
    }

    /// Removes an item; returns what the request wants returned.
    pub async fn delete(&self, delete: Delete) -> Outcome<Option<PackedItem>> {
        item(self.ask(false, &NativeRequest::Delete(delete)).await)
    }

    /// Performs any operation of the API, such as `Query`; the body and what comes back are its JSON.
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
                // What is not sent is certain.
                Ok(_) if left(deadline).is_zero() => Outcome::Refused(too_late()),
                Ok(node) => {
                    // Finding the node took a part of the time.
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

    /// The node to ask: the one that leads, or else any that answers.
    async fn node(&self, deadline: Instant) -> Result<Native, Reason> {
        if let Some(node) = self.fresh() {
            return Ok(node);
        }
        let found = async {
            let looking = Arc::clone(&self.looking).lock_owned().await;
            if let Some(node) = self.fresh() {
                return Ok(node);
            }
            // It outlives the request: whose turn it is has waited longest, and has the least time left.
            let cluster = self.clone();
            let search = tokio::spawn(async move {
                let _looking = looking;
                cluster.choose().await
            });
            search.await.map_err(|error| Reason::new("not connected", error))?
        };
        timeout_at(deadline, found).await.map_err(|_| too_late())?
    }

    /// Keeps the node that is asked if it still leads, and looks for another one otherwise.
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

    /// The node that was found lately, if nothing speaks against it.
    fn fresh(&self) -> Option<Native> {
        let current = self.current();
        let is_fresh = current.since.is_some_and(|since| since.elapsed() < LOOK_AGAIN);
        current.node.clone().filter(|node| is_fresh && node.is_connected())
    }

    /// Asks one node after the other whether it leads.
    async fn look(&self) -> Result<Native, Reason> {
        let (first, connect_timeout) = {
            let current = self.current();
            (current.next, current.connect_timeout.max(LOOK_TIMEOUT))
        };
        let (mut any, mut reason) = (None, Reason::new("not connected", "no node answers"));
        let mut has_timed_out = false;
        for step in 0..self.nodes.len() {
            let (at, began) = ((first + step) % self.nodes.len(), Instant::now());
            // Who is found now is the one to leave next time.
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

/// Half of it to one and a half, so that clients who were refused together do not come back together.
fn jittered(pause: Duration) -> Duration {
    // A new state has new random keys.
    let random = RandomState::new().hash_one(0) % 1024;
    pause / 2 + pause * u32::try_from(random).expect("it is below 1024") / 1024
}

#[cfg(test)]
mod tests;
