//! The catalog of all models of all protocols, by tier, behind one object-safe trait.

use crate::protocols::entry::Chosen;
use crate::protocols::group::catalog::ladder;
use crate::protocols::{Entry, group, quorum, served_split};
use ringleader_engine::Tier;

pub use ringleader_engine::check::Listed;

/// Every model that has a name: those that hold, and those that must not.
#[must_use]
pub fn all() -> Vec<Box<dyn Listed>> {
    [quick(), standard(), deep()].into_iter().flatten().collect()
}

/// The models of the `quick` tier, in the order in which they are run.
#[must_use]
pub fn quick() -> Vec<Box<dyn Listed>> {
    let holding = listed(group::catalog::quick()).chain(listed(quorum::catalog::quick()));
    let holding = holding.chain(listed(ladder::quick())).chain(hand_written(Tier::Quick));
    holding.chain(listed(quorum::catalog::refuted())).collect()
}

/// The models of the `standard` tier: minutes.
#[must_use]
pub fn standard() -> Vec<Box<dyn Listed>> {
    let others = listed(quorum::catalog::standard()).chain(listed(group::catalog::standard()));
    others
        .chain(listed(ladder::standard()))
        .chain(listed(served_split::catalog::standard()))
        .chain(hand_written(Tier::Standard))
        .collect()
}

/// The models of the `deep` tier: minutes each. Those without a pinned count come last, because their size is not known.
#[must_use]
pub fn deep() -> Vec<Box<dyn Listed>> {
    let mut models: Vec<_> = listed(group::catalog::deep()).chain(listed(ladder::deep())).collect();
    models.extend(hand_written(Tier::Deep));
    models.sort_by_key(|it| it.pinned() == 0);
    models
}

/// The models that hold, have this property, and fewer states than the model called `than`: by name, the
/// smallest first. None if no model is called so.
#[must_use]
pub fn smaller(than: &str, property: &str) -> Vec<&'static str> {
    let mut models = all();
    let states = models.iter().find(|it| it.name() == than).map_or(0, |it| it.pinned());
    // A model that must fail, or was never explored to the end, has no count.
    models.retain(|it| (1..states).contains(&it.pinned()) && it.properties().contains(&property));
    models.sort_by_key(|it| it.pinned());
    models.iter().map(|it| it.name()).collect()
}

fn listed<P: Chosen>(entries: Vec<Entry<P>>) -> impl Iterator<Item = Box<dyn Listed>> {
    entries.into_iter().map(|entry| Box::new(entry.adjustable()) as Box<dyn Listed>)
}

fn hand_written(tier: Tier) -> impl Iterator<Item = Box<dyn Listed>> {
    let specs = ringleader_specs::all().into_iter().filter(move |spec| spec.tier == tier);
    specs.map(|spec| Box::new(spec) as Box<dyn Listed>)
}
