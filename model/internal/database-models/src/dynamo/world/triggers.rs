//! The triggers of the Dynamo properties: the situations without which they hold trivially. These
//! decide which properties a scenario claims.

use super::{CLAIMS, World};
use crate::dynamo::history::{Calls, those};
use crate::dynamo::scenario::{Call, Cue, Kind, Scenario, Setting};
use ringleader_engine::Spec;
use ringleader_engine::spec::Builder;
use ringleader_protocols::dynamo::{Conflicts, Guarantee};

/// A predicate that says whether a property applies to a call under a setting.
type Applies = fn(&Scenario, &Setting, &Call) -> bool;

const PUT: Applies = |_, _, call| call.kind == Kind::Put;
const OVERWRITE: Applies = |_, (table, _), call| {
    let is_partial = table.conflicts == Conflicts::LastWriteWinsPerAttribute;
    call.with_context && (call.kind == Kind::Delete || call.kind == Kind::Put && !is_partial)
};
const GUARANTEE: Applies = |scenario, (table, quorums), call| {
    call.kind == Kind::Get
        && scenario.promise.unwrap_or(table.guarantee(*quorums)) != Guarantee::Eventual
};
const SESSION: Applies =
    |scenario, _, call| call.kind == Kind::Get && (call.with_context || scenario.promises_sessions);

fn has_succeeded(scenario: &Scenario, world: &World, applies: Applies) -> bool {
    let setting = &scenario.settings[world.setting];
    world.history.succeeded & those(&scenario.calls, |it| applies(scenario, setting, it)) != 0
}

/// Begins the catalog entry of a scenario.
pub(in crate::dynamo) fn spec(
    name: &'static str,
    question: &'static str,
    scenario: Scenario,
) -> Builder<Scenario> {
    let has = |applies: Applies| {
        let mut settings = scenario.settings.iter();
        settings.any(|it| scenario.calls.iter().any(|call| applies(&scenario, it, call)))
    };
    let claims = [
        ("KV-1", has(PUT)),
        ("KV-2", has(PUT)),
        ("KV-3", scenario.recovers),
        ("KV-4", has(OVERWRITE)),
        ("KV-5", has(GUARANTEE)),
        ("KV-6", has(SESSION)),
        ("KV-8", scenario.is_tight && scenario.settings.iter().all(|it| it.1.w < it.0.n)),
        ("KV-10", scenario.recovers),
        ("KV-11", scenario.recovers && scenario.changes_the_ring()),
        ("KV-12", scenario.recovers && scenario.script.contains(&Cue::Wait)),
    ];
    let mut spec = Spec::new(name, question, scenario);
    for property in CLAIMS {
        spec = spec.always(property, move |_, world| !world.violated.contains(&property));
    }
    spec.separate_starts()
        .sometimes("every request succeeds", |it, world| {
            world.history.succeeded.count_ones() as usize == it.calls.len()
        })
        .sometimes("every change of the ring ends", |it, world| {
            let layout = &world.control.layout;
            !it.changes_the_ring() || layout.next.is_none() && layout.epoch > 2
        })
        .trigger("KV-1", |it, world| has_succeeded(it, world, PUT))
        .trigger("KV-2", |it, world| has_succeeded(it, world, PUT))
        .trigger("KV-3", |_, world| world.has_recovered)
        .trigger("KV-4", |_, world| !world.history.drops(world.history.succeeded, Calls::MAX))
        .trigger("KV-5", |it, world| has_succeeded(it, world, GUARANTEE))
        .trigger("KV-6", |it, world| has_succeeded(it, world, SESSION))
        .trigger("KV-8", |it, world| {
            it.is_tight && world.nodes.iter().any(|node| node.peer.hint_bytes() > 0)
        })
        .trigger("KV-10", |_, world| world.has_recovered)
        .trigger("KV-11", |it, world| world.has_recovered && it.changes_the_ring())
        .trigger("KV-12", |_, world| world.has_recovered && world.waits > 0)
        .disclaim(claims.into_iter().filter(|it| !it.1).map(|it| it.0))
}
