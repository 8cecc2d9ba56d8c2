//! Checks `TXN-1`: a transaction's commit record is kept until all its locks are gone.
//!
//! Recovery aborts a lock that has no commit record. Clients would notice that only if they read
//! the item before they wrote it again, so this module checks the replicas directly.

use super::exemptions::Exemption;
use super::settle::each_replica;
use super::world::World;
use ringleader_group_state::NodeState;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::transaction::TransactionId;
use ringleader_replica::Replica;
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
            // Ignore locks in a deleted table, because they are removed together with the table.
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

/// Returns the items that a transaction still has locked, other than its primary item.
fn locks_of(world: &World, transaction: TransactionId) -> Vec<(GroupId, Location)> {
    from_leaders(world, |group, state| {
        let unfinished = state.tables().unfinished_transactions().remove(&transaction);
        let items = unfinished.filter(|it| !it.is_committed).map_or_default(|it| it.items);
        items.into_iter().skip(1).map(|item| (group, item)).collect()
    })
}

/// Returns whether a home group is known to contain the item's table.
fn exists(world: &World, item: &Location) -> bool {
    let listed = from_leaders(world, |group, state| {
        if group < GroupId::CONTROL { state.tables().partitions() } else { Vec::new() }
    });
    listed.iter().any(|it| it.placement.source.table == item.id && !it.is_deleted)
}

/// Calls `look` on the state of each up-to-date leader, and collects the results. A leader is up to
/// date if it has applied every entry that its group has ever acknowledged.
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
