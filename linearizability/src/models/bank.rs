//! A model of a bank, with transfers between accounts and reads of all balances. The opening
//! balances are unknown until the first read determines them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::history::Operation;
use crate::model::{Model, ModelFormatter, Nature, Perform};
use crate::token::{Names, Token};

/// The balances that are not zero.
pub type Balances = BTreeMap<Token, i128>;

/// Banks; see the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct Bank;

/// One operation on the bank of one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum BankAction {
    /// A transfer. Holds the key, and the paying account, the receiving account and the amount.
    Transfer(Token, (Token, Token, i64)),
    /// A read. Holds the key and the balances that were read.
    Read(Token, Arc<Balances>),
}

impl Model for Bank {
    type Action = BankAction;
    /// The balances, or `None` until the first read.
    type State = Option<Arc<Balances>>;
    type Key = Token;

    fn key(&self, action: &BankAction) -> Token {
        let (BankAction::Transfer(key, _) | BankAction::Read(key, _)) = action;
        *key
    }

    fn initial(&self) -> Self::State {
        None
    }

    fn step(&self, state: &Self::State, action: &BankAction) -> Option<Self::State> {
        match action {
            BankAction::Read(_, seen) => {
                state.as_ref().is_none_or(|it| it == seen).then(|| Some(Arc::clone(seen)))
            }
            BankAction::Transfer(_, (from, to, amount)) => Some(state.as_ref().map(|balances| {
                let mut balances = Balances::clone(balances);
                *balances.entry(*from).or_default() -= i128::from(*amount);
                *balances.entry(*to).or_default() += i128::from(*amount);
                balances.retain(|_, balance| *balance != 0);
                Arc::new(balances)
            })),
        }
    }

    fn nature(&self, action: &BankAction) -> Nature {
        if matches!(action, BankAction::Transfer(..)) { Nature::Total } else { Nature::Partial }
    }

    /// No operation depends on a read, because removing a read only leaves the balances unknown for
    /// longer.
    fn depends(&self, dependent: &BankAction, writer: &BankAction) -> bool {
        matches!((dependent, writer), (BankAction::Read(..), BankAction::Transfer(..)))
    }
}

impl Perform for BankAction {
    /// For each bank that has been read, the balances of the last read and the changes to the
    /// accounts since then.
    type Whole = BTreeMap<Token, (Arc<Balances>, Vec<(Token, i128)>)>;

    fn perform(&self, banks: &mut Self::Whole) -> bool {
        match self {
            Self::Transfer(key, (from, to, amount)) => {
                if let Some((_, changes)) = banks.get_mut(key) {
                    changes.extend([(*from, -i128::from(*amount)), (*to, i128::from(*amount))]);
                }
                true
            }
            Self::Read(key, seen) => banks.insert(*key, (Arc::clone(seen), Vec::new())).is_none_or(
                |(before, changes)| {
                    let mut difference = Balances::clone(&before);
                    let seen = seen.iter().map(|(account, balance)| (*account, -balance));
                    for (account, change) in changes.into_iter().chain(seen) {
                        *difference.entry(account).or_default() += change;
                    }
                    difference.values().all(|it| *it == 0)
                },
            ),
        }
    }
}

/// Formats banks.
#[derive(Clone, Copy, Debug)]
pub struct BankFormatter<'a>(pub &'a Names);

impl ModelFormatter<Bank> for BankFormatter<'_> {
    fn action(&self, operation: &Operation<BankAction>) -> String {
        match &operation.action {
            BankAction::Read(_, seen) => format!("read -> {}", self.state(&Some(Arc::clone(seen)))),
            BankAction::Transfer(_, (from, to, amount)) => {
                format!("transfer {amount} from {} to {}", self.key(from), self.key(to))
            }
        }
    }

    fn state(&self, state: &Option<Arc<Balances>>) -> String {
        let Some(balances) = state else { return "any balances".to_owned() };
        let pairs = balances.iter().map(|(account, it)| format!("{} {it}", self.key(account)));
        format!("{{{}}}", pairs.collect::<Vec<_>>().join(", "))
    }

    fn key(&self, key: &Token) -> String {
        self.0.show(*key).to_string()
    }
}
