//! The oracle keeps a reference copy of the state machine, and compares each member's copy with it.
//!
//! The log carries a command's number in place of its bytes. A *position* is a count of applied commands.

use crate::violation::Violation;
use ringleader_replica::embed::{BYTES_MAX, Context, Halt};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

/// A common interface to state machines in memory and on disk. Its methods panic if the machine
/// returns an error.
pub(super) trait Answering {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Vec<u8>;
    fn query(&self, query: &[u8]) -> Vec<u8>;
    fn digest(&self) -> Option<u64>;
}

/// A handle to the oracle, shared by the world and all members. A run has only one thread, but the
/// handle uses a mutex because a machine on disk must be `Send`.
pub(super) struct SharedOracle<M>(Arc<Mutex<Oracle<M>>>);

impl<M> SharedOracle<M> {
    pub(super) fn new(oracle: Oracle<M>) -> Self {
        Self(Arc::new(Mutex::new(oracle)))
    }

    /// Locks the oracle, and ignores poisoning. A panic in the application's machine is reported as
    /// a failure, so the oracle is still needed afterwards.
    pub(super) fn lock(&self) -> MutexGuard<'_, Oracle<M>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<M> Clone for SharedOracle<M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

/// A command's number, its answer, and a description of its events and timers.
pub(super) struct Applied(usize, Vec<u8>, String);

impl Applied {
    pub(super) fn new(number: usize, answer: Vec<u8>, cx: &Context) -> Self {
        let events = cx.events().iter().map(|it| format!("the event {}", it.escape_ascii()));
        let timers =
            cx.timers().iter().map(|(at, it)| format!("the timer {} at {at:?}", it.escape_ascii()));
        Self(number, answer, events.chain(timers).collect::<Vec<_>>().join(", "))
    }
}

/// Returns a context like `cx`, without its events and timers.
pub(super) fn fresh(cx: &Context) -> Context {
    Context::new(cx.index(), cx.now(), cx.version())
}

/// Applies the command with this number in a context of its own, and also returns that context.
fn apply(
    machine: &mut impl Answering,
    cx: &Context,
    number: usize,
    command: &[u8],
) -> (Applied, Context) {
    let mut cx = fresh(cx);
    let answer = machine.apply(&mut cx, command);
    (Applied::new(number, answer, &cx), cx)
}

/// The answers of the reference at one position.
struct Step {
    /// The command that led to this position.
    applied: Option<Applied>,
    /// The answer to each query.
    answers: Vec<Vec<u8>>,
    digest: Option<u64>,
}

pub(super) struct Oracle<M> {
    /// The commands that the clients send, followed by those of the timers that were set so far.
    pub(super) commands: Vec<Vec<u8>>,
    /// The number of commands that the clients send.
    pub(super) sent: usize,
    /// The time and the command's number of each timer, by the position at which it was set.
    timers: BTreeMap<usize, Vec<(SystemTime, usize)>>,
    pub(super) queries: Vec<Vec<u8>>,
    reference: M,
    /// A second copy that is never restored. As long as it agrees with the reference, the machine
    /// appears to be deterministic.
    twin: M,
    /// The answers of the reference, indexed by position.
    steps: Vec<Step>,
    /// The position after each command, once it is applied.
    pub(super) positions: Vec<Option<usize>>,
    /// The position after each log index that holds a command.
    pub(super) indexes: BTreeMap<u64, usize>,
    /// The number of snapshots restored since the world last collected this count. `reopens`
    /// likewise counts states that were found on disk.
    pub(super) restores: u64,
    pub(super) reopens: u64,
    /// The first violation.
    pub(super) violation: Option<Violation>,
}

fn show(bytes: &[u8]) -> String {
    format!("\"{:.200}\"", bytes.escape_ascii().to_string())
}

impl<M: Answering> Oracle<M> {
    pub(super) fn new(
        [reference, twin]: [M; 2],
        (commands, queries): (Vec<Vec<u8>>, Vec<Vec<u8>>),
    ) -> Self {
        let (positions, steps) = (vec![None; commands.len()], Vec::new());
        let indexes = [(0, 0)].into();
        Self {
            sent: commands.len(),
            timers: BTreeMap::new(),
            commands,
            queries,
            reference,
            twin,
            steps,
            positions,
            indexes,
            restores: 0,
            reopens: 0,
            violation: None,
        }
    }

    /// Returns the position of the reference.
    pub(super) fn position(&self) -> usize {
        self.steps.len().saturating_sub(1)
    }

    fn fail(&mut self, check: &str, detail: String) {
        self.violation.get_or_insert(Violation::new(check, detail));
    }

    /// Applies a command, given by its number, to the reference and its twin, and records the
    /// answers. Without a command, records the answers of the initial state.
    fn advance(&mut self, command: Option<(&Context, usize)>) {
        let number = command.map(|it| it.1);
        let (applied, cx) =
            command.map(|(cx, it)| apply(&mut self.reference, cx, it, &self.commands[it])).unzip();
        for (time, command) in cx.iter().flat_map(Context::timers) {
            self.timers.entry(self.steps.len()).or_default().push((*time, self.commands.len()));
            self.commands.push(command.clone());
            self.positions.push(None);
        }
        let answers: Vec<_> = self.queries.iter().map(|it| self.reference.query(it)).collect();
        let inputs = self.queries.iter().chain(number.map(|it| &self.commands[it]));
        let outputs = answers.iter().chain(applied.iter().map(|it| &it.1));
        if let Some(length) = inputs.chain(outputs).map(Vec::len).find(|&it| it > BYTES_MAX) {
            self.fail("FAILURE", format!("{length} bytes exceed the limit of {BYTES_MAX}"));
        }
        self.steps.push(Step { applied, answers, digest: self.reference.digest() });
        let answer = command.map(|(cx, it)| apply(&mut self.twin, cx, it, &self.commands[it]).0);
        let answers = self.queries.iter().map(|it| self.twin.query(it)).collect();
        self.compare(
            self.position(),
            &Step { applied: answer, answers, digest: self.twin.digest() },
            false,
        );
    }

    /// Compares a copy's answers at `position` with the answers of the reference.
    fn compare(&mut self, position: usize, found: &Step, was_restored: bool) {
        let expected = &self.steps[position];
        let applied = found.applied.iter().zip(&expected.applied);
        let applied = applied.map(|(found, it)| ("command", &self.commands[it.0], &found.1, &it.1));
        let queries = self.queries.iter().zip(&found.answers).zip(&expected.answers);
        let mut all =
            applied.chain(queries.map(|((query, found), it)| ("query", query, found, it)));
        let (check, copy) =
            if was_restored { ("SNAPSHOT", "a restored copy") } else { ("AGREEMENT", "one copy") };
        let Some((kind, input, found, expected)) = all.find(|it| it.2 != it.3) else {
            if let Some((Applied(_, _, found), Applied(_, _, expected))) = found
                .applied
                .as_ref()
                .zip(expected.applied.as_ref())
                .filter(|(found, it)| found.2 != it.2)
            {
                let detail = format!(
                    "after {position} commands, {copy} has [{found:.400}], and another [{expected:.400}]"
                );
                self.fail(check, detail);
            } else if found
                .digest
                .zip(expected.digest)
                .is_some_and(|(found, expected)| found != expected)
            {
                let detail =
                    format!("after {position} commands, {copy} has another digest than the others");
                self.fail(check, detail);
            }
            return;
        };
        let (input, found, expected) = (show(input), show(found), show(expected));
        let detail = format!(
            "after {position} commands, {copy} answers the {kind} {input} with {found}, and another \
             with {expected}"
        );
        self.fail(check, detail);
    }

    /// Checks a command that a member is about to apply, and that will bring the member to
    /// `position`. Advances the reference if no member has reached that position yet.
    fn before_apply(&mut self, position: usize, cx: &Context, number: usize) {
        let index = cx.index();
        if position == self.steps.len() {
            if self.positions[number].replace(position).is_some() {
                self.fail("ONCE", format!("command {number} is applied twice"));
            }
            self.indexes.insert(index, position);
            self.advance(Some((cx, number)));
        } else if self.positions[number] != Some(position)
            || self.indexes.get(&index) != Some(&position)
        {
            self.fail(
                "AGREEMENT",
                format!("members apply different commands as number {position}"),
            );
        }
    }
}

/// A wrapper around a member's copy of the machine. It checks each of the machine's answers against
/// the oracle, and returns its position to the client in place of the answer.
pub(super) struct Observed<M> {
    pub(super) machine: M,
    /// The number of commands that this copy has applied. The counter is shared with the world.
    position: Arc<AtomicUsize>,
    was_restored: bool,
    pub(super) oracle: SharedOracle<M>,
}

/// Encodes a number, padded to `length` so that the log grows as it would with the real command.
pub(super) fn encode(number: usize, length: usize) -> Vec<u8> {
    let mut bytes = number.to_le_bytes().to_vec();
    bytes.resize(length.clamp(bytes.len(), 256), 0);
    bytes
}

pub(super) fn decode(bytes: &[u8]) -> usize {
    usize::from_le_bytes(*bytes.first_chunk().expect("the simulator has encoded it"))
}

impl<M: Answering> Observed<M> {
    pub(super) fn new(machine: M, oracle: &SharedOracle<M>, position: &Arc<AtomicUsize>) -> Self {
        position.store(0, Relaxed);
        Self {
            machine,
            position: Arc::clone(position),
            was_restored: false,
            oracle: oracle.clone(),
        }
    }

    pub(super) fn position(&self) -> usize {
        self.position.load(Relaxed)
    }

    pub(super) fn set_position(&self, position: usize) {
        self.position.store(position, Relaxed);
    }

    fn check(&self, applied: Option<Applied>) {
        let mut oracle = self.oracle.lock();
        let answers = oracle.queries.iter().map(|it| self.machine.query(it)).collect();
        oracle.compare(
            self.position(),
            &Step { applied, answers, digest: self.machine.digest() },
            self.was_restored,
        );
    }

    /// Records the initial answers of the reference, on the first call only. This is done here and
    /// not in the constructor, so that the adapter catches any panic of the machine.
    fn begin(&self) {
        let mut oracle = self.oracle.lock();
        if oracle.steps.is_empty() {
            oracle.advance(None);
        }
    }

    /// Notes that this copy is about to apply a command. Returns the command's number, and the position after it.
    pub(super) fn before_apply(&self, cx: &Context, command: &[u8]) -> (usize, usize) {
        self.begin();
        let (number, position) = (decode(command), self.position.fetch_add(1, Relaxed) + 1);
        self.oracle.lock().before_apply(position, cx, number);
        (number, position)
    }

    /// Applies a command, and sets its timers with the numbers of their commands.
    pub(super) fn observe_apply(
        &mut self,
        cx: &mut Context,
        command: &[u8],
    ) -> Result<Vec<u8>, Halt> {
        let (number, position) = self.before_apply(cx, command);
        let (applied, _) =
            apply(&mut self.machine, cx, number, &self.oracle.lock().commands[number]);
        self.check(Some(applied));
        for &(time, number) in self.oracle.lock().timers.get(&position).into_iter().flatten() {
            cx.wake_at(time, encode(number, 0))?;
        }
        Ok(encode(position, 0))
    }

    /// Checks the numbers and answers of the commands that the machine has just applied as one batch.
    pub(super) fn observe_batch(&self, applied: Vec<Applied>) {
        for (position, applied) in (self.position() + 1 - applied.len()..).zip(applied) {
            let step = Step { applied: Some(applied), answers: Vec::new(), digest: None };
            self.oracle.lock().compare(position, &step, self.was_restored);
        }
        self.check(None);
    }

    pub(super) fn observe_query(&self) -> Vec<u8> {
        self.begin();
        self.check(None);
        encode(self.position(), 0)
    }

    /// Checks the machine after it has loaded the state at `position` from a snapshot or from its
    /// disk.
    pub(super) fn observe_restore(&mut self, position: usize) {
        self.set_position(position);
        self.was_restored = true;
        self.observe_query();
    }
}
