//! `UpdateItem`.

use super::legacy;
use super::parameters::{TableNameText, WriteParameters};
use crate::expression::update;
use crate::fields::Fields;
use crate::value::ValueReader;
use crate::{ApiError, Call, Request};
use ringleader_item::limits::ITEM_SIZE_MAX;
use ringleader_item::{Action, Refusal, Update, UpdateError, UpdateProgram, ValueStep};

pub(crate) fn read(fields: &mut Fields<'_>) -> Result<Call, ApiError> {
    let mut values = ValueReader::default();
    let table = TableNameText::take(fields)?;
    let key = values.attributes(fields, "Key")?;
    let expression = fields.text("UpdateExpression")?;
    let mut write = WriteParameters::take(fields)?;
    let updates = write.legacy.updates(fields)?;
    fields.check_constraints()?;

    let table = table.check()?;
    write.check_rules(&[("UpdateExpression", expression.is_some())])?;
    values.check()?;
    write.placeholders.check_contents()?;
    let is_legacy = updates.is_some();
    let update = match (&expression, updates) {
        (Some(text), _) => update::parse(text, &mut write.placeholders)?,
        (None, Some(updates)) => legacy::update(updates)?,
        (None, None) => UpdateProgram::default(),
    };
    let condition = write.condition()?;
    write.placeholders.check_used()?;
    check_assigned_size(&update)?;
    let update = Update {
        table,
        key: key.unwrap_or_default(),
        update,
        condition,
        return_values: write.return_values,
        return_values_on_failure: write.on_failure,
        capacity: write.capacity,
        metrics: write.metrics,
    };
    Ok(if is_legacy { Call::LegacyUpdate(update) } else { Request::UpdateItem(update).into() })
}

/// Refuses an update whose `SET` clauses assign more bytes than an item can hold, even if
/// `if_not_exists` would discard the values.
pub(crate) fn check_assigned_size(update: &UpdateProgram) -> Result<(), ApiError> {
    let given =
        |step: &ValueStep| if let ValueStep::Value(value) = step { value.size() } else { 0 };
    let assigned = update.actions().iter().map(|action| match action {
        Action::Set { path, value } => path.root.len() + value.iter().map(given).sum::<usize>(),
        Action::Remove { .. } | Action::Add { .. } | Action::Delete { .. } => 0,
    });
    if assigned.sum::<usize>() > ITEM_SIZE_MAX {
        return Err(Refusal::Update(UpdateError::TooLarge).into());
    }
    Ok(())
}
