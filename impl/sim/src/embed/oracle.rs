//! The reference copy of the state machine, and the wrapper that compares each member's copy with it.
//!
//! The log carries a command's number in place of its bytes. A *position* is a count of applied commands.

use crate::oracle::Violation;
use ringleader_replica::embed::{BYTES_MAX, BoxError, StateMachine};
use std::cell::RefCell;
use std::rc::Rc;

/// What the reference has answered at one position.
struct Step {
    /// The number of the command that led here, and its answer.
    applied: Option<(usize, Vec<u8>)>,
    /// The answer to each query.
    answers: Vec<Vec<u8>>,
}

pub(super) struct Oracle<M> {
    pub(super) commands: Vec<Vec<u8>>,
    pub(super) queries: Vec<Vec<u8>>,
    reference: M,
    /// A second copy that is never restored. While it agrees, the machine appears deterministic.
    twin: M,
    /// By position.
    steps: Vec<Step>,
    /// The position after each command, once it is applied.
    pub(super) positions: Vec<Option<usize>>,
    pub(super) restores: u64,
    /// The first violation.
    pub(super) violation: Option<Violation>,
}

fn show(bytes: &[u8]) -> String {
    format!("\"{:.200}\"", bytes.escape_ascii().to_string())
}

impl<M: StateMachine> Oracle<M> {
    pub(super) fn new(
        [reference, twin]: [M; 2],
        (commands, queries): (Vec<Vec<u8>>, Vec<Vec<u8>>),
    ) -> Self {
        let (positions, steps) = (vec![None; commands.len()], Vec::new());
        Self { commands, queries, reference, twin, steps, positions, restores: 0, violation: None }
    }

    /// The position of the reference.
    pub(super) fn position(&self) -> usize {
        self.steps.len().saturating_sub(1)
    }

    fn fail(&mut self, check: &str, detail: String) {
        self.violation.get_or_insert(Violation::new(check, detail));
    }

    /// Advances the reference by a command, or records its first answers.
    fn advance(&mut self, number: Option<usize>) {
        let applied = number.map(|it| (it, self.reference.apply(&self.commands[it])));
        let answers: Vec<_> = self.queries.iter().map(|it| self.reference.query(it)).collect();
        let inputs = self.queries.iter().chain(number.map(|it| &self.commands[it]));
        let outputs = answers.iter().chain(applied.iter().map(|it| &it.1));
        if let Some(length) = inputs.chain(outputs).map(Vec::len).find(|&it| it > BYTES_MAX) {
            self.fail("FAILURE", format!("{length} bytes exceed the limit of {BYTES_MAX}"));
        }
        self.steps.push(Step { applied, answers });
        let answer = number.map(|it| (it, self.twin.apply(&self.commands[it])));
        let answers = self.queries.iter().map(|it| self.twin.query(it)).collect();
        self.compare(self.position(), &Step { applied: answer, answers }, false);
    }

    /// Compares what a copy has answered at a position with the reference.
    fn compare(&mut self, position: usize, found: &Step, was_restored: bool) {
        let expected = &self.steps[position];
        let applied = found.applied.iter().zip(&expected.applied);
        let applied = applied.map(|(found, it)| ("command", &self.commands[it.0], &found.1, &it.1));
        let queries = self.queries.iter().zip(&found.answers).zip(&expected.answers);
        let mut all =
            applied.chain(queries.map(|((query, found), it)| ("query", query, found, it)));
        let Some((kind, input, found, expected)) = all.find(|it| it.2 != it.3) else { return };
        let (check, copy) =
            if was_restored { ("SNAPSHOT", "a restored copy") } else { ("AGREEMENT", "one copy") };
        let (input, found, expected) = (show(input), show(found), show(expected));
        let detail = format!(
            "after {position} commands, {copy} answers the {kind} {input} with {found}, and another \
             with {expected}"
        );
        self.fail(check, detail);
    }

    /// A member is about to apply a command, which leads it to `position`.
    fn before_apply(&mut self, position: usize, number: usize) {
        if position == self.steps.len() {
            if self.positions[number].replace(position).is_some() {
                self.fail("ONCE", format!("command {number} is applied twice"));
            }
            self.advance(Some(number));
        } else if self.positions[number] != Some(position) {
            self.fail(
                "AGREEMENT",
                format!("members apply different commands as number {position}"),
            );
        }
    }
}

/// A member's copy of the machine. It answers with its position, having checked the machine's answer.
pub(super) struct Observed<M> {
    machine: M,
    pub(super) position: usize,
    was_restored: bool,
    oracle: Rc<RefCell<Oracle<M>>>,
}

/// A number, padded to `length` so that the log grows as it would with the real command.
pub(super) fn encode(number: usize, length: usize) -> Vec<u8> {
    let mut bytes = number.to_le_bytes().to_vec();
    bytes.resize(length.clamp(bytes.len(), 256), 0);
    bytes
}

pub(super) fn decode(bytes: &[u8]) -> usize {
    usize::from_le_bytes(*bytes.first_chunk().expect("the simulator has encoded it"))
}

impl<M: StateMachine> Observed<M> {
    pub(super) fn new(machine: M, oracle: &Rc<RefCell<Oracle<M>>>) -> Self {
        Self { machine, position: 0, was_restored: false, oracle: Rc::clone(oracle) }
    }

    fn check(&self, applied: Option<(usize, Vec<u8>)>) {
        let mut oracle = self.oracle.borrow_mut();
        let answers = oracle.queries.iter().map(|it| self.machine.query(it)).collect();
        oracle.compare(self.position, &Step { applied, answers }, self.was_restored);
    }

    /// The first call makes the reference answer its queries, where the adapter catches a panic.
    fn begin(&self) {
        let mut oracle = self.oracle.borrow_mut();
        if oracle.steps.is_empty() {
            oracle.advance(None);
        }
    }
}

impl<M: StateMachine> StateMachine for Observed<M> {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.begin();
        let number = decode(command);
        self.position += 1;
        self.oracle.borrow_mut().before_apply(self.position, number);
        let answer = self.machine.apply(&self.oracle.borrow().commands[number]);
        self.check(Some((number, answer)));
        encode(self.position, 0)
    }

    fn query(&self, _: &[u8]) -> Vec<u8> {
        self.begin();
        self.check(None);
        encode(self.position, 0)
    }

    fn snapshot(&self) -> Vec<u8> {
        [encode(self.position, 0), self.machine.snapshot()].concat()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.begin();
        self.machine.restore(&snapshot[size_of::<usize>()..])?;
        (self.position, self.was_restored) = (decode(snapshot), true);
        self.oracle.borrow_mut().restores += 1;
        self.check(None);
        Ok(())
    }
}
