//! Links for Ringleader nodes.
//!
//! A node announces a single address to all its peers, so they must share a listener.
//! The listener identifies a connection's link by the dialer's id in the first frame. Searching
//! `/proc`, as is done for other systems, can take longer than the handshake allows.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::{Accepting, Link, Links, State, facing, take};

const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

/// A function that returns the index of the node with a given id, or `None` for another process,
/// such as a router.
pub(crate) type Positions = Arc<dyn Fn(u64) -> Option<usize> + Send + Sync>;

impl Links {
    /// Like [`Links::open`], but all peers reach a node at one address. Connections from processes
    /// other than the nodes are not affected by faults.
    pub(crate) async fn open_by_id(peers: &[SocketAddr], positions: Positions) -> io::Result<Self> {
        let mut links = BTreeMap::new();
        for (to, target) in peers.iter().enumerate() {
            let listener = TcpListener::bind((facing(*target)?, 0)).await?;
            let address = listener.local_addr()?;
            let states: Vec<_> = peers.iter().map(|_| State::to(*target)).collect();
            let accepting = accept(listener, to, states.clone(), Arc::clone(&positions));
            let accepting = Arc::new(Accepting(tokio::spawn(accepting)));
            for (from, state) in states.into_iter().enumerate().filter(|it| it.0 != to) {
                links.insert(
                    (from, to),
                    Link { address, state, _accepting: Arc::clone(&accepting) },
                );
            }
        }
        Ok(Self { links, next: AtomicU64::new(1) })
    }
}

/// Accepts connections, and hands each to the dialer's link. `links` is indexed by dialer. The
/// node's link to itself, at index `own`, also serves processes that are not nodes.
async fn accept(listener: TcpListener, own: usize, links: Vec<Arc<State>>, positions: Positions) {
    for number in 1..u64::MAX {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::task::yield_now().await;
            continue;
        };
        let (links, positions) = (links.clone(), Arc::clone(&positions));
        tokio::spawn(async move {
            if let Ok(Some(id)) = timeout(GREETING_TIMEOUT, dialer(&stream)).await {
                take(stream, &links[positions(id).unwrap_or(own)], number);
            }
        });
    }
}

/// Returns the dialer's id from the first frame, without consuming the frame. Returns `None` if the
/// connection does not begin with a greeting.
async fn dialer(stream: &TcpStream) -> Option<u64> {
    let mut bytes = [0; 24];
    loop {
        let length = stream.peek(&mut bytes).await.ok().filter(|&it| it > 0)?;
        // Match on the frame's type and payload, which is a `Hello`, `Greeting` or `NodeGreeting`
        // of `ringleader-wire`.
        match (bytes[3], bytes.get(12..length).unwrap_or_default()) {
            (1, [id, ..]) | (8, [0, 0, 0, 0, id, ..]) => return Some(u64::from(*id)),
            _ if length < bytes.len() => sleep(Duration::from_millis(1)).await,
            (8, [4, 0, 0, 0, id @ ..]) => return id.try_into().ok().map(u64::from_le_bytes),
            _ => return None,
        }
    }
}
