//! The catalog of all models of all protocols, by tier, behind one object-safe trait.

use crate::protocols::entry::Chosen;
use crate::protocols::group::catalog::{features, ladder};
use crate::protocols::{Entry, group, quorum, served_split};
use ringleader_engine::check::Listed;
use ringleader_engine::{Family, Tier};

/// Returns every named model, both those that must hold and those that must fail.
#[must_use]
pub fn all() -> Vec<Box<dyn Listed>> {
    [quick(), standard(), deep()].into_iter().flatten().collect()
}

/// Returns the families, whose features the command line can combine.
#[must_use]
pub fn families() -> Vec<Family> {
    let raft = [features::invariants(), features::traps(), features::large()];
    raft.into_iter().chain(ringleader_database_models::families()).collect()
}

/// Returns the models of the `quick` tier, in the order in which they run.
#[must_use]
pub fn quick() -> Vec<Box<dyn Listed>> {
    let holding = listed(group::catalog::quick()).chain(listed(quorum::catalog::quick()));
    let holding = holding.chain(listed(ladder::quick())).chain(hand_written(Tier::Quick));
    let walks = [("election-walks", "election"), ("replication-walks", "replication")]
        .map(|names| features::large().walks(names, 400, 2_500));
    let holding = holding.chain(features::pairs()).chain(walks);
    let holding = holding.chain(listed(served_split::catalog::quick()));
    holding.chain(listed(quorum::catalog::refuted())).collect()
}

/// Returns the models of the `standard` tier, which takes minutes to run.
#[must_use]
pub fn standard() -> Vec<Box<dyn Listed>> {
    let others = listed(quorum::catalog::standard()).chain(listed(group::catalog::standard()));
    others
        .chain(listed(ladder::standard()))
        .chain(listed(served_split::catalog::standard()))
        .chain(hand_written(Tier::Standard))
        .chain(features::triples())
        .collect()
}

/// Returns the models of the `deep` tier, each of which takes minutes. Models without a pinned
/// state count come last, because their size is unknown.
#[must_use]
pub fn deep() -> Vec<Box<dyn Listed>> {
    let mut models: Vec<_> = listed(group::catalog::deep()).chain(listed(ladder::deep())).collect();
    models.extend(hand_written(Tier::Deep));
    models.sort_by_key(|it| it.pinned() == 0);
    models
}

/// Returns the names of the models that hold, check `property`, and have fewer states than the
/// model named `than`, smallest first. The list is empty if no model has that name.
#[must_use]
pub fn smaller(than: &str, property: &str) -> Vec<&'static str> {
    let mut models = all();
    let states = models.iter().find(|it| it.name() == than).map_or(0, |it| it.pinned());
    // A model that must fail, or that has never been fully explored, has a pinned count of 0.
    models.retain(|it| (1..states).contains(&it.pinned()) && it.properties().contains(&property));
    models.sort_by_key(|it| it.pinned());
    models.iter().map(|it| it.name()).collect()
}

fn listed<P: Chosen>(entries: Vec<Entry<P>>) -> impl Iterator<Item = Box<dyn Listed>> {
    entries.into_iter().map(|entry| Box::new(entry.adjustable()) as Box<dyn Listed>)
}

fn hand_written(tier: Tier) -> impl Iterator<Item = Box<dyn Listed>> {
    let specs = ringleader_database_models::all().into_iter().filter(move |spec| spec.tier == tier);
    specs.map(|spec| Box::new(spec) as Box<dyn Listed>)
}
