//! The `DynamoDB` API and `/kv` over HTTP/1.1. Every request is signed, and has the headers of an AWS SDK.
//!
//! The load generator may share its cores with the servers, so it writes requests without an HTTP library.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use ring::hmac;
use ringleader_sigv4::{Draft, Signer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::connection::{Refused, TIMEOUT};

/// What the servers' credentials file must hold, if they have one.
const KEY: &str = "bench";
const SECRET: &str = "bench-secret";

const UNSIGNED: &str = "accept-encoding: identity\r\nuser-agent: ringleader-load\r\n\
    amz-sdk-invocation-id: 00000000-0000-4000-8000-000000000000\r\namz-sdk-request: attempt=1\r\n";

/// All of a request and its signature that does not depend on the body.
struct Prefix {
    /// The method, the path and the operation.
    kind: [String; 3],
    /// The request's bytes up to the signature.
    head: Vec<u8>,
    draft: Draft,
    key: hmac::Key,
}

thread_local! {
    /// The latest prefix for each host and time. Connections share them, which keeps them in the processor's cache.
    static PREFIXES: RefCell<BTreeMap<(SocketAddr, u64), Prefix>> = RefCell::default();
}

impl Prefix {
    fn new((host, unix_seconds): (SocketAddr, u64), kind: [&str; 3]) -> Result<Self> {
        let [method, path, operation] = kind;
        let request = hyper::Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", "application/x-amz-json-1.0")
            .header("host", host.to_string())
            .header("x-amz-target", format!("DynamoDB_20120810.{operation}"));
        let (mut request, ()) = request.body(())?.into_parts();
        let [access_key, secret_key, region] = [KEY, SECRET, "local"].map(str::to_owned);
        let signer = Signer { access_key, secret_key, session_token: None, region };
        let (start, draft, key) = signer.begin(&mut request, unix_seconds)?;
        let mut head = format!("{method} {path} HTTP/1.1\r\n");
        for (name, value) in &request.headers {
            head.extend([name.as_str(), ": ", value.to_str()?, "\r\n"]);
        }
        head.extend([UNSIGNED, "authorization: ", &start]);
        Ok(Self { kind: kind.map(str::to_owned), head: head.into(), draft, key })
    }

    fn request(&self, body: &[u8]) -> Vec<u8> {
        let signature = self.draft.clone().complete(body).signature(&self.key);
        let rest = format!("\r\ncontent-length: {}\r\n\r\n", body.len());
        [&self.head[..], &signature, rest.as_bytes(), body].concat()
    }
}

/// Its signatures have the time at which it was opened, so it can be used for 15 minutes.
pub(crate) struct Connection {
    stream: Mutex<TcpStream>,
    host: SocketAddr,
    unix_seconds: u64,
}

impl Connection {
    pub(crate) async fn open(host: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(host).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: stream.into(), host, unix_seconds: UNIX_EPOCH.elapsed()?.as_secs() })
    }

    pub(crate) async fn call(&self, operation: &str, body: &str) -> Result<String> {
        self.send(("POST", "/"), operation, body).await
    }

    /// Returns the body of a successful answer.
    pub(crate) async fn send(
        &self,
        (method, path): (&str, &str),
        operation: &str,
        body: &str,
    ) -> Result<String> {
        let (at, kind) = ((self.host, self.unix_seconds), [method, path, operation]);
        let request = PREFIXES.with_borrow_mut(|all| {
            if all.get(&at).is_none_or(|it| it.kind != kind) {
                all.insert(at, Prefix::new(at, kind)?);
            }
            anyhow::Ok(all[&at].request(body.as_bytes()))
        })?;
        let mut stream = self.stream.lock().await;
        stream.write_all(&request).await?;
        drop(request);
        // A late answer would be taken for that of the next request.
        let (status, body) =
            timeout(3 * TIMEOUT, receive(&mut stream)).await.expect("a server answers in time")?;
        ensure!(!matches!(status, 400..500 | 503), Refused(body));
        ensure!(status < 300, body);
        Ok(body)
    }
}

async fn receive(stream: &mut TcpStream) -> Result<(u16, String)> {
    stream.readable().await?;
    let mut bytes = Vec::with_capacity(2_048);
    loop {
        ensure!(stream.read_buf(&mut bytes).await? > 0, "the server has closed the connection");
        let mut headers = [httparse::EMPTY_HEADER; 12];
        let mut head = httparse::Response::new(&mut headers);
        let httparse::Status::Complete(start) = head.parse(&bytes)? else { continue };
        let length = head.headers.iter().find(|it| it.name.eq_ignore_ascii_case("content-length"));
        let end = start + str::from_utf8(length.map_or(b"0", |it| it.value))?.parse::<usize>()?;
        let status = head.code.context("an answer without a status")?;
        if bytes.len() >= end {
            bytes.drain(..start);
            return Ok((status, String::from_utf8(bytes)?));
        }
        bytes.reserve(end - bytes.len());
    }
}
