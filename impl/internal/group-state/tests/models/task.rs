//! The states of a running [`Program`], numbered.
//!
//! A future can be neither cloned nor hashed. But these futures use no clock and no randomness, so
//! the requests that a future has made and the replies that it has received determine its state.
//! The next state is computed by running the future again from the start.

use crate::group::{Groups, Numbered};
use crate::program::{Outcome, Program};
use crate::router::{Map, Router};
use ringleader_protocols::host::GroupId;
use rustc_hash::FxHashMap;
use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

/// The number of a task's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Task(usize);

/// A request on its way to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Call {
    pub(crate) group: GroupId,
    pub(crate) request: usize,
}

/// The effect of a reply on a task.
#[derive(Clone)]
pub(crate) struct Progress {
    /// `None` if the task has ended.
    pub(crate) next: Option<Task>,
    pub(crate) outcome: Option<Arc<Outcome>>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    /// The number of the program, with the map that it began with.
    start: usize,
    /// Each request, with its reply once that has come.
    calls: Vec<(Call, Option<usize>)>,
    map: Map,
}

#[derive(Default)]
pub(crate) struct Tasks {
    starts: Numbered<(Program, Map)>,
    /// Each state, with one order in which its replies may have arrived.
    states: Vec<(State, Vec<usize>)>,
    numbers: FxHashMap<State, Task>,
    progress: FxHashMap<(Task, usize, usize), Progress>,
}

impl Tasks {
    /// Starts a program, and returns the task after its first requests. Returns `None` if the
    /// program makes no requests.
    pub(crate) fn start(
        &mut self,
        groups: &mut Groups,
        program: Program,
        map: &Map,
    ) -> Option<Task> {
        let start = self.starts.number((program, map.clone()));
        self.run(groups, State { start, calls: Vec::new(), map: map.clone() }, Vec::new()).next
    }

    pub(crate) fn program(&self, task: Task) -> Arc<(Program, Map)> {
        self.starts.get(self.states[task.0].0.start)
    }

    /// The requests that await a reply, with their positions.
    pub(crate) fn pending(&self, task: Task) -> impl Iterator<Item = (usize, Call)> {
        let calls = self.states[task.0].0.calls.iter().enumerate();
        calls.filter(|(_, (_, reply))| reply.is_none()).map(|(position, it)| (position, it.0))
    }

    pub(crate) fn reply(
        &mut self,
        groups: &mut Groups,
        task: Task,
        (position, reply): (usize, usize),
    ) -> Progress {
        if let Some(known) = self.progress.get(&(task, position, reply)) {
            return known.clone();
        }
        let (mut state, mut order) = self.states[task.0].clone();
        state.calls[position].1 = Some(reply);
        order.push(position);
        let progress = self.run(groups, state, order);
        self.progress.insert((task, position, reply), progress.clone());
        progress
    }

    /// Runs a program from its start, with the replies in this order.
    fn run(&mut self, groups: &mut Groups, mut state: State, order: Vec<usize>) -> Progress {
        let (program, map) = &*self.starts.get(state.start);
        let (router, outcome) = (Router::new(map.clone(), program.retries_max()), Cell::new(None));
        let mut future = pin!(program.run(&router, |it| outcome.set(Some(Arc::new(it)))));
        let mut poll = || future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        let mut has_ended = poll();
        for &position in &order {
            let reply = groups.replies.get(state.calls[position].1.unwrap());
            router.replies.borrow_mut().insert(position, reply);
            // Keep only an outcome that follows the last reply. Earlier ones were reported before.
            outcome.set(None);
            has_ended = poll();
        }
        let outcome = outcome.take();
        if has_ended {
            return Progress { next: None, outcome };
        }
        for (group, request) in router.sent.take().into_iter().skip(state.calls.len()) {
            state.calls.push((Call { group, request: groups.requests.number(request) }, None));
        }
        state.map = router.map.take();
        let next = *self.numbers.entry(state).or_insert_with_key(|state| {
            self.states.push((state.clone(), order));
            Task(self.states.len() - 1)
        });
        Progress { next: Some(next), outcome }
    }
}
