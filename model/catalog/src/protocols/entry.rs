//! A row of Ringleader's catalogs: one model, with its protocol, its bounds and its expected result.

use super::group::GroupProtocol;
use crate::check::liveness::Goal;
use crate::check::safety::{Options, Progress, Report};
use crate::world::node::Fsync;
use crate::world::protocol::{Bounded, Protocol, Snapshot};
use crate::world::{ACTION_KINDS, Bounds, World};
use ringleader_engine::check::Listed;
use ringleader_engine::{Adjustable, Parameters};
use ringleader_specs::pins;
use ringleader_world::{Reduction, WorldSpec};

/// One model of one protocol; [`crate::models`] lists those of all protocols.
pub struct Entry<P: Protocol = GroupProtocol> {
    /// Its name.
    pub name: &'static str,
    /// The question it answers.
    pub question: &'static str,
    /// The protocol's limits.
    #[doc(hidden)]
    pub protocol: P,
    /// The world's.
    #[doc(hidden)]
    pub bounds: Bounds,
    /// Marks, actions and `sometimes` properties out of reach; the reason stands beside each entry.
    #[doc(hidden)]
    pub unreachable: &'static [&'static str],
    /// What must stay reachable, if this model looks for traps.
    #[doc(hidden)]
    pub goal: Option<Goal<P>>,
    /// The situation that the model exists for, unless its protocol's own conditions cover that. The model fails
    /// if no state shows the situation.
    #[doc(hidden)]
    pub purpose: Option<Purpose<P>>,
    /// The reductions that its check takes.
    #[doc(hidden)]
    pub reductions: &'static [Reduction],
    /// The property that must fail, if the model shows what goes wrong without a rule.
    pub expected: Option<&'static str>,
    /// How many states it has.
    pub pinned: usize,
}

/// A protocol whose limits are options of the command line.
pub(crate) trait Chosen: Bounded {
    /// This protocol with the limits that the user has chosen. A search for traps keeps a part of them in reserve.
    fn chosen(&self, has_reserve: bool, parameters: &mut Parameters) -> Self;
}

/// The name of a situation, and whether a state shows it.
pub(crate) type Purpose<P> = (&'static str, fn(&P, &Snapshot<'_, P>) -> bool);

impl<P: Bounded> Entry<P> {
    /// A model whose invariants must hold, with its pinned number of states.
    pub(crate) fn new(
        (name, question): (&'static str, &'static str),
        protocol: P,
        bounds: Bounds,
        unreachable: &'static [&'static str],
    ) -> Self {
        let pinned = pins::of(name);
        Self {
            name,
            question,
            protocol,
            bounds,
            unreachable,
            goal: None,
            purpose: None,
            reductions: &[],
            expected: None,
            pinned,
        }
    }

    /// The model as the command line offers it, with the bounds that the user can change.
    #[cfg_attr(test, expect(dead_code, reason = "unit tests leave the list of all models out"))]
    pub(crate) fn adjustable(self) -> Adjustable
    where
        P: Chosen,
    {
        Adjustable::new(move |parameters| {
            let protocol = self.protocol.chosen(self.goal.is_some(), parameters);
            let bounds = Bounds {
                crashes: parameters.get("crashes", self.bounds.crashes, 0..=u8::MAX),
                ..self.bounds
            };
            if (&protocol, bounds) == (&self.protocol, self.bounds) {
                return self.spec();
            }
            // The catalog says which steps and marks are out of reach only for its own bounds. The triggers and the
            // `sometimes` properties follow the bounds, so they still guard against a check that judges nothing.
            let marks = protocol.marks();
            let entry = Self { protocol, bounds, goal: self.goal.clone(), ..self };
            entry.spec().unreachable(&ACTION_KINDS).unreachable(marks)
        })
    }

    /// The model as the checker runs it.
    pub(crate) fn spec(&self) -> WorldSpec<P> {
        let spec = WorldSpec::new(self.name, self.question, self.protocol.clone(), self.bounds);
        let spec = spec.unreachable(self.unreachable).unreachable(self.protocol.ruled_out());
        let mut spec =
            self.reductions.iter().copied().fold(spec.states(self.pinned), WorldSpec::reduce);
        if let Some((name, is_shown)) = self.purpose {
            spec = spec.sometimes(name, is_shown);
        }
        if let Some(property) = self.expected {
            spec = spec.expect(property);
        }
        match self.goal.clone() {
            Some(goal) => spec.only_traps(goal),
            None => spec,
        }
    }

    /// The same model with the reductions that its bounds allow.
    pub(crate) fn reduced(self) -> Self {
        let reductions: &[Reduction] = match self.bounds.fsync {
            _ if self.goal.is_some() || self.protocol.clocks().is_prompt() => &[],
            Fsync::Immediate => &[Reduction::EagerSends],
            Fsync::OwnStep { .. } | Fsync::OwnStepUntilLastCrash { .. } => {
                &[Reduction::DoomedNode, Reduction::EagerSends]
            }
        };
        Self { reductions, ..self }
    }

    /// Whether its check takes a [`Reduction`]. Its [world](Self::world) then has more states than are pinned.
    #[must_use]
    pub fn is_reduced(&self) -> bool {
        !self.reductions.is_empty()
    }

    /// The world of this model, without any [`Reduction`].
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
