//! Disaster recovery: brings back the groups that have permanently lost their majority. The rules
//! are in [`ringleader_protocols::recovery`].
//!
//! | module | runs on | job |
//! |---|---|---|
//! | `survey` | the node that the operator asks | asks every other node what it holds |
//! | `plan` | the same | describes what a recovery would do, and what it may lose |
//! | `coordinator` | the same | executes the steps, and surveys again after each |
//! | `holdings` | the same | describes the surveyed groups to the core's planner |
//! | `participant` | every node and router | fences the lost nodes, and answers the coordinator |
//! | `fenced` | a lost node that returns | stops that node |

mod coordinator;
mod fenced;
mod holdings;
mod messages;
mod participant;
mod plan;
mod survey;

pub use fenced::refuse_if_fenced;
pub use holdings::former_name;
pub use messages::{Order, Progress, Stage};
pub use participant::start;
pub use plan::Plan;

use crate::control::messages::decode;
use crate::control::{ASK_TIMEOUT, Registry};
use messages::{Request, Response, ask};
use ringleader_protocols::host::NodeId;
use ringleader_protocols::recovery::{Recovery, Verdict};
use survey::Survey;

type Node = ringleader_node::Node<ringleader_group_state::NodeState>;

/// Returns the plan of what a recovery would do now, without changing anything.
pub async fn plan(registry: &Registry, order: &Order) -> Result<Plan, String> {
    let survey = Survey::first(registry.node(), &order.lost).await?;
    let mut plan = Plan::of(&survey);
    if !plan.is_needed() && !survey.is_changing {
        let recorded = registry.partitions(ASK_TIMEOUT).await.unwrap_or_default();
        // A log replica holds no data, so a partition with only log replicas left counts as lost
        // too.
        let is_lost =
            |group| survey.groups.get(group).is_none_or(|it| it.verdict() == Verdict::NoSurvivor);
        let unheld = recorded.iter().filter(|it| it.leader.is_none() && is_lost(&it.group));
        plan.stale_partitions = unheld.map(|it| it.group).collect();
    }
    Ok(plan)
}

/// Makes this node start coordinating a recovery, unless it is doing so already.
pub async fn begin(node: &Node, order: Order) -> Result<(), String> {
    ask(node, node.id(), &Request::Begin(order)).await.map(drop)
}

/// Returns the progress of the last recovery that this process has coordinated.
pub async fn progress(node: &Node) -> Progress {
    match ask(node, node.id(), &Request::Progress).await {
        Ok(Response::Progress(progress)) => progress,
        _ => Progress::default(),
    }
}

/// Returns whether a recovery has declared `node` lost and fenced it.
pub fn is_fenced(registry: &Registry, node: NodeId) -> bool {
    let recovery = registry.value(coordinator::VALUE).and_then(|it| decode::<Recovery>(&it.1));
    recovery.is_some_and(|it| it.fenced.contains(&node))
}
