//! Where `DynamoDB` Local answers otherwise than the service, for a process that stands in for it. This module is no part
//! of the stable interface.

use crate::ApiError;
use ringleader_item::{TableDetails, TableStatus};
use std::borrow::Cow;
use std::sync::OnceLock;

static WARN: OnceLock<fn(&ApiError)> = OnceLock::new();

/// Makes this process answer as `DynamoDB` Local does. `warn` hears each error with which the service would have refused
/// a request.
pub fn answer_like_local(warn: fn(&ApiError)) {
    WARN.get_or_init(|| warn);
}

/// Refuses a request with an error of the service that `DynamoDB` Local does not have.
pub(crate) fn refuse_unless_local(error: ApiError) -> Result<(), ApiError> {
    let Some(warn) = WARN.get() else { return Err(error) };
    warn(&error);
    Ok(())
}

/// A table as answers show it. In `DynamoDB` Local a table is always `ACTIVE`, and only an index that is added to a
/// table or removed from it is not. A table that is still being restored or imported takes no requests, so it says so.
pub(crate) fn shown(table: &TableDetails) -> Cow<'_, TableDetails> {
    let is_loading = table.options.origin.as_ref().is_some_and(|it| it.is_loading);
    if WARN.get().is_none() || is_loading {
        return Cow::Borrowed(table);
    }
    let mut table = table.clone();
    let status = std::mem::replace(&mut table.report.extent.status, TableStatus::Active);
    for index in table.report.indexes.values_mut() {
        if status != TableStatus::Updating && index.status == status
            || index.status == TableStatus::Updating
        {
            index.status = TableStatus::Active;
        }
    }
    Cow::Owned(table)
}
