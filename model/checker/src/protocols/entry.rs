//! A row of Ringleader's catalogs: one model, with its protocol, its bounds and its expected result.

use super::group::GroupProtocol;
use crate::check::liveness::Goal;
use crate::check::safety::{Options, Progress, Report};
use crate::world::protocol::{Bounded, Protocol, Snapshot};
use crate::world::{Bounds, World};
use ringleader_engine::check::Listed;
use ringleader_world::WorldSpec;

/// One model of one protocol; [`crate::models`] lists those of all protocols.
pub struct Entry<P: Protocol = GroupProtocol> {
    /// Its name.
    pub name: &'static str,
    /// The question it answers.
    pub question: &'static str,
    /// The protocol's limits.
    pub(crate) protocol: P,
    /// The world's.
    pub(crate) bounds: Bounds,
    /// Marks, actions and `sometimes` properties out of reach; the reason stands beside each entry.
    pub(crate) unreachable: &'static [&'static str],
    /// What must stay reachable, if this model looks for traps.
    pub(crate) goal: Option<Goal<P>>,
    /// The situation that the model exists for, unless its protocol's own conditions cover that. The model fails
    /// if no state shows the situation.
    pub(crate) purpose: Option<Purpose<P>>,
    /// The property that must fail, if the model shows what goes wrong without a rule.
    pub expected: Option<&'static str>,
    /// How many states it has.
    pub pinned: usize,
}

/// The name of a situation, and whether a state shows it.
pub(crate) type Purpose<P> = (&'static str, fn(&P, &Snapshot<'_, P>) -> bool);

impl<P: Bounded> Entry<P> {
    /// The model as the checker runs it.
    pub(crate) fn spec(&self) -> WorldSpec<P> {
        let spec = WorldSpec::new(self.name, self.question, self.protocol.clone(), self.bounds);
        let mut spec = spec.unreachable(self.unreachable).states(self.pinned);
        if let Some((name, is_shown)) = self.purpose {
            spec = spec.sometimes(name, is_shown);
        }
        if let Some(property) = self.expected {
            spec = spec.expect(property);
        }
        match self.goal {
            Some(Goal { name, reached, judged }) => spec.only_traps(Goal { name, reached, judged }),
            None => spec,
        }
    }

    /// The world of this model.
    #[must_use]
    pub fn world(&self) -> World<P> {
        World::new(self.protocol.clone(), self.bounds)
    }

    /// The world in which states with different names are different: for replaying traces.
    #[must_use]
    pub fn world_with_names(&self) -> World<P> {
        World::new(self.protocol.clone(), Bounds { symmetry: false, ..self.bounds })
    }

    /// Its bounds in one line, followed by its [restrictions](Bounded::restrictions).
    #[must_use]
    pub fn describe_bounds(&self) -> String {
        self.spec().describe_bounds()
    }

    /// The names of what must hold and be exercised.
    #[must_use]
    pub fn properties(&self) -> Vec<&'static str> {
        self.spec().properties()
    }

    /// The properties that are evaluated, but whose [triggers](Bounded::triggers) the bounds exclude.
    #[must_use]
    pub fn disclaimed(&self) -> Vec<&'static str> {
        self.spec().disclaimed()
    }

    /// Explores it. With `property`, looks for a violation of that one alone.
    pub fn check(
        &self,
        property: Option<&str>,
        options: Options,
        progress: &mut dyn FnMut(Progress),
    ) -> Report {
        self.spec().check(property, options, progress)
    }
}
