//! The API port: accepts clients, and hands each to HTTP or to the native protocol.
//!
//! [`routes`] lists every route with its guard. A request of the API passes through these stages:
//!
//! 1. A [`front`] reads, authenticates and parses it, on one of the front-end [`threads`].
//! 2. The [`relay`] takes the call to the protocol thread ([`calls`]).
//! 3. There the call takes the same [`route`] as a [`native`] request: [`guard`] authorizes it, and
//!    [`dispatch`] passes it to the layer that executes it.
//! 4. The [`output`] returns through the relay, and is encoded as JSON on the front-end thread.

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    rustdoc::private_intra_doc_links,
    reason = "only the other crates of the server call this crate"
)]

mod admin;
mod answers;
mod calls;
mod connections;
mod dispatch;
mod front;
mod guard;
mod http;
mod native;
mod output;
mod pacer;
mod pool;
mod regions;
mod relay;
pub mod reply;
mod response;
mod route;
mod routes;
mod session;
mod shutdown;
mod signing;
mod state;
mod statements;
mod threads;
mod transport;

pub use routes::PEER_ADDRESS;

use answers::AnswerMemory;
use connections::Connections;
use http::body::BodyMemory;
use http::origin::Origins;
use metrics_exporter_prometheus::PrometheusHandle;
use pacer::Pacer;
use ringleader_access::Access;
use ringleader_access::audit::AuditLog;
use ringleader_backend::Backend;
use ringleader_cache::Cache;
use ringleader_cluster::rotation::Keys;
use ringleader_cluster::service::notices::Condition;
use ringleader_config::{Config, cache};
use ringleader_metrics::{Metrics, SUM_UP_INTERVAL};
use ringleader_system::Listener;
use ringleader_system::exit::Failure;
use ringleader_system::limits::{CROWDED_IDLE_MIN, DRAIN_MAX, NATIVE_LONG_REQUESTS_MAX};
use ringleader_system::task::spawn;
use shutdown::Shutdown;
use state::{Client, Ends, Server, Shared};
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use threads::Threads;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

/// The pause after a failure to accept a connection. The most likely cause is a lack of file
/// descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The settings of the API port.
pub struct Settings {
    keys: Rc<Keys>,
    origins: Origins,
    audit: Rc<AuditLog>,
    access_grace: Duration,
    serves_clients: bool,
    /// The maximum number of open connections.
    connections: usize,
    threads: usize,
    cache: Option<cache::Settings>,
}

impl Settings {
    pub fn of(config: &Config, connections: usize) -> Result<Self, Failure> {
        Ok(Self {
            keys: Rc::new(Keys::load(config)?),
            origins: Origins::of(config),
            audit: AuditLog::start(config)?,
            access_grace: Duration::from_secs(config.access_grace),
            serves_clients: config.client_api,
            connections,
            threads: config.threads(),
            cache: config.cache,
        })
    }
}

/// Serves clients until `stop` completes. Then waits up to [`DRAIN_MAX`] for the requests in
/// progress to finish.
pub async fn run(
    listener: Listener,
    Settings { keys, origins, audit, access_grace, serves_clients, connections, threads, cache }: Settings,
    Backend { service, admission, kv, backups, global, health, settings }: Backend,
    stop: impl Future<Output = ()>,
) {
    let (cluster, regions) = (service.node.cluster().clone(), Rc::clone(&global));
    spawn(Rc::clone(&keys).watch(cluster, move |it| regions.reload_keys(it)));
    let metrics = Metrics::new(service.homes.len());
    spawn(sum_up(metrics.handle()));
    health.set_admission(admission.is_some());
    service.notices.watch(Condition::AuditFull, &audit, AuditLog::problem);
    let access = Access::new(&service, audit, access_grace, keys.tls.borrow().is_some());
    let shared = Arc::new(Shared {
        origins,
        bodies: BodyMemory::new(),
        verifier: keys.verifier.clone(),
        site: access.site.clone(),
        wording: service.wording(),
        region: service.place.region.clone(),
        is_open: false.into(),
        untracked_token: OnceLock::new(),
    });
    let server = Rc::new(Server {
        access,
        serves_clients,
        cache: cache.map(|it| Cache::new(it, &service, admission.clone())),
        service,
        admission,
        kv,
        backups,
        global,
        health,
        keys,
        settings,
        shared,
        long_requests: Semaphore::new(NATIVE_LONG_REQUESTS_MAX),
        answers: AnswerMemory::new(),
        listens_everywhere: listener.local_addr().is_ok_and(|it| it.ip().is_unspecified()),
        pacer: Pacer::default(),
        metrics,
    });
    let host = Rc::downgrade(&server);
    server.global.set_host(host);
    spawn(Rc::clone(&server.access).keep_confirmed());
    let paced = Rc::clone(&server);
    spawn(async move { paced.pacer.run().await });
    let threads = Rc::new(Threads::start(&server, threads));
    let (open, shutdown) = (Arc::new(Connections::default()), Shutdown::default());
    tokio::select! {
        biased;
        () = stop => {}
        () = open.sweep() => {}
        never = accept(&listener, connections, (&server, &threads), (&open, &shutdown)) => match never {},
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
    (server, threads): (&Rc<Server>, &Rc<Threads>),
    (open, shutdown): (&Arc<Connections>, &Shutdown),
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
            let client = Arc::new(Client { ends: Ends { client, node }, activity, _slot: slot });
            let (server, threads, stopping) =
                (Rc::clone(server), Rc::clone(threads), shutdown.connection());
            let task = async move {
                server.pacer.pace(Box::pin(threads.serve(stream, client, stopping))).await;
            };
            spawn(task).abort_handle()
        });
    }
}

/// Waits for a free connection slot. If none is free, closes an idle connection to make room.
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

async fn sum_up(metrics: PrometheusHandle) {
    loop {
        sleep(SUM_UP_INTERVAL).await;
        metrics.run_upkeep();
    }
}

#[cfg(test)]
mod tests;
