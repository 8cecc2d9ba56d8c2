//! The parameters of a signature, from the `Authorization` header or from the query string.

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, AsHeaderName, HeaderName};
use percent_encoding::percent_decode_str;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_sigv4::{ALGORITHM, SIGNATURE_PARAMETER, Scope, basic_format, pairs, unix_seconds};
use std::borrow::Cow;
use std::time::UNIX_EPOCH;

/// The parameters of a request's signature, including the signer, the time and the signed headers.
pub(super) struct Authorization<'a> {
    credential: Cow<'a, str>,
    pub(super) signed_headers: Cow<'a, str>,
    pub(super) signature: Cow<'a, str>,
    /// The time of signing. It should look like `20150830T123600Z`, but has not been validated.
    pub(super) sent_at: Cow<'a, str>,
    pub(super) session_token: Option<Cow<'a, str>>,
    /// The number of seconds for which a presigned URL is valid.
    pub(super) expires: Option<u64>,
}

static SENT_AT: HeaderName = HeaderName::from_static("x-amz-date");
static SESSION_TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

pub(super) fn incomplete(message: String) -> ApiError {
    ApiError::new(ErrorKind::IncompleteSignature, message)
}

impl<'a> Authorization<'a> {
    pub(super) fn read(headers: &'a HeaderMap, query: &'a str) -> Result<Self, ApiError> {
        let is_in_query = parameter(query, "X-Amz-Algorithm").is_some();
        match text(headers, AUTHORIZATION) {
            Some(_) if is_in_query => Err(ApiError::new(
                ErrorKind::InvalidSignature,
                "Found both 'X-Amz-Algorithm' as a query-string param and 'Authorization' as HTTP header.",
            )),
            Some(header) => Self::from_header(header, headers),
            None if is_in_query => Self::from_query(query, headers),
            None => Err(ApiError::new(
                ErrorKind::MissingAuthenticationToken,
                "Request is missing Authentication Token",
            )),
        }
    }

    fn from_header(header: &'a str, headers: &'a HeaderMap) -> Result<Self, ApiError> {
        let Some(rest) = header.strip_prefix(ALGORITHM).filter(|it| it.starts_with(' ')) else {
            return Err(incomplete(format!(
                "Authorization header requires the algorithm '{ALGORITHM}'. Authorization={header}"
            )));
        };
        let [mut credential, mut signature, mut signed_headers] = [None, None, None];
        for part in rest.split(',').flat_map(str::split_ascii_whitespace) {
            let (found, value) = match part.split_once('=') {
                Some(("Credential", value)) => (&mut credential, value),
                Some(("Signature", value)) => (&mut signature, value),
                Some(("SignedHeaders", value)) => (&mut signed_headers, value),
                _ => continue,
            };
            found.get_or_insert(Cow::from(value));
        }
        let sent_at = text(headers, &SENT_AT).map(Cow::from);
        let found = [
            ("'Credential' parameter", credential),
            ("'Signature' parameter", signature),
            ("'SignedHeaders' parameter", signed_headers),
            (
                "existence of either a 'X-Amz-Date' or a 'Date' header",
                sent_at.or_else(|| text(headers, "date").map(from_http_date)),
            ),
        ];
        let [credential, signature, signed_headers, sent_at] =
            all(found, "Authorization header requires ")
                .map_err(|missing| incomplete(format!("{missing}Authorization={header}")))?;
        let session_token = text(headers, &SESSION_TOKEN).map(Cow::from);
        Ok(Self { credential, signed_headers, signature, sent_at, session_token, expires: None })
    }

    fn from_query(query: &'a str, headers: &'a HeaderMap) -> Result<Self, ApiError> {
        let value = |name| parameter(query, name).filter(|it| !it.is_empty());
        let found = [
            ("'X-Amz-Algorithm'", value("X-Amz-Algorithm").filter(|it| it == ALGORITHM)),
            ("'X-Amz-Credential'", value("X-Amz-Credential")),
            ("'X-Amz-Signature'", value(SIGNATURE_PARAMETER)),
            ("'X-Amz-SignedHeaders'", value("X-Amz-SignedHeaders")),
            ("'X-Amz-Date'", value("X-Amz-Date")),
        ];
        let [_, credential, signature, signed_headers, sent_at] =
            all(found, "AWS query-string parameters must include ")
                .map_err(|it| incomplete(format!("{it}Re-examine the query-string parameters.")))?;
        let session_token =
            value("X-Amz-Security-Token").or_else(|| text(headers, &SESSION_TOKEN).map(Cow::from));
        let expires = value("X-Amz-Expires").map(|it| it.parse()).transpose();
        let expires = expires.map_err(|_| incomplete("X-Amz-Expires must be a number".into()))?;
        Ok(Self { credential, signed_headers, signature, sent_at, session_token, expires })
    }

    pub(super) fn scope(&self) -> Result<Scope<'_>, ApiError> {
        // Split from the end, because an access key may contain a slash.
        let mut parts = self.credential.rsplitn(5, '/');
        let mut part = || parts.next();
        let (Some(terminator), Some(service), Some(region), Some(date), Some(access_key)) =
            (part(), part(), part(), part(), part())
        else {
            return Err(incomplete(format!(
                "Credential must have exactly 5 slash-delimited elements, e.g. \
                 keyid/date/region/service/term, got '{}'",
                self.credential
            )));
        };
        Ok(Scope { access_key, date, region, service, terminator })
    }
}

/// Returns all values if all are present. Otherwise returns an error message with one sentence,
/// starting with `beginning`, for each missing value.
fn all<'a, const N: usize>(
    found: [(&str, Option<Cow<'a, str>>); N],
    beginning: &str,
) -> Result<[Cow<'a, str>; N], String> {
    let missing = found.iter().filter(|(_, value)| value.is_none());
    let missing: String = missing.flat_map(|&(name, _)| [beginning, name, ". "]).collect();
    if missing.is_empty() { Ok(found.map(|(_, it)| it.unwrap_or_default())) } else { Err(missing) }
}

fn text(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

fn parameter<'a>(query: &'a str, wanted: &str) -> Option<Cow<'a, str>> {
    let (_, value) = pairs(query).find(|&(name, _)| name == wanted)?;
    Some(percent_decode_str(value).decode_utf8_lossy())
}

/// Converts the value of a `Date` header to the form that is signed. Also accepts `-0000`, which
/// botocore writes for `GMT`.
fn from_http_date(date: &str) -> Cow<'_, str> {
    let time = ["GMT", "-0000", "+0000"].iter().find_map(|zone| date.strip_suffix(zone));
    let time = time.and_then(|it| httpdate::parse_http_date(&format!("{it}GMT")).ok());
    let unix = time.and_then(|it| it.duration_since(UNIX_EPOCH).ok()).map(|it| it.as_secs());
    unix.or_else(|| unix_seconds(date)).map_or(date.into(), |it| basic_format(it).into())
}
