//! `UpdateItem`.

use super::legacy;
use super::parameters::{TableNameText, WriteParameters};
use crate::expression::update;
use crate::fields::Fields;
use crate::value::ValueReader;
use crate::{ApiError, Call, Request};
use ringleader_item::{Update, UpdateProgram};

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
