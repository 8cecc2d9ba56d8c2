//! Tests of nodes that know their cluster, mixed with nodes of feature level 1, which do not
//! support the handshake.

use crate::cluster::events::{self, logged, refused};
use crate::cluster::list::{List, append};
use crate::cluster::{Clock, Group, Node, on_one_thread};
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_node::limits::INBOUND_CONNECTIONS_MAX;
use ringleader_node::repair::{RepairError, fetch_in_cluster};
use ringleader_node::{Cluster, Outcome};
use ringleader_replica::Role;
use ringleader_wire::cluster::{ClusterId, FeatureLevel, Identity, Rejection};
use ringleader_wire::frame::{GroupNumber, Hello, Incarnation, Layout};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_millis(100);

fn at(level: FeatureLevel) -> Cluster {
    Cluster::new(Identity::new(None, level), None)
}

fn raised() -> Identity {
    Identity::new(Some(ClusterId::from_bytes([7; 16])), FeatureLevel::SECOND)
}

async fn start(group: &mut Group, id: u8, cluster: Option<&Cluster>) -> Node {
    group.cluster = cluster.cloned();
    group.start(ReplicaId(id)).await
}

async fn until(mut holds: impl FnMut() -> bool) {
    while !holds() {
        sleep(Duration::from_millis(5)).await;
    }
}

async fn write(node: &Node) {
    while !matches!(node.handle.write(append(7)).await, Outcome::Done(_)) {}
}

fn is_supported(cluster: &Cluster, peers: &[u8]) -> bool {
    cluster.is_supported_by(peers.iter().copied().map(ReplicaId).collect(), FeatureLevel::SECOND)
}

#[test]
fn an_old_node_takes_part_until_the_level_is_raised() {
    on_one_thread(Clock::Real, async {
        let mut group = Group::new(TIMEOUT).await;
        let (first, second) = (at(FeatureLevel::FIRST), at(FeatureLevel::FIRST));
        // Only two of the three nodes run, so nothing commits without both. Each node takes a turn
        // at leading and at forwarding.
        let (new, old) =
            (start(&mut group, 0, Some(&first)).await, start(&mut group, 2, None).await);
        for (leader, follower) in [(&new, &old), (&old, &new)] {
            write(follower).await;
            while leader.handle.status().role != Role::Leader {
                follower.handle.hand_over().await;
                write(follower).await;
            }
        }
        events::record();
        let _other = start(&mut group, 1, Some(&second)).await;
        logged(&["connected to peer", "peer=0 "]).await;
        assert!(!is_supported(&first, &[1]), "an old node is connected, member or not");

        assert!(first.learn(raised()));
        until(|| second.identity() == raised() && is_supported(&first, &[1])).await;
        assert!(!is_supported(&first, &[1, 2]));
        until(|| is_supported(&second, &[0])).await;
        write(&new).await;
        events::record();
        refused(2, "feature levels").await;
        assert!(old.handle.status().commit < new.handle.status().commit, "it hears nothing");
    });
}

#[test]
fn a_new_store_does_not_raise_the_level_of_an_old_cluster() {
    on_one_thread(Clock::Real, async {
        let mut group = Group::new(TIMEOUT).await;
        let (upgraded, fresh) = (at(FeatureLevel::FIRST), at(FeatureLevel::SECOND));
        let member = start(&mut group, 0, Some(&upgraded)).await;
        let _late_founder = start(&mut group, 1, Some(&fresh)).await;
        until(|| is_supported(&upgraded, &[1])).await;
        refused(0, "feature levels").await;
        refused(1, "feature levels").await;
        assert_eq!(upgraded.identity().level, FeatureLevel::FIRST);
        assert_eq!(member.handle.status().leader, None);
        assert!(upgraded.learn(raised()));
        write(&member).await;
        assert_eq!(fresh.identity(), raised());
    });
}

#[test]
fn a_new_store_does_not_raise_the_level_of_a_cluster_that_has_its_id() {
    on_one_thread(Clock::Real, async {
        let mut group = Group::new(TIMEOUT).await;
        let (running, fresh) = (Cluster::new(raised(), None), at(FeatureLevel::THIRD));
        let _member = start(&mut group, 0, Some(&running)).await;
        let _late_founder = start(&mut group, 1, Some(&fresh)).await;
        until(|| is_supported(&running, &[1])).await;
        refused(0, "feature levels").await;
        refused(1, "feature levels").await;
        assert_eq!(running.identity(), raised());
    });
}

#[test]
fn a_node_with_a_secret_refuses_one_that_knows_no_handshake() {
    on_one_thread(Clock::Real, async {
        let mut group = Group::new(TIMEOUT).await;
        let cluster = Cluster::new(Identity::new(None, FeatureLevel::FIRST), Some(b"secret"));
        let guarded = start(&mut group, 0, Some(&cluster)).await;
        let old = [start(&mut group, 1, None).await, start(&mut group, 2, None).await];
        write(&old[0]).await;
        events::record();
        refused(1, "peer secret").await;
        refused(2, "peer secret").await;
        assert_eq!(guarded.handle.status().last.0, 0);
    });
}

#[test]
fn silent_strangers_do_not_keep_a_peer_out() {
    on_one_thread(Clock::Real, async {
        let mut group = Group::new(TIMEOUT).await;
        let node = start(&mut group, 0, Some(&at(FeatureLevel::SECOND))).await;
        let address = group.addresses[&ReplicaId(0)].clone();
        let mut silent = Vec::new();
        for _ in 0..=INBOUND_CONNECTIONS_MAX {
            silent.push(TcpStream::connect(&address).await.unwrap());
        }
        let [oldest, .., newest] = &mut silent[..] else { unreachable!() };
        tokio::select! {
            biased;
            _ = newest.read_u8() => panic!("the newest connection was turned away"),
            _ = oldest.read_u8() => {}
        }
        let _peer = start(&mut group, 1, Some(&at(FeatureLevel::SECOND))).await;
        write(&node).await;
    });
}

#[test]
fn a_repair_takes_nothing_from_a_node_without_the_cluster_id() {
    on_one_thread(Clock::Real, async {
        let mut group = Group::new(TIMEOUT).await;
        group.size = 1;
        let foreign = start(&mut group, 0, Some(&at(FeatureLevel::FIRST))).await;
        write(&foreign).await;
        let hello = Hello { from: ReplicaId(2), to: ReplicaId(0), incarnation: Incarnation(1) };
        let question =
            (hello, GroupNumber(0), Layout { groups: 1, first_members: ReplicaSet::first(1) });
        let (ours, peer) = (Cluster::new(raised(), None), (&*group.addresses[&hello.to], None));
        let fetched = fetch_in_cluster(&ours, peer, question, None::<&mut List>, drop).await;
        assert!(matches!(fetched, Err(RepairError::Rejected(Rejection::Foreign))), "{fetched:?}");
    });
}

#[test]
fn a_copy_with_the_same_cluster_id_is_refused() {
    on_one_thread(Clock::Real, async {
        let (mut original, mut copy) = (Group::new(TIMEOUT).await, Group::new(TIMEOUT).await);
        let last = ReplicaId(2);
        copy.addresses.insert(last, original.addresses[&last].clone());
        let listed = Cluster::new(raised(), None);
        let _nodes = [
            start(&mut original, 1, Some(&Cluster::new(raised(), None))).await,
            start(&mut original, 2, Some(&listed)).await,
        ];
        // If the original's node 2 accepted a handshake from the copy's node 1, it would show up in
        // `stray`.
        let (stray, neighbour) = (Cluster::new(raised(), None), Cluster::new(raised(), None));
        let _copies =
            [start(&mut copy, 1, Some(&stray)).await, start(&mut copy, 0, Some(&neighbour)).await];
        until(|| is_supported(&stray, &[0]) && is_supported(&listed, &[1])).await;
        refused(1, "different clusters").await;
        assert!(!is_supported(&stray, &[2]));
    });
}
