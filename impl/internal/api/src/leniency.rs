//! The cases in which `DynamoDB` Local behaves differently from the service, for a process that
//! stands in for it.

use crate::ApiError;
use ringleader_item::{
    IndexUpdate, Refusal, TableChange, TableChangeError, TableDetails, TableStatus,
};
use std::borrow::Cow;
use std::sync::OnceLock;

static WARN: OnceLock<fn(&ApiError)> = OnceLock::new();

/// Makes this process respond as `DynamoDB` Local does. `warn` is called with each error for which
/// the real service would have refused a request.
pub fn answer_like_local(warn: fn(&ApiError)) {
    WARN.get_or_init(|| warn);
}

/// Returns an error that the real service reports but `DynamoDB` Local does not. When imitating
/// Local, it only warns.
pub(crate) fn refuse_unless_local(error: ApiError) -> Result<(), ApiError> {
    let Some(warn) = WARN.get() else { return Err(error) };
    warn(&error);
    Ok(())
}

/// Returns the change to make instead of one that a table has refused with `error`, if this process
/// imitates `DynamoDB` Local and that would accept it. Local keeps a throughput for the index of an
/// on-demand table.
#[must_use]
pub fn instead_of(change: &TableChange, error: &ApiError) -> Option<TableChange> {
    let (warn, mut change, mut is_cause) = (WARN.get()?, change.clone(), false);
    for update in &mut change.update.indexes {
        if let IndexUpdate::Update { name, throughput } = update.clone() {
            let refusal = Refusal::Change(TableChangeError::IndexThroughputOnDemand(name.clone()));
            is_cause |= ApiError::from(refusal).message() == error.message();
            *update = IndexUpdate::UpdateInAnyMode { name, throughput };
        }
    }
    is_cause.then_some(change).inspect(|_| warn(error))
}

/// Returns a table as responses show it. When imitating `DynamoDB` Local, a table is always
/// `ACTIVE`, and so is every index except one that is being added to or removed from a table. A
/// table that is still being restored or imported keeps its real status, because it does not accept
/// requests.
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
