//! Checks `LEASE-1`: no replica leads while an earlier leader of its group still holds a lease.

use super::world::World;
use ringleader_core::ids::Term;
use ringleader_node::system;
use ringleader_protocols::host::GroupId;

/// Checks the leases of all other replicas of a group, once a machine has begun to lead the group.
pub(super) fn check(world: &World, leader: usize, (group, term): (GroupId, Term)) {
    for machine in world.nodes() {
        let is_given_up = world.raft.borrow().given_up.contains(&machine.number);
        if machine.number == leader || machine.is_clone || is_given_up {
            continue;
        }
        let process = machine.process.borrow().as_ref().and_then(std::rc::Weak::upgrade);
        let Some((node, process)) = machine.node().zip(process) else { continue };
        // A lease is measured by its holder's clock, which can be read only from inside the
        // holder's process.
        let leased = system::enter(process, || node.reader(group).leased_term());
        if let Some(earlier) = leased.filter(|it| *it < term) {
            let detail = format!(
                "machine {leader} leads group {group} in term {}, and machine {} holds a lease in term {}",
                term.0, machine.number, earlier.0
            );
            world.record.fail("LEASE-1", detail);
        }
    }
}
