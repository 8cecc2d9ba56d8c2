//! Tests of the encryption of links, with a relay between the two ends.

use super::handshake::{Accepted, Established};
use super::{Cluster, HandshakeError, Peers, Target, anonymous_tls};
use crate::system::{Listener, Stream};
use bytes::BytesMut;
use ringleader_protocols::host::NodeId;
use ringleader_wire::cluster::{
    ClusterId, FeatureLevel, Handshake, Identity, Purpose, Rejection, Report,
};
use ringleader_wire::frame::Incarnation;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};

const ITEM: &[u8] = b"a private value";

fn cluster(level: FeatureLevel) -> Cluster {
    let identity = Identity::new(Some(ClusterId::from_bytes([7; 16])), level);
    Cluster::new(identity, Some(b"the secret of the nodes"))
}

async fn listen() -> (Listener, String) {
    let listener = Listener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

async fn next(listener: &Listener) -> Stream {
    listener.accept().await.unwrap().0
}

async fn accept(listener: &Listener, level: FeatureLevel) -> Result<Accepted, HandshakeError> {
    let node = Peers { id: NodeId(0), ..Peers::client(cluster(level), None) };
    Box::pin(node.accept(next(listener).await)).await
}

async fn dial(address: &str) -> Result<Established, HandshakeError> {
    let cluster = cluster(FeatureLevel::OLDEST);
    Box::pin(Peers::client(cluster.clone(), None).dial_seed(&cluster, &Target::named(address)))
        .await
}

/// Lets a client dial a node through `relay`, which gets its own listener and a connection to the
/// node. Both ends are at the level of a cluster that is still being upgraded.
async fn through(
    relay: impl AsyncFnOnce(&Listener, Stream),
) -> (Result<Vec<u8>, HandshakeError>, Result<(), HandshakeError>) {
    let ((node, node_address), (middle, address)) = (listen().await, listen().await);
    let receiving = async {
        let Established { mut stream, .. } = accept(&node, FeatureLevel::OLDEST).await?.connection;
        let mut received = vec![0; ITEM.len()];
        stream.read_exact(&mut received).await?;
        Ok(received)
    };
    let sending = async {
        let mut stream = dial(&address).await?.stream;
        stream.write_all(ITEM).await?;
        Ok(stream.flush().await?)
    };
    let relaying = relay(&middle, Stream::connect(&node_address, None).await.unwrap());
    let (received, sent, ()) = tokio::join!(receiving, sending, Box::pin(relaying));
    (received, sent)
}

#[tokio::test]
async fn a_secret_encrypts_the_link() {
    let mut seen = Vec::new();
    let (received, _) = through(async |middle, node| {
        let (mut from_client, mut to_client) = tokio::io::split(next(middle).await);
        let (mut from_node, mut to_node) = tokio::io::split(node);
        let recording = async {
            while let Ok(byte) = from_client.read_u8().await {
                seen.push(byte);
                to_node.write_u8(byte).await.unwrap();
            }
        };
        drop(tokio::join!(recording, tokio::io::copy(&mut from_node, &mut to_client)));
    })
    .await;
    assert_eq!(received.unwrap(), ITEM);
    assert!(!seen.windows(ITEM.len()).any(|it| it == ITEM));
}

#[tokio::test]
async fn nobody_between_two_nodes_can_make_them_use_clear_text() {
    let (received, sent) = through(async |middle, mut node| {
        drop(next(middle).await);
        drop(copy_bidirectional(&mut next(middle).await, &mut node).await);
    })
    .await;
    assert!(matches!(received, Err(HandshakeError::Unencrypted)), "{received:?}");
    assert!(sent.is_err());
}

#[tokio::test]
async fn a_relay_that_ends_the_tls_of_both_nodes_is_refused() {
    let (received, sent) = through(async |middle, node| {
        let (mut client, _) = anonymous_tls::accept(next(middle).await).await.unwrap();
        let (mut node, _) = anonymous_tls::connect(node).await.unwrap();
        drop(copy_bidirectional(&mut client, &mut node).await);
    })
    .await;
    for error in [received.unwrap_err(), sent.unwrap_err()] {
        assert!(matches!(error, HandshakeError::Rejected(_, Rejection::Secret)), "{error}");
    }
}

#[tokio::test]
async fn a_release_without_encryption_is_accepted_only_until_the_level_rises() {
    let old = cluster(FeatureLevel::OLDEST);
    let mut report = Report::new(old.identity(), Incarnation(1));
    report.supported = FeatureLevel::OLDEST;
    let greeting = Handshake::NodeGreeting(NodeId(1 << 63), None, Purpose::Client, report, [0; 16]);
    for level in [FeatureLevel::OLDEST, FeatureLevel::ENCRYPTED_LINKS] {
        let (node, address) = listen().await;
        let dialing = async {
            let mut stream = Stream::connect(&address, None).await.unwrap();
            stream.write_all(&greeting.encode()).await.unwrap();
            let mut bytes = BytesMut::new();
            let challenge = loop {
                stream.read_buf(&mut bytes).await.unwrap();
                if let Some(challenge) = Handshake::take(&mut bytes).unwrap() {
                    break challenge;
                }
            };
            let proof = old.prove(&[greeting.encode(), challenge.encode()].concat());
            stream.write_all(&Handshake::Proof(proof).encode()).await.unwrap();
            stream
        };
        let (accepted, _stream) = tokio::join!(accept(&node, level), dialing);
        assert_eq!(accepted.is_ok(), level == FeatureLevel::OLDEST);
    }
}
