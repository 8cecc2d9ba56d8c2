//! `PartiQL`: `ExecuteStatement`, `BatchExecuteStatement` and `ExecuteTransaction`.
//!
//! A statement and its parameters are parsed when the request is read. Once the key schema of its
//! table is known, the statement is compiled to an ordinary [`Request`], which a [`Backend`]
//! executes. The tables themselves know nothing of `PartiQL`.
//!
//! | module | holds |
//! |---|---|
//! | `lexer`, `keywords`, `parser`, `syntax` | from text to a statement |
//! | `request` | the three operations' parameters |
//! | `condition` | a `WHERE` clause as a condition, and the keys that it fixes |
//! | `write` | `INSERT`, `UPDATE`, `DELETE` and `EXISTS` as writes |
//! | `select`, `ranges`, `columns` | `SELECT` as queries or a scan, and the shape of its rows |
//! | `overlap` | the rule against a `SELECT` whose reads overlap |
//! | `page_token` | `NextToken` |
//! | `execute` | running statements, batches and transactions |

mod columns;
mod condition;
mod execute;
mod keywords;
mod lexer;
mod overlap;
mod page_token;
mod parser;
mod ranges;
pub(crate) mod request;
mod select;
mod syntax;
mod write;

use crate::{ApiAnswer, ApiError, Request};
use ringleader_item::{IndexName, ReturnCapacity, ReturnOld, TableDetails, TableName};
use syntax::{Statement, Verb};

/// The backend on which statements are executed.
pub trait Backend {
    /// Looks up a table. If `consistent` is set, the result reflects every change that was
    /// acknowledged before the call.
    fn table(
        &self,
        name: &TableName,
        consistent: bool,
    ) -> impl Future<Output = Result<TableDetails, ApiError>>;

    /// Executes an operation on items.
    fn execute(&self, request: Request) -> impl Future<Output = Result<ApiAnswer, ApiError>>;

    /// Executes the read for one or more `SELECT` statements. The request asks for whole items, so
    /// `named` lists the attributes that each statement actually uses.
    fn select(
        &self,
        request: Request,
        _named: &[Named],
    ) -> impl Future<Output = Result<ApiAnswer, ApiError>> {
        self.execute(request)
    }

    /// Runs a computation over roughly `bytes` of data, on another thread if that is a lot.
    fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T>;
}

/// The top-level attributes that a `SELECT` names.
#[derive(Debug)]
#[non_exhaustive]
pub struct Named {
    /// The attributes in the statement's columns and its `WHERE` clause.
    pub attributes: Vec<String>,
    /// Whether the statement lists columns instead of `*`.
    pub has_columns: bool,
}

/// The statements of one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statements {
    kind: Kind,
    capacity: ReturnCapacity,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    Single {
        statement: Box<Bound>,
        limit: Option<u32>,
        next_token: Option<String>,
    },
    /// A batch, in which a statement that cannot be parsed fails without affecting the others.
    Batch(Vec<Result<Bound, ApiError>>),
    Transaction {
        statements: Vec<Bound>,
        token: Option<String>,
    },
}

/// A statement with its parameters filled in, and its options.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Bound {
    statement: Statement,
    consistent_read: bool,
    on_failure: ReturnOld,
    /// A checksum of the text and the parameters. A `NextToken` is valid only for a statement with
    /// the same checksum.
    checksum: u32,
    /// The approximate size of the text and the parameters in bytes.
    size: usize,
}

impl Statements {
    /// Returns each statement's action as named in policies, with its table and index.
    #[must_use]
    pub fn actions(&self) -> Vec<(&'static str, TableName, Option<IndexName>)> {
        let action = |Bound { statement, .. }: &Bound| {
            let (action, index) = match &statement.verb {
                Verb::Select(selection) => ("PartiQLSelect", selection.index.clone()),
                Verb::Exists => ("ConditionCheckItem", None),
                Verb::Insert(_) => ("PartiQLInsert", None),
                Verb::Update(_) => ("PartiQLUpdate", None),
                Verb::Delete => ("PartiQLDelete", None),
            };
            (action, statement.table.clone(), index)
        };
        match &self.kind {
            Kind::Single { statement, .. } => vec![action(statement)],
            Kind::Batch(statements) => statements.iter().flatten().map(action).collect(),
            Kind::Transaction { statements, .. } => statements.iter().map(action).collect(),
        }
    }

    /// The operation's name.
    #[must_use]
    pub(crate) fn operation(&self) -> &'static str {
        match self.kind {
            Kind::Single { .. } => "ExecuteStatement",
            Kind::Batch(_) => "BatchExecuteStatement",
            Kind::Transaction { .. } => "ExecuteTransaction",
        }
    }
}
