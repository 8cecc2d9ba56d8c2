//! Parses an operation's name and a request body into a typed [`Call`].

use crate::features::{self, FeatureRequest};
use crate::fields::Fields;
use crate::header::TARGET_PREFIX;
use crate::json::Json;
use crate::request::{
    batch, create_table, delete_item, get_item, put_item, read, table, transaction, update_item,
    update_table,
};
use crate::streams::{self, StreamRequest};
use crate::{ApiError, ErrorKind, Request, partiql};
use ringleader_item::limits::HTTP_STRUCTURE_SIZE_MAX;
use ringleader_item::{TableChange, TableDefinition, TableName, TableOptions, Update, allowance};

/// Which of AWS's versions of the error messages to answer with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Wording {
    /// The newest known wording, from November 2026. Validation errors of `PutItem`, `UpdateItem`
    /// and `DeleteItem`, and those of a `Query`'s `Select`, begin with
    /// `1 validation error detected: `. A few other messages differ too.
    #[default]
    Latest,
    /// The wording of May 2026, in which those errors lack the prefix
    /// `1 validation error detected: `.
    May2026,
}

/// Any supported request, validated as far as is possible without looking at a table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Call {
    /// A request that needs nothing more than [`Request`] holds.
    Request(Request),
    /// Create a table.
    CreateTable(Box<(TableDefinition, TableOptions)>),
    /// Change a table.
    UpdateTable(Box<TableChange>),
    /// An update given as `AttributeUpdates`, see [`ApiError::of_legacy_update`].
    LegacyUpdate(Update),
    /// Statements in `PartiQL`.
    Statements(Box<partiql::Statements>),
    /// An operation of `DynamoDB` Streams.
    Streams(Box<StreamRequest>),
    /// A request about a feature that a server may lack.
    Feature(FeatureRequest),
    /// A call on a resource name. Access is denied unless the account is the server's.
    InAccount {
        /// The account in the resource name.
        account: String,
        /// The call to perform on the table.
        call: Box<Call>,
    },
    /// An invalid request whose error is reported only after its table has been looked up.
    Invalid {
        /// The operation's name.
        operation: &'static str,
        /// The table. If it does not exist, the response reports that instead of `error`.
        table: TableName,
        /// The error to report if the table exists.
        error: ApiError,
    },
    /// Add or remove replicas of a global table.
    Replicas(crate::replicas::ReplicaUpdates),
}

impl From<Request> for Call {
    fn from(request: Request) -> Self {
        Self::Request(request)
    }
}

impl Call {
    /// The operation's name.
    #[must_use]
    pub fn operation(&self) -> &'static str {
        match self {
            Self::Request(request) => request.operation(),
            Self::CreateTable(_) => "CreateTable",
            Self::UpdateTable(_) | Self::Replicas(_) => "UpdateTable",
            Self::LegacyUpdate(_) => "UpdateItem",
            Self::Statements(statements) => statements.operation(),
            Self::Streams(request) => request.operation(),
            Self::Feature(request) => request.operation(),
            Self::InAccount { call, .. } => call.operation(),
            Self::Invalid { operation, .. } => operation,
        }
    }
}

/// The maximum number of bytes of an unknown target that the error message repeats.
const TARGET_SHOWN_MAX: usize = 256;

/// Operations of the service that this server does not have.
const UNSUPPORTED_OPERATIONS: &[&str] = &[
    "CancelBulkOperation",
    "CreateGlobalTable",
    "DescribeBulkOperation",
    "DisableKinesisStreamingDestination",
    "EnableKinesisStreamingDestination",
    "ListBulkOperations",
    "SearchVectors",
    "StartBulkPutItems",
    "UpdateGlobalTable",
    "UpdateGlobalTableSettings",
    "UpdateKinesisStreamingDestination",
    "UpdateTableReplicaAutoScaling",
];

pub(crate) fn unsupported(operation: &str) -> ApiError {
    let message = if operation.contains("GlobalTable") {
        format!(
            "The operation {operation} of global tables version 2017.11.29 is not supported. Use UpdateTable with ReplicaUpdates"
        )
    } else {
        format!("The operation {operation} is not supported yet")
    };
    ApiError::new(ErrorKind::UnknownOperation, message)
}

/// Translates a request: the value of `X-Amz-Target`, and the body.
///
/// # Errors
/// When the request can be refused without looking at a table. The error is the response to send.
pub fn parse_call(target: &str, body: &[u8], wording: Wording) -> Result<Call, ApiError> {
    allowance::within(HTTP_STRUCTURE_SIZE_MAX, || translate(target, body, wording))?
}

type Read = fn(&mut Fields<'_>, Wording) -> Result<Call, ApiError>;

/// Returns the parser for an operation's input.
fn reader(operation: &str) -> Option<Read> {
    fn plain<T>(read: Result<T, ApiError>, wrap: fn(T) -> Request) -> Result<Call, ApiError> {
        read.map(|read| wrap(read).into())
    }
    Some(match operation {
        "CreateTable" => |it, _| Ok(Call::CreateTable(Box::new(create_table::create(it)?))),
        "DescribeTable" => |it, _| plain(table::name(it), Request::DescribeTable),
        "ListTables" => |it, _| plain(table::list(it), Request::ListTables),
        "UpdateTable" => |it, _| update_table::update(it),
        "DeleteTable" => |it, _| plain(table::name(it), Request::DeleteTable),
        "PutItem" => |it, _| plain(put_item::read(it), Request::PutItem),
        "GetItem" => |it, _| plain(get_item::read(it), Request::GetItem),
        "UpdateItem" => |it, _| update_item::read(it),
        "DeleteItem" => |it, _| plain(delete_item::read(it), Request::DeleteItem),
        "Query" => |it, wording| plain(read::query(it, wording), Request::Query),
        "Scan" => |it, _| plain(read::scan(it), Request::Scan),
        "BatchGetItem" => |it, _| plain(batch::get(it), Request::BatchGetItem),
        "BatchWriteItem" => |it, _| plain(batch::write(it), Request::BatchWriteItem),
        "TransactGetItems" => |it, _| plain(transaction::get(it), Request::TransactGetItems),
        "TransactWriteItems" => |it, _| plain(transaction::write(it), Request::TransactWriteItems),
        "TagResource" => |it, _| table::tag(it),
        "UntagResource" => |it, _| table::untag(it),
        "ListTagsOfResource" => |it, _| table::list_tags(it),
        "DescribeTimeToLive" => |it, _| plain(table::name(it), Request::DescribeTimeToLive),
        "UpdateTimeToLive" => {
            |it, _| plain(table::update_time_to_live(it), Request::UpdateTimeToLive)
        }
        "DescribeLimits" => |_, _| Ok(Request::DescribeLimits.into()),
        "DescribeEndpoints" => |_, _| Ok(Request::DescribeEndpoints.into()),
        "ExecuteStatement" => |it, _| partiql::request::single(it),
        "BatchExecuteStatement" => |it, _| partiql::request::batch(it),
        "ExecuteTransaction" => |it, _| partiql::request::transaction(it),
        _ => return None,
    })
}

/// Does the work of [`parse_call`], within the memory budget that the caller has set.
pub(crate) fn translate(target: &str, body: &[u8], wording: Wording) -> Result<Call, ApiError> {
    let operation = target.strip_prefix(TARGET_PREFIX).unwrap_or_default();
    let Some(read) = reader(operation) else { return translate_other(target, operation, body) };
    let call = read(&mut Fields::of_input(operation, Json::parse(body)?)?, wording);
    let error = match call.and_then(crate::expansion::checked) {
        Ok(call) => return Ok(call),
        Err(error) => error,
    };
    if let Some(table) = error.awaited_table().cloned() {
        let operation = if operation == "Query" { "Query" } else { "UpdateTable" };
        return Ok(Call::Invalid { operation, table, error });
    }
    Err(if wording == Wording::Latest { crate::wording::latest(operation, error) } else { error })
}

/// Translates a request about an optional feature or for `DynamoDB` Streams, and refuses any other
/// operation.
fn translate_other(target: &str, operation: &str, body: &[u8]) -> Result<Call, ApiError> {
    if let Some(operation) = features::OPERATIONS.iter().find(|known| **known == operation) {
        return features::read(operation, body);
    }
    let of_streams = target.strip_prefix(streams::TARGET_PREFIX);
    if let Some(call) = of_streams.and_then(|operation| streams::translate(operation, body)) {
        return call;
    }
    if !body.is_empty() {
        Json::parse(body)?;
    }
    if UNSUPPORTED_OPERATIONS.contains(&operation) {
        return Err(unsupported(operation));
    }
    let target = &target[..target.floor_char_boundary(TARGET_SHOWN_MAX)];
    let message = format!("There is no operation {target:?}");
    Err(ApiError::new(ErrorKind::UnknownOperation, message).bare())
}
