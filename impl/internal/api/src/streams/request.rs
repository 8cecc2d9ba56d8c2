//! The inputs of the Streams operations.

use super::names::{last_shard_up_to, parse_shard};
use super::{SequenceNumber, ShardIterator, ShardPage, Start, StreamName, StreamRequest};
use crate::fields::Fields;
use crate::json::Json;
use crate::request::parameters::table_name;
use crate::{ApiError, Call};
use ringleader_protocols::changes::ShardId;

/// The maximum number of streams or shards in one response. `DescribeStream` accepts a larger
/// `Limit`, and caps it at this value.
const PAGE_MAX: usize = 100;

/// The maximum number of records in one response. A larger `Limit` is refused.
const RECORDS_MAX: u32 = 1_000;

/// Translates a request, or returns `None` if there is no such Streams operation.
pub(crate) fn translate(operation: &str, body: &[u8]) -> Option<Result<Call, ApiError>> {
    let read = match operation {
        "ListStreams" => list,
        "DescribeStream" => describe,
        "GetShardIterator" => iterator,
        "GetRecords" => records,
        _ => return None,
    };
    Some(Json::parse(body).and_then(|json| read(&mut Fields::of_input(operation, json)?)))
}

fn call(request: StreamRequest) -> Call {
    Call::Streams(Box::new(request))
}

fn in_account(account: &str, request: StreamRequest) -> Call {
    Call::InAccount { account: account.to_owned(), call: Box::new(call(request)) }
}

fn page_limit(limit: Option<i64>) -> usize {
    limit.and_then(|limit| usize::try_from(limit).ok()).map_or(PAGE_MAX, |it| it.min(PAGE_MAX))
}

fn list(fields: &mut Fields<'_>) -> Result<Call, ApiError> {
    let table = fields.text("TableName")?;
    let after = fields.text("ExclusiveStartStreamArn")?;
    let limit = page_limit(fields.integer("Limit")?);
    fields.check_constraints()?;
    let table = table.as_deref().map(table_name).transpose()?;
    let after = after.as_deref().map(StreamName::parse).transpose()?.map(|(_, name)| name);
    Ok(call(StreamRequest::List { table, after, limit }))
}

fn shard(parameter: &str, text: &str) -> Result<ShardId, ApiError> {
    parse_shard(text).ok_or_else(|| ApiError::validation(format!("Invalid {parameter}: {text}")))
}

fn describe(fields: &mut Fields<'_>) -> Result<Call, ApiError> {
    let arn = fields.text("StreamArn")?.unwrap_or_default();
    let after = fields.text("ExclusiveStartShardId")?;
    let limit = page_limit(fields.integer("Limit")?);
    let filter = match fields.structure("ShardFilter", "ShardFilter")? {
        Some(mut filter) => Some((filter.text("Type")?, filter.text("ShardId")?)),
        None => None,
    };
    fields.check_constraints()?;
    let (account, stream) = StreamName::parse(&arn)?;
    let after = after.and_then(|text| last_shard_up_to(&text));
    let children_of = match filter {
        None => None,
        Some((Some(_), Some(text))) => Some(shard("ShardId in ShardFilter", &text)?),
        Some(_) => return Err(ApiError::invalid("ShardFilter must have a Type and a ShardId")),
    };
    let shards = ShardPage { after, children_of, limit };
    Ok(in_account(account, StreamRequest::Describe { stream, shards }))
}

/// Returns the error for a parameter that an iterator type requires but is missing, or forbids but
/// is given.
fn misplaced(parameter: &str, is_given: bool, kind: &str) -> ApiError {
    let rule = if is_given { "must not" } else { "must" };
    ApiError::validation(format!(
        "A {parameter} {rule} be specified for the ShardIteratorType {kind}"
    ))
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn milliseconds(seconds: f64) -> u64 {
    (seconds * 1_000.0).round() as u64
}

fn iterator(fields: &mut Fields<'_>) -> Result<Call, ApiError> {
    let arn = fields.text("StreamArn")?.unwrap_or_default();
    let shard = fields.text("ShardId")?.unwrap_or_default();
    let kind = fields.text("ShardIteratorType")?.unwrap_or_default();
    let number = fields.text("SequenceNumber")?;
    let seconds = fields.timestamp("Timestamp")?;
    fields.check_constraints()?;
    let (account, stream) = StreamName::parse(&arn)?;
    if seconds.is_some() != (kind == "AT_TIMESTAMP") {
        return Err(misplaced("Timestamp", seconds.is_some(), &kind));
    }
    let start = match (&*kind, number) {
        ("AT_TIMESTAMP", None) => Start::AtTime(milliseconds(seconds.unwrap_or_default())),
        ("TRIM_HORIZON", None) => Start::TrimHorizon,
        ("LATEST", None) => Start::Latest,
        ("AT_SEQUENCE_NUMBER", Some(number)) => Start::At(SequenceNumber::parse(&number)?),
        ("AFTER_SEQUENCE_NUMBER", Some(number)) => Start::After(SequenceNumber::parse(&number)?),
        (kind, number) => return Err(misplaced("SequenceNumber", number.is_some(), kind)),
    };
    let shard = parse_shard(&shard).ok_or_else(ApiError::shard_not_found)?;
    Ok(in_account(account, StreamRequest::Iterator { stream, shard, start }))
}

fn records(fields: &mut Fields<'_>) -> Result<Call, ApiError> {
    let iterator = fields.text("ShardIterator")?.unwrap_or_default();
    let limit = fields.integer("Limit")?;
    fields.check_constraints()?;
    let parsed = ShardIterator::parse_any(&iterator);
    let (account, iterator) =
        parsed.ok_or_else(|| ApiError::validation("Invalid ShardIterator"))?;
    let limit = limit.and_then(|limit| u32::try_from(limit).ok()).unwrap_or(RECORDS_MAX);
    let request = StreamRequest::Records { iterator, limit };
    Ok(match account {
        Some(account) => in_account(account, request),
        None => call(request),
    })
}
