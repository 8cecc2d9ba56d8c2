//! The HTTP listener: one route for the API, some for health, status and metrics, one for changes of the
//! group. Clients that speak the native protocol come to the same port.
//!
//! Of an API request, in this order: read the body (bounded in bytes and in time), inflate it,
//! translate it, check its signature. A body that is not JSON is told so whoever sent it; whatever
//! else is wrong with a request is told only to those who may sign.

pub(super) mod coding;

use super::admin::{health, members, status::status_of};
use super::idle::Activity;
use super::response::{plain, told};
use super::state::{NO_OPERATION, Server};
use crate::limits::{
    BODY_DISCARDED_MAX, BODY_LENGTH_MAX, BODY_ROOM_TIMEOUT, BODY_TIMEOUT, BODY_UNIT_LENGTH,
    HEADER_BYTES_MAX,
};
use crate::service::unix_ms;
use bytes::{Bytes, BytesMut};
use coding::{BodyError, Coding};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    CONTENT_ENCODING, CONTENT_TYPE, HeaderName, HeaderValue, ORIGIN,
};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use hyper_util::server::graceful::Watcher;
use ringleader_api::{ApiError, ErrorKind, header};
use std::convert::Infallible;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Instant;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::SemaphorePermit;
use tokio::task::yield_now;
use tokio::time::timeout;

/// Names the operation.
static TARGET: HeaderName = HeaderName::from_static("x-amz-target");

/// Names the request, in its answer.
static REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");

/// Of an answer's body.
static CHECKSUM: HeaderName = HeaderName::from_static("x-amz-crc32");

/// Answers the requests of one connection until it ends.
pub(super) async fn converse(
    server: &Rc<Server>,
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
    address: SocketAddr,
    watcher: Watcher,
    activity: Rc<Activity>,
) {
    let answer = service_fn(|request| {
        let (server, activity) = (Rc::clone(server), Rc::clone(&activity));
        async move {
            activity.begin();
            let answer = server.answer(request, address.ip()).await;
            activity.end();
            Ok::<_, Infallible>(answer)
        }
    });
    let mut http = http1::Builder::new();
    // That is for `idle` to watch.
    http.header_read_timeout(None);
    // To listen for the end of a connection while its request is open takes a new buffer each time.
    http.half_close(true);
    http.max_buf_size(HEADER_BYTES_MAX);
    let connection = http.serve_connection(TokioIo::new(stream), answer);
    if let Err(error) = watcher.watch(connection).await {
        tracing::debug!(%address, %error, "closed a client's connection");
    }
}

impl Server {
    async fn answer(&self, request: Request<Incoming>, from: IpAddr) -> Response<Full<Bytes>> {
        let from_a_page = request.headers().contains_key(ORIGIN);
        let mut response = match (request.method(), request.uri().path()) {
            (&Method::POST, "/") => self.answer_api(request).await,
            // On the heap, so that the future of every request is not as large as the largest.
            _ => Box::pin(self.answer_about_the_node(request, from)).await,
        };
        if from_a_page {
            let headers = response.headers_mut();
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(EXPOSED));
        }
        response
    }

    /// Answers whatever is no request of the API.
    async fn answer_about_the_node(
        &self,
        request: Request<Incoming>,
        from: IpAddr,
    ) -> Response<Full<Bytes>> {
        match (request.method(), request.uri().path()) {
            (&Method::OPTIONS, "/") => preflight(&request),
            (&Method::GET, "/") => {
                let region = &self.service.place.region;
                let text = format!("healthy: dynamodb.{region}.amazonaws.com ");
                plain(StatusCode::OK, "text/plain", text)
            }
            (&Method::GET, "/ringleader/status") => {
                plain(StatusCode::OK, "application/json", status_of(&self.service))
            }
            (&Method::GET, "/metrics") => {
                let text = self.metrics.text(&self.service.groups.statuses());
                plain(StatusCode::OK, "text/plain; version=0.0.4", text)
            }
            (&Method::GET, "/livez") => {
                told(health::of_all(&self.service.groups.statuses(), health::live))
            }
            (&Method::GET, "/readyz") => {
                told(health::of_all(&self.service.groups.statuses(), health::ready))
            }
            (&Method::GET, "/ringleader/flight") => self.flight(&request, from),
            (&Method::POST, "/ringleader/members") => {
                let (status, text) = members::answer(&self.service.groups, &request, from).await;
                plain(status, "application/json", text)
            }
            _ => plain(StatusCode::NOT_FOUND, "text/plain", "not found".to_owned()),
        }
    }

    async fn answer_api(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        let begun = Instant::now();
        let accepts_gzip = coding::accepts_gzip(request.headers());
        let (operation, understood) = self.understand(request).await;
        let answered = match understood {
            Ok((request, _units)) => match self.service.answer_at_once(&request) {
                Some(body) => {
                    // First the others that have arrived are read: then their answers go out one right after
                    // the other, and wake a client that waits for them once instead of each time.
                    yield_now().await;
                    Ok(body)
                }
                None => Box::pin(self.service.answer(request)).await,
            },
            Err(error) => Err(error),
        };
        let reply = match answered {
            Ok(body) => Reply { status: StatusCode::OK, body },
            Err(error) => Reply::failed(&error),
        };
        self.metrics.count(operation, reply.status, begun.elapsed());
        self.api_response(reply, accepts_gzip)
    }

    /// Reads and translates a request. Its headers and bytes are let go before it waits for its answer.
    async fn understand(&self, request: Request<Incoming>) -> Understood<'_> {
        let (parts, body) = request.into_parts();
        let mut reading = pin!(self.read_body(&parts, body));
        // Most bodies come with their headers, and need no timer.
        let read = match poll_fn(|context| Poll::Ready(reading.as_mut().poll(context))).await {
            Poll::Ready(read) => Ok(read),
            Poll::Pending => Box::pin(timeout(BODY_TIMEOUT, reading)).await,
        };
        match read {
            Ok(Ok(body)) => self.translate(&parts, body),
            Ok(Err(error)) => (NO_OPERATION, Err(error)),
            Err(_) => {
                let seconds = BODY_TIMEOUT.as_secs();
                let message = format!("The body did not arrive within {seconds} s");
                (NO_OPERATION, Err(ApiError::new(ErrorKind::Serialization, message)))
            }
        }
    }

    fn translate<'a>(&self, parts: &Parts, body: ReadBody<'a>) -> Understood<'a> {
        let target = parts.headers.get(&TARGET).and_then(|it| it.to_str().ok());
        let parsed = ringleader_api::parse(target.unwrap_or_default(), &body.content);
        let operation = parsed.as_ref().map_or(NO_OPERATION, ringleader_api::Request::operation);
        let told_to_all = |error: &ApiError| {
            matches!(error.kind(), ErrorKind::Serialization | ErrorKind::UnknownOperation)
        };
        if let Some(verifier) = &self.verifier
            && !parsed.as_ref().is_err_and(told_to_all)
        {
            let query = parts.uri.query().unwrap_or_default();
            let now = unix_ms() / 1_000;
            if let Err(error) = verifier.verify(query, &parts.headers, &body.sent, now) {
                return (operation, Err(error));
            }
        }
        (operation, parsed.map(|request| (request, body.units)))
    }

    /// Reads and inflates a body of at most the API's length.
    async fn read_body(&self, parts: &Parts, body: Incoming) -> Result<ReadBody<'_>, ApiError> {
        let too_long = || {
            let message = format!("The body is longer than {BODY_LENGTH_MAX} bytes");
            ApiError::new(ErrorKind::RequestTooLarge, message)
        };
        let damaged = |message: String| ApiError::new(ErrorKind::Serialization, message);
        let Some(coding) = Coding::of(&parts.headers) else {
            discard(body).await;
            return Err(damaged("The body has a Content-Encoding other than gzip".to_owned()));
        };
        let announced = body.size_hint().exact().unwrap_or(BODY_LENGTH_MAX as u64);
        if announced > BODY_LENGTH_MAX as u64 {
            discard(body).await;
            return Err(too_long());
        }
        // A compressed body tells nothing about the length of its content.
        let length = if coding == Coding::Gzip { BODY_LENGTH_MAX as u64 } else { announced };
        let Some(units) = self.room_for(length).await else {
            discard(body).await;
            let message = "Too many long requests are in progress on this node";
            return Err(ApiError::new(ErrorKind::ServiceUnavailable, message));
        };
        let sent = match collect(body).await {
            Ok(body) if body.len() <= BODY_LENGTH_MAX => body,
            Ok(_) => return Err(too_long()),
            Err(error) => return Err(damaged(error.to_string())),
        };
        let content = match coding {
            Coding::Identity => sent.clone(),
            Coding::Gzip => match coding::inflate(&sent, BODY_LENGTH_MAX) {
                Ok(content) => content.into(),
                Err(BodyError::TooLong) => return Err(too_long()),
                Err(BodyError::Damaged) => return Err(damaged("The body is not gzip".to_owned())),
            },
        };
        Ok(ReadBody { sent, content, units })
    }

    /// Room for a body of this length, unless there is none for long.
    async fn room_for(&self, length: u64) -> Option<SemaphorePermit<'_>> {
        let units = length.div_ceil(BODY_UNIT_LENGTH as u64);
        if units <= 1 {
            return self.body_units.try_acquire_many(0).ok();
        }
        let units = u32::try_from(units).expect("the longest body is 256 units");
        Box::pin(timeout(BODY_ROOM_TIMEOUT, self.body_units.acquire_many(units))).await.ok()?.ok()
    }

    fn api_response(&self, reply: Reply, accepts_gzip: bool) -> Response<Full<Bytes>> {
        let Reply { status, body } = reply;
        let compressed = coding::deflate(&body, accepts_gzip);
        let is_compressed = compressed.is_some();
        let body = compressed.unwrap_or(body);
        let id = header::request_id(self.service.random.numbers());
        let id = HeaderValue::from_bytes(&id).expect("a request id is letters and digits");
        let checksum = HeaderValue::from(header::body_checksum(&body));
        let mut response = Response::new(Full::new(Bytes::from(body)));
        *response.status_mut() = status;
        let headers = response.headers_mut();
        // With those that the HTTP library adds.
        headers.reserve(6);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(header::CONTENT_TYPE));
        if is_compressed {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        headers.insert(&REQUEST_ID, id);
        headers.insert(&CHECKSUM, checksum);
        response
    }
}

/// A request's body: as it was sent, which is what was signed, and what it says.
struct ReadBody<'a> {
    sent: Bytes,
    content: Bytes,
    /// Held as long as the bytes are, or what is made of them.
    units: SemaphorePermit<'a>,
}

/// The name of an operation; and its request, with the room that this takes.
type Understood<'a> =
    (&'static str, Result<(ringleader_api::Request, SemaphorePermit<'a>), ApiError>);

/// What an API request is answered.
struct Reply {
    status: StatusCode,
    body: Vec<u8>,
}

impl Reply {
    fn failed(error: &ApiError) -> Self {
        let status = StatusCode::from_u16(error.status());
        let status = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Self { status, body: error.encode() }
    }
}

/// Headers of an answer that a page from elsewhere may read.
const EXPOSED: &str = "x-amzn-requestid, x-amz-crc32";

/// What a browser asks before it lets a page from elsewhere speak to us: everybody may, the
/// signature decides.
fn preflight(request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::default());
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS"));
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("172800"));
    if let Some(wanted) = request.headers().get(ACCESS_CONTROL_REQUEST_HEADERS) {
        headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
    }
    response
}

/// Reads a body, but not much more than [`BODY_LENGTH_MAX`]. Most come in one piece, which is not copied.
async fn collect(mut body: Incoming) -> hyper::Result<Bytes> {
    let mut pieces = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(piece) = frame?.into_data() else { continue };
        if pieces.is_empty() && body.is_end_stream() {
            return Ok(piece);
        }
        pieces.extend_from_slice(&piece);
        if pieces.len() > BODY_LENGTH_MAX {
            break;
        }
    }
    Ok(pieces.freeze())
}

/// Reads what will not be used, so that a client that sends before it listens hears our answer.
async fn discard(mut body: Incoming) {
    let mut left = BODY_DISCARDED_MAX;
    while left > 0 {
        let Some(Ok(frame)) = body.frame().await else { return };
        left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
    }
}
