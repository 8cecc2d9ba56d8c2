//! A catalog entry: one model, with its protocol, its bounds and its expected result.

use super::group::GroupProtocol;
use super::wording::count;
use crate::check::liveness::{self, Goal};
use crate::check::safety::{self, Options, Progress, Report, Verdict};
use crate::world::node::Fsync;
use crate::world::protocol::{Bounded, Kind, Property, Protocol, Trigger};
use crate::world::{Bounds, World};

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
    /// The property that must fail, if the model shows what goes wrong without a rule.
    pub expected: Option<&'static str>,
    /// How many states it has.
    pub pinned: usize,
}

impl<P: Bounded> Entry<P> {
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
        let fsync = match self.bounds.fsync {
            Fsync::OwnStep { pending_max } => format!("up to {pending_max} pending fsyncs"),
            Fsync::OwnStepUntilLastCrash { pending_max } => {
                format!("up to {pending_max} pending fsyncs until the last crash")
            }
            Fsync::Immediate => "instant fsync".to_owned(),
        };
        let limits = self.protocol.describe_bounds();
        let text = format!("{limits}, {}, {fsync}", count(self.bounds.crashes, "crash"));
        let restrictions = self.protocol.restrictions();
        if restrictions.is_empty() { text } else { format!("{text}; {}", restrictions.join(", ")) }
    }

    /// The names of what must hold and be exercised.
    #[must_use]
    pub fn properties(&self) -> Vec<&'static str> {
        let disclaimed = self.disclaimed();
        let claimed = self.invariants().into_iter().filter(|name| !disclaimed.contains(name));
        self.goal.as_ref().map_or_else(|| claimed.collect(), |goal| vec![goal.name])
    }

    /// The properties that are evaluated, but whose [triggers](Bounded::triggers) the bounds exclude.
    #[must_use]
    pub fn disclaimed(&self) -> Vec<&'static str> {
        let mut triggers = self.protocol.triggers();
        triggers.retain(|it| !it.is_possible);
        self.triggered_by(&triggers)
    }

    fn invariants(&self) -> Vec<&'static str> {
        let properties = self.protocol.properties().into_iter();
        let checked = properties.filter(|it| it.kind == Kind::Always && self.goal.is_none());
        checked.map(|it| it.name).collect()
    }

    fn triggered_by(&self, triggers: &[Trigger<P>]) -> Vec<&'static str> {
        let mut names = self.invariants();
        names.retain(|name| triggers.iter().any(|it| it.properties.contains(name)));
        names
    }

    /// What a search evaluates if it looks for a violation of `property` alone, or of any.
    fn selection(&self, property: Option<&str>) -> Vec<Property<P>> {
        let mut properties = self.protocol.properties();
        properties.retain(|it| match it.kind {
            Kind::Always => property.is_none_or(|property| property == it.name),
            Kind::Sometimes => self.expected.is_none(),
        });
        let is_needed =
            |it: &Trigger<P>| property.map_or(it.is_possible, |name| it.properties.contains(&name));
        properties
            .extend(self.protocol.triggers().into_iter().filter(is_needed).map(|it| it.reached));
        properties
    }

    /// Explores it. With `property`, looks for a violation of that one alone.
    pub fn check(
        &self,
        property: Option<&str>,
        options: Options,
        progress: &mut dyn FnMut(Progress),
    ) -> Report {
        let property = property.or(self.expected);
        let symmetry = options.symmetry;
        let world = || if symmetry { self.world() } else { self.world_with_names() };
        if let Some(goal) = &self.goal {
            return liveness::check(self.name, &world(), goal, options.time_limit, progress);
        }
        let mut options = options;
        if let Some(at) = &mut options.checkpoint {
            // What is explored, and for what: a file of another search is refused.
            let names = if symmetry { "" } else { "; with names" };
            let bounds = self.describe_bounds();
            at.identity = format!("{}: {bounds}; {property:?}{names}", self.name);
        }
        let make = || {
            let mut world = world();
            world.set_properties(self.selection(property));
            world
        };
        let mut report = safety::check(self.name, &make, self.unreachable, options, progress);
        if let Verdict::Vacuous { missing } = &mut report.verdict {
            let mut triggers = self.protocol.triggers();
            triggers.retain(|it| missing.contains(&it.reached.name));
            let mut unexercised = self.triggered_by(&triggers);
            unexercised.retain(|name| property.is_none_or(|property| property == *name));
            // Such a model is there for its violation, and does not say what else happens in it.
            if self.expected.is_some() && unexercised.is_empty() {
                report.verdict = Verdict::Holds;
            } else {
                missing.extend(unexercised);
            }
        }
        report
    }
}
