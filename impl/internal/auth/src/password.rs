//! Passwords in the `Authorization` header, for clients that cannot sign, such as Prometheus and
//! browsers.
//!
//! A password travels as it is. So it is never a secret itself, but is derived from one, and opens
//! only routes that show no items and change nothing.

use super::issuer::letters;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use ring::hmac;

/// Returns the password with which the holder of a secret access key reads metrics and reports.
pub fn for_monitoring(secret_key: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret_key.as_bytes());
    letters(hmac::sign(&key, b"ringleader monitoring").as_ref())
}

/// Returns the header's value for HTTP's Basic scheme.
pub fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

/// Returns the user and the password of a request that uses HTTP's Basic scheme.
pub fn read_basic(headers: &HeaderMap) -> Option<(String, String)> {
    let text = String::from_utf8(decoded(headers, "Basic")?).ok()?;
    text.rsplit_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

/// Returns the header's value for HTTP's Bearer scheme.
pub fn bearer(token: [u8; 32]) -> String {
    format!("Bearer {}", BASE64_STANDARD.encode(token))
}

pub fn read_bearer(headers: &HeaderMap) -> Option<[u8; 32]> {
    decoded(headers, "Bearer")?.try_into().ok()
}

fn decoded(headers: &HeaderMap, scheme: &str) -> Option<Vec<u8>> {
    let (found, value) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    found.eq_ignore_ascii_case(scheme).then(|| BASE64_STANDARD.decode(value.trim()).ok())?
}
