//! Checks, on the walks of the Raft models, the helpers that drivers call beside `step`. Converting commands and renaming
//! replicas must lose nothing, and recycled vectors must change nothing.

use super::GroupProtocol;
use crate::protocols::history::Value;
use ringleader_core::group::{Ask, Entry, Payload, Rename, Request};
use ringleader_core::ids::{ReplicaId, RequestId, Term};
use ringleader_core::machine::{Effects, Input, Machine};
use ringleader_world::node::{Node, NodeEvent, Outbox};

const LOSSY: &str = "MACHINE: a conversion or a renaming loses nothing";

fn same(command: Value) -> Value {
    command
}

/// Returns whether swapping the names of neighboring replicas twice leaves a value as it was.
fn survives_renaming<T: Rename + PartialEq>(value: &T) -> bool {
    let swap = |id: ReplicaId| ReplicaId(id.0 ^ 1);
    value.rename(&swap).rename(&swap) == *value
}

pub(super) fn watch_ask(ask: &Ask<Value>, out: &mut Outbox<GroupProtocol>) {
    if ask.clone().map(&mut same) != *ask {
        out.violate(LOSSY);
    }
}

pub(super) fn watch(
    (before, event): (&Node<GroupProtocol>, &NodeEvent<GroupProtocol>),
    node: &Node<GroupProtocol>,
    out: &mut Outbox<GroupProtocol>,
) {
    let mut messages = out.sends.iter().map(|it| &it.1);
    let mut new_writes = node.pending.iter().skip(before.pending.len());
    let mut is_whole = messages.all(|it| it.clone().map(&mut same) == *it && survives_renaming(it))
        && new_writes.all(|it| it.clone().map(&mut same) == *it && survives_renaming(it));
    if let NodeEvent::Request { id, request } = event {
        is_whole &= request.clone().map(&mut same) == *request
            && node.disk.clone().map(&mut same) == node.disk
            && survives_renaming(&node.machine);
        if !ignores_extras(before, *id, request) {
            out.violate("MACHINE: neither a recycled vector nor an empty batch has an effect");
        }
    }
    if !is_whole {
        out.violate(LOSSY);
    }
}

/// Returns whether a request has the same effects if a used vector and an empty batch come before it.
fn ignores_extras(node: &Node<GroupProtocol>, id: RequestId, request: &Request<Value>) -> bool {
    let input = |request| Input::Request { id, request };
    let (mut plain, mut plain_effects) = (node.machine.clone(), Effects::default());
    plain.step(node.now(), input(request.clone()), &mut plain_effects);
    let (mut other, mut effects) = (node.machine.clone(), Effects::default());
    other.step(node.now(), input(Request::WriteAll(Vec::new())), &mut effects);
    effects.recycle(vec![Entry { term: Term(1), payload: Payload::NoOp }]);
    other.step(node.now(), input(request.clone()), &mut effects);
    other == plain && effects.as_slice() == plain_effects.as_slice()
}
