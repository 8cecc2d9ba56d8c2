//! Breadth-first search of one [`Spec`]: invariants on the way, then traps by backward reachability.
//!
//! A visited state costs its fingerprint and its parent's number. Edges are kept only for a model
//! with a goal. The result does not depend on the number of threads.

use super::{Spec, State};
use ringleader_trace::{Trace, VERSION};
use rustc_hash::FxHashMap;
use stateright::Expectation;
use std::collections::VecDeque;

/// How many states each thread expands between two merges into the visited set.
const BATCH: usize = 512;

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
        /// A shortest path to a state that violates it, or to a trap.
        trace: Trace,
    },
    /// Nothing fails, but some `sometimes` properties hold in no state.
    Vacuous {
        /// Their names.
        missing: Vec<&'static str>,
    },
    /// The caller stopped the search.
    Stopped,
}

/// A visited state.
struct Visited {
    fingerprint: u64,
    /// An initial state is its own parent.
    parent: u32,
    depth: u32,
    is_goal: bool,
    is_judged: bool,
}

/// The target of a step. The state itself is kept only if it may be new.
struct Successor {
    from: Option<u32>,
    fingerprint: u64,
    is_reliable: bool,
    state: Option<State>,
}

struct Search<'s> {
    spec: &'s Spec,
    always: Vec<(usize, &'static str)>,
    unseen: Vec<(usize, &'static str)>,
    goal: Option<&'static str>,
    numbers: FxHashMap<u64, u32>,
    visited: Vec<Visited>,
    frontier: VecDeque<(u32, State)>,
    /// Reliable steps, as `(to, from)`.
    edges: Vec<(u32, u32)>,
    transitions: usize,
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
        let only = property.or(self.expected);
        let is_wanted = |name: &str| only.is_none_or(|only| only == name);
        let mut search = Search {
            spec: self,
            always: self.model.named(&Expectation::Always).filter(|it| is_wanted(it.1)).collect(),
            unseen: self.model.named(&Expectation::Sometimes).filter(|_| only.is_none()).collect(),
            goal: self.goal.filter(|name| is_wanted(name)),
            numbers: FxHashMap::default(),
            visited: Vec::new(),
            frontier: VecDeque::new(),
            edges: Vec::new(),
            transitions: 0,
        };
        let ending = search.run(threads.max(1), proceed);
        let (states, depth) = (search.visited.len(), search.depth());
        Outcome { states, transitions: search.transitions, depth, ending }
    }

    /// A trace of this model that has these steps.
    #[must_use]
    pub fn trace(&self, property: &str, steps: Vec<ringleader_trace::Step>) -> Trace {
        let (model, property) = (self.name.to_owned(), property.to_owned());
        Trace { version: VERSION, model, nodes: self.nodes, property, steps }
    }
}

impl Search<'_> {
    fn run(&mut self, threads: usize, proceed: &mut dyn FnMut(usize, usize) -> bool) -> Ending {
        let initial = |state: State| Successor {
            from: None,
            fingerprint: state.fingerprint,
            is_reliable: false,
            state: Some(state),
        };
        let mut found: Vec<_> = self.spec.model.inner.initial().into_iter().map(initial).collect();
        loop {
            if let Some((property, state)) = found.into_iter().find_map(|it| self.visit(it)) {
                return self.violated(property, state);
            }
            if self.frontier.is_empty() {
                break;
            }
            if !proceed(self.visited.len(), self.depth()) {
                return Ending::Stopped;
            }
            found = self.expand_batch(threads);
        }
        if let Some((goal, trap)) = self.goal.and_then(|goal| Some((goal, self.first_trap()?))) {
            return self.violated(goal, trap);
        }
        if self.unseen.is_empty() {
            return Ending::Holds;
        }
        Ending::Vacuous { missing: self.unseen.iter().map(|(_, name)| *name).collect() }
    }

    fn depth(&self) -> usize {
        self.visited.last().map_or(0, |it| it.depth as usize)
    }

    fn expand_batch(&mut self, threads: usize) -> Vec<Successor> {
        let count = self.frontier.len().min(BATCH * threads);
        let batch: Vec<_> = self.frontier.drain(..count).collect();
        let this = &*self;
        std::thread::scope(|scope| {
            let mut chunks = batch.chunks(BATCH);
            let own = chunks.next().unwrap_or_default();
            let others: Vec<_> = chunks.map(|it| scope.spawn(move || this.expand(it))).collect();
            let mut found = this.expand(own);
            for other in others {
                found.extend(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            }
            found
        })
    }

    fn expand(&self, states: &[(u32, State)]) -> Vec<Successor> {
        let mut found = Vec::new();
        for (from, state) in states {
            self.spec.model.inner.successors(state, &mut |next, is_reliable| {
                let fingerprint = next.fingerprint;
                let state = (!self.numbers.contains_key(&fingerprint)).then_some(next);
                found.push(Successor { from: Some(*from), fingerprint, is_reliable, state });
            });
        }
        found
    }

    /// Records a step. Returns the property that its target violates, and the target's number.
    fn visit(&mut self, successor: Successor) -> Option<(&'static str, u32)> {
        let Successor { from, fingerprint, is_reliable, state } = successor;
        let fresh = u32::try_from(self.visited.len()).expect("fewer than 2^32 states");
        let number = *self.numbers.entry(fingerprint).or_insert(fresh);
        self.transitions += usize::from(from.is_some());
        if is_reliable && self.goal.is_some() {
            self.edges.extend(from.map(|from| (number, from)));
        }
        let state = state.filter(|_| number == fresh)?;
        let model = &self.spec.model.inner;
        self.visited.push(Visited {
            fingerprint,
            parent: from.unwrap_or(number),
            depth: from.map_or(1, |from| self.visited[from as usize].depth + 1),
            is_goal: self.goal.is_some() && model.is_goal(&state),
            is_judged: self.goal.is_some() && model.is_judged(&state),
        });
        self.unseen.retain(|(property, _)| !model.holds(&state, *property));
        let violated = self.always.iter().find(|(property, _)| !model.holds(&state, *property));
        self.frontier.push_back((number, state));
        violated.map(|(_, name)| (*name, number))
    }

    /// The nearest judged state from which no reliable steps lead to the goal.
    fn first_trap(&mut self) -> Option<u32> {
        self.edges.sort_unstable();
        let mut escapes: Vec<bool> = self.visited.iter().map(|it| it.is_goal).collect();
        let mut open: Vec<u32> = (0..).zip(&escapes).filter(|it| *it.1).map(|it| it.0).collect();
        while let Some(to) = open.pop() {
            let first = self.edges.partition_point(|edge| edge.0 < to);
            for &(_, from) in self.edges[first..].iter().take_while(|edge| edge.0 == to) {
                if !std::mem::replace(&mut escapes[from as usize], true) {
                    open.push(from);
                }
            }
        }
        let mut states = (0..).zip(self.visited.iter().zip(escapes));
        states.find(|(_, (state, escapes))| state.is_judged && !escapes).map(|it| it.0)
    }

    fn violated(&self, property: &'static str, mut number: u32) -> Ending {
        let mut path = Vec::new();
        while self.visited[number as usize].parent != number {
            path.push(self.visited[number as usize].fingerprint);
            number = self.visited[number as usize].parent;
        }
        let (model, first) = (&self.spec.model.inner, self.visited[number as usize].fingerprint);
        let state = model.initial().into_iter().find(|it| it.fingerprint == first);
        let mut state = state.expect("the model is deterministic");
        let mut steps = Vec::new();
        for wanted in path.into_iter().rev() {
            let action = model.actions(&state).into_iter().find(|it| it.next.fingerprint == wanted);
            let action = action.expect("the model is deterministic");
            steps.push(action.step);
            state = action.next;
        }
        Ending::Violated { property, trace: self.spec.trace(property, steps) }
    }
}
