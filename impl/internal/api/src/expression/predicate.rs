//! The rules for the operands of a single test. The condition parser applies them to each test that
//! it builds, and the native protocol applies them to conditions that arrive already built.

use super::condition::TYPE_NAMES;
use super::wording::Wrong;
use crate::{ApiError, rules};
use ringleader_item::limits::IN_OPERANDS_MAX;
use ringleader_item::{AttributeValue, Comparator, Condition, Number, Operand, Predicate, Step};

/// A callback that receives each error.
type Report<'r> = &'r mut dyn FnMut(&Wrong<'_>);

/// Refuses a condition that could not have been written as a valid `ConditionExpression`.
pub(crate) fn check_condition(condition: &Condition) -> Result<(), ApiError> {
    condition.paths().try_for_each(rules::check_path)?;
    for step in condition.steps() {
        let Step::Test(predicate) = step else { continue };
        for operand in operands(predicate) {
            if let Operand::Value(value) = operand {
                rules::check_value(value, 0)?;
            }
        }
        let mut first = None;
        report_faults(predicate, &mut |wrong| {
            first.get_or_insert_with(|| wrong.to_string());
        });
        if let Some(fault) = first {
            return Err(ApiError::validation(format!("Invalid ConditionExpression: {fault}")));
        }
    }
    Ok(())
}

fn operands(predicate: &Predicate) -> impl Iterator<Item = &Operand> {
    let (fixed, more): ([Option<&Operand>; 3], &[Operand]) = match predicate {
        Predicate::Exists(_) | Predicate::NotExists(_) | Predicate::HasType { .. } => {
            ([None; 3], &[])
        }
        Predicate::Compare { left, right, .. }
        | Predicate::BeginsWith { operand: left, prefix: right }
        | Predicate::Contains { container: left, content: right } => {
            ([Some(left), Some(right), None], &[])
        }
        Predicate::Between { operand, low, high } => ([Some(operand), Some(low), Some(high)], &[]),
        Predicate::In { operand, candidates } => ([Some(operand), None, None], candidates),
    };
    fixed.into_iter().flatten().chain(more)
}

pub(super) fn report_faults(predicate: &Predicate, report: Report<'_>) {
    const ORDERED: &[&str] = &["S", "N", "B"];
    let (operator, types) = match predicate {
        Predicate::Exists(_) | Predicate::NotExists(_) => return,
        Predicate::HasType { type_name, .. } => {
            if !TYPE_NAMES.contains(&type_name.as_str()) {
                report(&Wrong::TypeName(type_name, &TYPE_NAMES));
            }
            return;
        }
        Predicate::Compare { comparator, .. } => {
            let is_ordering = !matches!(comparator, Comparator::Equal | Comparator::NotEqual);
            (comparator.sign(), is_ordering.then_some(ORDERED))
        }
        Predicate::BeginsWith { .. } => ("begins_with", Some(&["S", "B"][..])),
        Predicate::Contains { .. } => ("contains", None),
        Predicate::Between { .. } => ("BETWEEN", Some(ORDERED)),
        Predicate::In { candidates, .. } => {
            match candidates.len() {
                0 => report(&Wrong::OperandCount("IN", 0)),
                1..=IN_OPERANDS_MAX => {}
                count => report(&Wrong::TooManyCandidates(count)),
            }
            ("IN", None)
        }
    };
    // The type of the value at a path is not known yet, so paths are skipped.
    for operand in operands(predicate) {
        let type_name = match operand {
            Operand::Path(_) => continue,
            Operand::Value(value) => value.type_name(),
            Operand::Size(_) => AttributeValue::N(Number::ZERO).type_name(),
        };
        if types.is_some_and(|it| !it.contains(&type_name)) {
            report(&Wrong::OperandType(operator, type_name));
        }
    }
    // A path compared with itself is a mistake.
    let mut all = operands(predicate);
    if let Some(first @ Operand::Path(path)) = all.next()
        && all.any(|it| it == first)
    {
        report(&Wrong::SameOperand(operator, path));
    }
    if let Predicate::Between { low: Operand::Value(low), high: Operand::Value(high), .. } =
        predicate
    {
        report(&match (low, high) {
            (low, high) if low.type_name() != high.type_name() => Wrong::BoundTypes(low, high),
            (AttributeValue::S(low), AttributeValue::S(high)) if low <= high => return,
            (AttributeValue::N(low), AttributeValue::N(high)) if low <= high => return,
            (AttributeValue::B(low), AttributeValue::B(high)) if low <= high => return,
            _ => Wrong::BoundOrder(low, high),
        });
    }
}
