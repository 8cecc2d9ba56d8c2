//! TLS 1.3 between nodes that have a shared secret and no certificates.
//!
//! The TLS handshake itself authenticates neither end. The handshake between nodes does that next,
//! inside the tunnel: each proof of the secret also covers the connection's *channel binding*
//! (`tls-exporter` of RFC 9266). Whoever sits between two nodes has a different binding with each of
//! them, so neither accepts a proof that was passed on.
//!
//! A key pair that is derived from the secret would also work, but its public key would let anyone
//! who connects test guesses of the secret offline. Here the dialer proves the secret first, and a
//! recording of the traffic holds nothing that depends on it.

use crate::system::{self, Stream};
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::ring::sign::any_eddsa_type;
use tokio_rustls::rustls::crypto::{self, CryptoProvider, GetRandomFailed, SecureRandom};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::AlwaysResolvesServerRawPublicKeys;
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    ClientConfig, ConnectionCommon, DigitallySignedStruct, Error, ServerConfig, SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

/// A value that only the two ends of one TLS connection know.
pub(super) type Binding = [u8; 32];

/// What precedes the 32 bytes of an Ed25519 key in PKCS #8 (RFC 8410).
const ED25519_KEY: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

#[allow(deprecated, reason = "the provider that replaces ring needs minutes and cmake to build")]
static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
    Arc::new(CryptoProvider { secure_random: &NodeRandom, ..crypto::ring::default_provider() })
});

static CONNECTOR: LazyLock<TlsConnector> = LazyLock::new(|| {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AnyKey))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    Arc::new(config).into()
});

/// TLS needs a key at the accepting end, so each connection makes one up.
fn acceptor() -> io::Result<TlsAcceptor> {
    let mut seed = [0; 32];
    system::fill_random(&mut seed)?;
    let key = any_eddsa_type(&[ED25519_KEY, &seed].concat().into()).map_err(io::Error::other)?;
    let public = key.public_key().expect("an Ed25519 key has a public key").to_vec();
    let key = Arc::new(CertifiedKey::new(vec![public.into()], key));
    let mut config = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER))
        .with_protocol_versions(&[&TLS13])
        .expect("ring supports TLS 1.3")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key)));
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config).into())
}

pub(super) async fn connect(stream: Stream) -> io::Result<(client::TlsStream<Stream>, Binding)> {
    let stream = CONNECTOR.connect(Ipv4Addr::UNSPECIFIED.into(), stream).await?;
    let binding = binding(stream.get_ref().1)?;
    Ok((stream, binding))
}

pub(super) async fn accept(stream: Stream) -> io::Result<(server::TlsStream<Stream>, Binding)> {
    let stream = acceptor()?.accept(stream).await?;
    let binding = binding(stream.get_ref().1)?;
    Ok((stream, binding))
}

fn binding<Side>(connection: &ConnectionCommon<Side>) -> io::Result<Binding> {
    let exported = connection.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", None);
    exported.map_err(io::Error::other)
}

/// The node's source of random bytes. They decide the layout of a TLS handshake, which a simulation
/// must be able to repeat.
#[derive(Debug)]
struct NodeRandom;

impl SecureRandom for NodeRandom {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        system::fill_random(bytes).map_err(|_| GetRandomFailed)
    }
}

/// Accepts any raw public key (RFC 7250), because the proofs of the secret identify the other end.
#[derive(Debug)]
struct AnyKey;

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::General("nodes use only TLS 1.3".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &PROVIDER.signature_verification_algorithms;
        let key = key.as_ref().into();
        crypto::verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
