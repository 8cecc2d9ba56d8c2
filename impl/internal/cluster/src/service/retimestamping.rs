//! A leader's cleanup after a clock has been ahead: it replaces the future timestamps that this
//! clock has written with the current time.

use crate::clock;
use crate::router::{Router, encoding};
use ringleader_group_state::NodeState;
use ringleader_node::Outcome;
use ringleader_protocols::host::GroupId;
use ringleader_table::{check, request};

/// Returns the first command that re-timestamps a group's data, if the group holds a timestamp in
/// the future.
pub(super) fn next_retimestamping(router: &Router, group: GroupId) -> Option<check::Operation> {
    let (node, encoder) = (router.node(), router.encoder());
    let look = |state: &NodeState| {
        state.tables().next_retimestamping(encoder.now_unix_ms(), encoder.index_lag_ms())
    };
    // Only a node that is sure of the time may call a stored timestamp wrong.
    if !clock::is_settled() {
        return None;
    }
    node.reader(group).read_eventual(look)?
}

/// Commits commands that re-timestamp a group's data, until none is left or one fails.
pub(super) async fn retimestamp(router: Router, group: GroupId) {
    tracing::warn!(group = group.0, "a clock has been ahead: undoing the times that it has left");
    let mut next = None;
    while let Some(operation) = next.take().or_else(|| next_retimestamping(&router, group)) {
        let Ok(entry) = router.encoder().command(request::Operation::Check(operation)) else {
            return;
        };
        let Outcome::Done(answer) = router.node().write_here(group, entry).await else { return };
        match encoding::answer(&answer) {
            Ok(request::TableAnswer::Check(check::CheckAnswer::Continue(rest))) => {
                next = Some(rest);
            }
            Ok(request::TableAnswer::Check(_)) => {}
            Ok(_) | Err(_) => return,
        }
    }
}
