//! One call of the machine for a log entry. It is prepared on the driver's thread, and runs on another.

use crate::embed::application::{Application, apply_batch};
use crate::embed::context::{Context, time_of};
use crate::embed::encoding::{ANSWERS_BYTES_MAX, Items, Response};
use crate::embed::keeper::Errand;
use crate::embed::summary::Form;
use crate::state::StateError;
use ringleader_wire::Command;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// The work that an entry still needs from the machine.
#[derive(Clone, Default)]
pub(in crate::embed) struct Run {
    /// Bytes that end with the commands, as `Items`. The last `left` of them are not applied yet.
    pub(super) commands: Command,
    pub(super) left: usize,
    /// The index of the next command.
    pub(super) index: u64,
    pub(super) time: u64,
    pub(super) version: u64,
    pub(super) has_timers: bool,
    /// The versions through which the state must migrate before the first command.
    pub(super) migration: Option<RangeInclusive<u64>>,
    pub(super) wants_digest: bool,
    /// The most commands that this call may apply.
    pub(in crate::embed) count: usize,
    /// No answers yet, in the state in which the entry's earlier answers have left off.
    pub(super) answers: Answers,
}

/// The answers to consecutive commands of an entry.
#[derive(Clone, Default)]
pub(super) struct Answers {
    /// The responses, encoded as `Items`.
    pub(super) responses: Vec<u8>,
    /// The length of the entry's responses before these.
    earlier_bytes: usize,
    /// Whether a response has not fit, after which all further ones are left out.
    is_cut: bool,
    /// The answers themselves. `None` if the batch came from another member, or if one is lost.
    pub(super) own: Option<Vec<Vec<u8>>>,
}

impl Answers {
    /// Records the answer to the next command. `answer` is `None` if the machine already held the
    /// command, which was therefore not run.
    pub(super) fn push(&mut self, answer: Option<Vec<u8>>) {
        let before = self.earlier_bytes + self.responses.len();
        self.is_cut |=
            before > 0 && before + answer.as_ref().map_or(0, Vec::len) > ANSWERS_BYTES_MAX;
        if !self.is_cut {
            answer
                .as_deref()
                .map_or(Response::Lost, Response::of_answer)
                .push_to(&mut self.responses);
        }
        match (&mut self.own, answer) {
            (Some(own), Some(answer)) => own.push(answer),
            (own, _) => *own = None,
        }
    }

    /// Returns an empty continuation, for [`Answers::append`].
    pub(super) fn sequel(&self) -> Self {
        let own = self.own.as_ref().map(|_| Vec::new());
        Self {
            responses: Vec::new(),
            earlier_bytes: self.responses.len(),
            is_cut: self.is_cut,
            own,
        }
    }

    pub(super) fn append(&mut self, sequel: Self) {
        if self.responses.is_empty() {
            *self = sequel;
            return;
        }
        self.responses.extend(sequel.responses);
        self.is_cut = sequel.is_cut;
        self.own.iter_mut().zip(sequel.own).for_each(|(own, more)| own.extend(more));
    }
}

/// The result of a [`Run`].
#[derive(Default)]
pub(in crate::embed) struct Ran {
    /// The contexts that hold events or timers.
    pub(super) effects: Vec<Context>,
    /// The number of commands that were applied.
    pub(super) count: usize,
    pub(super) answers: Answers,
    pub(super) left: usize,
    /// The sum of the contexts' hashes of outputs.
    pub(super) outputs: u64,
    /// The digest, its form, and the time that it took.
    pub(super) digest: Option<(u64, Option<Box<Form>>, Duration)>,
}

impl Run {
    pub(in crate::embed) fn rest(&self) -> Items<'_> {
        Items(&self.commands.as_bytes()[self.commands.len() - self.left..])
    }

    pub(super) fn is_over(&self) -> bool {
        self.left == 0 && self.migration.is_none() && !self.wants_digest
    }

    pub(in crate::embed) fn errand(&self) -> Errand {
        if self.wants_digest || self.migration.is_some() { Errand::Survey } else { Errand::Call }
    }

    /// Calls the machine. It applies at least one command, and begins no other after `slice`.
    pub(in crate::embed) fn on(
        &self,
        machine: &mut (impl Application + ?Sized),
        slice: Option<Duration>,
    ) -> Result<Ran, StateError> {
        let mut ran = Ran { answers: self.answers.clone(), ..Ran::default() };
        let (mut rest, began, now) = (self.rest(), Instant::now(), time_of(self.time));
        if self.wants_digest {
            // A machine whose `digest` fails only misses this comparison.
            let (digest, form) = Form::of(|| machine.digest());
            ran.digest = digest.ok().flatten().map(|it| (it, form, began.elapsed()));
        }
        let context_at = |index| {
            let mut context = Context::new(index, now, self.version);
            context.has_timers = self.has_timers;
            context
        };
        // A migration shares the context of the command that causes it, because a watcher gets all
        // events of an index at once.
        let mut context = context_at(self.index);
        if let Some(versions) = self.migration.clone() {
            machine.migrate(&mut context, versions)?;
        }
        if self.left > 0 {
            apply_batch(machine, |apply| {
                for command in rest.by_ref().take(self.count) {
                    ran.answers.push(Some(apply(&mut context, command)?));
                    ran.count += 1;
                    let next = context_at(self.index + ran.count as u64);
                    ran.keep(std::mem::replace(&mut context, next));
                    if slice.is_some_and(|it| began.elapsed() >= it) {
                        break;
                    }
                }
                Ok(self.index + ran.count as u64 - 1)
            })?;
        }
        ran.keep(context);
        Ok(Ran { left: rest.0.len(), ..ran })
    }
}

impl Ran {
    fn keep(&mut self, context: Context) {
        self.outputs = self.outputs.wrapping_add(context.outputs);
        if !context.events.is_empty() || !context.timers.is_empty() {
            self.effects.push(context);
        }
    }
}
