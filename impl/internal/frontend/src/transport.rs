//! One connection: its TLS handshake, and the choice of its protocol.

use super::front::Front;
use super::shutdown::Stopping;
use super::state::{Client, Server};
use super::{http, native};
use ringleader_api::native::TLS_PROTOCOL;
use ringleader_node::LocalBoxFuture;
use ringleader_system as system;
use ringleader_system::limits::HANDSHAKE_TIMEOUT;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// A client's connection, plain or encrypted. Using a trait object means that each protocol is
/// compiled only once.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// Serves HTTP requests until the connection ends. If the TLS handshake selects the native
/// protocol, returns the stream instead.
pub(super) async fn serve_http(
    front: &Rc<Front>,
    (stream, tls): (system::Stream, Option<TlsAcceptor>),
    client: &Arc<Client>,
    stop: LocalBoxFuture<()>,
) -> Option<Box<dyn Stream>> {
    let stream: Box<dyn Stream> = if let Some(tls) = tls {
        let stream = timeout(HANDSHAKE_TIMEOUT, Box::pin(accept(&tls, stream)))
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

/// Performs the TLS handshake. A client that sends plain HTTP gets an HTTP error response, because
/// it would not understand a TLS alert.
async fn accept(
    tls: &TlsAcceptor,
    mut stream: system::Stream,
) -> io::Result<TlsStream<system::Stream>> {
    if !stream.peek().await?.is_some_and(|it| it.is_ascii_uppercase()) {
        return tls.accept(stream).await;
    }
    let body = r#"{"__type":"com.amazon.coral.validate#ValidationException","message":"This port speaks TLS: use https://"}"#;
    let answer = format!(
        "HTTP/1.1 400 Bad Request\r\nupgrade: TLS/1.3\r\nconnection: close\r\n\
         content-type: application/x-amz-json-1.0\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    // Read the request before and after answering. A client reads the response only once it has
    // sent its request, and closing with unread bytes would reset the connection.
    let mut request = vec![0; 4_096];
    if stream.read(&mut request).await? > 0 {
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await?;
        while stream.read(&mut request).await? > 0 {}
    }
    Err(io::Error::other("it has sent plain HTTP"))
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
