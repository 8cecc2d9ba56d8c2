//! The traits of a model, which define the legal steps of an object, and how to show and replay them.

use std::fmt::Debug;
use std::hash::Hash;

use crate::history::Operation;
use crate::token::Token;

/// How an action affects the state, in terms that the search can exploit.
///
/// [`Nature::Partial`] is always a correct answer. The other variants are promises that speed up
/// the search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nature {
    /// The action never changes the state. Examples are a read and a failed conditional write.
    Pure,
    /// The action is legal in every state and always leads to the same state. An example is a plain
    /// write.
    Constant,
    /// The action is legal in every state. An example is an append.
    Total,
    /// Any other action, such as a successful compare-and-set.
    Partial,
}

/// An action expressed as an operation on a register, if that describes it completely.
///
/// This lets the checker decide register histories with distinct values without a search. Absence
/// (`None`) is the value before the first write, and may be written again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Not an action on a register.
    Other,
    /// The result contradicts itself, so the action is illegal in every state.
    Never,
    /// Legal only if the register holds this value. Changes nothing.
    Read(Option<Token>),
    /// Legal unless the register holds one particular value. Changes nothing.
    Check {
        /// The value on which the action is illegal.
        unless: Option<Token>,
    },
    /// Writes this value, and is legal in every state.
    Write(Option<Token>),
    /// Legal only if the register holds `from`. Writes `to`.
    Swap {
        /// The value before.
        from: Option<Token>,
        /// The value afterwards.
        to: Token,
    },
    /// Legal unless the register holds `unless`. Writes `to`.
    Overwrite {
        /// The value on which the action is illegal.
        unless: Option<Token>,
        /// The value afterwards.
        to: Token,
    },
}

/// A function that maps equivalent states to one representative. See [`Model::quotient`].
pub type Quotient<S> = Box<dyn Fn(S) -> S>;

/// The writes that can help an operation to take effect in some state. See [`Model::guide`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lead<A> {
    /// No write needs to come first.
    Nothing,
    /// The operation is illegal in this state, and in every state that can follow.
    Hopeless,
    /// Only this action needs to be tried next.
    Only(A),
    /// Any write may need to come first.
    Any,
}

/// A function of a state, a pending action, and whether that action is the one that returns now. See
/// [`Model::guide`].
pub type Guide<S, A> = Box<dyn Fn(&S, &A, bool) -> Lead<A>>;

/// What a model can tell the search in advance about a partition. See [`Model::foresee`].
#[derive(Clone, Debug)]
pub struct Foresight<A> {
    /// Operations that the search adds, and leaves out of its order again. They must not change which
    /// orders are legal. The `index` of each is the position of the operation to blame if it fails.
    pub implied: Vec<Operation<A>>,
    /// The position of an operation of unknown outcome, and a time after which it is of no use. That
    /// time is not before its invocation.
    pub expiries: Vec<(usize, u64)>,
    /// Whether a legal order may need an operation after its expiry. The search then keeps the expiries
    /// only in its first attempt.
    pub is_guess: bool,
}

impl<A> Default for Foresight<A> {
    fn default() -> Self {
        Self { implied: Vec::new(), expiries: Vec::new(), is_guess: false }
    }
}

/// The result of [`Model::solve`]: why the operations are illegal, or else the moment and the position
/// of each one that takes effect. Operations with equal moments take effect in the order of the list.
pub type Solution<A> = Result<Vec<(u64, usize)>, Refutation<A>>;

/// A reason why the operations of a key are not linearizable.
#[derive(Clone, Debug)]
pub struct Refutation<A> {
    /// The positions of the operations that show the violation. At least one has returned.
    pub positions: Vec<usize>,
    /// The explanation. `{0}` stands for the first of `positions`, and `{?}` for `action`.
    pub reason: String,
    /// An action that the explanation mentions, and that need not be in the history.
    pub action: Option<A>,
}

impl<A> Refutation<A> {
    /// Returns the position of the operation that returned last.
    pub(crate) fn failing(&self, partition: &[Operation<A>]) -> usize {
        let last = self.positions.iter().max_by_key(|at| partition[**at].returned);
        *last.expect("a refutation names an operation")
    }
}

/// The sequential specification of the object that a history is checked against.
///
/// Keys are independent objects: a history is linearizable exactly when its part for each key is
/// (Herlihy and Wing 1990, section 3.1, locality).
pub trait Model: Sync {
    /// A request together with its result. For an operation of unknown outcome, the request as if
    /// it had taken effect.
    type Action: Clone + Eq + Hash + Debug + Send + Sync;
    /// The state of one key. It should be small, because the search keeps many states.
    type State: Clone + Eq + Hash + Debug + Send;
    /// The key that splits a history into independent parts.
    type Key: Clone + Ord + Hash + Debug + Send + Sync;

    /// The key of an action.
    fn key(&self, action: &Self::Action) -> Self::Key;

    /// The state of every key before the first operation.
    fn initial(&self) -> Self::State;

    /// Returns the action that puts `key` into the model's initial state. Needed only if that state
    /// differs from the one in which the actions' [`Perform`]
    /// implementation starts.
    fn prelude(&self, _key: &Self::Key) -> Option<Self::Action> {
        None
    }

    /// Returns the state after applying `action` to `state`, or `None` if the action's result
    /// contradicts `state`.
    fn step(&self, state: &Self::State, action: &Self::Action) -> Option<Self::State>;

    /// Returns what the search may assume about an action. See [`Nature`].
    fn nature(&self, _action: &Self::Action) -> Nature {
        Nature::Partial
    }

    /// Describes the action as an operation on a register. [`Access::Other`] is always a correct
    /// answer. Any other answer promises that the state of a key is a single value, initially
    /// absent, and that the action behaves as described.
    fn access(&self, _action: &Self::Action) -> Access {
        Access::Other
    }

    /// Simplifies the operations of one key before the search. It may drop operations of unknown
    /// outcome, give them a return time, or replace actions.
    ///
    /// An implementation must guarantee that the result is legal if and only if the input is, and
    /// that every linearization of the result is also one of the input. Operations are identified
    /// by [`Operation::index`].
    fn narrow(&self, _partition: &mut Vec<Operation<Self::Action>>) {}

    /// Returns a function that maps each state to a representative which no operation of this
    /// partition can ever distinguish from it. The search then visits fewer states.
    ///
    /// The function must be a bisimulation. A state and its image must allow the same actions of
    /// the partition, and after each such action the two resulting states must have the same image.
    fn quotient(&self, _partition: &[Operation<Self::Action>]) -> Option<Quotient<Self::State>> {
        None
    }

    /// Decides the operations of one key without a search, or returns `None` if it cannot.
    fn solve(&self, _partition: &[Operation<Self::Action>]) -> Option<Solution<Self::Action>> {
        None
    }

    /// Returns a function that spares the search the orders of total actions that commute.
    ///
    /// When an operation returns, the search then tries a total action before it only if the action is a
    /// [`Lead`] of that operation, or of a pending operation that is not total. An implementation must
    /// guarantee that all other total actions can as well take effect afterwards.
    fn guide(
        &self,
        _partition: &[Operation<Self::Action>],
    ) -> Option<Guide<Self::State, Self::Action>> {
        None
    }

    /// Looks ahead in the operations of one key, which starts in the state `initial`.
    fn foresee(
        &self,
        _initial: &Self::State,
        _partition: &[Operation<Self::Action>],
    ) -> Foresight<Self::Action> {
        Foresight::default()
    }

    /// Returns the state after `action`, if only one is possible. A search can then start there, which
    /// finds and explains a violation late in a long history.
    fn reveals(&self, _action: &Self::Action) -> Option<Self::State> {
        None
    }

    /// Returns whether the legality of `dependent` could depend on `writer`. If no operation can
    /// depend on `writer`, a legal order stays legal when `writer` is removed. This is used to
    /// shrink counterexamples. `true` is always a correct answer.
    fn depends(&self, _dependent: &Self::Action, writer: &Self::Action) -> bool {
        self.nature(writer) != Nature::Pure
    }
}

/// Formats a model's operations, states and keys for explanations.
pub trait ModelFormatter<M: Model> {
    /// Formats an operation, for example as `put 7` or `get -> 7`.
    fn action(&self, operation: &Operation<M::Action>) -> String;
    /// Formats a state, for example as `7` or `absent`.
    fn state(&self, state: &M::State) -> String;
    /// Formats a key, for example as `k1`.
    fn key(&self, key: &M::Key) -> String;
    /// Returns whether `reader` saw the value that `writer` wrote. The default is false, which
    /// suits models in which an observed value is the result of many writes.
    fn is_source(&self, _reader: &M::Action, _writer: &M::Action) -> bool {
        false
    }
    /// Returns the only value that a register must hold for the action to be legal, if there is
    /// such a value.
    fn needed(&self, _action: &M::Action) -> Option<String> {
        None
    }
    /// Returns the value with which the action overwrites a register's previous value, if it does
    /// so.
    fn written(&self, _action: &M::Action) -> Option<String> {
        None
    }
    /// Returns whether an explanation may list the possible states. Should be false if one state of
    /// the model represents several states of the real object.
    fn lists_states(&self) -> bool {
        true
    }
}

/// An action that can be replayed on the combined state of all keys.
pub trait Perform {
    /// The state of all keys. The default value is the empty state.
    type Whole: Default;

    /// Performs the action. Returns false if the result that the client saw differs from the
    /// object's result.
    fn perform(&self, whole: &mut Self::Whole) -> bool;
}
