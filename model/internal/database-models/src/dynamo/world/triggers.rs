//! The triggers of the Dynamo properties: the situations without which they hold trivially. These
//! decide which properties a scenario claims.

use super::World;
use crate::dynamo::scenario::{Call, Kind, Scenario, Setting};
use ringleader_engine::Spec;
use ringleader_engine::spec::Builder;
use ringleader_protocols::dynamo::{Conflicts, Guarantee};

/// A predicate that says whether a property applies to a call under a setting.
type Applies = fn(&Scenario, &Setting, &Call) -> bool;

const NO_LOSS: Applies = |scenario, (table, _), call| {
    call.kind == Kind::Put && (table.conflicts == Conflicts::Siblings || scenario.promises_no_loss)
};
const COPIES: Applies =
    |_, (table, _), call| call.kind == Kind::Put && table.conflicts == Conflicts::Siblings;
const OVERWRITE: Applies = |_, _, call| call.kind != Kind::Get && call.with_context;
const GUARANTEE: Applies = |scenario, (table, quorums), call| {
    call.kind == Kind::Get
        && scenario.promise.unwrap_or(table.guarantee(*quorums)) != Guarantee::Eventual
};
const SESSION: Applies =
    |scenario, _, call| call.kind == Kind::Get && (call.with_context || scenario.promises_sessions);

fn has_succeeded(scenario: &Scenario, world: &World, applies: Applies) -> bool {
    let mut calls = scenario.calls.iter().enumerate();
    calls.any(|(number, call)| {
        world.history.succeeded >> number & 1 == 1
            && applies(scenario, &scenario.settings[world.setting], call)
    })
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
        ("KV-1", has(NO_LOSS)),
        ("KV-2", has(COPIES)),
        ("KV-3", scenario.recovery.is_some()),
        ("KV-4", has(OVERWRITE)),
        ("KV-5", has(GUARANTEE)),
        ("KV-6", has(SESSION)),
        ("KV-8", scenario.hint_bytes_max.is_some()),
    ];
    Spec::new(name, question, scenario)
        .separate_starts()
        .trigger("KV-1", |it, world| has_succeeded(it, world, NO_LOSS))
        .trigger("KV-2", |it, world| has_succeeded(it, world, COPIES))
        .trigger("KV-3", |_, world| world.is_healed)
        .trigger("KV-4", |it, world| {
            !world.history.drops(&it.calls, world.history.succeeded, u8::MAX)
        })
        .trigger("KV-5", |it, world| has_succeeded(it, world, GUARANTEE))
        .trigger("KV-6", |it, world| has_succeeded(it, world, SESSION))
        .trigger("KV-8", |it, world| {
            it.hint_bytes_max.is_some() && world.nodes.iter().any(|node| node.peer.hint_bytes() > 0)
        })
        .disclaim(claims.into_iter().filter(|it| !it.1).map(|it| it.0))
}
