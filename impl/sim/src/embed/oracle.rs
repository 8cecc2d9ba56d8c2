//! The oracle keeps a reference copy of the state machine, and compares each member's copy with it.
//!
//! The log carries a command's number in place of its bytes. A *position* is a count of applied commands.

use crate::violation::Violation;
use ringleader_replica::embed::BYTES_MAX;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A common interface to state machines in memory and on disk. Its methods panic if the machine
/// returns an error.
pub(super) trait Answering {
    fn apply(&mut self, index: u64, command: &[u8]) -> Vec<u8>;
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

/// The answers of the reference at one position.
struct Step {
    /// The number of the command that led to this position, and that command's answer.
    applied: Option<(usize, Vec<u8>)>,
    /// The answer to each query.
    answers: Vec<Vec<u8>>,
    digest: Option<u64>,
}

pub(super) struct Oracle<M> {
    pub(super) commands: Vec<Vec<u8>>,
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

    /// Applies the command `number` to the reference and its twin, and records the answers. If
    /// `number` is `None`, records the answers of the initial state.
    fn advance(&mut self, index: u64, number: Option<usize>) {
        let applied = number.map(|it| (it, self.reference.apply(index, &self.commands[it])));
        let answers: Vec<_> = self.queries.iter().map(|it| self.reference.query(it)).collect();
        let inputs = self.queries.iter().chain(number.map(|it| &self.commands[it]));
        let outputs = answers.iter().chain(applied.iter().map(|it| &it.1));
        if let Some(length) = inputs.chain(outputs).map(Vec::len).find(|&it| it > BYTES_MAX) {
            self.fail("FAILURE", format!("{length} bytes exceed the limit of {BYTES_MAX}"));
        }
        self.steps.push(Step { applied, answers, digest: self.reference.digest() });
        let answer = number.map(|it| (it, self.twin.apply(index, &self.commands[it])));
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
            if found.digest.zip(expected.digest).is_some_and(|(found, expected)| found != expected)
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
    fn before_apply(&mut self, position: usize, index: u64, number: usize) {
        if position == self.steps.len() {
            if self.positions[number].replace(position).is_some() {
                self.fail("ONCE", format!("command {number} is applied twice"));
            }
            self.indexes.insert(index, position);
            self.advance(index, Some(number));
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

    fn check(&self, applied: Option<(usize, Vec<u8>)>) {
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
            oracle.advance(0, None);
        }
    }

    /// Notes that this copy is about to apply a command. Returns the command's number, and the position after it.
    pub(super) fn before_apply(&self, index: u64, command: &[u8]) -> (usize, usize) {
        self.begin();
        let (number, position) = (decode(command), self.position.fetch_add(1, Relaxed) + 1);
        self.oracle.lock().before_apply(position, index, number);
        (number, position)
    }

    pub(super) fn observe_apply(&mut self, index: u64, command: &[u8]) -> Vec<u8> {
        let (number, position) = self.before_apply(index, command);
        let answer = self.machine.apply(index, &self.oracle.lock().commands[number]);
        self.check(Some((number, answer)));
        encode(position, 0)
    }

    /// Checks the numbers and answers of the commands that the machine has just applied as one batch.
    pub(super) fn observe_batch(&self, applied: Vec<(usize, Vec<u8>)>) {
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
