//! The API port: accepts clients, and hands each to HTTP or to the native protocol.

mod admin;
mod http;
mod idle;
mod native;
mod response;
mod state;

use crate::auth::signature::Verifier;
use crate::config::Config;
use crate::config::tls::ApiTls;
use crate::exit::Failure;
use crate::limits::{
    BODY_UNITS_MAX, DRAIN_MAX, HANDSHAKE_TIMEOUT, HEADER_TIMEOUT, NATIVE_LONG_REQUESTS_MAX,
};
use crate::metrics::{Metrics, SUM_UP_INTERVAL};
use crate::service::Service;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use idle::Activity;
use metrics_exporter_prometheus::PrometheusHandle;
use ringleader_api::native::TLS_PROTOCOL;
use state::Server;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// Wait after a connection could not be accepted, most likely for want of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// How the API port treats its clients.
pub(crate) struct Settings {
    pub(crate) tls: Option<TlsAcceptor>,
    /// Without one, everybody may do everything.
    pub(crate) verifier: Option<Verifier>,
    /// Connections that may be open at once.
    pub(crate) connections: usize,
}

impl Settings {
    pub(crate) fn of(config: &Config, connections: usize) -> Result<Self, Failure> {
        let tls = config.api_tls.as_ref().map(ApiTls::load).transpose()?;
        Ok(Self { tls, verifier: config.verifier()?, connections })
    }
}

/// Serves clients until `stop`; then finishes the requests that it has, for at most [`DRAIN_MAX`].
pub(crate) async fn run(
    listener: TcpListener,
    settings: Settings,
    service: Service,
    stop: impl Future<Output = ()>,
) {
    let connections = Connections::default();
    tokio::select! {
        never = accept(&listener, settings, service, &connections) => match never {},
        () = stop => {}
    }
    drop(listener);
    if timeout(DRAIN_MAX, connections.finish()).await.is_err() {
        tracing::warn!("requests of clients are left without an answer");
    }
}

/// Those that are open, by what they speak.
#[derive(Default)]
struct Connections {
    http: GracefulShutdown,
    /// Says whether the node is stopping; closed when the last connection is.
    native: watch::Sender<bool>,
}

impl Connections {
    /// Lets all finish what they have begun.
    async fn finish(self) {
        self.native.send_replace(true);
        tokio::join!(self.http.shutdown(), self.native.closed());
    }
}

async fn accept(
    listener: &TcpListener,
    Settings { tls, verifier, connections: slots }: Settings,
    service: Service,
    connections: &Connections,
) -> Infallible {
    let body_units = Semaphore::new(BODY_UNITS_MAX);
    let metrics = Metrics::new(service.groups.all().len());
    tokio::task::spawn_local(sum_up(metrics.handle()));
    let long_requests = Semaphore::new(NATIVE_LONG_REQUESTS_MAX);
    let server = Rc::new(Server { service, verifier, body_units, long_requests, metrics });
    let slots = Arc::new(Semaphore::new(slots));
    let open = Rc::new(idle::Watch::default());
    let watchman = Rc::clone(&open);
    tokio::task::spawn_local(async move { watchman.watch_all().await });
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection from a client");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        let slot = if let Ok(slot) = Arc::clone(&slots).try_acquire_owned() {
            slot
        } else {
            let slot = Arc::clone(&slots).acquire_owned();
            open.make_room(slot).await.expect("nobody closes it")
        };
        // Without it, an answer waits for the client's delayed acknowledgement of the one before.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%address, %error, "cannot set TCP_NODELAY");
        }
        let activity = open.activity();
        let newcomer = Newcomer {
            server: Rc::clone(&server),
            address,
            watcher: connections.http.watcher(),
            stopping: connections.native.subscribe(),
            activity: Rc::clone(&activity),
        };
        let tls = tls.clone();
        let connection = tokio::task::spawn_local(async move {
            let _slot = slot;
            newcomer.greet(stream, tls).await;
        });
        open.watch(activity, connection.abort_handle());
    }
}

/// A connection of which nobody knows yet what it speaks.
struct Newcomer {
    server: Rc<Server>,
    address: SocketAddr,
    /// For one that speaks HTTP.
    watcher: Watcher,
    /// For one that speaks the native protocol.
    stopping: watch::Receiver<bool>,
    activity: Rc<Activity>,
}

impl Newcomer {
    /// Finds out, and answers its requests until it ends.
    async fn greet(self, stream: TcpStream, tls: Option<TlsAcceptor>) {
        let address = self.address;
        let Some(tls) = tls else {
            let is_native = timeout(HEADER_TIMEOUT, native::is_spoken(&stream)).await;
            return self.converse(stream, matches!(is_native, Ok(Ok(true)))).await;
        };
        match timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
            Ok(Ok(stream)) => {
                let is_native = stream.get_ref().1.alpn_protocol() == Some(TLS_PROTOCOL);
                self.converse(stream, is_native).await;
            }
            Ok(Err(error)) => tracing::debug!(%address, %error, "a client is not understood"),
            Err(_) => tracing::debug!(%address, "a client does not finish its handshake"),
        }
    }

    async fn converse(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        is_native: bool,
    ) {
        let Self { server, address, watcher, stopping, activity } = self;
        if !is_native {
            drop(stopping);
            return http::converse(&server, stream, address, watcher, activity).await;
        }
        drop(watcher);
        // It watches over itself.
        activity.begin();
        let reason = native::converse(&server, stream, stopping).await;
        tracing::debug!(%address, %reason, "closed a native connection");
    }
}

async fn sum_up(metrics: PrometheusHandle) {
    loop {
        tokio::time::sleep(SUM_UP_INTERVAL).await;
        metrics.run_upkeep();
    }
}

#[cfg(test)]
mod tests;
