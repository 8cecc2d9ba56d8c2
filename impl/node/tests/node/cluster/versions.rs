//! Tests a node of an older wire version among newer nodes.
//!
//! The older node is really this program, placed behind relays that fail the test on any frame, in
//! either direction, that the older version did not have. `impl/internal/wire/tests/wire/golden.rs` checks
//! that the older frames still have the same bytes.

use crate::cluster::list::append;
use crate::cluster::{Clock, Group, on_one_thread};
use ringleader_core::ids::ReplicaId;
use ringleader_node::Outcome;
use ringleader_replica::Role;
use ringleader_wire::frame::{HEADER_LENGTH, VERSIONS};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, spawn_local};

/// Each older version, with the highest frame type that it had and a number of groups that it could
/// run.
const OLDER: [(u8, u8, usize); 3] = [(1, 4, 1), (2, 5, 2), (3, 6, 2)];

async fn relay(from: TcpListener, to: String, version: u8, kind_max: u8) -> io::Result<()> {
    let (mut from, _) = from.accept().await?;
    let mut to = TcpStream::connect(to).await?;
    to.set_nodelay(true)?;
    loop {
        let mut frame = vec![0; HEADER_LENGTH];
        from.read_exact(&mut frame).await?;
        assert!(frame[2] <= version && frame[3] <= kind_max, "not of version {version}: {frame:?}");
        let length = u32::from_le_bytes(*frame[4..].first_chunk().unwrap());
        frame.resize(HEADER_LENGTH + length as usize, 0);
        from.read_exact(&mut frame[HEADER_LENGTH..]).await?;
        to.write_all(&frame).await?;
    }
}

/// Makes each of two nodes take a turn at leading and at forwarding. The third node does not run,
/// so nothing commits without both.
async fn work_together(mut group: Group, groups: usize) {
    let mut nodes = Vec::new();
    for id in [0, 1].map(ReplicaId) {
        let (replicas, running) = group.start_several(id, groups).await;
        spawn_local(running);
        nodes.push(replicas);
    }
    for ((one, _), (other, _)) in nodes[0].iter().zip(&nodes[1]) {
        for (leader, follower) in [(one, other), (other, one)] {
            loop {
                let outcome = follower.write(append(7)).await;
                if matches!(outcome, Outcome::Done(_)) && leader.status().role == Role::Leader {
                    break;
                }
                follower.hand_over().await;
            }
        }
    }
}

#[test]
fn a_peer_of_each_older_version_follows_and_leads() {
    assert_eq!(OLDER.len() + 1, VERSIONS.len(), "a new version makes another one old");
    for (version, kind_max, groups) in OLDER {
        on_one_thread(Clock::Real, async {
            let mut group = Group::new(Duration::from_millis(100)).await;
            let mut relays = JoinSet::new();
            for id in [0, 1].map(ReplicaId) {
                let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
                let address = front.local_addr().unwrap().to_string();
                let behind = group.addresses.insert(id, address).unwrap();
                relays.spawn_local(relay(front, behind, version, kind_max));
            }
            tokio::select! {
                () = work_together(group, groups) => {}
                ended = relays.join_next() => panic!("a connection was given up: {ended:?}"),
            }
        });
    }
}
