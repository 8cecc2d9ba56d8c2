//! Update expressions.
//!
//! ```text
//! update   = clause { clause }                        each keyword once, in any order
//! clause   = SET path = value { , path = value } | REMOVE path { , path }
//!          | ADD path :value { , path :value } | DELETE path :value { , path :value }
//! value    = sum | ( sum )
//! sum      = operand [ + operand | - operand ]
//! operand  = path | :value | if_not_exists ( path , operand ) | list_append ( operand , operand )
//!          | ( operand )
//! ```
//!
//! An operand of `list_append` cannot be another `list_append`.

use super::cursor::Cursor;
use super::placeholders::Placeholders;
use super::term::{PREDICATES, Term};
use super::wording::Wrong;
use crate::ApiError;
use ringleader_item::limits::OPERATORS_MAX;
use ringleader_item::{Action, AttributeValue, Path, UpdateProgram, ValueStep, first_clash};

const MEMBER: &str = "UpdateExpression";
const CLAUSES: [&str; 4] = ["SET", "REMOVE", "ADD", "DELETE"];

/// Parses an update.
pub(crate) fn parse(
    text: &str,
    placeholders: &mut Placeholders<'_>,
) -> Result<UpdateProgram, ApiError> {
    let invalid = |message| ApiError::validation(format!("Invalid {MEMBER}: {message}"));
    let cursor = Cursor::start(text, placeholders).map_err(invalid)?;
    let parser = Parser { cursor, actions: Vec::new(), paths: Vec::new(), operators: 0 };
    parser.update().map_err(invalid)
}

struct Parser<'t, 'p, 'r> {
    cursor: Cursor<'t, 'p, 'r>,
    actions: Vec<Action>,
    /// The target paths of all actions, including actions whose value has an error.
    paths: Vec<Path>,
    operators: usize,
}

impl Parser<'_, '_, '_> {
    fn update(mut self) -> Result<UpdateProgram, String> {
        let mut seen = [false; CLAUSES.len()];
        while !self.cursor.at_end() {
            let Some(clause) =
                (0..CLAUSES.len()).find(|&at| self.cursor.accept_keyword(CLAUSES[at]))
            else {
                return Err(self.cursor.syntax_error());
            };
            if std::mem::replace(&mut seen[clause], true) {
                self.cursor.mean(&Wrong::ClauseTwice(CLAUSES[clause]));
            }
            self.action(CLAUSES[clause])?;
            while self.cursor.accept_sign(",") {
                self.action(CLAUSES[clause])?;
            }
        }
        if let Some((first, second, error)) = first_clash(&self.paths) {
            self.cursor.mean(&Wrong::Paths(first, second, error));
        }
        self.cursor.finish()?;
        if self.operators > OPERATORS_MAX {
            return Err(Wrong::TooManyOperators(self.operators).into());
        }
        Ok(UpdateProgram::new(self.actions)
            .expect("the parser balances values, and their number and places were checked"))
    }

    fn action(&mut self, clause: &str) -> Result<(), String> {
        let path = self.cursor.path()?;
        self.paths.extend(path.clone());
        let action = match clause {
            "SET" => {
                self.cursor.require_sign("=")?;
                let value = self.value()?;
                path.zip(value).map(|(path, value)| Action::Set { path, value })
            }
            "REMOVE" => path.map(|path| Action::Remove { path }),
            _ => {
                let value = self.cursor.value()?;
                let value = value.filter(|value| self.allowed(clause, value));
                path.zip(value).map(|(path, value)| match clause {
                    "ADD" => Action::Add { path, value },
                    _ => Action::Delete { path, value },
                })
            }
        };
        self.actions.extend(action);
        Ok(())
    }

    /// Returns whether ADD or DELETE accepts a value of this type, and records an error if not.
    fn allowed(&mut self, clause: &str, value: &AttributeValue) -> bool {
        use AttributeValue::{Bs, N, Ns, Ss};
        let allowed =
            matches!(value, Ss(_) | Ns(_) | Bs(_)) || (clause == "ADD" && matches!(value, N(_)));
        if !allowed {
            self.cursor.mean(&Wrong::ClauseType(clause, long_type_name(value)));
        }
        allowed
    }

    /// Parses the right-hand side of a SET. Returns `None` if it has a semantic error.
    fn value(&mut self) -> Result<Option<Vec<ValueStep>>, String> {
        let mut parentheses = 0;
        while !self.cursor.is_group_before(&["+", "-"]) && self.cursor.accept_sign("(") {
            parentheses += 1;
        }
        let left = Term::parse(&mut self.cursor)?;
        let signs = [("+", ValueStep::Plus), ("-", ValueStep::Minus)];
        let steps = match signs.into_iter().find(|(sign, _)| self.cursor.accept_sign(sign)) {
            Some((sign, step)) => {
                let right = Term::parse(&mut self.cursor)?;
                self.binary(sign, "N", [left, right], step)
            }
            None => self.operand(left),
        };
        self.cursor.close(parentheses)?;
        Ok(steps)
    }

    /// Returns the steps that compute a term, or `None` if it has a semantic error.
    fn operand(&mut self, term: Term<'_>) -> Option<Vec<ValueStep>> {
        let (name, terms) = match term {
            Term::Path(path) => return Some(vec![ValueStep::Path(path)]),
            Term::Value(value) => return Some(vec![ValueStep::Value(value)]),
            Term::Invalid => return None,
            Term::Call(name, terms) => (name, terms),
        };
        let wrong = match (name, <[_; 2]>::try_from(terms)) {
            ("list_append", Ok(terms)) => {
                if !terms.iter().any(|term| matches!(term, Term::Call("list_append", _))) {
                    return self.binary(name, "L", terms, ValueStep::ListAppend);
                }
                Wrong::FunctionHere(name)
            }
            ("if_not_exists", Ok([Term::Path(path), otherwise])) => {
                self.operators += 1;
                let mut steps = self.operand(otherwise)?;
                steps.push(ValueStep::IfNotExists(path));
                return Some(steps);
            }
            ("if_not_exists", Ok(_)) => Wrong::NoPath(name),
            ("list_append" | "if_not_exists", Err(terms)) => Wrong::OperandCount(name, terms.len()),
            _ if name == "size" || PREDICATES.contains(&name) => Wrong::FunctionInUpdate(name),
            _ => Wrong::Function(name),
        };
        self.cursor.mean(&wrong);
        None
    }

    /// The steps of an operator or a function whose two operands must be of the type `wanted`.
    fn binary(
        &mut self,
        name: &str,
        wanted: &str,
        [left, right]: [Term<'_>; 2],
        step: ValueStep,
    ) -> Option<Vec<ValueStep>> {
        self.operators += 1;
        let mut typed = |term| {
            let steps = self.operand(term)?;
            let found = match steps.last() {
                Some(ValueStep::Value(value)) => value.type_name(),
                Some(ValueStep::ListAppend) => "L",
                _ => wanted,
            };
            if found != wanted {
                self.cursor.mean(&Wrong::OperandType(name, found));
            }
            Some(steps)
        };
        let (left, right) = (typed(left), typed(right));
        Some(left?.into_iter().chain(right?).chain([step]).collect())
    }
}

/// The name of a type in the errors of ADD and DELETE.
fn long_type_name(value: &AttributeValue) -> &'static str {
    match value {
        AttributeValue::S(_) => "STRING",
        AttributeValue::N(_) => "NUMBER",
        AttributeValue::B(_) => "BINARY",
        AttributeValue::Bool(_) => "BOOLEAN",
        AttributeValue::Null => "NULL",
        AttributeValue::M(_) => "MAP",
        AttributeValue::L(_) => "LIST",
        AttributeValue::Ss(_) => "STRING_SET",
        AttributeValue::Ns(_) => "NUMBER_SET",
        AttributeValue::Bs(_) => "BINARY_SET",
    }
}
