//! `PartiQL`: `ExecuteStatement`, `BatchExecuteStatement` and `ExecuteTransaction`.
//!
//! A statement is parsed with its parameters when the request is read. Once its table's key schema is
//! known it is compiled to an ordinary [`Request`], which a [`Backend`] answers. The tables know nothing
//! of `PartiQL`.
//!
//! | module | holds |
//! |---|---|
//! | `lexer`, `parser`, `syntax` | from text to a statement |
//! | `request` | the three operations' parameters |
//! | `condition` | a `WHERE` clause as a condition, and the keys that it fixes |
//! | `write` | `INSERT`, `UPDATE`, `DELETE` and `EXISTS` as writes |
//! | `select`, `columns` | `SELECT` as queries or a scan, and the shape of its rows |
//! | `page_token` | `NextToken` |
//! | `execute` | running statements, batches and transactions |

mod columns;
mod condition;
mod execute;
mod lexer;
mod page_token;
mod parser;
pub(crate) mod request;
mod select;
mod syntax;
mod write;

use crate::{Answer, ApiError, Request};
use ringleader_item::{ReturnCapacity, ReturnOld, TableDetails, TableName};
use syntax::Statement;

/// What statements are executed on.
pub trait Backend {
    /// Looks up a table. If `consistent`, the result reflects every change that was acknowledged before.
    fn table(
        &self,
        name: &TableName,
        consistent: bool,
    ) -> impl Future<Output = Result<TableDetails, ApiError>>;

    /// Answers an operation on items.
    fn execute(&self, request: Request) -> impl Future<Output = Result<Answer, ApiError>>;

    /// Runs a computation over about so many bytes, on another thread if they are many.
    fn compute<T: Send + 'static>(
        &self,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T>;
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
    /// A statement that cannot be parsed fails alone.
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
    /// Of text and parameters; a `NextToken` is valid only with the same.
    checksum: u32,
    /// About how many bytes text and parameters have.
    size: usize,
}

impl Statements {
    /// The operation's name.
    #[must_use]
    pub fn operation(&self) -> &'static str {
        match self.kind {
            Kind::Single { .. } => "ExecuteStatement",
            Kind::Batch(_) => "BatchExecuteStatement",
            Kind::Transaction { .. } => "ExecuteTransaction",
        }
    }
}
