//! [`Family`]: the models that result from switching a protocol's features on and off.
//!
//! Most bugs need only two or three features to meet, but nobody knows in advance which. So a family generates a small
//! model for every such meeting (combinatorial testing: Kuhn, Wallace and Gallo, IEEE TSE 2004).

use super::{Adjustable, Listed};
use crate::spec::Parameters;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Separates the parts of a combination's name, as in `raft+reads+crashes`.
pub(crate) const AND: char = '+';

/// The name of a feature, and its cost. The cost estimates how often the feature doubles the number of states.
pub type Feature = (&'static str, u32);

/// A set of features, with one bit for each feature of a family.
pub(super) type Mask = u32;

type Make = Arc<dyn Fn(&Combination, &mut Parameters) -> Box<dyn Listed> + Send + Sync>;

/// The features that are on in one model of a [`Family`].
#[derive(Clone, Copy, Debug)]
pub struct Combination {
    name: &'static str,
    features: &'static [Feature],
    mask: Mask,
}

impl Combination {
    /// Returns the name that the model must have.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns whether a feature is on.
    ///
    /// # Panics
    ///
    /// If the family has no such feature.
    #[must_use]
    #[track_caller]
    pub fn has(&self, feature: &str) -> bool {
        let at = self.features.iter().position(|it| it.0 == feature);
        self.mask & 1 << at.unwrap_or_else(|| panic!("no feature is called {feature:?}")) != 0
    }

    /// Returns the sum of the costs of the features that are on.
    #[must_use]
    pub fn cost(&self) -> u32 {
        chosen(self.features, self.mask).map(|it| it.1).sum()
    }
}

fn chosen(features: &[Feature], mask: Mask) -> impl Iterator<Item = &Feature> {
    features.iter().enumerate().filter(move |(at, _)| mask & 1 << at != 0).map(|it| it.1)
}

/// A model whose features are options. Once it is [in a catalog](crate::cli::Catalog::with_family), the command line
/// accepts any combination as a model's name, such as `raft+reads+crashes`.
#[derive(Clone)]
pub struct Family {
    pub(crate) name: &'static str,
    pub(crate) features: &'static [Feature],
    make: Make,
}

impl Family {
    /// Creates a family. `make` builds the model for a combination, and may read bounds from the parameters.
    ///
    /// # Panics
    ///
    /// If there are 32 features or more.
    pub fn new<L: Listed + 'static>(
        name: &'static str,
        features: &'static [Feature],
        make: impl Fn(&Combination, &mut Parameters) -> L + Send + Sync + 'static,
    ) -> Self {
        assert!(features.len() < Mask::BITS as usize, "{name} has too many features");
        Self { name, features, make: Arc::new(move |on, bounds| Box::new(make(on, bounds))) }
    }

    /// Returns models in which every `strength` features meet at least once. A model takes on further features while
    /// their costs add up to at most `cost_max`, so a higher limit gives fewer and larger models.
    #[must_use]
    pub fn covering(&self, strength: u32, cost_max: u32) -> Vec<Box<dyn Listed>> {
        self.combinations(strength, cost_max).into_iter().map(|it| self.model(it)).collect()
    }

    /// Returns the combinations of which [`Self::covering`] makes its models.
    #[must_use]
    pub fn combinations(&self, strength: u32, cost_max: u32) -> Vec<Combination> {
        let cost = |mask| chosen(self.features, mask).map(|it| it.1).sum::<u32>();
        let bits = || (0..self.features.len()).map(|at| 1 << at);
        let mut open = BTreeSet::from([0]);
        for _ in 0..strength {
            let grown =
                |mask: Mask| bits().filter(move |it| mask & it == 0).map(move |it| mask | it);
            open = open.into_iter().flat_map(grown).collect();
        }
        let mut combinations = Vec::new();
        // Begin with the dearest meeting, which leaves the least room for others.
        while let Some(mut mask) = open.iter().copied().max_by_key(|&it| cost(it)) {
            loop {
                open.retain(|it| it & !mask != 0);
                let gain = |larger: Mask| open.iter().filter(|&it| it & !larger == 0).count();
                let larger = bits().map(|it| mask | it).filter(|&it| cost(it) <= cost_max);
                match larger.map(|it| (gain(it), it)).max() {
                    Some((1.., larger)) => mask = larger,
                    Some(_) | None => break,
                }
            }
            combinations.push(self.combination(mask));
        }
        combinations.reverse();
        combinations
    }

    /// Reads a name such as `raft+reads+crashes`, whose features may come in any order. Returns `None` if the name
    /// belongs to another family, and an error if it has an unknown feature.
    #[must_use]
    pub fn parse(&self, name: &str) -> Option<Result<Combination, String>> {
        let mut parts = name.split(AND);
        parts.next().filter(|it| *it == self.name)?;
        let bit = |part: &str| {
            let at = self.features.iter().position(|it| it.0 == part).ok_or_else(|| {
                format!("{} has no feature {part:?}; it has {}", self.name, self.list_features())
            })?;
            Ok(1 << at)
        };
        let mask = parts.try_fold(0, |mask, part| bit(part).map(|it: Mask| mask | it));
        Some(mask.map(|it| self.combination(it)))
    }

    pub(crate) fn list_features(&self) -> String {
        self.features.iter().map(|it| it.0).collect::<Vec<_>>().join(", ")
    }

    pub(super) fn everything(&self) -> Mask {
        (1 << self.features.len()) - 1
    }

    pub(super) fn combination(&self, mask: Mask) -> Combination {
        let mut name = self.name.to_owned();
        for (feature, _) in chosen(self.features, mask) {
            name.push(AND);
            name.push_str(feature);
        }
        Combination { name: name.leak(), features: self.features, mask }
    }

    /// Builds the model for a combination.
    #[must_use]
    pub fn model(&self, combination: Combination) -> Box<dyn Listed> {
        let make = Arc::clone(&self.make);
        Box::new(Adjustable::of(Arc::new(move |bounds| make(&combination, bounds))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Spec;

    const FEATURES: &[Feature] = &[("a", 1), ("b", 1), ("c", 2), ("d", 3), ("e", 4), ("f", 0)];

    fn family() -> Family {
        Family::new("it", FEATURES, |_, _| -> Spec { unreachable!("these tests build no model") })
    }

    #[test]
    fn every_pair_and_every_triple_meets_in_some_combination() {
        for (strength, cost_max) in [(2, 0), (2, 4), (3, 0), (3, 7)] {
            let all = family().combinations(strength, cost_max);
            for meeting in (0..64).filter(|it: &Mask| it.count_ones() == strength) {
                assert!(all.iter().any(|it| it.mask & meeting == meeting), "{meeting:b}");
            }
            let is_small =
                |it: &Combination| it.cost() <= cost_max || it.mask.count_ones() == strength;
            assert!(all.iter().all(is_small));
        }
        assert_eq!([0, 11].map(|cost_max| family().combinations(2, cost_max).len()), [15, 1]);
    }

    #[test]
    fn a_name_may_list_its_features_in_any_order() {
        let combination = family().parse("it+d+a").unwrap().unwrap();
        assert_eq!((combination.name(), combination.cost()), ("it+a+d", 4));
        assert!(combination.has("d") && !combination.has("b"));
        assert!(family().parse("other+a").is_none());
        let error = family().parse("it+g").unwrap().unwrap_err();
        assert_eq!(error, "it has no feature \"g\"; it has a, b, c, d, e, f");
    }
}
