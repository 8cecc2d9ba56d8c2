//! Connections between nodes, plain or over TLS.

use super::anonymous_tls::{self, Binding};
use super::tls::{PeerTls, explain};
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

/// The first byte of a TLS handshake. A frame never begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// How a connection is protected.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protection {
    None,
    /// TLS with a certificate at either end.
    Certificates,
    /// TLS that is authenticated only once both ends have proved the secret for this binding.
    Anonymous(Binding),
}

/// Connects to `socket`, and allows `limit` for each step. With `tls`, the certificate must name the
/// host of `address`. Otherwise a node that has a secret uses anonymous TLS.
///
/// If the other end refuses anonymous TLS, as a release below feature level 9 does, the connection is
/// made again without it. That gives an attacker nothing, because a later release that has a secret
/// refuses such a connection in the handshake.
pub(super) async fn to_peer(
    (socket, address): (&str, &str),
    (tls, has_secret): (Option<&PeerTls>, bool),
    limit: Duration,
) -> io::Result<(Connection, Protection)> {
    let connect = || system::connect(socket, limit, Some(UNACKNOWLEDGED_MAX));
    if let Some(tls) = tls {
        let host = address.rsplit_once(':').map_or(address, |(host, _port)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let stream = step("the TLS handshake", limit, tls.connect(host, connect().await?)).await?;
        return Ok((Box::new(stream), Protection::Certificates));
    }
    if has_secret {
        let securing = Box::pin(anonymous_tls::connect(connect().await?));
        match step("the TLS handshake", limit, securing).await {
            Ok((stream, binding)) => return Ok((Box::new(stream), Protection::Anonymous(binding))),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => return Err(error),
            Err(_) => {}
        }
    }
    Ok((Box::new(connect().await?), Protection::None))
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

/// Wraps an accepted stream in a connection. Runs the TLS handshake if `tls` is given, or if the
/// dialer begins one and this node has a secret.
pub(super) async fn from_peer(
    mut stream: Stream,
    (tls, has_secret): (Option<&PeerTls>, bool),
) -> io::Result<(Connection, Protection)> {
    Ok(if let Some(tls) = tls {
        (Box::new(tls.accept(stream).await?), Protection::Certificates)
    } else if has_secret && stream.peek().await? == Some(TLS_HANDSHAKE) {
        let (stream, binding) = Box::pin(anonymous_tls::accept(stream)).await.map_err(explain)?;
        (Box::new(stream), Protection::Anonymous(binding))
    } else {
        (Box::new(stream), Protection::None)
    })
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
