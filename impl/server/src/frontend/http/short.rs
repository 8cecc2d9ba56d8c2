//! Answers short API requests without hyper, whose state for each request and connection costs more than the request.
//!
//! A request is short if it is a `POST /` of HTTP/1.1 with one `Content-Length`, arrives promptly, and asks for nothing
//! that changes how the connection goes on. At any other request, valid or not, hyper takes the connection over for
//! good, with all that has arrived. So this module refuses nothing itself.

use super::api::{self, ApiResponse, INVOCATION, TARGET};
use super::body::Source;
use super::coding::Coding;
use crate::access::Requester;
use crate::clock::unix_ms;
use crate::frontend::front::Front;
use crate::frontend::state::Client;
use bytes::Bytes;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, EXPECT, HeaderName, HeaderValue, ORIGIN, TRANSFER_ENCODING,
    UPGRADE, USER_AGENT,
};
use hyper::http::request::Parts;
use hyper::{HeaderMap, Method, Request};
use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, Write as _};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, UNIX_EPOCH};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, timeout};

/// The length of a short request, with its head. It is below the limit on heads.
const LENGTH_MAX: usize = 12 << 10;
const HEADERS_MAX: usize = 32;

/// How many pieces of a request may follow its first, and how long each may take.
const PIECES_MAX: usize = 8;
const PIECE_TIMEOUT: Duration = Duration::from_millis(200);

/// The last second that a `Date` header can name.
const DATE_MAX: u64 = 253_402_300_799;

/// What the connections of one thread share, so that it stays in the processor's cache.
pub(in crate::frontend) struct Scratch {
    received: RefCell<Box<[u8]>>,
    /// A second since 1970, and its text.
    date: RefCell<(u64, String)>,
}

impl Default for Scratch {
    fn default() -> Self {
        Self {
            received: RefCell::new(vec![0; LENGTH_MAX].into()),
            date: RefCell::new((u64::MAX, String::new())),
        }
    }
}

#[expect(clippy::large_enum_variant, reason = "it lives only on the stack")]
enum Parsed {
    /// A request with its body and the content type of its answer, and the bytes that follow it.
    Short((Parts, Bytes, &'static str), Bytes),
    Incomplete,
    Other,
}

fn parse(bytes: &Bytes) -> Parsed {
    let mut fields = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut fields);
    let start = match head.parse(bytes) {
        Ok(httparse::Status::Complete(start)) => start,
        Ok(httparse::Status::Partial) if bytes.len() < LENGTH_MAX => return Parsed::Incomplete,
        Ok(httparse::Status::Partial) | Err(_) => return Parsed::Other,
    };
    if (head.method, head.path, head.version) != (Some("POST"), Some("/"), Some(1)) {
        return Parsed::Other;
    }
    let Some((headers, length)) = plain_headers(head.headers, bytes) else { return Parsed::Other };
    let end = start.saturating_add(length);
    match api::content_type(&headers).filter(|_| end <= LENGTH_MAX) {
        None => Parsed::Other,
        Some(_) if bytes.len() < end => Parsed::Incomplete,
        Some(content_type) => {
            let (mut parts, ()) = Request::new(()).into_parts();
            (parts.method, parts.headers) = (Method::POST, headers);
            Parsed::Short((parts, bytes.slice(start..end), content_type), bytes.slice(end..))
        }
    }
}

/// The headers and the length of the body, unless a header needs hyper.
fn plain_headers(fields: &[httparse::Header<'_>], bytes: &Bytes) -> Option<(HeaderMap, usize)> {
    let (mut headers, mut length) = (HeaderMap::with_capacity(fields.len()), None);
    for field in fields {
        let name = name_of(field.name)?;
        if name == CONTENT_LENGTH {
            let digits = str::from_utf8(field.value).ok().filter(|it| !it.starts_with('+'))?;
            if length.replace(digits.parse().ok()?).is_some() {
                return None;
            }
        } else if name == CONNECTION && !field.value.eq_ignore_ascii_case(b"keep-alive")
            || name == TRANSFER_ENCODING
            || name == EXPECT
            || name == UPGRADE
            || name == ORIGIN
        {
            return None;
        }
        headers.append(name, HeaderValue::from_maybe_shared(bytes.slice_ref(field.value)).ok()?);
    }
    Some((headers, length?))
}

/// The names that every SDK sends need no allocation.
fn name_of(text: &str) -> Option<HeaderName> {
    static DATE: HeaderName = HeaderName::from_static("x-amz-date");
    static ATTEMPT: HeaderName = HeaderName::from_static("amz-sdk-request");
    let mut usual = [&TARGET, &DATE, &INVOCATION, &ATTEMPT].into_iter();
    let known = usual.find(|it| it.as_str().eq_ignore_ascii_case(text));
    known.cloned().or_else(|| HeaderName::from_bytes(text.as_bytes()).ok())
}

impl Front {
    /// Answers requests while they are short. Returns the bytes for hyper, or `None` if the connection has ended.
    /// `stop` must stay ready once it is.
    pub(super) async fn serve_short(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        client: &Arc<Client>,
        mut stop: Pin<&mut impl Future<Output = ()>>,
    ) -> io::Result<Option<Bytes>> {
        let (mut unread, mut pieces) = (Bytes::new(), 0);
        loop {
            if unread.is_empty() {
                let receiving = poll_fn(|context| match self.poll_receive(stream, &[], context) {
                    Poll::Pending => stop.as_mut().poll(context).map(|()| Ok(None)),
                    ready @ Poll::Ready(_) => ready,
                });
                let Some(received) = receiving.await? else { break };
                unread = received;
            }
            let (request, begun) = (parse(&unread), Instant::now());
            let (response, id) = match request {
                Parsed::Short((parts, body, content_type), rest) => {
                    (unread, pieces) = (rest, 0);
                    client.activity.touch();
                    let user_agent = parts.headers.get(USER_AGENT).cloned();
                    let from =
                        Requester::new(client.ends.client.ip(), user_agent, &self.random, begun);
                    let (id, request) = (from.request_id(), (parts, Source::Whole(body)));
                    (self.answer_api(request, content_type, from, client).await, id)
                }
                Parsed::Incomplete if pieces < PIECES_MAX => {
                    let receiving = poll_fn(|context| self.poll_receive(stream, &unread, context));
                    match Box::pin(timeout(PIECE_TIMEOUT, receiving)).await.unwrap_or(Ok(None))? {
                        Some(more) => (unread, pieces) = (more, pieces + 1),
                        None => return Ok(Some(unread)),
                    }
                    continue;
                }
                Parsed::Incomplete | Parsed::Other => return Ok(Some(unread)),
            };
            let is_last =
                poll_fn(|context| Poll::Ready(stop.as_mut().poll(context).is_ready())).await;
            let (joined, apart) = response.body.split_at(if response.body.len() <= LENGTH_MAX {
                response.body.len()
            } else {
                0
            });
            let head = self.head(&response, &id, is_last, joined);
            stream.write_all(&head).await?;
            stream.write_all(apart).await?;
            stream.flush().await?;
            if is_last {
                break;
            }
        }
        stream.shutdown().await.map(|()| None)
    }

    /// The `earlier` bytes and those that have arrived since. `None` at the end of the stream.
    fn poll_receive(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        earlier: &[u8],
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Option<Bytes>>> {
        let mut room = self.scratch.received.borrow_mut();
        let mut buffer = ReadBuf::new(&mut room);
        ready!(Pin::new(stream).poll_read(context, &mut buffer))?;
        let received = Some(buffer.filled()).filter(|it| !it.is_empty());
        Poll::Ready(Ok(received.map(|it| [earlier, it].concat().into())))
    }

    /// The head of a response, followed by `body`.
    fn head(&self, response: &ApiResponse<'_>, id: &[u8], is_last: bool, body: &[u8]) -> Vec<u8> {
        let (mut date, second) =
            (self.scratch.date.borrow_mut(), (unix_ms() / 1_000).min(DATE_MAX));
        if date.0 != second {
            *date = (second, httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(second)));
        }
        let status = response.status;
        let mut head = Vec::with_capacity(320 + body.len());
        for part in [
            "HTTP/1.1 ",
            status.as_str(),
            " ",
            status.canonical_reason().unwrap_or("Error"),
            "\r\n",
        ] {
            head.extend_from_slice(part.as_bytes());
        }
        let mut add = |name: &str, value: &[u8]| {
            for part in [name.as_bytes(), b": ", value, b"\r\n"] {
                head.extend_from_slice(part);
            }
        };
        add("content-type", response.content_type.as_bytes());
        add("x-amzn-requestid", id);
        add("date", date.1.as_bytes());
        if response.coding != Coding::Identity {
            add("content-encoding", response.coding.name().as_bytes());
        }
        if let Some(token) = &response.session {
            add(ringleader_api::session::HEADER, token.as_bytes());
        }
        if is_last {
            add("connection", b"close");
        }
        let (checksum, length) = (response.checksum, response.body.len());
        write!(head, "x-amz-crc32: {checksum}\r\ncontent-length: {length}\r\n\r\n")
            .expect("a vector takes all bytes");
        head.extend_from_slice(body);
        head
    }
}

/// A connection whose first bytes have been read already.
pub(super) struct Rewound<S> {
    pub(super) unread: Bytes,
    pub(super) stream: S,
}

impl<S: AsyncRead + Unpin> AsyncRead for Rewound<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return Pin::new(&mut self.stream).poll_read(context, buffer);
        }
        let length = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Rewound<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: &str = "POST / HTTP/1.1\r\nX-Amz-Target: DynamoDB_20120810.ListTables\r\n\
        Connection: Keep-Alive\r\nContent-Length: 2\r\n\r\n{}";

    fn parsed(text: &str) -> Parsed {
        parse(&Bytes::copy_from_slice(text.as_bytes()))
    }

    #[test]
    fn a_short_request_ends_with_its_body_and_no_part_of_it_passes_for_one() {
        let Parsed::Short((parts, body, _), rest) = parsed(&format!("{REQUEST}POST")) else {
            panic!("it is short");
        };
        assert_eq!((&*body, &*rest, parts.headers.len()), (&b"{}"[..], &b"POST"[..], 3));
        assert_eq!(parts.headers["x-amz-target"], "DynamoDB_20120810.ListTables");
        for end in 0..REQUEST.len() {
            assert!(matches!(parsed(&REQUEST[..end]), Parsed::Incomplete), "{end}");
        }
    }

    #[test]
    fn hyper_gets_every_request_whose_length_or_connection_is_in_doubt() {
        let (long, many) =
            (format!("Length: {LENGTH_MAX}"), "A: b\r\n".repeat(HEADERS_MAX) + "Connection");
        for (from, to) in [
            ("POST", "PUT"),
            (" / ", " /?a "),
            ("1.1", "1.0"),
            ("Keep-Alive", "close"),
            ("Keep-Alive", "keep-alive, upgrade"),
            ("Connection: Keep-Alive", "Transfer-Encoding: chunked"),
            ("Connection: Keep-Alive", "Content-Length: 2"),
            ("Connection: Keep-Alive", "Expect: 100-continue"),
            ("Connection: Keep-Alive", "Upgrade: h2c"),
            ("Connection: Keep-Alive", "Origin: https://example.org"),
            ("Connection: Keep-Alive", "Content-Type: text/xml"),
            ("Connection:", "Connection :"),
            ("Connection", &many),
            ("Content-Length", "Content-Size"),
            ("Length: 2", "Length: +2"),
            ("Length: 2", "Length: 2, 2"),
            ("Length: 2", "Length: 18446744073709551615"),
            ("Length: 2", &long),
        ] {
            assert!(matches!(parsed(&REQUEST.replace(from, to)), Parsed::Other), "{to}");
        }
    }
}
