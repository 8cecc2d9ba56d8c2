//! The triggers of the partition properties: the situations without which they hold trivially.
//! These decide which properties a model claims.

use super::control::Step;
use super::world::{Partitions, ROOT};
use crate::cluster::Bounded;
use ringleader_engine::spec::Builder;
use ringleader_protocols::keyspace::Owners;

type Entry = Builder<Bounded<Partitions>>;

pub(super) fn add(spec: Entry, model: &Partitions) -> Entry {
    let splits = model.plans.iter().copied().flatten().any(|it| matches!(it, Step::Split(..)));
    let has_clients = !model.clients.is_empty();
    let claims = [
        ("OWNER-1", splits),
        ("SPLIT-2", splits),
        ("LINEARIZABLE", has_clients),
        ("REDIRECT-1", splits && has_clients),
    ];
    spec.trigger("OWNER-1", |_, state| !state.nodes.control.parents.is_empty())
        .trigger("SPLIT-2", |_, state| !state.nodes.control.parents.is_empty())
        .trigger("LINEARIZABLE", |_, state| {
            state.nodes.clients.iter().any(|it| it.script.is_empty())
        })
        .trigger("REDIRECT-1", |_, state| {
            state.nodes.clients.iter().any(|it| it.owners != Owners::new(ROOT))
        })
        .disclaim(claims.into_iter().filter(|it| !it.1).map(|it| it.0))
}
