//! `TXN-1`: a commit record outlasts the locks of its transaction. Recovery aborts a lock that has no such record, and
//! clients see that only if they read the item before they write it again.

use super::exemptions::Exemption;
use super::settle::each_replica;
use super::world::World;
use ringleader_core::host::GroupId;
use ringleader_core::transaction::TransactionId;
use ringleader_replica::Replica;
use ringleader_state::NodeState;
use ringleader_table::two_phase::Location;
use std::rc::Rc;

/// Checks each deletion of a commit record, just after a leader has proposed it.
pub(super) async fn watch(world: Rc<World>) {
    let proposed = Rc::clone(&world.raft.borrow().forgets);
    loop {
        proposed.notified().await;
        let forgotten = std::mem::take(&mut world.raft.borrow_mut().forgotten);
        for transaction in forgotten {
            world.record.count("check: deletion of a commit record");
            // The locks of a deleted table go with it.
            if let Some((group, item)) =
                locks_of(&world, transaction).into_iter().find(|it| exists(&world, &it.1))
                && !world.record.excuses(Exemption::TornTransaction, world.is_in_disaster())
            {
                let table = item.table;
                let detail = format!(
                    "a commit record is deleted while group {group} has a lock of its transaction on {table}"
                );
                world.record.fail("TXN-1", detail);
            }
        }
    }
}

/// The items that a transaction still holds, beside its primary.
fn locks_of(world: &World, transaction: TransactionId) -> Vec<(GroupId, Location)> {
    from_leaders(world, |group, state| {
        let unfinished = state.tables().unfinished_transactions().remove(&transaction);
        let items = unfinished.filter(|it| !it.is_committed).map(|it| it.items).unwrap_or_default();
        items.into_iter().skip(1).map(|item| (group, item)).collect()
    })
}

/// Whether a home group is known to have the table of an item.
fn exists(world: &World, item: &Location) -> bool {
    let listed = from_leaders(world, |group, state| {
        if group < GroupId::CONTROL { state.tables().partitions() } else { Vec::new() }
    });
    listed.iter().any(|it| it.placement.source.table == item.id && !it.is_deleted)
}

/// Collects from the leaders that have applied everything that their groups have ever answered.
fn from_leaders<T>(world: &World, look: impl Fn(GroupId, &NodeState) -> Vec<T>) -> Vec<T> {
    let if_current = |group, replica: &Replica<NodeState>| {
        let raft = replica.group();
        let is_current = raft.is_leader()
            && world.raft.borrow().last_led_term(group) == Some(raft.term())
            && raft.log().term_at(raft.commit()) == Some(raft.term())
            && replica.status().applied == raft.commit();
        if is_current { look(group, replica.state()) } else { Vec::new() }
    };
    world.nodes().iter().flat_map(|it| each_replica(it, if_current)).flatten().collect()
}
