//! Connections to hosts that are given by name.
//!
//! A name server may take seconds to answer, or may be down. A caller therefore waits in full only
//! for the first lookup of a name. For later lookups it waits briefly for a fresh answer, and
//! otherwise gets the last good answer while the lookup continues.

use super::{Stream, pace, simulated, with_variable};
use crate::limits::{CONNECT_TIMEOUT, LOOKUP_GRACE, LOOKUP_TIMEOUT, PEERS_MAX};
use crate::tasks::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

/// While a host does not answer, one in this many connection attempts gets the caller's full time
/// limit.
const PATIENT_ONE_IN: u32 = 4;

/// How long an attempt may go unanswered before the host's next address is tried in parallel (RFC
/// 8305, section 5).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);

type Lookup = LocalBoxFuture<io::Result<Vec<SocketAddr>>>;

/// A process's cached information about one host and port.
#[derive(Default)]
struct Host {
    /// The last good addresses, or the reason that there are none. This is `None` until the first
    /// wait for a lookup has ended.
    known: RefCell<Option<Result<Vec<SocketAddr>, String>>>,
    /// The lookup in progress. All callers share it, because a lookup cannot be cancelled and occupies a thread.
    running: Mutex<Option<Lookup>>,
    ended_lookups: Cell<u64>,
    /// Whether the last completed lookup returned no address.
    has_failed: Cell<bool>,
    /// How long the last successful connection took to open. `timeouts` counts the attempts that
    /// have timed out since then.
    connect_time: Cell<Duration>,
    timeouts: Cell<u32>,
}

#[derive(Default)]
struct Hosts(RefCell<BTreeMap<String, Rc<Host>>>);

thread_local! {
    static HOSTS: Hosts = Hosts::default();
}

impl Host {
    fn named(name: &str) -> Rc<Self> {
        with_variable(&HOSTS, |hosts| {
            let mut hosts = hosts.0.borrow_mut();
            if hosts.len() >= 2 * PEERS_MAX && !hosts.contains_key(name) {
                hosts.pop_first();
            }
            Rc::clone(hosts.entry(name.to_owned()).or_default())
        })
    }

    async fn addresses(
        &self,
        name: &str,
        look_up: impl FnOnce(&str) -> Lookup,
    ) -> io::Result<Vec<SocketAddr>> {
        if let Ok(address) = name.parse() {
            return Ok(vec![address]);
        }
        let first = self.known.borrow().is_none().then(pace::FirstLookup::begin);
        let limit = if first.is_some() { LOOKUP_TIMEOUT } else { LOOKUP_GRACE };
        let _ = timeout(limit, self.refresh(name, look_up)).await;
        let slow = || Err(format!("the name lookup has taken more than {} s", limit.as_secs()));
        let known = self.known.borrow_mut().get_or_insert_with(slow).clone();
        known.map_err(|why| io::Error::new(ErrorKind::NotFound, why))
    }

    /// Waits until a lookup has completed, and stores its result. Starts a lookup if none is
    /// running.
    async fn refresh(&self, name: &str, look_up: impl FnOnce(&str) -> Lookup) {
        let before = self.ended_lookups.get();
        let mut running = self.running.lock().await;
        if self.ended_lookups.get() != before {
            return;
        }
        let found = running.get_or_insert_with(|| look_up(name)).await;
        *running = None;
        self.ended_lookups.set(before + 1);
        self.has_failed.set(!found.as_ref().is_ok_and(|it| !it.is_empty()));
        let mut known = self.known.borrow_mut();
        match found {
            Ok(addresses) if !addresses.is_empty() => *known = Some(Ok(addresses)),
            Ok(_) | Err(_) if matches!(*known, Some(Ok(_))) => {}
            Ok(_) => *known = Some(Err("the name lookup has found no address".to_owned())),
            Err(error) => *known = Some(Err(format!("the name lookup has failed: {error}"))),
        }
    }

    /// Returns the time limit for the next connection attempt. The limit is short for a nearby
    /// host, so that a dead host causes little delay. A host that seems dead may just be far away,
    /// so some attempts get the full `longest`.
    fn connect_limit(&self, longest: Duration) -> Duration {
        if self.timeouts.get() % PATIENT_ONE_IN == 1 {
            return longest;
        }
        CONNECT_TIMEOUT.max(2 * self.connect_time.get()).min(longest)
    }
}

/// Starts a lookup, which makes progress even while the returned future is not polled.
fn look_up(name: &str) -> Lookup {
    let name = name.to_owned();
    if let Some(system) = simulated() {
        let (due, addresses) = (Instant::now() + system.lookup_time(), system.resolve(&name));
        return Box::pin(async move {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            Ok(addresses)
        });
    }
    let task = tokio::task::spawn_blocking(move || Ok(name.to_socket_addrs()?.collect()));
    Box::pin(async move { task.await? })
}

/// Resolves a `HOST:PORT` string. If the name server is slow or fails, returns the addresses from
/// its last good answer.
pub(crate) async fn resolve(name: &str) -> io::Result<Vec<SocketAddr>> {
    Host::named(name).addresses(name, look_up).await
}

/// Looks up a name, and returns whether the last completed lookup returned no address.
pub(crate) async fn is_unresolved(name: &str) -> bool {
    let host = Host::named(name);
    host.addresses(name, look_up).await.is_err() || host.has_failed.get()
}

/// Connects to a host and a port. The lookup of its name does not count against `longest`. The connection breaks when
/// data stays unacknowledged for `user_timeout` and a few round trips.
///
/// # Errors
/// When the host is unknown or does not accept the connection in time. The text names the step that has failed.
pub async fn connect(
    name: &str,
    longest: Duration,
    user_timeout: Option<Duration>,
) -> io::Result<Stream> {
    let host = Host::named(name);
    let addresses = host.addresses(name, look_up).await?;
    let limit = host.connect_limit(longest);
    let Ok(connected) = timeout(limit, first_connection(&addresses, user_timeout)).await else {
        host.timeouts.update(|it| it.wrapping_add(1));
        return Err(too_slow("the TCP connection", limit));
    };
    host.timeouts.set(0);
    let (stream, took) = connected?;
    host.connect_time.set(took);
    pace::note_step(took);
    Ok(stream)
}

/// Connects to the first of `addresses` that answers, and returns the connection and how long its
/// attempt took. The addresses are tried in turn, repeatedly while none answers, because the kernel
/// repeats a lost attempt only after a second. Earlier attempts stay open in the meantime.
async fn first_connection(
    addresses: &[SocketAddr],
    user_timeout: Option<Duration>,
) -> io::Result<(Stream, Duration)> {
    let mut attempts: Vec<LocalBoxFuture<_>> = Vec::new();
    let mut count = 0;
    loop {
        let (address, began) = (addresses[count % addresses.len()].to_string(), Instant::now());
        attempts.push(Box::pin(async move {
            Ok((Stream::connect(&address, user_timeout).await?, began.elapsed()))
        }));
        count += 1;
        let has_tried_all = count >= addresses.len();
        let next = began + if has_tried_all { CONNECT_TIMEOUT } else { NEXT_ADDRESS_DELAY };
        while let Ok(ended) = tokio::time::timeout_at(next, first_to_end(&mut attempts)).await {
            match ended {
                Err(_) if !has_tried_all => break,
                Err(_) if !attempts.is_empty() && addresses.len() > 1 => {}
                Ok(_) | Err(_) => return ended,
            }
        }
    }
}

/// Waits until one of `futures` has completed, removes it, and returns its output.
async fn first_to_end<T>(futures: &mut Vec<LocalBoxFuture<T>>) -> T {
    poll_fn(|context| {
        for at in 0..futures.len() {
            if let Poll::Ready(output) = futures[at].as_mut().poll(context) {
                drop(futures.remove(at));
                return Poll::Ready(output);
            }
        }
        Poll::Pending
    })
    .await
}

/// Returns the timeout error for a step of opening a connection, such as "the TLS handshake".
#[must_use]
pub fn too_slow(step: &str, limit: Duration) -> io::Error {
    let text = format!("{step} has taken more than {} ms", limit.as_millis());
    io::Error::new(ErrorKind::TimedOut, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves a name with a mock lookup that takes `seconds`, and then returns `port` or fails if
    /// that is `None`.
    async fn ask(host: &Host, seconds: u64, port: Option<u16>) -> (Result<u16, String>, Duration) {
        let began = Instant::now();
        let look_up = |_: &str| -> Lookup {
            Box::pin(async move {
                sleep_until(began + Duration::from_secs(seconds)).await;
                Ok(vec![([127, 0, 0, 1], port.ok_or(ErrorKind::Other)?).into()])
            })
        };
        let found = host.addresses("db:1", look_up).await;
        (found.map(|it| it[0].port()).map_err(|it| it.to_string()), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_lookup_is_waited_for_and_a_failure_keeps_the_address() {
        let (host, five) = (Host::default(), Duration::from_secs(5));
        assert_eq!(ask(&host, 5, Some(1)).await, (Ok(1), five));
        assert_eq!(ask(&host, 0, None).await, (Ok(1), Duration::ZERO));
        assert_eq!(ask(&host, 5, Some(2)).await, (Ok(1), LOOKUP_GRACE));
        tokio::time::sleep(five).await;
        assert_eq!(ask(&host, 0, Some(3)).await.0, Ok(2), "the slow lookup has gone on");
        assert_eq!(ask(&host, 0, Some(3)).await.0, Ok(3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lookup_that_outlasts_its_timeout_is_named_and_still_counts() {
        let host = Host::default();
        let slow = "the name lookup has taken more than 10 s".to_owned();
        assert_eq!(ask(&host, 25, Some(1)).await, (Err(slow), LOOKUP_TIMEOUT));
        tokio::time::sleep(Duration::from_secs(15)).await;
        assert_eq!(ask(&host, 25, Some(2)).await.0, Ok(1));
    }

    #[test]
    fn the_time_limit_of_a_connection_follows_a_distant_host() {
        let (host, longest) = (Host::default(), Duration::from_secs(2));
        assert_eq!(host.connect_limit(longest), CONNECT_TIMEOUT);
        host.timeouts.set(1);
        assert_eq!(host.connect_limit(longest), longest);
        host.timeouts.set(0);
        host.connect_time.set(Duration::from_millis(700));
        assert_eq!(host.connect_limit(longest), Duration::from_millis(1_400));
    }
}
