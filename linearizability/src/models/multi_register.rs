//! Knossos's multi-register: each operation reads and writes several registers at once. Values may
//! repeat. The registers of one key are one object, which starts empty.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::history::Operation;
use crate::model::{Model, ModelFormatter, Nature, Perform};
use crate::token::{Names, Token};

/// Groups of registers; see the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct MultiRegister;

/// What an operation does to one register. `None` is an empty register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Step {
    /// Reads this value.
    Read(Option<Token>),
    /// Reads any value.
    ReadAny,
    /// Writes this value.
    Write(Option<Token>),
}

/// One operation on one group of registers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct MultiAction {
    /// The group.
    pub key: Token,
    /// The registers and what is done to them, in order.
    pub steps: Arc<[(Token, Step)]>,
}

impl MultiAction {
    /// An operation with these steps.
    pub fn new(key: Token, steps: impl IntoIterator<Item = (Token, Step)>) -> Self {
        Self { key, steps: steps.into_iter().collect() }
    }

    fn reads(&self) -> impl Iterator<Item = (Token, Option<Token>)> {
        let read = |(register, step): &(Token, Step)| {
            if let Step::Read(value) = step { Some((*register, *value)) } else { None }
        };
        self.steps.iter().filter_map(read)
    }

    fn writes(&self) -> impl Iterator<Item = (Token, Option<Token>)> {
        let write = |(register, step): &(Token, Step)| {
            if let Step::Write(value) = step { Some((*register, *value)) } else { None }
        };
        self.steps.iter().filter_map(write)
    }
}

impl Model for MultiRegister {
    type Action = MultiAction;
    /// The non-empty registers and their values, sorted by register.
    type State = Vec<(Token, Token)>;
    type Key = Token;

    fn key(&self, action: &MultiAction) -> Token {
        action.key
    }

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, state: &Self::State, action: &MultiAction) -> Option<Self::State> {
        let mut state = state.clone();
        for (register, step) in action.steps.iter().copied() {
            match (step, state.binary_search_by_key(&register, |(register, _)| *register)) {
                (Step::Read(seen), place) if seen != place.ok().map(|at| state[at].1) => {
                    return None;
                }
                (Step::Write(Some(value)), Ok(at)) => state[at].1 = value,
                (Step::Write(Some(value)), Err(at)) => state.insert(at, (register, value)),
                (Step::Write(None), Ok(at)) => drop(state.remove(at)),
                (Step::Write(None), Err(_)) | (Step::Read(_) | Step::ReadAny, _) => {}
            }
        }
        Some(state)
    }

    fn nature(&self, action: &MultiAction) -> Nature {
        match (action.reads().next(), action.writes().next()) {
            (_, None) => Nature::Pure,
            (None, Some(_)) => Nature::Total,
            (Some(_), Some(_)) => Nature::Partial,
        }
    }

    fn depends(&self, dependent: &MultiAction, writer: &MultiAction) -> bool {
        dependent.reads().any(|read| writer.writes().any(|write| write == read))
    }
}

impl Perform for MultiAction {
    type Whole = BTreeMap<(Token, Token), Option<Token>>;

    fn perform(&self, registers: &mut Self::Whole) -> bool {
        self.steps.iter().all(|(register, step)| {
            let held = registers.entry((self.key, *register)).or_default();
            match *step {
                Step::Read(seen) => seen == *held,
                Step::ReadAny => true,
                Step::Write(value) => {
                    *held = value;
                    true
                }
            }
        })
    }
}

/// Formats groups of registers.
#[derive(Clone, Copy, Debug)]
pub struct MultiRegisterFormatter<'a>(pub &'a Names);

impl ModelFormatter<MultiRegister> for MultiRegisterFormatter<'_> {
    fn action(&self, operation: &Operation<MultiAction>) -> String {
        let show = |value: Option<Token>| value.map_or("nil".to_owned(), |it| self.key(&it));
        let words = |(register, step): &(Token, Step)| match (self.0.show(*register), *step) {
            (register, Step::Read(value)) => format!("read {register} -> {}", show(value)),
            (register, Step::ReadAny) => format!("read {register} -> ?"),
            (register, Step::Write(value)) => format!("write {} to {register}", show(value)),
        };
        operation.action.steps.iter().map(words).collect::<Vec<_>>().join(", ")
    }

    fn state(&self, state: &Vec<(Token, Token)>) -> String {
        let pairs = state
            .iter()
            .map(|(register, value)| [register, value].map(|it| self.key(it)).join(" "));
        format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
    }

    fn key(&self, key: &Token) -> String {
        self.0.show(*key).to_string()
    }
}
