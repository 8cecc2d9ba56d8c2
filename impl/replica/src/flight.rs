//! The flight recorder, which keeps a Raft machine's most recent inputs and its state before those
//! inputs.
//!
//! The recording has two halves. Each half starts with a copy of the machine and holds the inputs
//! that followed. When the newer half is full, the older half is dropped. Recording stops when an
//! invariant is violated, so the inputs that led to the violation are kept.
//!
//! Replaying the inputs through `step` must produce the same effects and the same state. This shows
//! that the server runs the same machine that the model checker explores. The replay runs at the
//! end of every simulator run, and whenever a node with [`Replay::Checked`] stops.
//!
//! Another process can replay a `Flight::recording` with [`retell`].

use ringleader_core::group::{Entry, Message, Payload, Request};
use ringleader_core::ids::Tick;
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use ringleader_wire::Command;
use ringleader_wire::recording::{Recording, Replicated, Stretch};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The maximum number of inputs in one half. With small messages, both halves together take about 2
/// MB.
const INPUTS_MAX: usize = 4_096;

/// The maximum total size of the commands in one half, in bytes.
const BYTES_MAX: usize = 1 << 20;

/// A process-wide divisor for `INPUTS_MAX` and `BYTES_MAX`.
static DIVISOR: AtomicUsize = AtomicUsize::new(1);

/// Shortens all recordings of this process to a few dozen inputs, for a process that runs many nodes.
pub fn keep_recordings_short() {
    DIVISOR.store(128, Relaxed);
}

/// Whether a replica checks its own recording. Builds with debug assertions do by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replay {
    /// Only inputs are recorded. A replay runs only on request, and compares only states.
    OnRequest,
    /// Effects are hashed and compared too, and a node replays the recording when it stops.
    Checked,
}

impl Default for Replay {
    fn default() -> Self {
        if cfg!(debug_assertions) { Self::Checked } else { Self::OnRequest }
    }
}

/// A machine's most recent inputs.
pub struct Flight {
    replay: Replay,
    older: Option<Half>,
    newer: Half,
}

struct Half {
    stretch: Stretch,
    /// The total size of the commands in `stretch`, in bytes.
    bytes: usize,
    /// A digest of all effects. It is computed only with [`Replay::Checked`], because hashing reads
    /// every command one more time.
    effects: u64,
}

/// A replay diverged from the recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {what} differ after replaying {inputs} inputs")]
pub struct Deviation {
    /// The number of inputs that had been replayed when the divergence was detected.
    pub inputs: usize,
    /// The part that differs: "effects" or "states".
    pub what: &'static str,
}

impl Half {
    /// Creates an empty half with capacity for `room` inputs, which is the number that the previous
    /// half held.
    fn new(start: Replicated, room: usize) -> Self {
        let inputs = Vec::with_capacity(room);
        Self { stretch: Stretch { start, inputs }, bytes: 0, effects: 0 }
    }
}

impl Flight {
    pub(crate) fn new(start: Replicated, replay: Replay) -> Self {
        Self { replay, older: None, newer: Half::new(start, 0) }
    }

    /// Records an input before the machine gets it.
    pub(crate) fn before(&mut self, machine: &Replicated, now: Tick, input: &Input<Replicated>) {
        let (inputs, divisor) = (self.newer.stretch.inputs.len(), DIVISOR.load(Relaxed));
        if inputs * divisor >= INPUTS_MAX || self.newer.bytes * divisor >= BYTES_MAX {
            let next = Half::new(machine.clone(), inputs);
            self.older = Some(std::mem::replace(&mut self.newer, next));
        }
        self.newer.bytes += bytes_of(input);
        self.newer.stretch.inputs.push((now, input.clone()));
    }

    /// Records the effects of the input that was last passed to `before`.
    pub(crate) fn after(&mut self, effects: &[Effect<Replicated>]) {
        if self.replay == Replay::Checked {
            self.newer.effects = digest(self.newer.effects, effects);
        }
    }

    /// Replays the recording and returns the number of inputs. `end` is the machine as it is now.
    ///
    /// # Errors
    /// When the effects, or the state at the end of a half, differ.
    pub(crate) fn replay(&self, end: &Replicated) -> Result<usize, Deviation> {
        let mut inputs = 0;
        let ends = self.older.as_ref().map(|older| (older, &self.newer.stretch.start));
        for (half, end) in ends.into_iter().chain([(&self.newer, end)]) {
            let mut seen = 0;
            let machine = replay_stretch(&half.stretch, &mut |_, _, effects| {
                if self.replay == Replay::Checked {
                    seen = digest(seen, effects);
                }
            });
            inputs += half.stretch.inputs.len();
            if seen != half.effects {
                return Err(Deviation { inputs, what: "effects" });
            }
            if machine != *end {
                return Err(Deviation { inputs, what: "states" });
            }
        }
        Ok(inputs)
    }

    /// Returns the recording in a form that another process can replay. `end` is the machine's
    /// current state, or `None` if an invariant was violated.
    #[must_use]
    pub(crate) fn recording(&self, end: Option<&Replicated>) -> Recording {
        let halves = self.older.iter().chain([&self.newer]);
        Recording {
            stretches: halves.map(|half| half.stretch.clone()).collect(),
            end: end.cloned(),
        }
    }
}

/// Receives each replayed input and its effects.
pub type Listener<'l> = dyn FnMut(Tick, &Input<Replicated>, &[Effect<Replicated>]) + 'l;

/// Replays a recording and returns the number of inputs.
///
/// # Errors
/// When the state at the end of a stretch differs.
///
/// # Panics
/// Possibly on a forged recording, because the machine may assume that its inputs obey the driver
/// contract.
pub fn retell(recording: &Recording, listener: &mut Listener<'_>) -> Result<usize, Deviation> {
    let mut inputs = 0;
    let later = recording.stretches.iter().skip(1).map(|stretch| Some(&stretch.start));
    for (stretch, end) in recording.stretches.iter().zip(later.chain([recording.end.as_ref()])) {
        let machine = replay_stretch(stretch, listener);
        inputs += stretch.inputs.len();
        if end.is_some_and(|end| machine != *end) {
            return Err(Deviation { inputs, what: "states" });
        }
    }
    Ok(inputs)
}

/// Replays one stretch of a recording, and returns the machine after the last input.
fn replay_stretch(stretch: &Stretch, listener: &mut Listener<'_>) -> Replicated {
    let mut machine = stretch.start.clone();
    let mut effects = Effects::new();
    for (now, input) in &stretch.inputs {
        machine.step(*now, input.clone(), &mut effects);
        listener(*now, input, effects.as_slice());
        effects.drain().for_each(drop);
    }
    machine
}

fn digest(before: u64, effects: &[Effect<Replicated>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (before, effects).hash(&mut hasher);
    hasher.finish()
}

/// Returns the total size of the commands that an input carries.
fn bytes_of(input: &Input<Replicated>) -> usize {
    let commands = |commands: &[Command]| commands.iter().map(|it| it.as_bytes().len()).sum();
    let entries = |entries: &[Entry<Command>]| {
        let length = |entry: &Entry<Command>| {
            if let Payload::Command(it) = &entry.payload { it.as_bytes().len() } else { 0 }
        };
        entries.iter().map(length).sum()
    };
    if let Input::Receive { message, .. } = input {
        if let Message::Append { entries: all, .. } | Message::Pulled { entries: all, .. } = message
        {
            return entries(all);
        }
        return if let Message::SnapshotPart { content, .. } = message {
            commands(content)
        } else {
            0
        };
    }
    match input {
        Input::Request { request: Request::Write(command), .. } => command.as_bytes().len(),
        Input::Request { request: Request::WriteAll(all), .. } => commands(all),
        Input::Request { .. }
        | Input::Receive { .. }
        | Input::Timer(_)
        | Input::Persisted(_)
        | Input::Told(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_core::group::{AnnounceCommit, AtElection, Config, Group, Timer, Timing, Trim};
    use ringleader_core::ids::{IoNumber, ReplicaId, RequestId};
    use ringleader_core::machine::Recovered;
    use ringleader_core::quorum::ReplicaSet;
    use ringleader_wire::recording;

    fn config() -> Config {
        Config {
            id: ReplicaId(0),
            voters: ReplicaSet::first(1),
            log_replicas: ReplicaSet::default(),
            election_timeout: Tick(100),
            heartbeat_interval: Tick(10),
            append_entries_max: 64,
            inflight_entries_max: 1 << 20,
            at_election: AtElection::AppendNoOp,
            announce_commit: AnnounceCommit::AtOnce,
            timing: Timing::default(),
            trim: Trim::Never,
        }
    }

    /// Records a single-replica group that elects itself and accepts `writes` writes.
    fn flown(writes: u64) -> (Flight, Replicated) {
        let mut effects = Effects::new();
        let mut group = Group::recover(&config(), Recovered::default(), Tick(0), &mut effects);
        let mut flight = Flight::new(group.clone(), Replay::Checked);
        let mut now = Tick(0);
        let mut tell = |input| {
            now.0 += 1;
            flight.before(&group, now, &input);
            effects.drain().for_each(drop);
            group.step(now, input, &mut effects);
            flight.after(effects.as_slice());
            let io = |effect: &Effect<Replicated>| {
                if let Effect::Write { io, .. } = effect { Some(*io) } else { None }
            };
            effects.as_slice().iter().filter_map(io).next_back()
        };
        let hard_state = tell(Input::Timer(Timer::Election)).unwrap();
        let mut io: IoNumber = tell(Input::Persisted(hard_state)).unwrap();
        for number in 0..writes {
            tell(Input::Persisted(io));
            let request = Request::Write(Command::new(number.to_le_bytes().to_vec()));
            io = tell(Input::Request { id: RequestId(number), request }).unwrap();
        }
        (flight, group)
    }

    #[test]
    fn what_was_recorded_leads_to_the_same_again() {
        let (flight, group) = flown(100);
        assert_eq!(flight.replay(&group), Ok(202));
        // The oldest inputs have been dropped, so the recording starts in the middle of the run.
        let (flight, group) = flown(5_000);
        assert_eq!(flight.replay(&group), Ok(4_096 + 10_002 - 2 * 4_096));
    }

    #[test]
    fn another_process_is_told_the_same() {
        let (flight, group) = flown(5_000);
        let file = recording::encode(&flight.recording(Some(&group))).unwrap();
        let recording = recording::decode(&file).unwrap();
        let mut writes = 0;
        let told = retell(&recording, &mut |_, _, effects| {
            writes += effects.iter().filter(|it| matches!(it, Effect::Write { .. })).count();
        });
        assert_eq!(told, flight.replay(&group));
        assert!(writes > 900, "{writes}");
        let (_, other) = flown(4_999);
        let other = flight.recording(Some(&other));
        assert_eq!(retell(&other, &mut |_, _, _| ()).unwrap_err().what, "states");
        // The recording of a halted machine has no final state.
        assert_eq!(retell(&flight.recording(None), &mut |_, _, _| ()), told);
    }

    #[test]
    fn a_changed_file_is_refused_and_to_read_a_forged_one_does_not_panic() {
        let (flight, group) = flown(3);
        let file = recording::encode(&flight.recording(Some(&group))).unwrap();
        let content = file.iter().position(|&byte| byte == b'\n').unwrap() + 5;
        for at in content..file.len() {
            for change in [1, 2, 0x80, 0xff] {
                let mut file = file.clone();
                file[at] ^= change;
                assert!(recording::decode(&file).is_err(), "byte {at} is not under the checksum");
                let checksum = crc32c::crc32c(&file[content..]).to_le_bytes();
                file[content - 4..content].copy_from_slice(&checksum);
                let _ = recording::decode(&file);
            }
        }
    }

    #[test]
    fn another_input_or_another_state_is_noticed() {
        let (mut flight, group) = flown(10);
        let (_, other) = flown(11);
        assert_eq!(flight.replay(&other).unwrap_err().what, "states");
        let (now, _) = flight.newer.stretch.inputs[7];
        let request = Request::Write(Command::new(b"another".to_vec()));
        flight.newer.stretch.inputs[7] = (now, Input::Request { id: RequestId(2), request });
        assert!(flight.replay(&group).is_err());
    }
}
