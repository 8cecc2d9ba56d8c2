//! HTTP responses.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};

pub(super) type HttpResponse = Response<Full<Bytes>>;

/// The CRC-32 of a response's body.
pub(super) static CHECKSUM: HeaderName = HeaderName::from_static("x-amz-crc32");

/// A response of one line.
pub(super) fn line((status, text): (StatusCode, &str)) -> HttpResponse {
    plain(status, "text/plain", format!("{text}\n"))
}

pub(super) fn plain(
    status: StatusCode,
    content_type: &'static str,
    content: impl Into<Bytes>,
) -> HttpResponse {
    let mut response = Response::new(Full::new(content.into()));
    *response.status_mut() = status;
    // With those that are added later, also by the HTTP library.
    response.headers_mut().reserve(7);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// What an audit record calls a status that is an error, such as `NotFound`.
pub(super) fn error_code(status: StatusCode) -> Option<String> {
    (status.as_u16() >= 400).then(|| status.canonical_reason().unwrap_or("Error").replace(' ', ""))
}
