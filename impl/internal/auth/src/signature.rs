//! Verifies that a request was signed by the holder of a secret, according to AWS Signature Version
//! 4 ("Signing AWS API requests", IAM user guide).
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

use super::authorization::{
    ALGORITHM, Authorization, SIGNATURE_PARAMETER, Scope, incomplete, pairs,
};
use super::credentials::{Credentials, Secret};
use super::issuer::{Issuer, is_issued};
use super::time::{basic_format, unix_seconds};
use hyper::header::{AUTHORIZATION, HOST, HeaderName, HeaderValue, InvalidHeaderValue};
use hyper::http::request::Parts;
use ring::digest::{SHA256, digest};
use ring::hmac;
use ringleader_api::native::{Challenge, proof};
use ringleader_api::{ApiError, ErrorKind};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use subtle::ConstantTimeEq;

/// How far a client's clock may be off, in seconds.
const SKEW_SECONDS_MAX: u64 = 15 * 60;

/// The maximum validity of a presigned URL, in seconds.
const EXPIRES_SECONDS_MAX: u64 = 7 * 24 * 3_600;

const SERVICE: &str = "dynamodb";
const TERMINATOR: &str = "aws4_request";

/// The maximum number of cached signing keys. The cache holds one key per secret.
const SIGNING_KEYS_MAX: usize = 16_384;

/// Checks signatures.
pub struct Verifier {
    credentials: Credentials,
    pub issuer: Issuer,
    region: String,
    /// The derived signing keys, by secret. The cache saves four HMACs per request.
    signing_keys: Mutex<BTreeMap<String, SigningKey>>,
}

/// The signing key that is derived from a secret for one day.
struct SigningKey {
    date: String,
    key: hmac::Key,
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorKind::InvalidSignature, message)
}

pub fn unknown_key() -> ApiError {
    let message = "The security token included in the request is invalid.";
    ApiError::new(ErrorKind::UnrecognizedClient, message)
}

fn mismatch() -> ApiError {
    ApiError::new(
        ErrorKind::InvalidSignature,
        "The request signature we calculated does not match the signature you provided. Check \
         your AWS Secret Access Key and signing method. Consult the service documentation for \
         details.",
    )
}

/// A signature that has passed all checks that do not depend on the body.
pub struct Claim {
    access_key: String,
    /// One signing key for each secret of the access key.
    keys: Vec<hmac::Key>,
    /// The canonical request up to the body's hash.
    canonical: String,
    /// The string to sign up to the canonical request's hash.
    to_sign: String,
    /// The signature's hexadecimal digits, or `None` if their number is wrong.
    signature: Option<[u8; 64]>,
}

impl Claim {
    /// Checks the signature against the body as it was sent, and returns the access key.
    ///
    /// # Errors
    /// Returns the error for the client if the signature does not match.
    pub fn verify(mut self, body: &[u8]) -> Result<String, ApiError> {
        let words = |digits: [u8; 64]| -> [u64; 8] {
            std::array::from_fn(|at| u64::from_ne_bytes(digits.as_chunks().0[at]))
        };
        let signature = words(self.signature.ok_or_else(mismatch)?);
        let is_same = |expected| bool::from(words(expected).ct_eq(&signature));
        if self.expected(body).any(is_same) { Ok(self.access_key) } else { Err(mismatch()) }
    }

    fn expected(&mut self, body: &[u8]) -> impl Iterator<Item = [u8; 64]> {
        push_hash(body, &mut self.canonical);
        push_hash(self.canonical.as_bytes(), &mut self.to_sign);
        self.keys.iter().map(|key| hex(hmac::sign(key, self.to_sign.as_bytes()).as_ref()))
    }
}

/// Returns the access key that a request names, without verifying the signature.
pub fn claimed_key(request: &Parts) -> Option<String> {
    let of = Authorization::read(&request.headers, request.uri.query().unwrap_or_default()).ok()?;
    Some(of.scope().ok()?.access_key.to_owned())
}

/// Returns the region that a request claims to be signed for.
pub fn claimed_region(request: &Parts) -> Option<String> {
    claimed_key_and_region(request).map(|it| it.1)
}

/// Returns the access key and the region that a request claims to be signed with.
pub fn claimed_key_and_region(request: &Parts) -> Option<(String, String)> {
    let of = Authorization::read(&request.headers, request.uri.query().unwrap_or_default()).ok()?;
    of.scope().ok().map(|it| (it.access_key.to_owned(), it.region.to_owned()))
}

/// Signs a request, which must have a `Host` header. `now_unix` is the time of signing, in seconds
/// since 1970.
///
/// # Errors
/// Fails if the access key or the token is not a valid header value.
pub fn sign(
    (request, body): (&mut Parts, &[u8]),
    (access_key, secret): (&str, &Secret),
    region: &str,
    now_unix: u64,
) -> Result<(), InvalidHeaderValue> {
    let sent_at = basic_format(now_unix);
    let date = &sent_at[..8];
    let mut names = "host;x-amz-date".to_owned();
    request.headers.insert("x-amz-date", HeaderValue::try_from(&sent_at)?);
    if let Some(token) = &secret.session_token {
        request.headers.insert("x-amz-security-token", HeaderValue::try_from(token)?);
        names.push_str(";x-amz-security-token");
    }
    if request.headers.contains_key("x-amz-target") {
        names.push_str(";x-amz-target");
    }
    let scope = Scope { access_key, date, region, service: SERVICE, terminator: TERMINATOR };
    let mut claim = Claim {
        access_key: String::new(),
        keys: vec![signing_key(&secret.secret_key, &scope)],
        canonical: canonical_request(request, &names).expect("the signed headers were just set"),
        to_sign: string_to_sign(&sent_at, &scope),
        signature: None,
    };
    let header = format!(
        "{ALGORITHM} Credential={access_key}/{date}/{region}/{SERVICE}/{TERMINATOR}, \
         SignedHeaders={names}, Signature={}",
        String::from_utf8_lossy(&claim.expected(body).next().expect("there is one key"))
    );
    request.headers.insert(AUTHORIZATION, HeaderValue::try_from(header)?);
    Ok(())
}

impl Verifier {
    pub fn new(credentials: Credentials, region: String) -> Self {
        Self { credentials, region, signing_keys: Mutex::default(), issuer: Issuer::default() }
    }

    pub fn with_issuer(self, issuer: Issuer) -> Self {
        Self { issuer, ..self }
    }

    /// Checks the key, the scope and the date of a request. `now_unix` is the current time, in
    /// seconds since 1970.
    ///
    /// # Errors
    /// Returns the error for the client if the request is not signed correctly.
    pub fn claim(&self, request: &Parts, now_unix: u64) -> Result<Claim, ApiError> {
        self.claim_for(&self.region, request, now_unix)
    }

    /// Checks a request like `claim`, but expects it to be signed for `region`, which may be
    /// another region.
    pub fn claim_for(
        &self,
        region: &str,
        request: &Parts,
        now_unix: u64,
    ) -> Result<Claim, ApiError> {
        let of = Authorization::read(&request.headers, request.uri.query().unwrap_or_default())?;
        let scope = of.scope()?;
        check_time(&of, now_unix)?;
        let secrets = self.secrets(scope.access_key, of.session_token.as_deref())?;
        check_scope(&scope, region, &of.sent_at)?;
        // Avoid `collect`, which would allocate room for four of these large keys.
        let mut keys = Vec::with_capacity(1);
        keys.extend(secrets.map(|secret| self.key(&scope, &secret)));
        Ok(Claim {
            access_key: scope.access_key.to_owned(),
            keys,
            canonical: canonical_request(request, &of.signed_headers)?,
            to_sign: string_to_sign(&of.sent_at, &scope),
            signature: of.signature.as_bytes().try_into().ok(),
        })
    }

    /// Returns whether a text is an access key. If it is not, it might be a secret that a client
    /// has sent by mistake.
    pub fn knows(&self, access_key: &str) -> bool {
        is_issued(access_key) || !self.credentials.find(access_key).is_empty()
    }

    /// Checks the proof of a client that signs in on a native connection.
    ///
    /// # Errors
    /// Returns the error for the client if the key is unknown or the proof does not match.
    pub fn verify_proof(
        &self,
        access_key: &str,
        session_token: Option<&str>,
        (challenge, shown): (&Challenge, &[u8; 32]),
    ) -> Result<(), ApiError> {
        let is_same =
            |it: Cow<'_, Secret>| bool::from(proof(&it.secret_key, challenge).ct_eq(shown));
        if self.secrets(access_key, session_token)?.any(is_same) { Ok(()) } else { Err(mismatch()) }
    }

    /// Returns the secrets of an access key whose session token is `token`. Fails if there are
    /// none.
    fn secrets(
        &self,
        access_key: &str,
        token: Option<&str>,
    ) -> Result<impl Iterator<Item = Cow<'_, Secret>>, ApiError> {
        let (derived, listed) = if is_issued(access_key) {
            (self.issuer.secret(access_key), &[][..])
        } else {
            (None, self.credentials.find(access_key))
        };
        if is_issued(access_key) && derived.is_none() {
            let message = format!(
                "{} This server's access_secret_file has not issued the key.",
                unknown_key().message()
            );
            return Err(ApiError::new(ErrorKind::UnrecognizedClient, message));
        }
        let all = listed.iter().map(Cow::Borrowed).chain(derived.map(Cow::Owned));
        let mut found = all.filter(move |it| it.session_token.as_deref() == token).peekable();
        if found.peek().is_some() { Ok(found) } else { Err(unknown_key()) }
    }

    /// Returns the signing key for the scope's date. Keys for this server's region are cached.
    fn key(&self, of: &Scope<'_>, secret: &Secret) -> hmac::Key {
        if of.region != self.region {
            return signing_key(&secret.secret_key, of);
        }
        let mut keys = self.signing_keys.lock().unwrap_or_else(PoisonError::into_inner);
        let known = keys.get(&secret.secret_key).filter(|it| it.date == of.date);
        if let Some(known) = known {
            return known.key.clone();
        }
        if keys.len() >= SIGNING_KEYS_MAX {
            keys.clear();
        }
        let key = signing_key(&secret.secret_key, of);
        keys.insert(
            secret.secret_key.clone(),
            SigningKey { date: of.date.into(), key: key.clone() },
        );
        key
    }
}

fn check_scope(of: &Scope<'_>, region: &str, sent_at: &str) -> Result<(), ApiError> {
    let scoped = |what: &str| Err(invalid(what.to_owned()));
    if of.terminator != TERMINATOR {
        return scoped(&format!(
            "Credential should be scoped with a valid terminator: 'aws4_request', not '{}'.",
            of.terminator
        ));
    }
    if of.region != region {
        return Err(wrong_region(of.region));
    }
    if of.service != SERVICE {
        return scoped("Credential should be scoped to correct service: 'dynamodb'. ");
    }
    if sent_at.get(..8) != Some(of.date) {
        return scoped(&format!(
            "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from \
                 HTTP: '{}' != '{}', from '{sent_at}'.",
            of.date,
            sent_at.get(..8).unwrap_or_default()
        ));
    }
    Ok(())
}

pub fn wrong_region(region: &str) -> ApiError {
    invalid(format!("Credential should be scoped to a valid region, not '{region}'. "))
}

fn check_time(of: &Authorization<'_>, now: u64) -> Result<(), ApiError> {
    let sent_at = &*of.sent_at;
    let Some(sent) = unix_seconds(sent_at) else {
        return Err(incomplete(format!(
            "Date must be in ISO-8601 'basic format'. Got '{sent_at}'. See \
             http://en.wikipedia.org/wiki/ISO_8601"
        )));
    };
    let age_max = of.expires.map_or(SKEW_SECONDS_MAX, |it| it.min(EXPIRES_SECONDS_MAX));
    let (earliest, latest) = (now.saturating_sub(age_max), now + SKEW_SECONDS_MAX);
    if sent < earliest {
        return Err(invalid(format!(
            "Signature expired: {sent_at} is now earlier than {} ({} - {} min.)",
            basic_format(earliest),
            basic_format(now),
            age_max / 60
        )));
    }
    if sent > latest {
        return Err(invalid(format!(
            "Signature not yet current: {sent_at} is still later than {} ({} + 15 min.)",
            basic_format(latest),
            basic_format(now)
        )));
    }
    Ok(())
}

/// Returns the canonical request, which is the form that both sides sign, up to the body's hash.
///
/// # Errors
/// Fails if a header that must be signed is not, or if a signed header is missing.
fn canonical_request(request: &Parts, signed_headers: &str) -> Result<String, ApiError> {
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
        return Err(invalid(format!(
            "'{name}' must be a 'SignedHeader' in the AWS Authorization."
        )));
    }
    // Limit the number of names, because a header is copied once for each time that it is named.
    if names.len() > headers.keys_len() {
        return Err(mismatch());
    }
    for name in names {
        let mut values = headers.get_all(name).iter().peekable();
        if values.peek().is_none() {
            return Err(mismatch());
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

fn signing_key(secret: &str, of: &Scope<'_>) -> hmac::Key {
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
    for (digits, byte) in text.chunks_exact_mut(2).zip(bytes) {
        digits[0] = b"0123456789abcdef"[usize::from(byte >> 4)];
        digits[1] = b"0123456789abcdef"[usize::from(byte & 15)];
    }
    text
}

#[cfg(test)]
mod tests;
