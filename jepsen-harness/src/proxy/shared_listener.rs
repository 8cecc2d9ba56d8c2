//! A listener that all peers of a node share, with a separate link for each peer.
//!
//! etcd needs one address per member, and the harness does not read its messages. A
//! connection's link is then identified by the process that opened it. That process is found
//! through `/proc`, which lists each connection's socket and each process's sockets.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpListener;

use super::{State, take};

/// The process id of each node, or 0 if the node is not running.
pub(crate) type Dialers = Arc<Vec<AtomicU32>>;

/// Accepts connections, and hands each to the link of the node that dialed. `links` is indexed by
/// that node.
pub(super) async fn accept(listener: TcpListener, links: Vec<Arc<State>>, dialers: Dialers) {
    let Ok(address) = listener.local_addr() else { return };
    let mut connections = 0;
    loop {
        let Ok((stream, from)) = listener.accept().await else {
            tokio::task::yield_now().await;
            continue;
        };
        // A connection that is already closed, or does not come from a node, is dropped.
        let link = dialer(from, address, &dialers).and_then(|node| links.get(node));
        if let Some(state) = link {
            connections += 1;
            take(stream, state, connections);
        }
    }
}

/// Returns the node that holds the other end of a connection, either in its own process or in
/// another process of its process group.
fn dialer(from: SocketAddr, address: SocketAddr, dialers: &[AtomicU32]) -> Option<usize> {
    let sockets = fs::read_to_string("/proc/net/tcp").ok()?;
    let socket = format!("socket:[{}]", socket_between(&sockets, from.port(), address.port())?);
    let holds = |process: u32| {
        let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        open.into_iter().any(|file| {
            fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == socket.as_str())
        })
    };
    let processes: Vec<u32> = dialers.iter().map(|it| it.load(Ordering::Relaxed)).collect();
    processes.iter().position(|process| *process != 0 && holds(*process)).or_else(|| {
        fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
            let process: u32 = entry.file_name().to_str()?.parse().ok()?;
            let group = group_of(process).filter(|group| *group != 0)?;
            processes.iter().position(|leader| *leader == group).filter(|_| holds(process))
        })
    })
}

fn group_of(process: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The fields after the name are the state, the parent and then the group.
    status.rsplit_once(") ")?.1.split(' ').nth(2)?.parse().ok()
}

/// Finds the connection from port `from` to port `to` in the text of `/proc/net/tcp`, and returns
/// the inode of its socket.
fn socket_between(sockets: &str, from: u16, to: u16) -> Option<&str> {
    let port = |field: Option<&str>| {
        let (_, port) = field?.split_once(':')?;
        u16::from_str_radix(port, 16).ok()
    };
    sockets.lines().find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let ends = (port(fields.next()), port(fields.next()));
        // Skip the state, queues, timer, retransmissions, user and timeout to get to the inode.
        let socket = fields.nth(6)?;
        (ends == (Some(from), Some(to)) && socket != "0").then_some(socket)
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
        assert_eq!(dialer(from, address, &dialers), Some(2));
        assert_eq!(dialer(from, address, &dialers[..2]), None);
        drop(other.stdin.take());
        other.wait().unwrap();
    }
}
