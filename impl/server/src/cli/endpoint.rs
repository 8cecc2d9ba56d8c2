//! One HTTP request to a node's API address, for the subcommands that talk to running nodes.

use crate::auth::credentials::Secret;
use crate::auth::signature;
use crate::clock::unix_ms;
use crate::config::tls::{self, host_of};
use crate::system::Stream;
use hyper::header::HOST;
use hyper::{Method, Request};
use serde_json::Value;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const STATUS: &str = "/ringleader/status";

/// A running node accepts a connection and reports its status within milliseconds.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Longer than a node waits for the control plane.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than two surveys of a cluster in which nodes hang.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest document has some 400 bytes for each partition.
const ANSWER_LENGTH_MAX: u64 = 256 << 20;

/// How to reach a node whose API is encrypted.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Trust {
    /// For https endpoints: the authority that signed the nodes' certificates, in PEM.
    #[arg(long, value_name = "FILE", global = true)]
    authority: Option<PathBuf>,
}

/// What signs a request.
pub(super) struct Signer {
    pub(super) access_key: String,
    pub(super) secret: Secret,
    pub(super) region: String,
}

/// The status document of a node.
pub(super) fn status(endpoint: &str, trust: &Trust) -> io::Result<Value> {
    match exchange(endpoint, (Method::GET, STATUS), TIMEOUT, trust, None)? {
        (200, document) => Ok(document),
        _ => Err(no_node()),
    }
}

/// The same over plain HTTP, without blocking the thread.
pub(super) async fn plain_status(endpoint: &str) -> io::Result<Value> {
    let authority = endpoint.strip_prefix("http://").unwrap_or(endpoint).trim_end_matches('/');
    let request = encode(authority, (Method::GET, STATUS, b""), None)?;
    let asking = async {
        let (mut stream, mut answer) = (Stream::connect(authority, None).await?, String::new());
        stream.write_all(&request).await?;
        stream.take(ANSWER_LENGTH_MAX).read_to_string(&mut answer).await.map(|_| answer)
    };
    let answer = parsed(&tokio::time::timeout(2 * TIMEOUT, asking).await??);
    answer.filter(|(status, _)| *status == 200).map(|(_, document)| document).ok_or_else(no_node)
}

/// The nodes and partitions of a node's cluster.
pub(super) fn cluster(endpoint: &str, trust: &Trust) -> io::Result<Value> {
    match exchange(endpoint, (Method::GET, "/ringleader/cluster"), CONTROL_TIMEOUT, trust, None)? {
        (200, document) => Ok(document),
        (_, document) => Err(document["reason"].as_str().map_or_else(no_node, io::Error::other)),
    }
}

/// The answer of a route that probes the whole cluster.
pub(super) fn survey(endpoint: &str, path: &str, trust: &Trust) -> io::Result<(u16, Value)> {
    // This fails quickly if the node hangs.
    status(endpoint, trust)?;
    exchange(endpoint, (Method::GET, path), SURVEY_TIMEOUT, trust, None).map_err(|error| {
        let is_unknown_route = error.kind() == io::ErrorKind::Other;
        let cause = "the node gave no health report; it may run an earlier release";
        if is_unknown_route { io::Error::other(cause) } else { error }
    })
}

/// The health of a node's cluster.
pub(super) fn health(endpoint: &str, trust: &Trust) -> io::Result<Value> {
    let (_, document) = survey(endpoint, "/ringleader/health", trust)?;
    if document["problems"].is_array() { Ok(document) } else { Err(no_node()) }
}

fn no_node() -> io::Error {
    io::Error::other("this is no ringleader node")
}

/// Sends one request without a body, and returns the status and the JSON document of its answer.
pub(super) fn exchange(
    endpoint: &str,
    (method, path): (Method, &str),
    timeout: Duration,
    trust: &Trust,
    signer: Option<&Signer>,
) -> io::Result<(u16, Value)> {
    exchange_body(endpoint, (method, path, b""), timeout, trust, signer)
}

/// The same with a body.
pub(super) fn exchange_body(
    endpoint: &str,
    request: (Method, &str, &[u8]),
    timeout: Duration,
    trust: &Trust,
    signer: Option<&Signer>,
) -> io::Result<(u16, Value)> {
    let (scheme, authority) = endpoint.split_once("://").unwrap_or(("http", endpoint));
    let authority = authority.trim_end_matches('/');
    let bytes = encode(authority, request, signer)?;
    let stream = connect(authority)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let answer = match (scheme, &trust.authority) {
        ("http", _) => send(stream, &bytes)?,
        ("https", Some(trusted)) => {
            send(tls::to_node(stream, host_of(authority), trusted)?, &bytes)?
        }
        ("https", None) => return Err(io::Error::other("https needs --authority FILE")),
        _ => return Err(io::Error::other("the endpoint is neither http nor https")),
    };
    parsed(&answer).ok_or_else(no_node)
}

fn encode(
    authority: &str,
    (method, path, body): (Method, &str, &[u8]),
    signer: Option<&Signer>,
) -> io::Result<Vec<u8>> {
    let request = Request::builder().method(method).uri(path).header(HOST, authority).body(());
    let (mut request, ()) = request.map_err(io::Error::other)?.into_parts();
    if let Some(Signer { access_key, secret, region }) = signer {
        signature::sign((&mut request, body), (access_key, secret), region, unix_ms() / 1_000)
            .map_err(io::Error::other)?;
    }
    let mut bytes = format!("{} {path} HTTP/1.1\r\n", request.method).into_bytes();
    for (name, value) in &request.headers {
        bytes.extend([name.as_ref(), b": ".as_slice(), value.as_bytes(), b"\r\n"].concat());
    }
    bytes.extend(format!("content-length: {}\r\nconnection: close\r\n\r\n", body.len()).bytes());
    bytes.extend(body);
    Ok(bytes)
}

/// Tries each address of the host: a node on `localhost` listens on only one of them.
fn connect(authority: &str) -> io::Result<TcpStream> {
    let mut stream = Err(io::Error::other("the name has no address"));
    for address in authority.to_socket_addrs()? {
        stream = stream.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
    }
    stream
}

fn send(mut stream: impl Read + Write, request: &[u8]) -> io::Result<String> {
    stream.write_all(request)?;
    stream.flush()?;
    io::read_to_string(stream.take(ANSWER_LENGTH_MAX))
}

fn parsed(answer: &str) -> Option<(u16, Value)> {
    let (head, body) = answer.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok()?;
    Some((status, serde_json::from_str(body).ok()?))
}
