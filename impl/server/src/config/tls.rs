//! Certificates and keys: for clients of the API, and for nodes among themselves.
//!
//! Files are PEM. They are read when a node starts, and again when they change.

use super::Config;
use super::address::Address;
use crate::auth::expiry;
use crate::exit::Failure;
use ringleader_api::native::TLS_PROTOCOL;
use ringleader_node::PeerTls;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls::client::danger::ServerCertVerifier as _;
use tokio_rustls::rustls::client::{WebPkiServerVerifier, verify_server_name};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error, RootCertStore, ServerConfig};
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
    /// Who signed the certificates of all nodes. Any holder of one is taken for a node.
    authority: PathBuf,
}

impl ApiTls {
    pub(crate) fn files(&self) -> [PathBuf; 2] {
        [self.certificate.clone(), self.key.clone()]
    }

    pub(crate) fn expiry(&self) -> Option<u64> {
        expiry::of_certificate(&certificates(&self.certificate).ok()?[0])
    }

    /// Fails if the certificate has expired or is not valid yet.
    pub(crate) fn check_dates(&self) -> Result<(), Failure> {
        // Which authority the clients trust is not known here. The dates are checked before the issuer.
        let (chain, roots) = (certificates(&self.certificate)?, authority(&self.certificate)?);
        match verify_server(&chain, Arc::new(roots), "localhost", UnixTime::now()) {
            Err(error) if is_out_of_date(&error) => {
                Err(Failure::Configuration(problem("api_tls", &self.certificate, &error)))
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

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
    pub(crate) fn files(&self) -> [PathBuf; 3] {
        [self.certificate.clone(), self.key.clone(), self.authority.clone()]
    }

    pub(crate) fn expiry(&self) -> Option<u64> {
        expiry::of_certificate(&certificates(&self.certificate).ok()?[0])
    }

    /// The host of an address, if the certificate is valid for it.
    pub(crate) fn named_host(&self, address: &str) -> Option<String> {
        let host = host_of(address);
        self.check(Some(host)).is_ok().then(|| host.to_owned())
    }

    /// Fails if peers with the same authority would refuse the certificate from a client, or from a server at `host`.
    pub(crate) fn check(&self, host: Option<&str>) -> Result<(), Failure> {
        let (chain, now) = (certificates(&self.certificate)?, UnixTime::now());
        let roots = Arc::new(authority(&self.authority)?);
        let peers = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider());
        let peers = peers.build().map_err(|error| unusable(&self.authority, error))?;
        host.map_or(Ok(()), |host| verify_server(&chain, roots, host, now))
            .and_then(|()| peers.verify_client_cert(&chain[0], &chain[1..], now).map(drop))
            .map_err(|error| Failure::Configuration(problem("peer_tls", &self.certificate, &error)))
    }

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

/// Why peers or clients would refuse this node's certificates. `config check` fails on these; `serve`
/// warns and starts.
pub(crate) fn problems(config: &Config) -> Result<Vec<String>, Failure> {
    let mut found = Vec::new();
    if let Some(tls) = &config.peer_tls {
        found.extend(tls.check(Some(host_of(&config.advertised()))).err().map(|it| it.to_string()));
    }
    if let Some(tls) = &config.api_tls {
        found.extend(tls.check_dates().err().map(|it| it.to_string()));
        if matches!(config.api_address, Address::Name(..)) {
            found.extend(api_name_mismatch(config, tls)?);
        }
    }
    Ok(found)
}

/// Says so if the API's certificate does not name the IP address that the node listens on. That is fine
/// if clients use a host name.
pub(crate) fn doubt(config: &Config) -> Result<Option<String>, Failure> {
    match (&config.api_tls, &config.api_address) {
        (Some(tls), Address::Ip(address)) if !address.ip().is_unspecified() => {
            api_name_mismatch(config, tls)
        }
        _ => Ok(None),
    }
}

fn api_name_mismatch(config: &Config, tls: &ApiTls) -> Result<Option<String>, Failure> {
    let chain = certificates(&tls.certificate)?;
    let verified = ParsedCertificate::try_from(&chain[0])
        .and_then(|it| verify_server_name(&it, &server_name(&config.api_address.host())?));
    Ok(verified.err().map(|error| problem("api_tls", &tls.certificate, &error)))
}

fn verify_server(
    chain: &[CertificateDer<'_>],
    roots: Arc<RootCertStore>,
    host: &str,
    now: UnixTime,
) -> Result<(), Error> {
    let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider()).build();
    let verifier = verifier.map_err(|error| Error::General(error.to_string()))?;
    verifier.verify_server_cert(&chain[0], &chain[1..], &server_name(host)?, &[], now).map(drop)
}

fn server_name(host: &str) -> Result<ServerName<'_>, Error> {
    ServerName::try_from(host).map_err(|_| Error::General(format!("{host:?} is no host name")))
}

/// The host of `HOST:PORT`, without the brackets of an IPv6 address.
pub(crate) fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').filter(|(_, port)| !port.contains(']'));
    host.map_or(address, |(host, _port)| host).trim_matches(['[', ']'])
}

fn is_out_of_date(error: &Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(
        error,
        Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
        )
    )
}

fn problem(setting: &str, certificate: &Path, error: &Error) -> String {
    use CertificateError::{BadSignature, UnknownIssuer};
    let why = if matches!(error, Error::InvalidCertificate(UnknownIssuer | BadSignature)) {
        "the authority did not sign this certificate".to_owned()
    } else if let Error::InvalidCertificate(why) = error {
        why.to_string()
    } else {
        error.to_string()
    };
    format!("{setting}: {}: {why}", certificate.display())
}

/// For a client of the API that trusts one authority.
pub(crate) fn client(trusted: &Path) -> io::Result<Arc<ClientConfig>> {
    let authority = authority(trusted).map_err(|error| io::Error::other(error.to_string()))?;
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(authority)
        .with_no_client_auth();
    Ok(Arc::new(config))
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
