//! The effect interpreter of any [`Machine`], without I/O: inputs in, [`Output`]s out.
//!
//! It implements the rules of [`ringleader_core::machine`] that are the same in every driver: it
//! holds sends and answers back until their write is durable, keeps the timers and draws their
//! jitter, recovers by folding the log, and is silent after a halt. A machine that breaks its own
//! side of the contract is halted, with one of the constants of this module as the invariant.
//!
//! Not supported: log trimming, checkpoints and wiped disks. Why the group has [`crate::Replica`]
//! instead: `docs/internals/decisions/raft.md`.

use crate::action::LogRecord;
use crate::barrier::Barrier;
use crate::timers::Timers;
use ringleader_core::ids::{IoNumber, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_storage::wal;
use ringleader_wire::machine::{decode_write, encode_message, encode_write};
use ringleader_wire::{Command, DecodeError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::VecDeque;

/// Broken by a write whose number is not one more than that of the write before.
pub const WRITES_IN_ORDER: &str = "writes are numbered from 1 without gaps";

/// Broken by an effect that might wait for ever.
pub const AFTER_IS_ISSUED: &str = "an effect waits only for a write that was issued";

/// Broken by a value beyond [`ringleader_wire::limits::MACHINE_VALUE_LENGTH_MAX`].
pub const VALUES_FIT: &str = "messages and writes have an encoded form within the limit";

/// Writes of one machine that may be on their way to the disk.
pub const WRITES_PENDING_MAX: usize = 1 << 16;

/// Broken by more than [`WRITES_PENDING_MAX`] writes that are not durable yet.
pub const WRITES_FIT: &str = "at most 65,536 writes wait for the disk";

/// A machine whose messages and writes can be encoded and whose timers can be told apart. Every such
/// machine has this trait.
///
/// Messages come from outside. A recursive type of them must bound its depth in its `Deserialize`:
/// a derived one lets a peer exhaust the stack.
pub trait Runnable:
    Machine<Message: Serialize + DeserializeOwned, Write: Serialize + DeserializeOwned, Timer: Ord>
{
}

impl<M: Machine> Runnable for M
where
    M::Message: Serialize + DeserializeOwned,
    M::Write: Serialize + DeserializeOwned,
    M::Timer: Ord,
{
}

/// What a driver is to do now.
pub enum Output<M: Machine> {
    /// Append this to the log, after the records before it; report by [`Input::Persisted`].
    Write(LogRecord),
    /// Hand this to the network.
    Send {
        /// The receiver, which may be the sender.
        to: ReplicaId,
        /// For [`ringleader_wire::machine::decode_message`].
        message: Command,
    },
    /// End a request.
    Answer {
        /// Which request.
        id: RequestId,
        /// How it ended.
        answer: M::Answer,
    },
    /// Pass this to the host; what comes back is an [`Input::Told`].
    Ask(M::Ask),
}

/// Why a machine cannot be recovered from a log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FoldError {
    /// The log cannot be read.
    #[error("write-ahead log: {0}")]
    Read(#[from] wal::ReadError),
    /// A record is not a write of this machine.
    #[error("write-ahead log: not a write of this machine: {0}")]
    Foreign(#[from] DecodeError),
    /// The first writes are gone.
    #[error("write-ahead log: it was trimmed, and this machine needs all of it")]
    Trimmed,
}

/// One incarnation of a machine, with all that it waits for.
pub struct Interpreter<M: Machine> {
    machine: M,
    /// Empty between steps; kept for its allocation.
    effects: Effects<M>,
    /// The number of the last write.
    issued: IoNumber,
    held: Barrier<Output<M>>,
    timers: Timers<M::Timer>,
    /// What the driver has not taken yet. It takes all after each step.
    outputs: VecDeque<Output<M>>,
    halted: Option<&'static str>,
}

impl<M: Runnable> Interpreter<M> {
    /// Starts a machine from the fold of its log. The seed is that of the jitter. There may be
    /// outputs at once.
    ///
    /// # Errors
    /// When the log cannot be read, is not whole, or holds something else than this machine's writes.
    pub fn recover(
        config: &M::Config,
        log: &wal::Recovered,
        seed: u64,
        now: Tick,
    ) -> Result<Self, FoldError> {
        if log.trimmed {
            return Err(FoldError::Trimmed);
        }
        let mut disk = Recovered::<M::Durable>::default();
        for record in log.records() {
            M::fold(&mut disk.durable, &decode_write(&record?.payload)?);
        }
        let mut effects = Effects::new();
        let mut interpreter = Self {
            machine: M::recover(config, disk, now, &mut effects),
            effects,
            issued: IoNumber::NONE,
            held: Barrier::new(),
            timers: Timers::new(seed),
            outputs: VecDeque::new(),
            halted: None,
        };
        interpreter.interpret_all(now);
        Ok(interpreter)
    }

    /// Gives the machine one input, unless it has halted.
    pub fn step(&mut self, now: Tick, input: Input<M>) {
        if self.halted.is_some() {
            return;
        }
        if let Input::Persisted(io) = input {
            self.held.advance(io);
            while let Some(released) = self.held.take_released() {
                self.outputs.extend(released);
            }
        }
        self.machine.step(now, input, &mut self.effects);
        self.interpret_all(now);
    }

    /// Takes the next thing to do.
    pub fn take_output(&mut self) -> Option<Output<M>> {
        self.outputs.pop_front()
    }

    /// When the next timer is due.
    pub fn next_timer(&self) -> Option<Tick> {
        self.timers.next()
    }

    /// Takes a timer that is due. The driver's next step is its [`Input::Timer`].
    pub fn take_due(&mut self, now: Tick) -> Option<M::Timer> {
        self.timers.take_earliest(now)
    }

    /// The machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// How many sends and answers wait for the disk. A driver bounds them by taking no input.
    pub fn held_count(&self) -> usize {
        self.held.count()
    }

    /// The broken invariant, once the machine has halted.
    pub fn halted(&self) -> Option<&'static str> {
        self.halted
    }

    fn interpret_all(&mut self, now: Tick) {
        let mut effects = std::mem::take(&mut self.effects);
        self.halted = effects.drain().try_for_each(|effect| self.interpret(now, effect)).err();
        self.effects = effects;
        if self.halted.is_some() {
            self.held.clear();
            self.timers.disarm_all();
        }
    }

    fn interpret(&mut self, now: Tick, effect: Effect<M>) -> Result<(), &'static str> {
        match effect {
            Effect::Write { io, write } => {
                if io.0 != self.issued.0 + 1 {
                    return Err(WRITES_IN_ORDER);
                }
                if io.0.saturating_sub(self.held.durable().0) > WRITES_PENDING_MAX as u64 {
                    return Err(WRITES_FIT);
                }
                self.issued = io;
                let bytes = encode_write(&write).map_err(|_| VALUES_FIT)?;
                self.outputs.push_back(Output::Write(LogRecord { io, bytes }));
            }
            Effect::Send { to, message, after } => {
                let message = encode_message(&message).map_err(|_| VALUES_FIT)?;
                self.when_durable(after, Output::Send { to, message })?;
            }
            Effect::Answer { id, answer, after } => {
                self.when_durable(after, Output::Answer { id, answer })?;
            }
            Effect::Arm { timer, delay, jitter } => self.timers.arm(timer, delay, jitter, now),
            Effect::Disarm { timer } => self.timers.disarm(timer),
            Effect::Ask(ask) => self.outputs.push_back(Output::Ask(ask)),
            Effect::Halt { invariant } => return Err(invariant),
        }
        Ok(())
    }

    fn when_durable(&mut self, after: IoNumber, output: Output<M>) -> Result<(), &'static str> {
        if after > self.issued {
            return Err(AFTER_IS_ISSUED);
        }
        self.outputs.extend(self.held.pass(after, output));
        Ok(())
    }
}
