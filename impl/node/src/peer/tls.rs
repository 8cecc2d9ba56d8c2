//! TLS between nodes that have certificates.

use super::transport::Duplex;
use crate::system::Stream;
use std::fmt;
use std::io::{self, Error, ErrorKind};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, AlertDescription, InvalidMessage, PeerIncompatible};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Authentication and encryption between nodes: TLS with a certificate on either side.
#[derive(Clone)]
pub struct PeerTls {
    /// The connector for outgoing connections. A peer's certificate must name the host at which the
    /// peer is reached.
    pub connector: TlsConnector,
    /// The acceptor for incoming connections. A peer must present a certificate.
    pub acceptor: TlsAcceptor,
}

impl PeerTls {
    pub(super) async fn connect(
        &self,
        host: String,
        stream: Stream,
    ) -> io::Result<impl Duplex + use<>> {
        let name = ServerName::try_from(host).map_err(Error::other)?;
        self.connector.connect(name, stream).await.map_err(explain)
    }

    pub(super) async fn accept(&self, stream: Stream) -> io::Result<impl Duplex + use<>> {
        self.acceptor.accept(stream).await.map_err(explain)
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerTls").finish_non_exhaustive()
    }
}

/// Adds the likely cause to the error of a TLS handshake.
pub(super) fn explain(error: Error) -> Error {
    let inner = error.get_ref().and_then(|it| it.downcast_ref());
    let cause = if let Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) =
        inner
    {
        "this end uses TLS and the other one does not: set peer_tls on both or on neither"
    } else if inner == Some(&PeerIncompatible::IncorrectCertificateTypeExtension.into()) {
        "one end uses TLS with certificates and the other does not: set peer_tls on both or on neither"
    } else if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)
        || inner == Some(&rustls::Error::AlertReceived(AlertDescription::HandshakeFailure))
    {
        "the other end closed the connection in the TLS handshake: check that it has peer_tls too"
    } else {
        return error;
    };
    Error::new(error.kind(), cause)
}
