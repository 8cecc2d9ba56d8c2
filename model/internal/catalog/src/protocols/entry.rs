//! A row of Ringleader's catalogs: one model, with its protocol, its bounds and its expected result.

use super::group::GroupProtocol;
use ringleader_database_models::pins;
use ringleader_engine::{Adjustable, Parameters};
use ringleader_world::check::liveness::Goal;
use ringleader_world::node::Fsync;
use ringleader_world::protocol::{Bounded, Protocol, Snapshot};
use ringleader_world::{ACTION_KINDS, Assumption, Bounds, Reduction, World, WorldSpec};

/// Lets a model trust every assumption, because the complete checks would take many times as long as its search. Random
/// runs still test most of them, the nightly checks distrust `Hash`, and each report names what it trusted.
pub(crate) fn trusting<P: Bounded>(spec: WorldSpec<P>) -> WorldSpec<P> {
    spec.trust_hash()
        .trust(Assumption::Symmetry)
        .trust(Assumption::Rebase)
        .trust(Assumption::Forgetting)
}

/// One model of one protocol; [`crate::models`] lists those of all protocols.
pub struct Entry<P: Protocol = GroupProtocol> {
    /// The model's name.
    pub name: &'static str,
    /// The question that the model answers.
    pub question: &'static str,
    /// The protocol, with its own bounds.
    pub protocol: P,
    /// The bounds of the world around the protocol.
    pub bounds: Bounds,
    /// The marks, actions and `sometimes` properties that this model cannot reach. A comment at
    /// each catalog entry gives the reason.
    pub unreachable: &'static [&'static str],
    /// The goal that must remain reachable from every state, if this model searches for traps.
    pub goal: Option<Goal<P>>,
    /// The situation that the model exists to check, unless the protocol's own coverage conditions
    /// already require it. The model fails if no state shows the situation.
    pub purpose: Option<Purpose<P>>,
    /// The reductions that are applied when the model is checked.
    pub reductions: &'static [Reduction],
    /// The property that must fail, if the model shows what goes wrong without a rule.
    pub expected: Option<&'static str>,
    /// The pinned number of states.
    pub pinned: usize,
}

/// A protocol whose bounds can be set on the command line.
pub(crate) trait Chosen: Bounded {
    /// Returns this protocol with the bounds that the user has chosen. `has_reserve` is true in a
    /// search for traps, which keeps part of the bounds in reserve.
    fn chosen(&self, has_reserve: bool, parameters: &mut Parameters) -> Self;
}

/// The name of a situation, and a predicate for the states that show it.
pub(crate) type Purpose<P> = (&'static str, fn(&P, &Snapshot<'_, P>) -> bool);

impl<P: Bounded> Entry<P> {
    /// Creates a model whose invariants must hold, and looks up its pinned number of states.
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

    /// Converts the entry into a model whose bounds the user can change on the command line.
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
            // The catalog's list of unreachable actions and marks is valid only for the catalog's
            // bounds, so require none of them here. The triggers and the `sometimes` properties
            // adapt to the bounds, so they still detect a vacuous check.
            let marks = protocol.marks();
            let entry = Self { protocol, bounds, goal: self.goal.clone(), ..self };
            entry.spec().unreachable(&ACTION_KINDS).unreachable(marks)
        })
    }

    /// Returns the model in the form that the checker runs.
    pub fn spec(&self) -> WorldSpec<P> {
        let spec = WorldSpec::new(self.name, self.question, self.protocol.clone(), self.bounds);
        let spec = trusting(spec);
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

    /// Enables the reductions that the model's bounds allow.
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

    /// Returns whether the check applies a [`Reduction`]. If so, the unreduced [world](Self::world)
    /// has more states than the pinned count.
    #[must_use]
    pub fn is_reduced(&self) -> bool {
        !self.reductions.is_empty()
    }

    /// Returns the world of this model, without any [`Reduction`].
    #[must_use]
    pub fn world(&self) -> World<P> {
        World::new(self.protocol.clone(), self.bounds)
    }

    /// Returns the world without symmetry reduction, which is needed to replay traces.
    #[must_use]
    pub fn world_with_names(&self) -> World<P> {
        World::new(self.protocol.clone(), Bounds { symmetry: false, ..self.bounds })
    }
}
