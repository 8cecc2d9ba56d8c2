//! Mutual TLS between members, from PEM text.

use crate::peer::PeerTls;
use ringleader_replica::embed::BoxError;
use std::sync::Arc;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

#[allow(deprecated, reason = "the provider that replaces ring needs minutes and cmake to build")]
pub(super) fn from_pem(
    authority: &[u8],
    certificate: &[u8],
    key: &[u8],
) -> Result<PeerTls, BoxError> {
    let (provider, mut roots) = (Arc::new(ring::default_provider()), RootCertStore::empty());
    for root in CertificateDer::pem_slice_iter(authority) {
        roots.add(root?)?;
    }
    let roots = Arc::new(roots);
    let chain = CertificateDer::pem_slice_iter(certificate).collect::<Result<Vec<_>, _>>()?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| format!("the key: {error}"))?;
    let peers =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(peers.build()?)
        .with_single_cert(chain.clone(), key.clone_key())?;
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    Ok(PeerTls { connector: Arc::new(client).into(), acceptor: Arc::new(server).into() })
}
