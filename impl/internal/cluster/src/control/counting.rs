//! Switches a large, busy table from exact item counts to estimates, so that a write need not read
//! the old item. Schedules a recount for later.

use super::Node;
use crate::clock::{is_checked, unix_ms};
use ringleader_config::Config;
use ringleader_config::admission::AdmissionMode;
use ringleader_group_state::{NodeState, codec};
use ringleader_item::TableId;
use ringleader_protocols::control::RangeReport;
use ringleader_protocols::host::GroupId;
use ringleader_system::task::spawn;
use ringleader_table::request::Command;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

pub(super) struct Counting {
    node: Node,
    exact_items_max: u64,
    /// The groups for which a proposal is in flight.
    proposing: Rc<RefCell<BTreeSet<GroupId>>>,
}

impl Counting {
    pub(super) fn new(node: &Node, config: &Config) -> Self {
        // Estimates save nothing under admission control, where every write reads the old item
        // anyway to get its size.
        let is_off = config.exact_count_items == 0 || config.admission != AdmissionMode::Off;
        let exact_items_max = if is_off { u64::MAX } else { config.exact_count_items };
        Self { node: node.clone(), exact_items_max, proposing: Rc::default() }
    }

    /// Proposes a switch to estimates or a recount, if either is due for a table in a group that
    /// this node leads. Returns whether the table's counts are estimates, so that a recount will be
    /// due later.
    pub(super) fn review(&self, group: GroupId, state: &NodeState, holding: &RangeReport) -> bool {
        let (table, now) = (TableId(holding.extent.table), unix_ms());
        if holding.extent.index.is_none()
            && is_checked()
            && let Some(operation) =
                state.tables().counting_advice(table, self.exact_items_max, holding.writes, now)
            && let Ok(entry) = codec::encode_command(Command::new(operation, now))
            && self.proposing.borrow_mut().insert(group)
        {
            let (node, proposing) = (self.node.clone(), Rc::clone(&self.proposing));
            spawn(async move {
                node.write_here(group, entry).await;
                proposing.borrow_mut().remove(&group);
            });
        }
        state.tables().is_sampled(table)
    }
}
