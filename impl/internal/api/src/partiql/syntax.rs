//! The syntax tree of a statement. Parameters and literal collections have already been converted
//! to values.

use crate::ApiError;
use ringleader_item::{AttributeValue, Comparator, IndexName, Path, ReturnValues, TableName};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Statement {
    pub(super) table: TableName,
    /// The `WHERE` clause.
    pub(super) condition: Option<Expression>,
    pub(super) verb: Verb,
    pub(super) returning: ReturnValues,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verb {
    Select(Selection),
    /// `EXISTS(SELECT ..)`, a condition check in a transaction.
    Exists,
    Insert(AttributeValue),
    /// Each path with its new value, or with `None` if it is removed.
    Update(Vec<(Path, Option<Expression>)>),
    Delete,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Selection {
    /// The selected columns, or `None` for `*`.
    pub(super) columns: Option<Vec<Expression>>,
    pub(super) index: Option<IndexName>,
    /// The attributes in `ORDER BY`, each with whether it is ascending.
    pub(super) order: Vec<(String, bool)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Expression {
    Path(Path),
    Value(AttributeValue),
    /// A function, by its name in lower case.
    Call(String, Vec<Expression>),
    /// The first term, and each further one with whether it is subtracted.
    Sum(Box<Expression>, Vec<(bool, Expression)>),
    Compare(Box<Expression>, Comparator, Box<Expression>),
    /// The operand, the lower bound and the upper bound.
    Between(Box<[Expression; 3]>),
    In(Box<Expression>, Vec<Expression>),
    IsMissing(Path),
    Not(Box<Expression>),
    And(Vec<Expression>),
    Or(Vec<Expression>),
}

impl Statement {
    pub(super) fn is_read(&self) -> bool {
        matches!(self.verb, Verb::Select(_))
    }
}

impl Expression {
    /// Returns whether this is a call of `attribute_exists` or `attribute_not_exists`. These are
    /// allowed in fewer places than other tests.
    pub(super) fn tests_existence(&self) -> bool {
        matches!(self, Self::Call(name, _) if name == "attribute_exists" || name == "attribute_not_exists")
    }
}

/// Returns the error for a statement that does not follow the grammar.
pub(super) fn malformed(why: impl std::fmt::Display) -> ApiError {
    ApiError::validation(format!("Statement wasn't well formed, can't be processed: {why}"))
}
