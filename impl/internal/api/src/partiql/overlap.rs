//! `DynamoDB`'s rule against a `SELECT` whose reads overlap.
//!
//! The service splits a `WHERE` clause into parts: at every `OR` that names a key attribute, and at every `IN` on one. It
//! refuses the statement if two parts may find the same item. An `OR` of other attributes is a filter, and splits nothing.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each function knows a few kinds of expression"
)]

use super::condition::{comparison, equality, is_attribute, value_of};
use super::ranges::{Partition, Range, overlap};
use super::syntax::Expression;
use crate::ApiError;
use ringleader_item::{AttributeValue, KeyAttribute};
use std::collections::BTreeMap;

/// A clause with more parts than this is not checked. Its overlapping reads are merged anyway, so
/// no item is returned twice.
const PARTS_MAX: usize = 5_000;

/// The constraints that one part puts on the keys.
#[derive(Clone, Copy, Default)]
struct Part<'e> {
    partition: Option<&'e AttributeValue>,
    test: Option<Test<'e>>,
    /// Whether the part has a second, different test of the sort key. If so, `DynamoDB` skips the
    /// check for the whole clause.
    has_two_tests: bool,
    /// Whether the part negates a test of the sort key. If so, `DynamoDB` leaves this part out of
    /// the check.
    is_negated: bool,
}

/// A test of the sort key.
#[derive(Clone, Copy, PartialEq)]
enum Test<'e> {
    Equal(&'e AttributeValue),
    Other(&'e Expression),
}

impl Part<'_> {
    /// Returns the conjunction of two parts, or `None` if they name different partitions.
    fn and(self, other: Self) -> Option<Self> {
        if self.partition.zip(other.partition).is_some_and(|(one, two)| one != two) {
            return None;
        }
        let differ = self.test.zip(other.test).is_some_and(|(one, two)| one != two);
        Some(Self {
            partition: self.partition.or(other.partition),
            test: self.test.or(other.test),
            has_two_tests: self.has_two_tests || other.has_two_tests || differ,
            is_negated: self.is_negated || other.is_negated,
        })
    }
}

/// The key of a table or an index.
#[derive(Clone, Copy)]
pub(super) struct Keys<'k> {
    pub(super) partition: &'k KeyAttribute,
    pub(super) sort: Option<&'k KeyAttribute>,
}

impl Keys<'_> {
    /// Refuses a clause in which two parts that fix the partition key may find the same item.
    pub(super) fn check_overlap(self, clause: &Expression) -> Result<(), ApiError> {
        let parts = self.parts(clause).filter(|all| all.iter().all(|it| !it.has_two_tests));
        let mut by_partition = BTreeMap::<_, Vec<Range>>::new();
        for part in parts.into_iter().flatten().filter(|it| !it.is_negated) {
            let Some(value) = part.partition else { continue };
            let key = (self.partition, value);
            let ranges =
                match self.sort.map(|sort| Partition { key, sort, reads_max: 1 }).zip(part.test) {
                    Some((partition, Test::Equal(value))) => partition.equal_to(value)?,
                    Some((partition, Test::Other(test))) => partition.ranges(test)?,
                    None => super::ranges::everything(),
                };
            by_partition.entry(self.partition.form(value)).or_default().extend(ranges);
        }
        if by_partition.into_values().any(overlap) {
            return Err(ApiError::validation(
                "Overlapping conditions with range keys are not supported in where clause",
            ));
        }
        Ok(())
    }

    /// Splits an expression into parts. Returns `None` if there are more than `PARTS_MAX`.
    fn parts(self, expression: &Expression) -> Option<Vec<Part<'_>>> {
        let parts = match expression {
            Expression::And(all) => all.iter().try_fold(vec![Part::default()], |left, next| {
                let right = self.parts(next).filter(|it| it.len() * left.len() <= PARTS_MAX)?;
                let pairs = left.iter().flat_map(|one| right.iter().map(|two| one.and(*two)));
                Some(pairs.flatten().collect())
            })?,
            Expression::Or(all) if self.is_named(expression) => {
                all.iter().try_fold(Vec::new(), |mut parts, next| {
                    parts.extend(self.parts(next)?);
                    (parts.len() <= PARTS_MAX).then_some(parts)
                })?
            }
            Expression::In(operand, all)
                if let Some(values) = all.iter().map(value_of).collect::<Option<Vec<_>>>()
                    && self.is_key(operand) =>
            {
                let part = |value| {
                    if is_attribute(operand, &self.partition.name) {
                        Part { partition: Some(value), ..Part::default() }
                    } else {
                        Part { test: Some(Test::Equal(value)), ..Part::default() }
                    }
                };
                values.into_iter().map(part).collect()
            }
            _ => vec![self.part(expression)],
        };
        Some(parts)
    }

    /// Returns the key constraints of an expression that is not split further.
    fn part(self, expression: &Expression) -> Part<'_> {
        let part =
            Part { partition: equality(expression, &self.partition.name), ..Part::default() };
        let Some(KeyAttribute { name, .. }) = self.sort else { return part };
        let is_sort = |it: &Expression| is_attribute(it, name);
        let is_range = match expression {
            Expression::Not(inner) => return Part { is_negated: names(inner, &is_sort), ..part },
            Expression::Compare(left, ringleader_item::Comparator::NotEqual, right) => {
                return Part { is_negated: is_sort(left) || is_sort(right), ..part };
            }
            Expression::Between(operands) => is_sort(&operands[0]),
            Expression::Call(function, operands) => {
                function == "begins_with" && operands.first().is_some_and(is_sort)
            }
            _ => comparison(expression, name).is_some(),
        };
        let other = is_range.then_some(Test::Other(expression));
        Part { test: equality(expression, name).map(Test::Equal).or(other), ..part }
    }

    fn is_key(self, operand: &Expression) -> bool {
        self.sort.into_iter().chain([self.partition]).any(|it| is_attribute(operand, &it.name))
    }

    fn is_named(self, expression: &Expression) -> bool {
        names(expression, &|it| self.is_key(it))
    }
}

/// Returns whether an expression contains a path for which `is_wanted` is true.
fn names(expression: &Expression, is_wanted: &dyn Fn(&Expression) -> bool) -> bool {
    let any = |all: &[Expression]| all.iter().any(|it| names(it, is_wanted));
    match expression {
        Expression::Not(inner) => names(inner, is_wanted),
        Expression::Compare(left, _, right) => names(left, is_wanted) || names(right, is_wanted),
        Expression::And(all) | Expression::Or(all) | Expression::Call(_, all) => any(all),
        Expression::Between(operands) => any(&operands[..]),
        Expression::In(operand, all) => names(operand, is_wanted) || any(all),
        _ => is_wanted(expression),
    }
}

#[cfg(test)]
mod tests {
    use super::super::parser::parse;
    use super::*;
    use ringleader_item::KeyKind;

    fn is_refused(clause: &str, has_sort_key: bool) -> bool {
        let [partition, sort] =
            ["pk", "sk"].map(|name| KeyAttribute { name: name.into(), kind: KeyKind::S });
        let statement = parse(&format!("SELECT * FROM shop WHERE {clause}"), Vec::new()).unwrap();
        let keys = Keys { partition: &partition, sort: has_sort_key.then_some(&sort) };
        keys.check_overlap(&statement.condition.unwrap()).is_err()
    }

    #[test]
    fn parts_that_may_find_one_item_are_refused() {
        for clause in [
            "pk IN ['a', 'a']",
            "pk = 'a' OR pk IN ['b', 'a']",
            "pk = 'a' AND sk IN ['b', 'b']",
            "pk = 'a' AND (sk = 'x' OR colour = 'red')",
            "pk = 'a' AND (sk >= 'b' OR begins_with(sk, 'b'))",
            "pk = 'a' AND (sk BETWEEN 'a' AND 'c' OR sk = 'c')",
            "(pk = 'a' AND colour = 'red') OR (pk = 'a' AND sk = 'b')",
            "(pk = 'a' AND sk = 'b' AND 'b' = sk) OR pk = 'a'",
        ] {
            assert!(is_refused(clause, true), "{clause}");
        }
        assert!(is_refused("pk IN ['a', 'a']", false));
        assert!(is_refused("(pk = 'a' AND sk = 'b') OR (pk = 'a' AND sk = 'c')", false));
    }

    #[test]
    fn disjoint_parts_filters_and_unchecked_clauses_are_accepted() {
        for clause in [
            "pk IN ['a', 'b'] AND sk IN ['a', 'b']",
            "pk IN ['a', 'b'] AND (pk = 'a' OR pk = 'b')",
            "pk = 'a' AND (sk > 'b' OR sk <= 'b')",
            "pk = 'a' AND (colour = 'blue' OR colour = 'red')",
            "(pk = 'q' AND sk = 'b') OR (pk = 'a' AND sk = 'b')",
            "(pk = 'a' AND sk <> 'a') OR (pk = 'a' AND sk = 'b')",
            "(pk = 'a' AND NOT sk IN ['a']) OR (pk = 'a' AND sk = 'b')",
            "(pk = 'a' AND sk > 'a' AND sk < 'm') OR (pk = 'a' AND sk = 'b')",
            "(pk = 'q' AND sk > 'a' AND sk < 'm') OR pk IN ['a', 'a']",
        ] {
            assert!(!is_refused(clause, true), "{clause}");
        }
    }
}
