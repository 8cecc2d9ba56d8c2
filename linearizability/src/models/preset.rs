//! Wraps a model so that its keys start in a different initial state.

use super::cell::{Cell, CellAction};
use crate::history::Operation;
use crate::model::{Access, Foresight, Guide, Model, ModelFormatter, Nature, Quotient};
use crate::token::Token;

type Prelude<A> = Box<dyn Fn(Token) -> A + Send + Sync>;
type Narrow<A> = fn(Option<Token>, &mut Vec<Operation<A>>);

/// `M`, with one action applied to every key before the history starts.
pub struct Preset<M: Model> {
    model: M,
    prelude: Prelude<M::Action>,
    /// If the model is a register, its initial value and the function that narrows its operations.
    register: Option<(Token, Narrow<M::Action>)>,
}

impl<M: Model<Key = Token>> Preset<M> {
    /// Creates a model in which `prelude(key)` is applied to each key first. That action must be
    /// legal, and must have the same effect on every key.
    pub fn new(model: M, prelude: impl Fn(Token) -> M::Action + Send + Sync + 'static) -> Self {
        Self { model, prelude: Box::new(prelude), register: None }
    }
}

impl Preset<Cell> {
    /// Registers that start with this value.
    #[must_use]
    pub fn register(value: Token) -> Self {
        let preset = Self::new(Cell, move |key| CellAction::put(key, value));
        Self { register: Some((value, Cell::narrow_from)), ..preset }
    }
}

impl<M: Model<Key = Token>> Model for Preset<M> {
    type Action = M::Action;
    type State = M::State;
    type Key = Token;

    fn key(&self, action: &M::Action) -> Token {
        self.model.key(action)
    }

    fn initial(&self) -> M::State {
        let prelude = (self.prelude)(Token::from(0));
        self.model.step(&self.model.initial(), &prelude).expect("the prelude is legal")
    }

    fn prelude(&self, key: &Token) -> Option<M::Action> {
        Some((self.prelude)(*key))
    }

    fn step(&self, state: &M::State, action: &M::Action) -> Option<M::State> {
        self.model.step(state, action)
    }

    fn nature(&self, action: &M::Action) -> Nature {
        self.model.nature(action)
    }

    /// An [`Access`] assumes that the register starts out absent, so absence and the initial value
    /// are swapped.
    fn access(&self, action: &M::Action) -> Access {
        let Some((initial, _)) = self.register else { return Access::Other };
        let trade = |value: Option<Token>| match value {
            None => Some(initial),
            Some(value) => Some(value).filter(|value| *value != initial),
        };
        match self.model.access(action) {
            Access::Read(value) => Access::Read(trade(value)),
            Access::Write(value) => Access::Write(trade(value)),
            Access::Check { unless } => Access::Check { unless: trade(unless) },
            Access::Swap { from, to } if to != initial => Access::Swap { from: trade(from), to },
            Access::Overwrite { unless, to } if to != initial => {
                Access::Overwrite { unless: trade(unless), to }
            }
            Access::Never => Access::Never,
            Access::Swap { .. } | Access::Overwrite { .. } | Access::Other => Access::Other,
        }
    }

    fn narrow(&self, partition: &mut Vec<Operation<M::Action>>) {
        if let Some((initial, narrow)) = self.register {
            narrow(Some(initial), partition);
        }
    }

    fn quotient(&self, partition: &[Operation<M::Action>]) -> Option<Quotient<M::State>> {
        self.model.quotient(partition)
    }

    fn guide(&self, partition: &[Operation<M::Action>]) -> Option<Guide<M::State, M::Action>> {
        self.model.guide(partition)
    }

    fn foresee(
        &self,
        initial: &M::State,
        partition: &[Operation<M::Action>],
    ) -> Foresight<M::Action> {
        self.model.foresee(initial, partition)
    }

    fn reveals(&self, action: &M::Action) -> Option<M::State> {
        self.model.reveals(action)
    }

    fn depends(&self, dependent: &M::Action, writer: &M::Action) -> bool {
        self.model.depends(dependent, writer)
    }
}

/// Adapts a model's formatter to its [`Preset`].
#[derive(Clone, Copy, Debug)]
pub struct PresetFormatter<S>(pub S);

impl<M: Model<Key = Token>, S: ModelFormatter<M>> ModelFormatter<Preset<M>> for PresetFormatter<S> {
    fn action(&self, operation: &Operation<M::Action>) -> String {
        self.0.action(operation)
    }

    fn state(&self, state: &M::State) -> String {
        self.0.state(state)
    }

    fn key(&self, key: &Token) -> String {
        self.0.key(key)
    }

    fn is_source(&self, reader: &M::Action, writer: &M::Action) -> bool {
        self.0.is_source(reader, writer)
    }

    fn needed(&self, action: &M::Action) -> Option<String> {
        self.0.needed(action)
    }

    fn written(&self, action: &M::Action) -> Option<String> {
        self.0.written(action)
    }

    fn lists_states(&self) -> bool {
        self.0.lists_states()
    }
}
