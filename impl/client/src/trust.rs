//! Decides which certificates are trusted. The server uses this module too. It is not part of the
//! stable interface.
//!
//! `openssl req -x509` marks its certificate as a certificate authority (CA), and the TLS library
//! refuses a CA certificate as a server or client certificate. curl and the AWS SDKs accept such a
//! certificate if it is itself among the trusted certificates, and so does [`Trusted`].

use std::sync::Arc;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

/// Verifies servers and clients against some trusted certificates.
#[derive(Debug)]
pub struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
}

/// Removes the byte order marks that some editors put at the start of a PEM file. Marks in the
/// middle, which come from concatenating files, are removed too.
#[must_use]
pub fn without_byte_order_marks(pem: &[u8]) -> Vec<u8> {
    String::from_utf8_lossy(pem).replace('\u{feff}', "").into_bytes()
}

/// Returns whether a certificate was refused because it is a CA certificate. The TLS library
/// reports this only after it has checked the validity dates.
fn is_authority_in_use(error: &Error) -> bool {
    // Match on the debug text, because the TLS library does not export the type of this cause.
    matches!(error, Error::InvalidCertificate(CertificateError::Other(cause))
        if format!("{cause:?}").contains("CaUsedAsEndEntity"))
}

impl Trusted {
    /// Trusts these certificates, and those that they have signed.
    ///
    /// # Errors
    /// When there is no certificate, or one is malformed.
    pub fn new(
        certificates: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Arc<Self>, Error> {
        let mut roots = RootCertStore::empty();
        certificates.iter().try_for_each(|it| roots.add(it.clone()))?;
        let roots = Arc::new(roots);
        let servers =
            WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(provider));
        let clients = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider));
        let (servers, clients) = (servers.build(), clients.build());
        let unusable = |error| Error::General(format!("{error}"));
        let (servers, clients) = (servers.map_err(unusable)?, clients.map_err(unusable)?);
        Ok(Arc::new(Self { certificates, servers, clients }))
    }

    /// Overrides the refusal of a CA certificate if it is byte for byte identical to a trusted
    /// certificate.
    fn excuse(&self, certificate: &CertificateDer<'_>, refusal: Error) -> Result<(), Error> {
        if !is_authority_in_use(&refusal) {
            return Err(refusal);
        }
        let is_trusted = self.certificates.iter().any(|it| it == certificate);
        is_trusted.ok_or_else(|| {
            Error::General(
                "the certificate is that of an authority, so it must itself be in the file of trusted certificates"
                    .to_owned(),
            )
        })
    }
}

impl ServerCertVerifier for Trusted {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.servers.verify_server_cert(certificate, chain, name, ocsp, now).or_else(|refusal| {
            self.excuse(certificate, refusal)?;
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
            Ok(ServerCertVerified::assertion())
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.servers.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.servers.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.servers.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Trusted {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.clients.verify_client_cert(certificate, chain, now).or_else(|refusal| {
            self.excuse(certificate, refusal).map(|()| ClientCertVerified::assertion())
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.clients.supported_verify_schemes()
    }
}
