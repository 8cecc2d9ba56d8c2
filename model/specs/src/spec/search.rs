//! Breadth-first search of one [`Spec`]: invariants on the way, then liveness on the whole graph.
//!
//! A visited state costs its fingerprint and the step that first reached it. Edges are kept only for a
//! liveness property. Threads compute successors and evaluate properties, and the verdict does not depend
//! on their number.

use super::checks::{Demand, Liveness, Selection};
use super::coverage::Kind;
use super::erased::{Mode, Transition};
use super::graph::{Edge, Graph, OUTSIDE};
use super::{Spec, State};
use ringleader_trace::{Trace, VERSION};
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};

/// How many states each thread expands between two merges into the visited set.
const BATCH: usize = 512;

/// How a search is run.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Settings<'a> {
    /// Look for a violation of this property alone.
    pub property: Option<&'a str>,
    /// How many threads explore. The default is 1.
    pub threads: usize,
    /// Whether to use the model's symmetry, if it has one. The default is true.
    pub symmetry: bool,
}

impl Default for Settings<'_> {
    fn default() -> Self {
        Self { property: None, threads: 1, symmetry: true }
    }
}

/// What a search found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// Distinct states.
    pub states: usize,
    /// Steps between them.
    pub transitions: usize,
    /// The number of states on the longest shortest path.
    pub depth: usize,
    /// The verdict.
    pub ending: Ending,
    /// How often each kind of action was taken. Then, how many states satisfy each `sometimes` property, and the
    /// trigger of each property that has one.
    pub coverage: Vec<(&'static str, u64)>,
}

/// How a search ended.
#[derive(Debug)]
#[non_exhaustive]
pub enum Ending {
    /// Every state was visited, and every property holds.
    Holds,
    /// A property fails.
    Violated {
        /// Its name.
        property: &'static str,
        /// A shortest path to a state that violates it or to a trap, or a [lasso](Trace::lasso).
        trace: Trace,
    },
    /// Nothing fails, but some `sometimes` properties hold in no state, or some properties were not exercised.
    Vacuous {
        /// Their names.
        missing: Vec<&'static str>,
    },
    /// The caller stopped the search.
    Stopped,
}

/// A visited state.
pub(super) struct Visited {
    pub(super) fingerprint: u64,
    /// An initial state is its own parent.
    pub(super) parent: u32,
    /// The position of the action that leads here from the parent, or that of an initial state.
    pub(super) action: u32,
    /// One bit per liveness property: whether the state satisfies its `from`, and its `to`.
    pub(super) from: u32,
    pub(super) to: u32,
}

/// What the predicates say of a state, with one bit for each.
struct Judgement {
    violated: Option<&'static str>,
    witnesses: u64,
    from: u32,
    to: u32,
}

/// A search that can be stopped, continued, and [saved](Search::save).
pub struct Search<'s> {
    pub(super) spec: &'s Spec,
    pub(super) selection: Selection,
    pub(super) mode: Mode,
    threads: usize,
    pub(super) numbers: FxHashMap<u64, u32>,
    pub(super) visited: Vec<Visited>,
    /// The last visited states, which are not expanded yet.
    pub(super) frontier: VecDeque<State>,
    pub(super) graph: Graph,
    pub(super) kinds: FxHashMap<Kind, u64>,
    /// See [`Selection::missing`].
    pub(super) witnessed: Vec<Vec<u64>>,
    pub(super) violation: Option<(&'static str, u32)>,
}

impl Spec {
    /// Explores the model. With `property`, looks for a violation of that one alone. `proceed` is
    /// told the number of states and the depth now and then, and may stop the search.
    pub fn check(
        &self,
        property: Option<&str>,
        threads: usize,
        proceed: &mut dyn FnMut(usize, usize) -> bool,
    ) -> Outcome {
        self.search(Settings { property, threads, ..Settings::default() }).run(proceed)
    }

    /// A search that has visited the initial states.
    #[must_use]
    pub fn search(&self, settings: Settings<'_>) -> Search<'_> {
        let selection = Selection::new(self, settings.property);
        let fairness = selection.liveness.iter().any(|it| it.demand != Demand::Reachable);
        let mode = Mode { symmetry: settings.symmetry, fairness };
        let initial = self.model.inner.initial(mode);
        let starts = initial.last().map_or(0, |it| it.start) + 1;
        let mut search = Search {
            spec: self,
            witnessed: vec![vec![0; selection.witnesses.len()]; starts],
            selection,
            mode,
            threads: settings.threads.max(1),
            numbers: FxHashMap::default(),
            visited: Vec::new(),
            frontier: VecDeque::new(),
            graph: Graph::default(),
            kinds: FxHashMap::default(),
            violation: None,
        };
        let mut new = Vec::new();
        for (position, state) in (0..).zip(initial) {
            search.visit(state, None, position, &mut new);
        }
        search.admit(new);
        search
    }

    /// A trace of this model that has these steps.
    #[must_use]
    pub fn trace(&self, property: &str, steps: Vec<ringleader_trace::Step>) -> Trace {
        let (model, property) = (self.name.to_owned(), property.to_owned());
        Trace { version: VERSION, model, nodes: self.nodes, property, steps }
    }

    /// The trace of the actions at these positions.
    pub(super) fn narrate(&self, property: &str, mut state: State, actions: &[u32]) -> Trace {
        let mut steps = Vec::new();
        for &number in actions {
            let action = self.model.action(&state, Mode::default(), number);
            let action = action.expect("the model is deterministic");
            steps.push(action.step);
            state = action.next;
        }
        self.trace(property, steps)
    }
}

impl Search<'_> {
    /// Searches until there is a verdict, or until `proceed` returns false. It is told the number of states and
    /// the depth now and then. A search that was stopped continues with the next call.
    pub fn run(&mut self, proceed: &mut dyn FnMut(usize, usize) -> bool) -> Outcome {
        while self.violation.is_none()
            && !self.frontier.is_empty()
            && proceed(self.visited.len(), self.depth())
        {
            self.expand_batch();
        }
        let ending = match self.violation {
            Some((property, state)) => self.path_to(property, state),
            None if self.frontier.is_empty() => self.verdict(),
            None => Ending::Stopped,
        };
        let transitions = usize::try_from(self.kinds.values().sum::<u64>()).unwrap_or(usize::MAX);
        let (states, depth, coverage) = (self.visited.len(), self.depth(), self.coverage());
        Outcome { states, transitions, depth, ending, coverage }
    }

    /// A state and its ancestors, back to an initial state.
    fn ancestry(&self, state: u32) -> impl Iterator<Item = &Visited> {
        let parent =
            |&it: &u32| Some(self.visited[it as usize].parent).filter(|&parent| parent != it);
        std::iter::successors(Some(state), parent).map(|it| &self.visited[it as usize])
    }

    fn depth(&self) -> usize {
        self.visited.len().checked_sub(1).map_or(0, |last| self.ancestry(number(last)).count())
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        let mut kinds = BTreeMap::new();
        for (kind, count) in &self.kinds {
            *kinds.entry(kind.name()).or_default() += count;
        }
        let total = |column: usize| self.witnessed.iter().map(|row| row[column]).sum();
        let witnesses = self.selection.witnesses.iter().enumerate();
        kinds.into_iter().chain(witnesses.map(|(column, it)| (it.name, total(column)))).collect()
    }

    fn expand_batch(&mut self) {
        let first = number(self.visited.len() - self.frontier.len());
        let count = self.frontier.len().min(BATCH * self.threads);
        let batch: Vec<_> = self.frontier.drain(..count).collect();
        let expanded = in_parallel(&batch, self.threads, &|state| self.expand(state));
        let (mut new, mut edges) = (Vec::new(), Vec::new());
        for (from, transitions) in (first..).zip(expanded) {
            for (known, Transition { action, kind, is_reliable, fairness, next }) in transitions {
                let to = known.or_else(|| Some(self.visit(next?, Some(from), action, &mut new)));
                *self.kinds.entry(kind).or_default() += u64::from(to.is_some());
                if to != Some(from) && (is_reliable || self.mode.fairness) {
                    edges.push(Edge { to: to.unwrap_or(OUTSIDE), action, fairness, is_reliable });
                }
            }
            if !self.selection.liveness.is_empty() {
                self.graph.push(edges.iter().copied());
            }
            edges.clear();
        }
        self.admit(new);
    }

    /// The transitions of a state. A target that is known already is replaced by its number.
    fn expand(&self, state: &State) -> Vec<(Option<u32>, Transition)> {
        let mut found = Vec::new();
        self.spec.model.inner.transitions(state, self.mode, &mut |mut it| {
            let known = it.next.as_ref().and_then(|it| self.numbers.get(&it.fingerprint)).copied();
            it.next.take_if(|_| known.is_some());
            found.push((known, it));
        });
        found
    }

    /// Returns the number of a state, and adds it to `new` if it had none.
    fn visit(
        &mut self,
        state: State,
        parent: Option<u32>,
        action: u32,
        new: &mut Vec<State>,
    ) -> u32 {
        let (fingerprint, fresh) = (state.fingerprint, number(self.visited.len()));
        *self.numbers.entry(fingerprint).or_insert_with(|| {
            let parent = parent.unwrap_or(fresh);
            self.visited.push(Visited { fingerprint, parent, action, from: 0, to: 0 });
            new.push(state);
            fresh
        })
    }

    /// Evaluates the properties in the last visited states, and puts those into the frontier.
    fn admit(&mut self, new: Vec<State>) {
        let judgements = in_parallel(&new, self.threads, &|state| self.judge(state));
        let first = self.visited.len() - new.len();
        for (at, (state, judgement)) in (first..).zip(new.into_iter().zip(judgements)) {
            let Judgement { violated, witnesses, from, to } = judgement;
            (self.visited[at].from, self.visited[at].to) = (from, to);
            for (bit, count) in self.witnessed[state.start].iter_mut().enumerate() {
                *count += witnesses >> bit & 1;
            }
            self.violation = self.violation.or(violated.map(|name| (name, number(at))));
            self.frontier.push_back(state);
        }
    }

    /// The first selected invariant that a state violates.
    pub(super) fn violated(&self, state: &State) -> Option<&'static str> {
        let mut invariants = self.selection.invariants.iter();
        invariants.find(|it| !self.spec.model.inner.holds(state, it.0)).map(|it| it.1)
    }

    fn judge(&self, state: &State) -> Judgement {
        let holds = |predicate| self.spec.model.inner.holds(state, predicate);
        let mut judgement =
            Judgement { violated: self.violated(state), witnesses: 0, from: 0, to: 0 };
        for (bit, witness) in self.selection.witnesses.iter().enumerate() {
            judgement.witnesses |= u64::from(holds(witness.predicate)) << bit;
        }
        for (bit, liveness) in self.selection.liveness.iter().enumerate() {
            judgement.from |= u32::from(liveness.from.is_none_or(holds)) << bit;
            judgement.to |= u32::from(holds(liveness.to)) << bit;
        }
        judgement
    }

    /// The verdict once every state is visited and every invariant holds.
    fn verdict(&self) -> Ending {
        let mut missing = self.selection.missing(&self.witnessed);
        let count = number(self.visited.len());
        let initial =
            (0..count).find(|&it| self.visited[it as usize].parent != it).unwrap_or(count);
        for (bit, &Liveness { name, demand, .. }) in self.selection.liveness.iter().enumerate() {
            let is_goal = |state: u32| self.visited[state as usize].to >> bit & 1 == 1;
            let begins = |state: u32| {
                self.visited[state as usize].from >> bit & 1 == 1
                    && (demand != Demand::Eventually || state < initial)
            };
            if !(0..count).any(|it| begins(it) && !is_goal(it)) {
                missing.push(name);
            } else if demand == Demand::Reachable {
                if let Some(trap) = self.graph.trap(&begins, &is_goal) {
                    return self.path_to(name, trap);
                }
            } else if let Some(lasso) = self.graph.lasso(initial, &begins, &is_goal) {
                let start = self.initial(self.visited[lasso.start as usize].action);
                let actions = [&lasso.stem[..], &lasso.cycle].concat();
                let mut trace = self.spec.narrate(name, start, &actions);
                trace.close_lasso(lasso.stem.len());
                return Ending::Violated { property: name, trace };
            }
        }
        if missing.is_empty() { Ending::Holds } else { Ending::Vacuous { missing } }
    }

    fn initial(&self, position: u32) -> State {
        self.spec.model.inner.initial(self.mode).swap_remove(position as usize)
    }

    fn path_to(&self, property: &'static str, state: u32) -> Ending {
        let mut actions: Vec<u32> = self.ancestry(state).map(|it| it.action).collect();
        actions.reverse();
        let trace = self.spec.narrate(property, self.initial(actions[0]), &actions[1..]);
        Ending::Violated { property, trace }
    }
}

fn number(position: usize) -> u32 {
    u32::try_from(position).ok().filter(|&it| it != OUTSIDE).expect("fewer than 2^32 states")
}

/// Maps `states` in order. A thread is started only for a share that repays it.
fn in_parallel<T: Send>(
    states: &[State],
    threads: usize,
    map: &(dyn Fn(&State) -> T + Sync),
) -> Vec<T> {
    let map_all = |chunk: &[State]| chunk.iter().map(map).collect::<Vec<T>>();
    std::thread::scope(|scope| {
        let mut chunks = states.chunks(states.len().div_ceil(threads).max(BATCH / 4));
        let own = chunks.next().unwrap_or_default();
        let others: Vec<_> = chunks.map(|it| scope.spawn(move || map_all(it))).collect();
        let mut found = map_all(own);
        for other in others {
            found.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        found
    })
}
