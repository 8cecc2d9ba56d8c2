//! One call of the machine for a log entry. It is prepared on the driver's thread, and runs on another.

use crate::embed::application::{Application, apply_batch};
use crate::embed::context::{Context, time_of};
use crate::embed::encoding::Items;
use crate::embed::keeper::Errand;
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
    pub(super) count: usize,
}

/// The result of a [`Run`].
#[derive(Default)]
pub(in crate::embed) struct Ran {
    /// The context of the migration, if there was one.
    pub(super) migration: Option<Context>,
    /// The context and the answer of each command that was applied.
    pub(super) commands: Vec<(Context, Vec<u8>)>,
    pub(super) left: usize,
    /// The digest, and the time that it took.
    pub(super) digest: Option<(u64, Duration)>,
}

impl Run {
    pub(super) fn rest(&self) -> Items<'_> {
        Items(&self.commands.as_bytes()[self.commands.len() - self.left..])
    }

    pub(super) fn is_over(&self) -> bool {
        self.left == 0 && self.migration.is_none() && !self.wants_digest
    }

    pub(in crate::embed) fn errand(&self) -> Errand {
        if self.wants_digest || self.migration.is_some() { Errand::Survey } else { Errand::Call }
    }

    fn context(&self, index: u64) -> Context {
        let mut context = Context::new(index, time_of(self.time), self.version);
        context.has_timers = self.has_timers;
        context
    }

    /// Calls the machine. It applies at least one command, and begins no other after `slice`.
    pub(in crate::embed) fn on(
        &self,
        machine: &mut (impl Application + ?Sized),
        slice: Option<Duration>,
    ) -> Result<Ran, StateError> {
        let (mut ran, mut rest, began) = (Ran::default(), self.rest(), Instant::now());
        if self.wants_digest {
            // A machine whose `digest` fails only misses this comparison.
            ran.digest = machine.digest().ok().flatten().map(|it| (it, began.elapsed()));
        }
        if let Some(versions) = self.migration.clone() {
            machine.migrate(ran.migration.insert(self.context(self.index)), versions)?;
        }
        if self.left > 0 {
            apply_batch(machine, |apply| {
                for (index, command) in (self.index..).take(self.count).zip(rest.by_ref()) {
                    let mut context = self.context(index);
                    let answer = apply(&mut context, command)?;
                    ran.commands.push((context, answer));
                    if slice.is_some_and(|it| began.elapsed() >= it) {
                        break;
                    }
                }
                Ok(self.index + ran.commands.len() as u64 - 1)
            })?;
        }
        Ok(Ran { left: rest.0.len(), ..ran })
    }
}
