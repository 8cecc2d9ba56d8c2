//! Connections between nodes, plain or over TLS.

use super::tls::PeerTls;
use crate::limits::{READ_BUFFER_BYTES, UNACKNOWLEDGED_MAX};
use crate::system::{self, Stream};
use bytes::BytesMut;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::time::{Instant, timeout};

/// Both directions of a connection.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Duplex for T {}

/// A connection between two nodes.
pub(crate) type Connection = Box<dyn Duplex>;

/// Connects to `socket`, and allows `limit` for each step. With TLS, the certificate must name the host of `address`.
pub(crate) async fn to_peer(
    (socket, address): (&str, &str),
    tls: Option<&PeerTls>,
    limit: Duration,
) -> io::Result<Connection> {
    let stream = system::connect(socket, limit, Some(UNACKNOWLEDGED_MAX)).await?;
    let Some(tls) = tls else { return Ok(Box::new(stream)) };
    let host = address.rsplit_once(':').map_or(address, |(host, _port)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    Ok(Box::new(step("the TLS handshake", limit, tls.connect(host, stream)).await?))
}

/// Runs one step of a handshake. After `limit` it fails with an error that names the step.
pub(crate) async fn step<T, E: From<io::Error>>(
    name: &str,
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let began = Instant::now();
    let done = timeout(limit, work).await.map_err(|_| system::too_slow(name, limit))??;
    system::note_step(began.elapsed());
    Ok(done)
}

/// Wraps an accepted stream in a connection, and runs the TLS handshake if TLS is configured.
pub(crate) async fn from_peer(stream: Stream, tls: Option<&PeerTls>) -> io::Result<Connection> {
    match tls {
        None => Ok(Box::new(stream)),
        Some(tls) => Ok(Box::new(tls.accept(stream).await?)),
    }
}

/// Reads the bytes that have arrived. Treats the end of the stream as an error.
pub(crate) async fn read_some(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: &mut BytesMut,
) -> io::Result<()> {
    bytes.reserve(READ_BUFFER_BYTES);
    if stream.read_buf(bytes).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}
