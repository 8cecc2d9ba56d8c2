//! TLS certificates and keys, for the client API and for the connections between nodes.
//!
//! Files are PEM. They are read when a node starts, and again when they change.

mod dates;
mod pem;

use super::Config;
use super::address::Address;
use pem::{certificates, identity};
use ringleader_api::native::TLS_PROTOCOL;
use ringleader_client::trust::Trusted;
use ringleader_node::PeerTls;
use ringleader_system::exit::Failure;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio_rustls::rustls::client::danger::ServerCertVerifier as _;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::server::danger::ClientCertVerifier as _;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{CertificateError, ClientConfig, Error, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The certificate and key that a node presents to API clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiTls {
    /// The node's certificate, followed by any intermediates up to the authority that clients
    /// trust.
    certificate: PathBuf,
    /// The certificate's private key.
    key: PathBuf,
}

/// The certificate and key that a node presents to its peers, and the authority against which it
/// verifies theirs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeTls {
    /// The node's certificate. It must be valid for the host under which the other nodes'
    /// `replicas` list this node.
    certificate: PathBuf,
    /// The certificate's private key.
    key: PathBuf,
    /// The authority that signed the certificates of all nodes. Anyone who holds a certificate from
    /// it is accepted as a node.
    authority: PathBuf,
}

impl ApiTls {
    pub fn files(&self) -> [PathBuf; 2] {
        [self.certificate.clone(), self.key.clone()]
    }

    pub fn expiry(&self) -> Option<u64> {
        dates::expiry(&certificates(&self.certificate).ok()?)
    }

    /// Fails if a certificate of the chain has expired or is not valid yet.
    pub fn check_dates(&self) -> Result<(), Failure> {
        check_dates("api_tls", &self.certificate)
    }

    /// Reads the certificate and the key, and builds a TLS acceptor.
    pub fn load(&self) -> Result<TlsAcceptor, Failure> {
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
    pub fn files(&self) -> [PathBuf; 3] {
        [self.certificate.clone(), self.key.clone(), self.authority.clone()]
    }

    pub fn expiry(&self) -> Option<u64> {
        dates::expiry(&certificates(&self.certificate).ok()?)
    }

    /// Returns the host of `address` if the certificate is valid for that host.
    pub fn named_host(&self, address: &str) -> Option<String> {
        let host = host_of(address);
        self.check(Some(host)).is_ok().then(|| host.to_owned())
    }

    /// Fails if peers that trust the same authority would refuse this certificate, either as a
    /// client certificate or as the server certificate for `host`.
    pub fn check(&self, host: Option<&str>) -> Result<(), Failure> {
        let ((chain, _), now) = (identity(&self.certificate, &self.key)?, UnixTime::now());
        let trusted = authority(&self.authority)?;
        let as_server = |host| {
            trusted
                .verify_server_cert(&chain[0], &chain[1..], &server_name(host)?, &[], now)
                .map(drop)
        };
        let as_client = || trusted.verify_client_cert(&chain[0], &chain[1..], now).map(drop);
        let Err(error) = host.map_or(Ok(()), as_server).and_then(|()| as_client()) else {
            return Ok(());
        };
        check_dates("peer_tls", &self.certificate)?;
        let mut why = problem("peer_tls", &self.certificate, &error);
        if chain.iter().chain(&certificates(&self.authority)?).any(|it| pem::has_p_521(it)) {
            why = format!(
                "{why}; an issuer has the curve P-521, which is not supported: {}",
                pem::SUPPORTED
            );
        }
        Err(Failure::Configuration(why))
    }

    /// Reads the certificate, the key and the authority, and builds a TLS connector and acceptor.
    pub fn load(&self) -> Result<PeerTls, Failure> {
        let (certificate, key) = identity(&self.certificate, &self.key)?;
        let wrong_key = |error| unusable(&self.key, error);
        let trusted = authority(&self.authority)?;
        let server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .and_then(|it| {
                let identity = (certificate.clone(), key.clone_key());
                it.with_client_cert_verifier(trusted.clone())
                    .with_single_cert(identity.0, identity.1)
            });
        let client = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .and_then(|it| {
                it.dangerous()
                    .with_custom_certificate_verifier(trusted)
                    .with_client_auth_cert(certificate, key)
            });
        Ok(PeerTls {
            connector: TlsConnector::from(Arc::new(client.map_err(wrong_key)?)),
            acceptor: TlsAcceptor::from(Arc::new(server.map_err(wrong_key)?)),
        })
    }
}

/// Returns the reasons why peers or clients would refuse this node's certificates. `config check`
/// fails on these problems, whereas `serve` logs warnings and starts.
pub fn problems(config: &Config) -> Result<Vec<String>, Failure> {
    let mut found = Vec::new();
    if let Some(tls) = &config.peer_tls {
        // A router has no peer port.
        let address = (!config.replicas.is_empty()).then(|| config.advertised());
        found.extend(tls.check(address.as_deref().map(host_of)).err().map(|it| it.to_string()));
    }
    if let Some(tls) = &config.api_tls {
        found.extend(tls.check_dates().err().map(|it| it.to_string()));
        if matches!(config.api_address, Address::Name(..)) {
            found.extend(api_name_mismatch(config, tls)?);
        }
    }
    Ok(found)
}

/// Returns a warning for each of this node's certificates that expires soon.
pub fn expiring(config: &Config) -> Vec<String> {
    let api = config.api_tls.iter().map(|it| ("api_tls", &it.certificate));
    let all = config.peer_tls.iter().map(|it| ("peer_tls", &it.certificate)).chain(api);
    let describe = |(setting, path): (&str, &PathBuf)| {
        let why = dates::expiring(&certificates(path).ok()?, UnixTime::now().as_secs())?;
        Some(format!("{setting}: {}: {why}", path.display()))
    };
    all.filter_map(describe).collect()
}

fn check_dates(setting: &str, path: &Path) -> Result<(), Failure> {
    let why = dates::out_of_date(&certificates(path)?, UnixTime::now().as_secs());
    why.map_or(Ok(()), |why| {
        Err(Failure::Configuration(format!("{setting}: {}: {why}", path.display())))
    })
}

/// Returns a warning if the API's certificate does not cover the IP address that the node listens
/// on. This is not an error, because clients may connect by host name.
pub fn doubt(config: &Config) -> Result<Option<String>, Failure> {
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

fn server_name(host: &str) -> Result<ServerName<'_>, Error> {
    ServerName::try_from(host).map_err(|_| Error::General(format!("{host:?} is no host name")))
}

/// Returns the host of `HOST:PORT`, without the brackets of an IPv6 address.
pub fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').filter(|(_, port)| !port.contains(']'));
    host.map_or(address, |(host, _port)| host).trim_matches(['[', ']'])
}

/// Describes what is wrong with a certificate. Errors that the TLS library would print in debug
/// form get a readable message.
fn describe(error: &CertificateError) -> String {
    let internal = format!("{error:?}");
    if internal.contains("UnsupportedSignatureAlgorithm") {
        "its signature is not supported: sign with SHA-256 or SHA-384, and not with SHA-1 or, for an ECDSA authority, SHA-512".to_owned()
    } else if internal.contains("UnsupportedCertVersion") {
        "it is a certificate of version 1, without extensions: issue it with a subjectAltName"
            .to_owned()
    } else {
        error.to_string()
    }
}

fn problem(setting: &str, certificate: &Path, error: &Error) -> String {
    use CertificateError::{BadSignature, UnknownIssuer};
    let why = if matches!(error, Error::InvalidCertificate(UnknownIssuer | BadSignature)) {
        "the authority did not sign this certificate; if an intermediate did, append it, beginning on a new line".to_owned()
    } else if let Error::InvalidCertificate(why) = error {
        describe(why)
    } else if let Error::General(why) = error {
        why.clone()
    } else {
        error.to_string()
    };
    format!("{setting}: {}: {why}", certificate.display())
}

/// Builds the TLS configuration for an API client that trusts the authority in the file `trusted`.
pub fn client(trusted: &Path) -> io::Result<Arc<ClientConfig>> {
    let authority = authority(trusted).map_err(|error| io::Error::other(error.to_string()))?;
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(authority)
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

fn authority(path: &Path) -> Result<Arc<Trusted>, Failure> {
    Trusted::new(certificates(path)?, &provider()).map_err(|error| unusable(path, error))
}

/// Adds the likely cause to the error of a client's TLS handshake.
pub fn explain(error: io::Error) -> io::Error {
    use CertificateError::{BadSignature, UnknownIssuer};
    let cause = match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(Error::InvalidMessage(_)) => {
            "the port does not speak TLS, so its URL begins with http://"
        }
        Some(Error::InvalidCertificate(UnknownIssuer | BadSignature)) => {
            "the trusted authority did not sign it, or an issuer has a key that is not supported, such as P-521"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), format!("{error}: {cause}"))
}
