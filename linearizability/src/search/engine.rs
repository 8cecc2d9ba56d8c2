//! One pass of the search over the events; see the [module above](super) for the rules and why they
//! are right.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use super::antichain::Antichain;
use super::automaton::{Automaton, Stepper};
use super::front::{Front, Pending, Width};
use super::leads::Leads;
use super::rules::Rules;
use super::schedule::{Event, Schedule};
use super::witness::{Deed, ROOT, Witnesses};
use crate::meter::Share;
use crate::model::Nature;

/// The limits at which a search gives up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits<'a> {
    /// The maximum number of model steps.
    pub(crate) steps: u64,
    /// The wall-clock deadline.
    pub(crate) deadline: Option<Instant>,
    /// A flag that is set to cancel the search.
    pub(crate) stop: Option<&'a AtomicBool>,
}

/// The resource that ran out, or the other reason why a search gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shortage {
    /// Model steps.
    Steps,
    /// Time.
    Time,
    /// Memory.
    Memory,
    /// Slots for operations on one key that are pending at once; there are 4096.
    Slots,
    /// Room for configurations.
    Configurations,
    /// The search was canceled, because another key was found to be illegal.
    Stopped,
}

impl fmt::Display for Shortage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Steps => "steps",
            Self::Time => "time",
            Self::Memory => "memory",
            Self::Slots => "slots for 4096 operations pending at once",
            Self::Configurations => "room for configurations",
            Self::Stopped => "interest, after another key was found illegal,",
        })
    }
}

/// One operation of a linearization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Placed {
    /// The operation's position in the input of the search.
    pub(crate) position: usize,
    /// A linearization point: a time within the operation's interval at which it can have taken
    /// effect.
    pub(crate) point: u64,
}

/// What the search found out about one partition.
#[derive(Clone, Debug)]
pub(crate) enum Outcome<S> {
    /// The partition is legal, with this linearization.
    Legal(Vec<Placed>),
    /// No configuration survives the return of an operation.
    Illegal {
        /// The position of the operation whose return no configuration survives.
        position: usize,
        /// The states that were possible just before that return.
        states: Vec<S>,
    },
    /// The search reached one of its limits.
    Undecided {
        /// The position of the operation whose return could not be decided.
        position: usize,
        /// The resource that ran out.
        reason: Shortage,
    },
}

/// The number of configurations that are expanded between two checks of the clock, the stop flag
/// and the memory.
const EXPANSIONS_PER_LOOK: u32 = 256;

/// The number of witness steps that triggers the first garbage collection.
pub(crate) const WITNESS_STEPS_FIRST: usize = 1 << 18;

/// The error of a search that has reached one of its limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Exhausted(pub(crate) Shortage);

/// How a pass over some events ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pass {
    /// At least one configuration survived all events of the pass.
    Survived,
    /// No configuration survives the next event, which is a return.
    Dead,
}

/// The state that all passes of a search share.
pub(crate) struct Search<'a, S, const W: usize> {
    pub(crate) automaton: Automaton<S>,
    pub(crate) rules: Rules,
    limits: Limits<'a>,
    /// The handle through which the search reports its memory use.
    memory: Option<Share<'a>>,
    /// Model steps so far.
    pub(crate) steps: u64,
    expansions: u32,
    /// The action of each kind of unknown operations.
    pub(crate) kinds: Vec<u32>,
    /// The unknown operations of each kind, in the order of invocation.
    pub(crate) offers: Vec<Vec<u32>>,
    /// The kinds in the order in which they are tried, with the partial ones first.
    pub(crate) kinds_in_order: Vec<u32>,
    /// For each kind, whether its uses are counted. A kind that is not counted can be used any
    /// number of times.
    pub(crate) counted: Vec<bool>,
    /// The cost of using each kind, for deciding which configurations are the cheapest to keep.
    pub(crate) weights: Vec<u32>,
    /// Whether the steps of witnesses are recorded.
    pub(crate) records: bool,
    pub(crate) witnesses: Witnesses,
    pub(crate) frontier: Antichain<W>,
    pub(crate) next: Antichain<W>,
    /// Scratch space for one expansion: the number of uses of each kind. `reached` holds the states
    /// that partial kinds have reached.
    pub(crate) used: Vec<u32>,
    pub(crate) reached: Vec<u32>,
    /// Scratch space for one expansion: the actions that rule 9 allows.
    pub(crate) leads: Leads,
    /// The most unknown operations that a configuration may have used after the current return, and
    /// whether that limit has left out a step.
    pub(crate) used_max: Option<u32>,
    pub(crate) was_held_back: bool,
    /// Bytes held outside these tables, as reported by the portfolio.
    pub(crate) bytes_elsewhere: usize,
}

impl<'a, S: Stepper, const W: usize> Search<'a, S, W> {
    /// Creates a search. `kinds` holds the action of each kind of unknown operation, and `offers`
    /// holds the operations of each kind.
    pub(crate) fn new(
        automaton: Automaton<S>,
        (kinds, offers): (Vec<u32>, Vec<Vec<u32>>),
        rules: Rules,
        limits: Limits<'a>,
        memory: Option<Share<'a>>,
    ) -> Self {
        // Rule 5 needs rule 2: without hiding, a write does not meet the obligations that an idle
        // step met. Rules 7 and 9 need rule 1: without eager writes, a step that changes nothing may
        // still meet an obligation.
        let rules = Rules {
            idle_steps: rules.idle_steps && rules.hiding,
            no_loops: rules.no_loops && rules.eager_writes,
            guide: rules.guide && rules.eager_writes,
            ..rules
        };
        let mut search = Self {
            automaton,
            rules,
            limits,
            memory,
            steps: 0,
            expansions: 0,
            kinds,
            offers,
            kinds_in_order: Vec::new(),
            counted: Vec::new(),
            weights: Vec::new(),
            records: true,
            witnesses: Witnesses::default(),
            frontier: Antichain::new(0, rules.dominance),
            next: Antichain::new(0, rules.dominance),
            used: Vec::new(),
            reached: Vec::new(),
            leads: Leads::default(),
            used_max: None,
            was_held_back: false,
            bytes_elsewhere: 0,
        };
        search.kinds_changed();
        search
    }

    /// Rebuilds the tables that depend on the kinds of unknown operations.
    pub(crate) fn kinds_changed(&mut self) {
        let kinds = self.kinds.len();
        let (automaton, actions) = (&self.automaton, &self.kinds);
        let is_partial = |kind: &u32| automaton.nature(actions[*kind as usize]) == Nature::Partial;
        let numbers = || 0..u32::try_from(kinds).expect("no more kinds than operations");
        let others = numbers().filter(|kind| !is_partial(kind));
        self.kinds_in_order = numbers().filter(is_partial).chain(others).collect();
        self.counted = vec![true; kinds];
        // Where operations commute, an unknown one can stand in for a known one, which then has no place.
        let least = if self.rules.guide { 64 } else { 1 };
        let scarcity = |offers: &Vec<u32>| least + 256 / (1 + offers.len() as u64);
        let weight = |offers| u32::try_from(scarcity(offers)).expect("at most 320");
        self.weights = self.offers.iter().map(weight).collect();
        self.frontier = Antichain::new(kinds, self.rules.dominance);
        self.next = Antichain::new(kinds, self.rules.dominance);
    }

    /// Processes the events of a schedule, from the front's current event up to but not including
    /// `end`.
    pub(crate) fn advance(
        &mut self,
        schedule: &Schedule,
        front: &mut Front<W>,
        end: usize,
        width: Width,
    ) -> Result<Pass, Exhausted> {
        while front.event < end {
            match schedule.events[front.event] {
                Event::Call { operation } => {
                    let at = operation as usize;
                    let action = schedule.actions[at];
                    let nature = self.automaton.nature(action);
                    let deadline = schedule.deadlines[at];
                    let pending = Pending { operation, action, nature, deadline };
                    let slot = usize::from(schedule.slots[at]);
                    if front.event < front.free_until || schedule.is_optional(operation) {
                        front.call_free(slot, pending, &self.kinds);
                    } else {
                        self.call(front, slot, pending);
                    }
                }
                Event::Offer { kind, .. } => front.offered[kind as usize] += 1,
                Event::Return { operation } => {
                    let slot = usize::from(schedule.slots[operation as usize]);
                    if !self.return_of(front, slot, width)? {
                        return Ok(Pass::Dead);
                    }
                }
            }
            front.event += 1;
        }
        Ok(Pass::Survived)
    }

    /// Takes one model step and counts it.
    pub(crate) fn step(&mut self, state: u32, action: u32) -> u32 {
        self.steps += 1;
        self.automaton.step(state, action)
    }

    /// Records a step of a witness.
    pub(crate) fn trace(&mut self, parent: u32, operation: u32, event: usize, deed: Deed) -> u32 {
        if self.records { self.witnesses.push(parent, operation, event, deed) } else { ROOT }
    }

    /// Checks the step limit, and periodically the other limits.
    pub(crate) fn tick(&mut self) -> Result<(), Exhausted> {
        if self.steps >= self.limits.steps {
            return Err(Exhausted(Shortage::Steps));
        }
        self.expansions += 1;
        if self.expansions < EXPANSIONS_PER_LOOK {
            return Ok(());
        }
        self.look()
    }

    /// Checks the stop flag, the deadline and the memory limit.
    pub(crate) fn look(&mut self) -> Result<(), Exhausted> {
        self.expansions = 0;
        if self.limits.stop.is_some_and(|stop| stop.load(Ordering::Relaxed)) {
            return Err(Exhausted(Shortage::Stopped));
        }
        if self.limits.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(Exhausted(Shortage::Time));
        }
        let bytes = self.bytes_elsewhere
            + self.frontier.bytes()
            + self.next.bytes()
            + self.witnesses.bytes()
            + self.automaton.bytes();
        let fits = self.memory.as_mut().is_none_or(|memory| memory.holds(bytes));
        if fits { Ok(()) } else { Err(Exhausted(Shortage::Memory)) }
    }
}
