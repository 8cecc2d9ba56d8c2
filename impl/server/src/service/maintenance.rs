//! What a leader does of its own accord: it has global indexes follow, long tasks go on, and expired
//! items removed. The state machine says what is next; this has it committed. Whoever proposes, and
//! however often, the commands have no effect beyond what is due.

use crate::limits::{MAINTENANCE_INTERVAL, SILENCE_MAX};
use crate::service::unix_ms;
use ringleader_node::{Handle, Outcome};
use ringleader_replica::Role;
use ringleader_state::{NO_OP, ReadAnswer};
use ringleader_table::{Command, Found, Read};
use ringleader_wire::codec;
use ringleader_wire::limits::{ANSWER_LENGTH_MAX, COMMAND_LENGTH_MAX};
use tokio::time::{Instant, sleep};

/// Proposes what is due in the group of `node`, for ever; `all` are the node's replicas.
pub(crate) async fn run(node: Handle, all: Vec<Handle>) {
    let entries = || all.iter().map(|it| it.status().last.0).sum::<u64>();
    let (mut own, mut everybodys) = (node.status().last, entries());
    let mut looked = Instant::now();
    loop {
        let leads = node.status().role == Role::Leader;
        let worked = leads && step(&node).await;
        if looked.elapsed() >= SILENCE_MAX {
            // The others' records cannot be trimmed while this group's last ones lie before them.
            let is_silent = node.status().last == own && entries() > everybodys;
            if leads && is_silent {
                propose(&node, &NO_OP).await;
            }
            (own, everybodys, looked) = (node.status().last, entries(), Instant::now());
        }
        if !worked {
            sleep(MAINTENANCE_INTERVAL).await;
        }
    }
}

/// Has the next command committed. False if there was nothing to do, or it did not work.
async fn step(node: &Handle) -> bool {
    let read = Read::Upkeep { now_unix_s: unix_ms() / 1_000 };
    let Ok(query) = codec::encode(&read, COMMAND_LENGTH_MAX) else { return false };
    let Outcome::Done(answer) = node.read_eventual(query.into()).await else { return false };
    let found = codec::decode(answer.as_bytes(), ANSWER_LENGTH_MAX);
    let Ok(ReadAnswer::Found(found)) = found else { return false };
    let Found::Upkeep(Some(command)) = *found else { return false };
    propose(node, &command).await
}

async fn propose(node: &Handle, command: &Command) -> bool {
    let Ok(encoded) = codec::encode(command, COMMAND_LENGTH_MAX) else { return false };
    matches!(node.write(encoded.into()).await, Outcome::Done(_))
}
