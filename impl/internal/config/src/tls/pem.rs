//! Reads certificates and keys from PEM files, and names the cause if they cannot be used.

use super::{provider, unusable};
use ringleader_client::trust::without_byte_order_marks;
use ringleader_system::exit::Failure;
use std::path::Path;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::CertifiedKey;
use tokio_rustls::rustls::{Error, InconsistentKeys};

/// The object identifier of the curve P-521, in DER.
const P_521: [u8; 7] = [0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];

pub(super) const SUPPORTED: &str =
    "use RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, or Ed25519";

/// A certificate chain, and the private key of its first certificate.
type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|it| it == part)
}

/// Returns whether a key or a certificate uses the curve P-521.
pub(super) fn has_p_521(der: &[u8]) -> bool {
    contains(der, &P_521)
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let bytes = std::fs::read(path).map_err(|error| unusable(path, error))?;
    let text = ringleader_system::decode_text(&bytes).map_err(|error| {
        unusable(path, format!("{error}; if it is DER or PKCS #12, convert it to PEM"))
    })?;
    Ok(without_byte_order_marks(text.as_bytes()))
}

/// Reads the certificates in a file. Fails if there are none.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    let found = CertificateDer::pem_slice_iter(&read(path)?).collect::<Result<Vec<_>, _>>();
    let found = found.map_err(|error| unusable(path, error))?;
    if found.is_empty() { Err(unusable(path, "it holds no certificate")) } else { Ok(found) }
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, Failure> {
    let text = read(path)?;
    if contains(&text, b"BEGIN ENCRYPTED PRIVATE KEY") || contains(&text, b"Proc-Type: 4,ENCRYPTED")
    {
        let why = "the key has a passphrase: remove that with `openssl pkey -in OLD -out NEW`";
        return Err(unusable(path, why));
    }
    PrivateKeyDer::from_pem_slice(&text)
        .map_err(|error| unusable(path, format!("it holds no private key in PEM: {error}")))
}

/// Reads a chain of certificates, and the key of the first.
pub(super) fn identity(chain_file: &Path, key_file: &Path) -> Result<Identity, Failure> {
    let (chain, key) = (certificates(chain_file)?, private_key(key_file)?);
    let signer = provider().key_provider.load_private_key(key.clone_key()).map_err(|_| {
        let kind = if has_p_521(key.secret_der()) { "the curve P-521" } else { "this kind of key" };
        unusable(key_file, format!("{kind} is not supported: {SUPPORTED}"))
    })?;
    let matches = |certificate: &CertificateDer<'static>| {
        CertifiedKey::new(vec![certificate.clone()], signer.clone()).keys_match()
    };
    match (matches(&chain[0]), chain.iter().position(|it| matches(it).is_ok())) {
        (_, Some(at @ 1..)) => Err(unusable(
            chain_file,
            format!(
                "the chain is in the wrong order: the key belongs to certificate {}, which must come first, \
                 followed by its issuers",
                at + 1
            ),
        )),
        (Err(Error::InconsistentKeys(InconsistentKeys::KeyMismatch)), _) => Err(unusable(
            key_file,
            format!("the key does not belong to the certificate in {}", chain_file.display()),
        )),
        (Err(error @ Error::InvalidCertificate(_)), _) => Err(unusable(
            chain_file,
            format!("it is no well-formed certificate of X.509 version 3: {error}"),
        )),
        (Ok(()) | Err(_), _) => Ok((chain, key)),
    }
}
