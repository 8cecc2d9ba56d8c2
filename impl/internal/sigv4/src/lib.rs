//! AWS Signature Version 4 ("Signing AWS API requests", IAM user guide). The server verifies with this code, and
//! the clients sign with it. AWS's own crate only signs, and would bring a second cryptography library.
//!
//! ```text
//! canonical request = method \n path \n query \n headers, each name:value\n \n names;.. \n sha256(body)
//! string to sign    = AWS4-HMAC-SHA256 \n date and time \n scope \n sha256(canonical request)
//! scope             = date / region / dynamodb / aws4_request
//! key               = hmac(hmac(hmac(hmac("AWS4" + secret, date), region), service), "aws4_request")
//! signature         = hex(hmac(key, string to sign))
//! ```
//!
//! The body is hashed as it came over the wire, before it is decompressed. Paths and queries are signed as
//! they were sent, as botocore does: they are not encoded again.

#![forbid(unsafe_code)]

mod signer;
mod time;

pub use signer::Signer;
pub use time::{basic_format, unix_seconds};

use http::header::{HOST, HeaderName};
use http::request::Parts;
use ring::digest::{SHA256, digest};
use ring::hmac;

/// The first word of an `Authorization` header.
pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The query parameter that holds the signature, and so is not signed itself.
pub const SIGNATURE_PARAMETER: &str = "X-Amz-Signature";

/// The service for which requests are signed.
pub const SERVICE: &str = "dynamodb";

/// The last part of a credential.
pub const TERMINATOR: &str = "aws4_request";

/// The five parts of a credential.
#[expect(missing_docs, reason = "the crate's documentation shows how the parts combine")]
pub struct Scope<'a> {
    pub access_key: &'a str,
    pub date: &'a str,
    pub region: &'a str,
    pub service: &'a str,
    pub terminator: &'a str,
}

/// Why a list of signed headers does not fit a request.
#[derive(Debug)]
pub enum BadHeaders {
    /// The list lacks this header, which must be signed.
    Unsigned(String),
    /// The list names a header that the request lacks.
    Missing,
}

/// All of the string to sign that does not depend on the body.
#[derive(Clone)]
pub struct Draft {
    /// The canonical request up to the body's hash.
    canonical: String,
    /// The string to sign up to the canonical request's hash.
    to_sign: String,
}

impl Draft {
    /// Begins the string to sign for a request's head.
    ///
    /// # Errors
    /// Fails if a header that must be signed is not, or if a signed header is missing.
    pub fn new(
        request: &Parts,
        signed_headers: &str,
        sent_at: &str,
        scope: &Scope<'_>,
    ) -> Result<Self, BadHeaders> {
        let canonical = canonical_request(request, signed_headers)?;
        Ok(Self { canonical, to_sign: string_to_sign(sent_at, scope) })
    }

    /// Adds the body, as it is sent.
    #[must_use]
    pub fn complete(mut self, body: &[u8]) -> StringToSign {
        push_hash(body, &mut self.canonical);
        push_hash(self.canonical.as_bytes(), &mut self.to_sign);
        StringToSign(self.to_sign)
    }
}

/// The text that stands for a whole request.
pub struct StringToSign(String);

impl StringToSign {
    /// Returns the hexadecimal digits of the signature with this key.
    #[must_use]
    pub fn signature(&self, key: &hmac::Key) -> [u8; 64] {
        hex(hmac::sign(key, self.0.as_bytes()).as_ref())
    }
}

/// Returns the names and values of a query string, still percent-encoded.
pub fn pairs(query: &str) -> impl Iterator<Item = (&str, &str)> {
    query.split('&').filter(|it| !it.is_empty()).map(|it| it.split_once('=').unwrap_or((it, "")))
}

/// Returns the canonical request, which is the form that both sides sign, up to the body's hash.
fn canonical_request(request: &Parts, signed_headers: &str) -> Result<String, BadHeaders> {
    let headers = &request.headers;
    let query = pairs(request.uri.query().unwrap_or_default());
    let mut query: Vec<_> = query.filter(|&(name, _)| name != SIGNATURE_PARAMETER).collect();
    query.sort_unstable();
    // Nearly all canonical requests fit: a request from one of Amazon's SDKs has about 400 bytes of
    // headers.
    let mut canonical = String::with_capacity(512);
    canonical.extend([request.method.as_str(), "\n", request.uri.path(), "\n"]);
    for (at, (name, value)) in query.into_iter().enumerate() {
        canonical.extend([if at == 0 { "" } else { "&" }, name, "=", value]);
    }
    canonical.push('\n');
    let names: Vec<_> = signed_headers.split(';').collect();
    let must_be_signed = |name: &str| name == HOST || name.starts_with("x-amz-");
    let unsigned =
        headers.keys().map(HeaderName::as_str).find(|it| must_be_signed(it) && !names.contains(it));
    if let Some(name) = unsigned {
        return Err(BadHeaders::Unsigned(name.to_owned()));
    }
    // Limit the number of names, because a header is copied once for each time that it is named.
    if names.len() > headers.keys_len() {
        return Err(BadHeaders::Missing);
    }
    for name in names {
        let mut values = headers.get_all(name).iter().peekable();
        if values.peek().is_none() {
            return Err(BadHeaders::Missing);
        }
        canonical.push_str(name);
        for (at, value) in values.enumerate() {
            canonical.push(if at == 0 { ':' } else { ',' });
            push_trimmed(value.as_bytes(), &mut canonical);
        }
        canonical.push('\n');
    }
    canonical.push('\n');
    canonical.push_str(signed_headers);
    canonical.push('\n');
    Ok(canonical)
}

/// Appends a header's value without its surrounding white space, and with each inner run of white
/// space replaced by one space.
fn push_trimmed(value: &[u8], text: &mut String) {
    // `fold` has no early exit, which lets the compiler check many bytes at once.
    let is_one_word = value.iter().fold(true, |all, it| all & it.is_ascii_graphic());
    if is_one_word && let Ok(word) = str::from_utf8(value) {
        return text.push_str(word);
    }
    for (at, word) in String::from_utf8_lossy(value).split_whitespace().enumerate() {
        text.extend([if at == 0 { "" } else { " " }, word]);
    }
}

/// Returns the string to sign, up to the canonical request's hash.
fn string_to_sign(sent_at: &str, of: &Scope<'_>) -> String {
    let mut text = String::with_capacity(200);
    let scope = ["\n", of.date, "/", of.region, "/", of.service, "/", TERMINATOR, "\n"];
    for part in [ALGORITHM, "\n", sent_at].into_iter().chain(scope) {
        text.push_str(part);
    }
    text
}

fn push_hash(of: &[u8], text: &mut String) {
    let hash = hex(digest(&SHA256, of).as_ref());
    text.push_str(core::str::from_utf8(&hash).expect("digits and letters"));
}

/// Derives the key that signs requests within one scope.
#[must_use]
pub fn signing_key(secret: &str, of: &Scope<'_>) -> hmac::Key {
    let key = authenticated(format!("AWS4{secret}").as_bytes(), of.date.as_bytes());
    let parts = [of.region, of.service, TERMINATOR];
    let key = parts.iter().fold(key, |key, part| authenticated(&key, part.as_bytes()));
    hmac::Key::new(hmac::HMAC_SHA256, &key)
}

fn authenticated(key: &[u8], message: &[u8]) -> [u8; 32] {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message);
    tag.as_ref().try_into().expect("a tag has 32 bytes")
}

/// Returns the hexadecimal digits of 32 bytes. This runs three times per request, so it avoids the
/// slower `format!`.
fn hex(bytes: &[u8]) -> [u8; 64] {
    let mut text = [0; 64];
    for (digits, byte) in text.as_chunks_mut::<2>().0.iter_mut().zip(bytes) {
        digits[0] = b"0123456789abcdef"[usize::from(byte >> 4)];
        digits[1] = b"0123456789abcdef"[usize::from(byte & 15)];
    }
    text
}
