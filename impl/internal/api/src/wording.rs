//! The error messages that AWS has changed since May 2026. The parsers produce the older ones.

use crate::{ApiError, ErrorKind};

const NO_MEMBERS: &str =
    "failed to satisfy constraint: Member must have length greater than or equal to 1";

/// Rewrites an operation's error in the newest wording.
pub(crate) fn latest(operation: &str, error: ApiError) -> ApiError {
    if error.kind() != ErrorKind::Validation {
        return error;
    }
    let empty = |at: &str| ApiError::validation(format!("Value at '{at}' {NO_MEMBERS}")).counted();
    let message = error.message();
    match operation {
        "PutItem" if let Some(start) = message.strip_suffix(": ConditionExpression is null") => {
            ApiError::validation(start).counted()
        }
        "PutItem" | "UpdateItem" | "DeleteItem" => error.counted(),
        "Query" if message.starts_with("KeyConditionExpressions must only contain one") => {
            error.prefixed("Invalid KeyConditionExpression: ")
        }
        "BatchGetItem" if message.starts_with("The requestItems parameter is required") => {
            empty("RequestItems")
        }
        "BatchGetItem" if let Some(table) = table_without_keys(message) => {
            empty(&format!("RequestItems.{table}.member.Keys"))
        }
        _ => error,
    }
}

fn table_without_keys(message: &str) -> Option<&str> {
    let at = message.strip_prefix("1 validation error detected: Value '[]' at 'requestItems.")?;
    at.strip_suffix(NO_MEMBERS)?.strip_suffix(".member.keys' ")
}
