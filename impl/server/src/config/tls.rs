//! Certificates and keys: for clients of the API, and for nodes among themselves.
//!
//! Files are PEM. They are read when a node starts; new ones take a restart, one node after another.

use crate::exit::Failure;
use ringleader_api::native::TLS_PROTOCOL;
use ringleader_node::PeerTls;
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// What a node shows to clients of the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ApiTls {
    /// Its certificate, and those between it and the authority that clients trust.
    certificate: PathBuf,
    /// The certificate's private key.
    key: PathBuf,
}

/// What a node shows to its peers, and what it wants to see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeTls {
    /// Its certificate, for the host by which the others' `replicas` name it.
    certificate: PathBuf,
    /// The certificate's private key.
    key: PathBuf,
    /// Who signed the certificates of all nodes. Whoever has one of them is taken for a node.
    authority: PathBuf,
}

impl ApiTls {
    /// Reads the files.
    pub(crate) fn load(&self) -> Result<TlsAcceptor, Failure> {
        let (certificate, key) = identity(&self.certificate, &self.key)?;
        let config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .and_then(|it| it.with_no_client_auth().with_single_cert(certificate, key));
        let mut config = config.map_err(|error| unusable(&self.key, error))?;
        config.alpn_protocols = vec![b"http/1.1".to_vec(), TLS_PROTOCOL.to_vec()];
        Ok(TlsAcceptor::from(Arc::new(config)))
    }
}

impl NodeTls {
    /// Reads the files.
    pub(crate) fn load(&self) -> Result<PeerTls, Failure> {
        let (certificate, key) = identity(&self.certificate, &self.key)?;
        let wrong_key = |error| unusable(&self.key, error);
        let authority = Arc::new(authority(&self.authority)?);
        let peers = WebPkiClientVerifier::builder_with_provider(Arc::clone(&authority), provider());
        let peers = peers.build().map_err(|error| unusable(&self.authority, error))?;
        let server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .and_then(|it| {
                let identity = (certificate.clone(), key.clone_key());
                it.with_client_cert_verifier(peers).with_single_cert(identity.0, identity.1)
            });
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .and_then(|it| {
                it.with_root_certificates(authority).with_client_auth_cert(certificate, key)
            });
        Ok(PeerTls {
            connector: TlsConnector::from(Arc::new(client.map_err(wrong_key)?)),
            acceptor: TlsAcceptor::from(Arc::new(server.map_err(wrong_key)?)),
        })
    }
}

/// A connection to a node's API whose certificate `trusted` signed.
///
/// # Errors
/// When the file is of no use, or `host` no name.
pub(crate) fn to_node(
    stream: TcpStream,
    host: &str,
    trusted: &Path,
) -> io::Result<impl Read + Write + use<>> {
    let authority = authority(trusted).map_err(|error| io::Error::other(error.to_string()))?;
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(authority)
        .with_no_client_auth();
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let session = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    Ok(StreamOwned::new(session, stream))
}

#[expect(
    deprecated,
    reason = "what replaces it needs minutes and cmake to build; ring needs a C compiler"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn unusable(path: &Path, error: impl std::fmt::Display) -> Failure {
    Failure::Configuration(format!("{}: {error}", path.display()))
}

/// A certificate with those that come after it, and its key.
type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn identity(certificate: &Path, key: &Path) -> Result<Identity, Failure> {
    let chain = certificates(certificate)?;
    let key = PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(key, error))?;
    Ok((chain, key))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    let read: Vec<_> = read.map_err(|error| unusable(path, error))?;
    if read.is_empty() { Err(unusable(path, "it holds no certificate")) } else { Ok(read) }
}

fn authority(path: &Path) -> Result<RootCertStore, Failure> {
    let mut trusted = RootCertStore::empty();
    for certificate in certificates(path)? {
        trusted.add(certificate).map_err(|error| unusable(path, error))?;
    }
    Ok(trusted)
}
