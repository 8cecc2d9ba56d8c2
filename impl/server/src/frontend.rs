//! The API port: accepts clients, and hands each to HTTP or to the native protocol.

mod access;
mod admin;
mod answers;
mod connections;
mod dispatch;
mod guard;
mod http;
mod native;
mod pacer;
mod response;
mod shutdown;
mod state;
mod statements;

use crate::access::Access;
use crate::admission::Admission;
use crate::audit::AuditLog;
use crate::backup::Backups;
use crate::config::Config;
use crate::exit::Failure;
use crate::global::Global;
use crate::health::Monitor;
use crate::kv::Kv;
use crate::limits::{CROWDED_IDLE_MIN, DRAIN_MAX, HANDSHAKE_TIMEOUT, NATIVE_LONG_REQUESTS_MAX};
use crate::metrics::{Metrics, SUM_UP_INTERVAL};
use crate::rotation::Keys;
use crate::service::Service;
use crate::settings::ClusterSettings;
use crate::system::task::spawn;
use crate::system::{self, Listener};
use answers::AnswerMemory;
use connections::{Activity, Connections};
use http::body::BodyMemory;
use http::origin::Origins;
use metrics_exporter_prometheus::PrometheusHandle;
use pacer::Pacer;
use ringleader_api::native::TLS_PROTOCOL;
use shutdown::{Shutdown, Stopping};
use state::{Ends, Server};
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

/// Wait after a connection could not be accepted, most likely for want of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The layers that answer clients.
pub(crate) struct Backend {
    pub(crate) service: Rc<Service>,
    /// `None` unless requests are throttled.
    pub(crate) admission: Option<Rc<Admission>>,
    pub(crate) kv: Kv,
    pub(crate) backups: Rc<Backups>,
    pub(crate) global: Rc<Global>,
    pub(crate) health: Rc<Monitor>,
    pub(crate) settings: Rc<ClusterSettings>,
}

/// A client's connection, plain or encrypted. As a trait object, it lets each protocol be compiled once.
trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// How the API port treats its clients.
pub(crate) struct Settings {
    keys: Rc<Keys>,
    origins: Origins,
    audit: Rc<AuditLog>,
    access_grace: Duration,
    serves_clients: bool,
    /// Connections that may be open at once.
    connections: usize,
}

impl Settings {
    pub(crate) fn of(config: &Config, connections: usize) -> Result<Self, Failure> {
        Ok(Self {
            keys: Rc::new(Keys::load(config)?),
            origins: Origins::of(config),
            audit: AuditLog::start(config)?,
            access_grace: Duration::from_secs(config.access_grace),
            serves_clients: config.client_api,
            connections,
        })
    }
}

/// Serves clients until `stop`; then finishes the requests that it has, for at most [`DRAIN_MAX`].
pub(crate) async fn run(
    listener: Listener,
    Settings { keys, origins, audit, access_grace, serves_clients, connections }: Settings,
    Backend { service, admission, kv, backups, global, health, settings }: Backend,
    stop: impl Future<Output = ()>,
) {
    spawn(Rc::clone(&keys).watch(service.node.cluster().clone()));
    let metrics = Metrics::new(service.homes.len());
    spawn(sum_up(metrics.handle()));
    let access = Access::new(&service, audit, access_grace, keys.tls.borrow().is_some());
    let server = Rc::new(Server {
        access,
        serves_clients,
        service,
        admission,
        kv,
        backups,
        global,
        health,
        keys,
        settings,
        origins,
        bodies: BodyMemory::new(),
        long_requests: Semaphore::new(NATIVE_LONG_REQUESTS_MAX),
        answers: AnswerMemory::new(),
        listens_everywhere: listener.local_addr().is_ok_and(|it| it.ip().is_unspecified()),
        pacer: Pacer::default(),
        metrics,
    });
    spawn(Rc::clone(&server.access).keep_confirmed());
    let paced = Rc::clone(&server);
    spawn(async move { paced.pacer.run().await });
    let (open, shutdown) = (Rc::new(Connections::default()), Shutdown::default());
    tokio::select! {
        biased;
        () = stop => {}
        () = open.sweep() => {}
        never = accept(&listener, connections, &server, (&open, &shutdown)) => match never {},
    }
    drop(listener);
    if timeout(DRAIN_MAX, shutdown.finish()).await.is_err() {
        tracing::warn!("requests of clients are left without an answer");
    }
    server.access.log.flush().await;
}

async fn accept(
    listener: &Listener,
    connections: usize,
    server: &Rc<Server>,
    (open, shutdown): (&Rc<Connections>, &Shutdown),
) -> Infallible {
    let slots = Arc::new(Semaphore::new(connections));
    loop {
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection from a client");
                open.make_room();
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let slot = free_slot(&slots, open).await;
        let Ok(node) = stream.local_addr() else { continue };
        open.open(|activity| {
            let (server, tls) = (Rc::clone(server), server.keys.tls.borrow().clone());
            let accepted =
                Accepted { ends: Ends { client, node }, activity, stopping: shutdown.connection() };
            let task = async move {
                let _slot = slot;
                server.pacer.pace(Box::pin(accepted.serve(&server, stream, tls))).await;
            };
            spawn(task).abort_handle()
        });
    }
}

/// Waits until another connection may be open, and closes an idle one for that.
async fn free_slot(slots: &Arc<Semaphore>, open: &Connections) -> OwnedSemaphorePermit {
    loop {
        if slots.available_permits() == 0 {
            open.make_room();
        }
        if let Ok(slot) = timeout(CROWDED_IDLE_MIN / 8, Arc::clone(slots).acquire_owned()).await {
            return slot.expect("the semaphore is never closed");
        }
    }
}

/// A connection whose protocol is not known yet.
struct Accepted {
    ends: Ends,
    activity: Activity,
    stopping: Stopping,
}

impl Accepted {
    /// Finds out the protocol, and answers requests until the connection ends.
    async fn serve(
        self,
        server: &Rc<Server>,
        mut stream: system::Stream,
        tls: Option<TlsAcceptor>,
    ) {
        let client = self.ends.client;
        let (is_native, stream): (_, Box<dyn Stream>) = match tls {
            None => (matches!(native::is_spoken(&mut stream).await, Ok(true)), Box::new(stream)),
            Some(tls) => match timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
                Ok(Ok(stream)) => {
                    (stream.get_ref().1.alpn_protocol() == Some(TLS_PROTOCOL), Box::new(stream))
                }
                Ok(Err(error)) => {
                    return tracing::debug!(%client, %error, "a client's TLS handshake failed");
                }
                Err(_) => {
                    return tracing::debug!(%client, "a client did not finish its TLS handshake");
                }
            },
        };
        let Self { ends, activity, stopping } = self;
        if is_native {
            server.await_settings().await;
            let reason = native::serve(server, stream, (ends, activity), stopping).await;
            tracing::debug!(client = %ends.client, %reason, "closed a native connection");
        } else {
            http::serve(server, stream, (ends, activity), stopping).await;
        }
    }
}

async fn sum_up(metrics: PrometheusHandle) {
    loop {
        sleep(SUM_UP_INTERVAL).await;
        metrics.run_upkeep();
    }
}

#[cfg(test)]
mod tests;
