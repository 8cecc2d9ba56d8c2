//! The part of etcd's gRPC API that the benchmark uses. A gRPC message is a five-byte header and a body.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use hyper::{Method, Request};
use tokio::net::TcpStream;

/// A connection that clients share.
pub(crate) struct Connection {
    requests: SendRequest<Bytes>,
    address: SocketAddr,
}

impl Connection {
    pub(crate) async fn open(address: SocketAddr) -> Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        // The default windows of 64 KiB would slow scans down.
        let (requests, connection) = h2::client::Builder::new()
            .initial_window_size(1 << 20)
            .initial_connection_window_size(16 << 20)
            .handshake(stream)
            .await?;
        tokio::spawn(connection);
        Ok(Self { requests, address })
    }

    pub(crate) async fn put(&self, key: &str, value: &str) -> Result<()> {
        self.call("/etcdserverpb.KV/Put", &put_request(key, value)).await?;
        Ok(())
    }

    /// `etcdserverpb.TxnRequest`: each operation is a field 2, and its put a field 2 within that.
    pub(crate) async fn put_all(&self, keys: &[String], value: &str) -> Result<()> {
        let mut message = Vec::new();
        for key in keys {
            let mut operation = Vec::new();
            push_field(&mut operation, 2, &put_request(key, value));
            push_field(&mut message, 2, &operation);
        }
        self.call("/etcdserverpb.KV/Txn", &message).await?;
        Ok(())
    }

    /// `etcdserverpb.RangeRequest` for one key or up to an end, linearizable; the answer has the key in it.
    pub(crate) async fn get(&self, key: &str, end: Option<&str>) -> Result<()> {
        let mut message = Vec::with_capacity(key.len() + 4);
        push_field(&mut message, 1, key.as_bytes());
        if let Some(end) = end {
            push_field(&mut message, 2, end.as_bytes());
        }
        let answer = self.call("/etcdserverpb.KV/Range", &message).await?;
        let found = answer.windows(key.len()).any(|part| part == key.as_bytes());
        ensure!(found, "{key} is not there");
        Ok(())
    }

    async fn call(&self, method: &str, message: &[u8]) -> Result<Vec<u8>> {
        let request = Request::builder()
            .method(Method::POST)
            .uri(format!("http://{}{method}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let mut framed = Vec::with_capacity(message.len() + 5);
        framed.push(0);
        framed.extend_from_slice(&u32::try_from(message.len())?.to_be_bytes());
        framed.extend_from_slice(message);
        let mut ready = self.requests.clone().ready().await?;
        let (response, mut stream) = ready.send_request(request, false)?;
        stream.send_data(framed.into(), true)?;
        let mut body = response.await?.into_body();
        let mut answer = Vec::new();
        while let Some(piece) = body.data().await {
            let piece = piece?;
            body.flow_control().release_capacity(piece.len())?;
            answer.extend_from_slice(&piece);
        }
        let trailers = body.trailers().await?.context("an answer without a status")?;
        let status = trailers.get("grpc-status").context("an answer without a status")?;
        ensure!(status == "0", "gRPC status {status:?}: {:?}", trailers.get("grpc-message"));
        Ok(answer)
    }
}

/// `etcdserverpb.PutRequest`: key is field 1, value field 2.
fn put_request(key: &str, value: &str) -> Vec<u8> {
    let mut message = Vec::with_capacity(key.len() + value.len() + 8);
    push_field(&mut message, 1, key.as_bytes());
    push_field(&mut message, 2, value.as_bytes());
    message
}

/// A field of bytes.
fn push_field(message: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    message.push(number << 3 | 2);
    let mut length = bytes.len();
    while length >= 0x80 {
        message.push(u8::try_from(length & 0x7f).unwrap() | 0x80);
        length >>= 7;
    }
    message.push(u8::try_from(length).unwrap());
    message.extend_from_slice(bytes);
}
