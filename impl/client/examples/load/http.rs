//! The `DynamoDB` API and `/kv` over HTTP/1.1. Every request is signed, and has the headers of an AWS SDK.
//!
//! The load generator may share its cores with the servers, so it writes requests without an HTTP library.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use ring::{digest, hmac};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::connection::{Refused, TIMEOUT};

/// What the servers' credentials file must hold, if they have one.
const KEY: &str = "bench";
const SECRET: &str = "bench-secret";

const SIGNED: &str = "content-type;host;x-amz-date;x-amz-target";
const UNSIGNED: &str = "accept-encoding: identity\r\nuser-agent: ringleader-load\r\n\
    amz-sdk-invocation-id: 00000000-0000-4000-8000-000000000000\r\namz-sdk-request: attempt=1\r\n";

fn hex(hash: impl AsRef<[u8]>) -> [u8; 64] {
    let mut text = [0; 64];
    for (digits, byte) in text.as_chunks_mut().0.iter_mut().zip(hash.as_ref()) {
        *digits = [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[usize::from(it)]);
    }
    text
}

/// All of a request and its signature that does not depend on the body.
struct Prefix {
    /// The method, the path and the operation.
    kind: [String; 3],
    head: String,
    canonical: digest::Context,
}

struct Signer {
    host: SocketAddr,
    time: String,
    scope: String,
    to_sign: hmac::Context,
    latest: Option<Prefix>,
}

thread_local! {
    /// By host and time. Connections share them, which keeps them in the processor's cache.
    static SIGNERS: RefCell<BTreeMap<(SocketAddr, u64), Signer>> = RefCell::default();
}

impl Signer {
    fn new(&(host, unix_seconds): &(SocketAddr, u64)) -> Self {
        let time = chrono::DateTime::UNIX_EPOCH + Duration::from_secs(unix_seconds);
        let time = time.format("%Y%m%dT%H%M%SZ").to_string();
        let scope = format!("{}/local/dynamodb/aws4_request", &time[..8]);
        let key_of = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let derive = |key, part: &str| key_of(hmac::sign(&key, part.as_bytes()).as_ref());
        let key = scope.split('/').fold(key_of(format!("AWS4{SECRET}").as_bytes()), derive);
        let mut to_sign = hmac::Context::with_key(&key);
        to_sign.update(format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n").as_bytes());
        Self { host, time, scope, to_sign, latest: None }
    }

    fn prefix(&self, kind: [&str; 3]) -> Prefix {
        let (Self { host, time, scope, .. }, [method, path, operation]) = (self, kind);
        let headers = format!(
            "content-type:application/x-amz-json-1.0\nhost:{host}\nx-amz-date:{time}\n\
             x-amz-target:DynamoDB_20120810.{operation}\n"
        );
        let mut canonical = digest::Context::new(&digest::SHA256);
        canonical.update([method, path, "", &headers, SIGNED, ""].join("\n").as_bytes());
        let head = format!(
            "{method} {path} HTTP/1.1\r\n{}{UNSIGNED}authorization: AWS4-HMAC-SHA256 \
             Credential={KEY}/{scope}, SignedHeaders={SIGNED}, Signature=",
            headers.replace('\n', "\r\n"),
        );
        Prefix { kind: kind.map(str::to_owned), head, canonical }
    }

    fn request(&mut self, kind: [&str; 3], body: &[u8]) -> Vec<u8> {
        if self.latest.as_ref().is_none_or(|it| it.kind != kind) {
            self.latest = Some(self.prefix(kind));
        }
        let prefix = self.latest.as_ref().expect("it was just set");
        let (mut canonical, mut to_sign) = (prefix.canonical.clone(), self.to_sign.clone());
        canonical.update(&hex(digest::digest(&digest::SHA256, body)));
        to_sign.update(&hex(canonical.finish()));
        let (signature, length) = (hex(to_sign.sign()), body.len().to_string());
        [
            prefix.head.as_bytes(),
            &signature,
            b"\r\ncontent-length: ",
            length.as_bytes(),
            b"\r\n\r\n",
            body,
        ]
        .concat()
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
        let request = SIGNERS.with_borrow_mut(|all| {
            let signer = all.entry((self.host, self.unix_seconds)).or_insert_with_key(Signer::new);
            signer.request([method, path, operation], body.as_bytes())
        });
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
