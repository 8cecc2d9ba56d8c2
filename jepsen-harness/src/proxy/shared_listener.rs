//! A listener that all peers of a node share, with a separate link for each peer.
//!
//! etcd needs one address per member, and the harness does not read its messages. A
//! connection's link is then identified by the process that opened it. That process is found
//! through `/proc`, which lists each connection's socket and each process's sockets.

use std::fs;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Poll;

use tokio::net::TcpListener;
use tokio::task::spawn_blocking;

use super::{State, take};

/// The process id of each node, or 0 if the node is not running.
pub(crate) type Dialers = Arc<Vec<AtomicU32>>;

/// Accepts connections, and hands each to the link of the node that dialed. `links` is indexed by
/// that node.
pub(super) async fn accept(listener: TcpListener, links: Vec<Arc<State>>, dialers: Dialers) {
    let Ok(address) = listener.local_addr() else { return };
    let mut connections = 0;
    loop {
        let Ok(first) = listener.accept().await else {
            tokio::task::yield_now().await;
            continue;
        };
        // One search serves all connections that are waiting, so the listener cannot fall behind.
        let mut waiting = vec![first];
        while let Poll::Ready(Ok(next)) = poll_fn(|it| Poll::Ready(listener.poll_accept(it))).await
        {
            waiting.push(next);
        }
        let (streams, origins): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
        // Nodes dial a dead peer again and again. On the thread of the proxies, those searches would
        // delay the other links for so long that no election succeeds.
        let dialers = Arc::clone(&dialers);
        let nodes = spawn_blocking(move || dialers_of(&origins, address, &dialers)).await;
        // A connection that is already closed, or does not come from a node, is dropped.
        for (stream, node) in streams.into_iter().zip(nodes.unwrap_or_default()) {
            if let Some(state) = node.and_then(|node| links.get(node)) {
                connections += 1;
                take(stream, state, connections);
            }
        }
    }
}

/// Returns, for the connection from each of `origins`, the node that holds its other end, either in
/// its own process or in another process of its process group.
fn dialers_of(
    origins: &[SocketAddr],
    address: SocketAddr,
    dialers: &[AtomicU32],
) -> Vec<Option<usize>> {
    let table = fs::read_to_string("/proc/net/tcp").unwrap_or_default();
    let socket = |from: &SocketAddr| {
        socket_between(&table, from.port(), address.port()).map(|it| format!("socket:[{it}]"))
    };
    let sockets: Vec<Option<String>> = origins.iter().map(socket).collect();
    let leaders: Vec<u32> = dialers.iter().map(|it| it.load(Ordering::Relaxed)).collect();
    let members = fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
        let process: u32 = entry.file_name().to_str()?.parse().ok()?;
        let group = group_of(process).filter(|group| *group != 0 && *group != process)?;
        Some((leaders.iter().position(|leader| *leader == group)?, process))
    });
    let mut nodes = vec![None; origins.len()];
    for (node, process) in leaders.iter().copied().enumerate().chain(members) {
        let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        for target in open.filter_map(|file| fs::read_link(file.path()).ok()) {
            let is_target = |it: &Option<String>| {
                it.as_ref().is_some_and(|it| target.as_os_str() == it.as_str())
            };
            if let Some(at) = sockets.iter().position(is_target) {
                nodes[at] = Some(node);
            }
        }
        if nodes.iter().flatten().count() == sockets.iter().flatten().count() {
            break;
        }
    }
    nodes
}

fn group_of(process: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The fields after the name are the state, the parent and then the group.
    status.rsplit_once(") ")?.1.split(' ').nth(2)?.parse().ok()
}

/// Finds the connection from port `from` to port `to` in the text of `/proc/net/tcp`, and returns
/// the inode of its socket.
fn socket_between(sockets: &str, from: u16, to: u16) -> Option<&str> {
    // A busy machine has thousands of sockets, so only the lines with the first port are split.
    let (from, to) = (format!(":{from:04X} "), format!(":{to:04X}"));
    memchr::memmem::find_iter(sockets.as_bytes(), &from).find_map(|at| {
        let mut fields = sockets[at + from.len()..].lines().next()?.split_whitespace();
        fields.next().filter(|remote| remote.ends_with(&to))?;
        // Skip the state, queues, timer, retransmissions, user and timeout to get to the inode.
        fields.nth(6).filter(|socket| *socket != "0")
    })
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_connection_is_found_among_the_kernels_sockets() {
        let sockets = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 7001 1 0
   1: 0100007F:1F90 0100007F:C350 01 00000000:00000000 00:00000000 00000000     0        0 7002 1 0
   2: 0100007F:C350 0100007F:1F90 01 00000000:00000000 00:00000000 00000000     0        0 7003 1 0
   3: 0100007F:C351 0100007F:1F90 06 00000000:00000000 03:00000AD0 00000000     0        0 0 3 0
";
        assert_eq!(socket_between(sockets, 50_000, 8_080), Some("7003"));
        assert_eq!(socket_between(sockets, 50_001, 8_080), None, "nobody holds it any more");
        assert_eq!(socket_between(sockets, 50_002, 8_080), None);
    }

    #[tokio::test]
    async fn the_process_that_dials_is_named() {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let held = tokio::net::TcpStream::connect(address).await.unwrap();
        let from = held.local_addr().unwrap();
        // Start a second process that holds no socket, and waits for its standard input to close.
        let mut other = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let dialers: Vec<AtomicU32> =
            [0, other.id(), std::process::id()].map(AtomicU32::new).into();
        assert_eq!(dialers_of(&[address, from], address, &dialers), [None, Some(2)]);
        assert_eq!(dialers_of(&[from], address, &dialers[..2]), [None]);
        drop(other.stdin.take());
        other.wait().unwrap();
    }
}
