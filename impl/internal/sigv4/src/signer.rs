//! Signs the requests of a client.

use crate::{ALGORITHM, Draft, SERVICE, Scope, TERMINATOR, basic_format, signing_key};
use http::header::{AUTHORIZATION, HeaderName, HeaderValue, InvalidHeaderValue};
use http::request::Parts;
use ring::hmac;

/// The credentials and the region with which a client signs.
#[expect(missing_docs, reason = "these are AWS's names")]
pub struct Signer {
    pub access_key: String,
    pub secret_key: String,
    pub session_token: Option<String>,
    pub region: String,
}

impl Signer {
    /// Signs a request with all of its headers, which must include `Host`. `now_unix` is the time of signing, in
    /// seconds since 1970.
    ///
    /// # Errors
    /// Fails if the access key or the token is not a valid header value.
    pub fn sign(
        &self,
        request: &mut Parts,
        body: &[u8],
        now_unix: u64,
    ) -> Result<(), InvalidHeaderValue> {
        let (start, draft, key) = self.begin(request, now_unix)?;
        let header = [start.as_bytes(), &draft.complete(body).signature(&key)].concat();
        request.headers.insert(AUTHORIZATION, HeaderValue::try_from(header)?);
        Ok(())
    }

    /// Does the part of signing that does not depend on the body. Adds the time and the token to the request, and
    /// returns the `Authorization` header up to the signature, with the draft and the key that give the signature.
    ///
    /// # Errors
    /// Fails if the token is not a valid header value.
    #[expect(
        clippy::missing_panics_doc,
        reason = "every header is signed, so none can be unsigned or missing"
    )]
    pub fn begin(
        &self,
        request: &mut Parts,
        now_unix: u64,
    ) -> Result<(String, Draft, hmac::Key), InvalidHeaderValue> {
        let Self { access_key, secret_key, session_token, region } = self;
        let sent_at = basic_format(now_unix);
        let date = &sent_at[..8];
        request.headers.remove(AUTHORIZATION);
        request.headers.insert("x-amz-date", HeaderValue::try_from(&sent_at)?);
        if let Some(token) = session_token {
            request.headers.insert("x-amz-security-token", HeaderValue::try_from(token)?);
        }
        let mut names: Vec<_> = request.headers.keys().map(HeaderName::as_str).collect();
        names.sort_unstable();
        let names = names.join(";");
        let scope = Scope { access_key, date, region, service: SERVICE, terminator: TERMINATOR };
        let draft = Draft::new(request, &names, &sent_at, &scope).expect("all headers are signed");
        let start = format!(
            "{ALGORITHM} Credential={access_key}/{date}/{region}/{SERVICE}/{TERMINATOR}, SignedHeaders={names}, Signature="
        );
        Ok((start, draft, signing_key(secret_key, &scope)))
    }
}
