//! The triggers of the partition properties: the situations without which they hold trivially.
//! These decide which properties a model claims.

use super::world::{Partitions, ROOT};
use crate::cluster::Bounded;
use ringleader_engine::spec::Builder;
use ringleader_protocols::keyspace::Owners;

type Entry = Builder<Bounded<Partitions>>;

pub(super) fn add(spec: Entry, model: &Partitions) -> Entry {
    let unclaimed = ["LINEARIZABLE", "REDIRECT-1"].into_iter().filter(|_| model.clients.is_empty());
    spec.trigger("OWNER-1", |_, state| !state.nodes.control.parents.is_empty())
        .trigger("SPLIT-2", |_, state| !state.nodes.control.parents.is_empty())
        .trigger("LINEARIZABLE", |_, state| {
            state.nodes.clients.iter().any(|it| it.script.is_empty())
        })
        .trigger("REDIRECT-1", |_, state| {
            state.nodes.clients.iter().any(|it| it.owners != Owners::new(ROOT))
        })
        .disclaim(unclaimed)
}
