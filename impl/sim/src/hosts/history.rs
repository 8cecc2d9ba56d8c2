//! The operations that took effect, and the check that they are strictly serializable.

use super::table::Access;
use crate::oracle::Violation;
use lincheck::models::multi_register::{MultiAction, MultiRegister, Step};
use lincheck::{Budget, Operation, Token, Verdict};

/// What an operation did with each of its keys.
pub(super) type Accesses = Vec<(u64, Access)>;

#[derive(Clone, Default)]
pub(super) struct History {
    /// Counts invocations and returns.
    moment: u64,
    pub(super) operations: Vec<Operation<Accesses>>,
}

impl History {
    pub(super) fn next_moment(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// Adds an operation that returns now.
    pub(super) fn record(&mut self, process: u64, invoked: u64, action: Accesses) {
        let (returned, index) = (Some(self.next_moment()), self.operations.len());
        self.operations.push(Operation { process, action, invoked, returned, index });
    }

    /// Checks that it is linearizable with the whole table as one object. `name` names the violation.
    pub(super) fn check(&self, name: &str) -> Result<(), Violation> {
        let convert = |it: &Operation<Accesses>| {
            let action = MultiAction::new(Token::from(0), it.action.iter().flat_map(steps));
            let Operation { process, invoked, returned, index, .. } = *it;
            Operation { process, action, invoked, returned, index }
        };
        let history: Vec<_> = self.operations.iter().map(convert).collect();
        match lincheck::check(&history, &MultiRegister, &Budget::steps(20_000_000)) {
            Verdict::Legal(_) => Ok(()),
            Verdict::Illegal(illegal) => {
                let detail = format!("no order explains {:?}", self.operations[illegal.position]);
                Err(Violation::new(name, detail))
            }
            Verdict::Undecided(undecided) => {
                Err(Violation::new(crate::check::UNDECIDED, undecided.reason.to_string()))
            }
        }
    }
}

fn steps(&(key, access): &(u64, Access)) -> impl Iterator<Item = (Token, Step)> + use<> {
    let read = |value: Option<i64>| Some(Step::Read(value.map(Token::from)));
    let write = |value: i64| Some(Step::Write(Some(Token::from(value))));
    let steps = match access {
        Access::Read(value) => [read(value), None],
        Access::Write(value) => [None, write(value)],
        Access::Swap(old, new) => [read(old), write(new)],
    };
    steps.into_iter().flatten().map(move |step| (Token::from(key.cast_signed()), step))
}
