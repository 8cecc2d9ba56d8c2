//! The bound on what the expressions of a request expand to.
//!
//! An expression holds a copy of a value for each use of its placeholder. A short request can
//! therefore expand to a command with millions of values, which every replica would have to decode.

use crate::{ApiError, Call, Request};
use ringleader_item::allowance::{EXPRESSION_STRUCTURE_MAX, of_structure};
use ringleader_item::{Condition, TransactPart, Update};

fn of_condition(condition: Option<&Condition>) -> usize {
    condition.into_iter().flat_map(Condition::values).map(of_structure).sum()
}

fn of_update(update: &Update) -> usize {
    of_condition(update.condition.as_ref())
        + update.update.values().map(of_structure).sum::<usize>()
}

fn of_part(part: &TransactPart) -> usize {
    match part {
        TransactPart::Check(check) => of_condition(Some(&check.condition)),
        TransactPart::Put(put) => of_condition(put.condition.as_ref()),
        TransactPart::Delete(delete) => of_condition(delete.condition.as_ref()),
        TransactPart::Update(update) => of_update(update),
    }
}

/// Returns the call unchanged, or an error if its expressions expand to too many values.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other calls have no expressions")]
pub(crate) fn checked(call: Call) -> Result<Call, ApiError> {
    let structure = match &call {
        Call::Request(Request::PutItem(put)) => of_condition(put.condition.as_ref()),
        Call::Request(Request::DeleteItem(delete)) => of_condition(delete.condition.as_ref()),
        Call::Request(Request::UpdateItem(update)) | Call::LegacyUpdate(update) => {
            of_update(update)
        }
        Call::Request(Request::Query(query)) => of_condition(query.filter.as_ref()),
        Call::Request(Request::Scan(scan)) => of_condition(scan.filter.as_ref()),
        Call::Request(Request::TransactWriteItems(write)) => write.parts.iter().map(of_part).sum(),
        _ => 0,
    };
    if structure > EXPRESSION_STRUCTURE_MAX {
        return Err(ApiError::validation(
            "The expressions of the request hold too many values, counting a placeholder wherever it \
             is used",
        ));
    }
    Ok(call)
}
