//! Replays the model `admit-isolation`, in which the grants of two tables pass through the leader
//! of their partitions, and the leader limits their burst capacity.

use super::{Frozen, NOW, Router, ahead, alone, answer, granted, replay};
use crate::catalog::Partition;
use crate::{Admission, decode, encode};
use ringleader_cluster::peer_service::PeerService;
use ringleader_database_models::admission::isolation::{Action, NODE_CAPACITY, Node, State};
use ringleader_database_models::admission::{Excess, at};
use ringleader_engine::generate::{Implementation, same};
use ringleader_protocols::admission::Grant;
use ringleader_protocols::admission::node::NodeBudget;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::KeyRange;
use std::rc::Rc;

struct Served {
    second: u64,
    server: Rc<Admission>,
    /// The leader of the partitions, which also acts as the router.
    leader: Rc<Admission>,
    excess: Excess,
}

impl Served {
    /// Makes a request and returns whether it is admitted. The model has no leases, so each request
    /// starts with an empty lease.
    fn request(&self, table: u128) -> Result<bool, String> {
        let partition =
            Partition { range: KeyRange::EVERYTHING, group: GroupId(0), nodes: Vec::new() };
        let (now, mut router) =
            (at(self.second), Router::new(&self.leader, table, 0, Some(&partition)));
        same("the admission without a token", &router.request(now), &false)?;
        while let Some(call) = router.calls.pop() {
            let answer = if call.service == u8::from(PeerService::NodeBudget) {
                NOW.set(Some(now));
                encode(&self.leader.admit_here(decode(&call.request).ok_or("a malformed call")?))
            } else {
                encode(&answer(&self.server, ahead(now), &call)?)
            };
            router.receive(now, call, answer);
        }
        Ok(router.request(now))
    }
}

impl Implementation<Node> for Served {
    fn step(&mut self, action: &Action) -> Result<(), String> {
        match *action {
            Action::Request { table } => {
                let is_admitted = self.request(table as u128)?;
                self.excess.admit(is_admitted.into());
            }
            Action::SecondPasses => {
                self.second += 1;
                self.excess.pass_second(NODE_CAPACITY);
            }
        }
        Ok(())
    }

    fn compare(&self, state: &State) -> Result<(), String> {
        // A bucket refills only when it is used.
        let refilled = |budget: &NodeBudget| {
            let mut budget = budget.clone();
            budget.admit(at(self.second), 0, &mut Grant::default());
            budget
        };
        same("the admitted requests", &self.excess, &state.excess)?;
        same(
            "the node's budget",
            &refilled(&self.leader.node_budget.borrow()),
            &refilled(&state.node),
        )?;
        let wanted = state.tenants.each_ref().map(|it| it.budget.granted());
        same("the granted tokens", &[0, 1].map(|table| granted(&self.server, table)), &wanted)
    }
}

#[test]
fn a_leader_follows_every_edge_of_the_isolation_model() {
    let node = Frozen::start();
    replay(&Node { seconds: 1 }, 1_233, |state| {
        let [first, second] = state.tenants.each_ref().map(|it| it.budget.plan());
        let (server, leader) =
            (node.admission(alone(), &[(0, first), (1, second)]), node.bystander());
        leader.node_budget.replace(state.node.clone());
        Served { second: 0, server, leader, excess: Excess::default() }
    });
}
