//! Compiles `INSERT`, `UPDATE`, `DELETE` and `EXISTS` to writes of the item API.

use super::Bound;
use super::condition::{checked, conjunction, split_key, wrong_call, wrong_type};
use super::syntax::{Expression, Verb};
use crate::request::put_item::pack;
use crate::request::update_item::check_assigned_size;
use crate::{ApiError, rules};
use ringleader_item::{
    Action, AttributeValue, ConditionCheck, Delete, Item, Path, Predicate, Put, ReturnCapacity,
    ReturnMetrics, ReturnOld, ReturnValues, Step, TableDetails, TransactPart, Update,
    UpdateProgram, ValueStep, first_clash,
};

/// Compiles a statement other than `SELECT` to a write, and returns it with its item's key. The key
/// is empty if an inserted item lacks a key attribute.
pub(super) fn compile(
    bound: Bound,
    table: &TableDetails,
    capacity: ReturnCapacity,
) -> Result<(TransactPart, Item), ApiError> {
    let Bound { statement, on_failure: return_values_on_failure, .. } = bound;
    let definition = &table.description().definition;
    let layout = definition.layout(&table.options, None).expect("a table has a key");
    let partition = Path::attribute(&definition.key_schema.partition.name);
    let key_length = 1 + usize::from(definition.key_schema.sort.is_some());
    let table = statement.table;
    if let Verb::Insert(value) = statement.verb {
        let item = pack(&item_of(value)?)?;
        let condition = Some(checked(vec![Step::Test(Predicate::NotExists(partition))])?);
        let key =
            Some(layout.position(&item)).filter(|it| it.len() == key_length).unwrap_or_default();
        return Ok((TransactPart::Put(Put { condition, capacity, ..Put::new(table, item) }), key));
    }
    let (key, rest) = split_key(statement.condition.as_ref(), layout)?.ok_or_else(|| {
        ApiError::validation(
            "Where clause does not contain a mandatory equality on all key attributes",
        )
    })?;
    if statement.verb == Verb::Exists && rest.is_empty() {
        return Err(ApiError::validation(
            "EXISTS() must contain a single item read with additional condition",
        ));
    }
    let steps = conjunction(&rest)?;
    let joined = |mut steps: Vec<Step>, test, with| {
        let with = (!steps.is_empty()).then_some(with);
        steps.extend([Step::Test(test)].into_iter().chain(with));
        checked(steps)
    };
    let part = if statement.verb == Verb::Delete {
        // Deleting an item that does not exist succeeds, whatever the condition.
        let condition =
            (!steps.is_empty()).then(|| joined(steps, Predicate::NotExists(partition), Step::Or));
        let returns = statement.returning == ReturnValues::AllOld;
        TransactPart::Delete(Delete {
            condition: condition.transpose()?,
            return_values: if returns { ReturnOld::AllOld } else { ReturnOld::None },
            return_values_on_failure,
            capacity,
            ..Delete::new(table, key.clone())
        })
    } else {
        let condition = joined(steps, Predicate::Exists(partition), Step::And)?;
        let key = key.clone();
        if let Verb::Update(assignments) = statement.verb {
            TransactPart::Update(Update {
                table,
                key,
                update: program(assignments)?,
                condition: Some(condition),
                return_values: statement.returning,
                return_values_on_failure,
                capacity,
                metrics: ReturnMetrics::None,
            })
        } else {
            TransactPart::Check(ConditionCheck { table, key, condition, return_values_on_failure })
        }
    };
    Ok((part, key))
}

fn item_of(value: AttributeValue) -> Result<Item, ApiError> {
    let AttributeValue::M(attributes) = value else {
        return Err(ApiError::validation(
            "Unsupported operation: INSERT takes one item, as a tuple",
        ));
    };
    Ok(attributes.into())
}

fn program(assignments: Vec<(Path, Option<Expression>)>) -> Result<UpdateProgram, ApiError> {
    let paths: Vec<Path> = assignments.iter().map(|(path, _)| path.clone()).collect();
    paths.iter().try_for_each(rules::check_path)?;
    if let Some((first, ..)) = first_clash(&paths) {
        return Err(ApiError::validation(format!(
            "Two document paths overlap with each other; must remove or rewrite one of these paths; \
             attribute: {}",
            first.root
        )));
    }
    let actions = assignments.into_iter().map(|(path, value)| action(path, value));
    let program =
        UpdateProgram::new(actions.collect::<Result<_, _>>()?).map_err(ApiError::invalid)?;
    check_assigned_size(&program).map(|()| program)
}

fn action(path: Path, value: Option<Expression>) -> Result<Action, ApiError> {
    let Some(value) = value else { return Ok(Action::Remove { path }) };
    // The parser has checked the operands of these two functions.
    if let Expression::Call(name, operands) = &value
        && let [_, Expression::Value(set)] = operands.as_slice()
    {
        match name.as_str() {
            "set_add" => return Ok(Action::Add { path, value: set.clone() }),
            "set_delete" => return Ok(Action::Delete { path, value: set.clone() }),
            _ => {}
        }
    }
    let mut steps = Vec::new();
    push_value(&mut steps, value)?;
    Ok(Action::Set { path, value: steps })
}

/// Appends the steps that compute a value.
fn push_value(steps: &mut Vec<ValueStep>, expression: Expression) -> Result<(), ApiError> {
    match expression {
        Expression::Path(path) => steps.push(ValueStep::Path(path)),
        Expression::Value(value) => {
            rules::check_value(&value, 0)?;
            steps.push(ValueStep::Value(value));
        }
        Expression::Sum(first, rest) => {
            push_typed(steps, if rest[0].0 { "-" } else { "+" }, "N", *first)?;
            for (subtracts, term) in rest {
                let (sign, step) =
                    if subtracts { ("-", ValueStep::Minus) } else { ("+", ValueStep::Plus) };
                push_typed(steps, sign, "N", term)?;
                steps.push(step);
            }
        }
        Expression::Call(name, operands) => match (name.as_str(), <[_; 2]>::try_from(operands)) {
            ("list_append", Ok(lists)) => {
                lists.into_iter().try_for_each(|list| push_typed(steps, &name, "L", list))?;
                steps.push(ValueStep::ListAppend);
            }
            ("if_not_exists", Ok([Expression::Path(path), otherwise])) => {
                push_value(steps, otherwise)?;
                steps.push(ValueStep::IfNotExists(path));
            }
            (_, operands) => {
                return Err(wrong_call(&name, operands.map_or_else(|it| it.len(), |_| 2)));
            }
        },
        Expression::Compare(..)
        | Expression::Between(_)
        | Expression::In(..)
        | Expression::IsMissing(_)
        | Expression::Not(_)
        | Expression::And(_)
        | Expression::Or(_) => return Err(ApiError::validation("A condition cannot be assigned")),
    }
    Ok(())
}

/// Appends the steps that compute an operand of `name`. If the operand is a literal value, it must
/// have the type `wanted`.
fn push_typed(
    steps: &mut Vec<ValueStep>,
    name: &str,
    wanted: &str,
    operand: Expression,
) -> Result<(), ApiError> {
    if let Expression::Value(value) = &operand
        && value.type_name() != wanted
    {
        return Err(wrong_type(name, value));
    }
    push_value(steps, operand)
}
