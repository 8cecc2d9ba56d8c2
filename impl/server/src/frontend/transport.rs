//! One connection: its TLS handshake, and the choice of its protocol.

use super::front::Front;
use super::shutdown::Stopping;
use super::state::{Client, Server};
use super::{http, native};
use crate::limits::HANDSHAKE_TIMEOUT;
use crate::system;
use ringleader_api::native::TLS_PROTOCOL;
use ringleader_node::LocalBoxFuture;
use std::rc::Rc;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// A client's connection, plain or encrypted. As a trait object, it lets each protocol be compiled once.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// Answers HTTP requests until the connection ends. Returns it instead if its handshake chooses the native protocol.
pub(super) async fn serve_http(
    front: &Rc<Front>,
    (stream, tls): (system::Stream, Option<TlsAcceptor>),
    client: &Arc<Client>,
    stop: LocalBoxFuture<()>,
) -> Option<Box<dyn Stream>> {
    let stream: Box<dyn Stream> = if let Some(tls) = tls {
        let stream = timeout(HANDSHAKE_TIMEOUT, Box::pin(tls.accept(stream)))
            .await
            .unwrap_or_else(|it| Err(it.into()));
        let report = |error| tracing::debug!(client = %client.ends.client, %error, "a client's TLS handshake failed");
        let stream = Box::new(stream.map_err(report).ok()?);
        if stream.get_ref().1.alpn_protocol() == Some(TLS_PROTOCOL) {
            return Some(stream);
        }
        stream
    } else {
        Box::new(stream)
    };
    http::serve(front, stream, client, stop).await;
    None
}

pub(super) async fn serve_native(
    server: &Rc<Server>,
    stream: Box<dyn Stream>,
    client: &Arc<Client>,
    stopping: &Stopping,
) {
    server.await_settings().await;
    let reason = Box::pin(native::serve(server, stream, Arc::clone(client), stopping)).await;
    tracing::debug!(client = %client.ends.client, %reason, "closed a native connection");
}
