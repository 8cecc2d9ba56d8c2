//! The ranges of a sort key that a `WHERE` clause allows within one partition.
//!
//! The ranges may cover more than the clause allows, because the clause is applied to the items
//! again. They never cover less, and no two of the resulting reads find the same item.
#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "each function knows a few kinds of expression"
)]

use super::condition::{candidates, comparison, is_attribute, key_value, value_of};
use super::syntax::Expression;
use crate::ApiError;
use ringleader_item::limits::SORT_KEY_SIZE_MAX;
use ringleader_item::{AttributeValue, Comparator, KeyAttribute, KeyTest};

/// A position between sort keys. The variants are declared in ascending order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cut {
    First,
    /// Just before or just after the key with this encoding.
    At(Vec<u8>, Side),
    Last,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Before,
    After,
}

/// One end of a range, with the key that it is next to.
#[derive(Clone, Debug)]
struct End {
    cut: Cut,
    key: Option<AttributeValue>,
}

const FIRST: End = End { cut: Cut::First, key: None };
const LAST: End = End { cut: Cut::Last, key: None };

#[derive(Clone, Debug)]
pub(super) struct Range {
    low: End,
    high: End,
}

/// Disjoint ranges in ascending order.
type Ranges = Vec<Range>;

pub(super) fn everything() -> Ranges {
    vec![Range { low: FIRST, high: LAST }]
}

/// Whether two of these ranges have a key in common.
pub(super) fn overlap(ranges: Vec<Range>) -> bool {
    ranges.len() > union(ranges).len()
}

impl Range {
    /// Returns the narrowest sort key test that covers this range, or `None` if it takes the whole
    /// partition.
    fn test(&self) -> Option<KeyTest> {
        let is_at = |end: &End, side| matches!(end.cut, Cut::At(_, it) if it == side);
        let (has_low, has_high) = (is_at(&self.low, Side::Before), is_at(&self.high, Side::After));
        Some(match (self.low.key.clone(), self.high.key.clone()) {
            (None, None) => return None,
            (Some(low), None) if has_low => KeyTest::GreaterOrEqual(low),
            (Some(low), None) => KeyTest::Greater(low),
            (None, Some(high)) if has_high => KeyTest::LessOrEqual(high),
            (None, Some(high)) => KeyTest::Less(high),
            (Some(low), Some(high)) if low == high => KeyTest::Equal(low),
            (Some(low), Some(high))
                if has_low && !has_high && past_prefix(&low).as_ref() == Some(&high) =>
            {
                KeyTest::BeginsWith(low)
            }
            (Some(low), Some(high)) => KeyTest::Between { low, high },
        })
    }

    /// Returns the extent that a query with [`Range::test`] actually reads. It may be wider than
    /// the range, because `BETWEEN` includes both bounds.
    fn read(&self) -> (Cut, Cut) {
        match (self.test(), self.low.cut.clone(), self.high.cut.clone()) {
            (Some(KeyTest::Between { .. }), Cut::At(low, _), Cut::At(high, _)) => {
                (Cut::At(low, Side::Before), Cut::At(high, Side::After))
            }
            (_, low, high) => (low, high),
        }
    }
}

/// Returns the smallest value above all values that start with `prefix`, if there is one.
fn past_prefix(prefix: &AttributeValue) -> Option<AttributeValue> {
    match prefix {
        AttributeValue::S(text) => {
            let mut text = text.trim_end_matches(char::MAX).to_owned();
            let next = (text.pop()?..=char::MAX).nth(1)?;
            text.push(next);
            Some(AttributeValue::S(text))
        }
        AttributeValue::B(bytes) => {
            let at = bytes.iter().rposition(|it| *it != u8::MAX)?;
            Some(AttributeValue::B([&bytes[..at], &[bytes[at] + 1]].concat()))
        }
        _ => None,
    }
}

fn intersection(left: &Ranges, right: &Ranges) -> Ranges {
    let (mut both, mut left, mut right) = (Vec::new(), &left[..], &right[..]);
    while let ([first, more_left @ ..], [second, more_right @ ..]) = (left, right) {
        let low = if first.low.cut < second.low.cut { &second.low } else { &first.low };
        let high = if first.high.cut < second.high.cut {
            left = more_left;
            &first.high
        } else {
            right = more_right;
            &second.high
        };
        if low.cut < high.cut {
            both.push(Range { low: low.clone(), high: high.clone() });
        }
    }
    both
}

/// Sorts ranges, and joins those whose extents overlap.
fn joined(mut ranges: Vec<Range>, extent: fn(&Range) -> (Cut, Cut)) -> Ranges {
    ranges.sort_by(|left, right| left.low.cut.cmp(&right.low.cut));
    let mut all: Ranges = Vec::new();
    for mut range in ranges {
        while let Some(last) = all.pop_if(|last| extent(&range).0 < extent(last).1) {
            let high = if last.high.cut < range.high.cut { range.high } else { last.high };
            range = Range { low: last.low, high };
        }
        all.push(range);
    }
    all
}

/// Finds the reads of one partition.
pub(super) struct Partition<'p> {
    /// The partition key and its value.
    pub(super) key: (&'p KeyAttribute, &'p AttributeValue),
    pub(super) sort: &'p KeyAttribute,
    /// The maximum number of reads. If there are more ranges, they are read as a single range.
    pub(super) reads_max: usize,
}

impl Partition<'_> {
    /// Returns the sort key test for each read, in ascending order. There is always at least one
    /// read.
    pub(super) fn reads(&self, clause: &Expression) -> Result<Vec<Option<KeyTest>>, ApiError> {
        let ranges = joined(self.ranges(clause)?, Range::read);
        if ranges.is_empty() {
            // A clause that contradicts itself is still authorized and charged as a read.
            return Ok(vec![Some(KeyTest::Equal(self.any_key()))]);
        }
        Ok(ranges.iter().map(Range::test).collect())
    }

    fn any_key(&self) -> AttributeValue {
        match self.sort.kind {
            ringleader_item::KeyKind::S => "\0".into(),
            ringleader_item::KeyKind::N => 0_u64.into(),
            ringleader_item::KeyKind::B => AttributeValue::B(vec![0]),
        }
    }

    pub(super) fn equal_to(&self, value: &AttributeValue) -> Result<Ranges, ApiError> {
        self.compared(Comparator::Equal, Some(value))
    }

    pub(super) fn ranges(&self, expression: &Expression) -> Result<Ranges, ApiError> {
        let name = &self.sort.name;
        let is_key = |operand: &Expression| is_attribute(operand, name);
        let ranges = match expression {
            Expression::And(parts) => parts.iter().try_fold(everything(), |ranges, part| {
                Ok::<_, ApiError>(intersection(&ranges, &self.ranges(part)?))
            })?,
            Expression::Or(branches) => self.of_branches(branches)?,
            Expression::In(operand, all) if is_key(operand) => {
                let each = all.iter().map(|it| self.compared(Comparator::Equal, value_of(it)));
                union(each.collect::<Result<Vec<_>, _>>()?.concat())
            }
            Expression::Between(operands) if is_key(&operands[0]) => intersection(
                &self.compared(Comparator::GreaterOrEqual, value_of(&operands[1]))?,
                &self.compared(Comparator::LessOrEqual, value_of(&operands[2]))?,
            ),
            Expression::Call(function, operands)
                if function == "begins_with"
                    && let [operand, Expression::Value(prefix)] = &operands[..]
                    && is_key(operand) =>
            {
                intersection(
                    &self.compared(Comparator::GreaterOrEqual, Some(prefix))?,
                    &self.compared(Comparator::Less, past_prefix(prefix).as_ref())?,
                )
            }
            _ => match comparison(expression, name) {
                Some((comparator, value)) => self.compared(comparator, Some(value))?,
                None => everything(),
            },
        };
        Ok(self.bounded(ranges))
    }

    fn bounded(&self, ranges: Ranges) -> Ranges {
        match &ranges[..] {
            [first, .., last] if ranges.len() > self.reads_max => {
                vec![Range { low: first.low.clone(), high: last.high.clone() }]
            }
            _ => ranges,
        }
    }

    fn compared(
        &self,
        comparator: Comparator,
        value: Option<&AttributeValue>,
    ) -> Result<Ranges, ApiError> {
        let Some(value) = value.filter(|_| comparator != Comparator::NotEqual) else {
            return Ok(everything());
        };
        let form = self.sort.form(key_value(self.sort, value)?);
        let form = match form.filter(|it| it.len() <= SORT_KEY_SIZE_MAX) {
            Some(form) => form,
            // Keep the invalid value, so that the query reports why it cannot be a key.
            None if comparator == Comparator::Equal => Vec::new(),
            // A bound that is not a valid key does not narrow the read.
            None => return Ok(everything()),
        };
        let end = |side| End { cut: Cut::At(form.clone(), side), key: Some(value.clone()) };
        let (low, high) = match comparator {
            Comparator::Equal | Comparator::NotEqual => (end(Side::Before), end(Side::After)),
            Comparator::Less => (FIRST, end(Side::Before)),
            Comparator::LessOrEqual => (FIRST, end(Side::After)),
            Comparator::Greater => (end(Side::After), LAST),
            Comparator::GreaterOrEqual => (end(Side::Before), LAST),
        };
        Ok(vec![Range { low, high }])
    }

    /// Returns the union of the ranges of those `OR` branches that can hold in this partition.
    fn of_branches(&self, branches: &[Expression]) -> Result<Ranges, ApiError> {
        let mut all = Vec::new();
        for branch in branches {
            if candidates(branch, &self.key.0.name).is_none_or(|it| it.contains(&self.key.1)) {
                all.extend(self.ranges(branch)?);
            }
        }
        Ok(union(all))
    }
}

fn union(ranges: Vec<Range>) -> Ranges {
    joined(ranges, |it| (it.low.cut.clone(), it.high.cut.clone()))
}

#[cfg(test)]
mod tests {
    use super::super::columns::Rows;
    use super::super::parser::parse;
    use super::*;
    use proptest::prelude::*;
    use ringleader_item::{
        BillingMode, Item, KeyCondition, KeyKind, KeySchema, PackedItem, Query, ReturnCapacity,
        Select, TableDefinition, TableName, TableOptions,
    };
    use std::ops::RangeBounds;

    const KEYS: [&str; 7] = ["a", "aa", "ab", "b", "ba", "c", "d"];

    fn schema() -> KeySchema {
        let text = |name: &str| KeyAttribute { name: name.into(), kind: KeyKind::S };
        KeySchema { partition: text("pk"), sort: Some(text("sk")) }
    }

    fn clause(text: &str) -> Expression {
        parse(&format!("SELECT * FROM shop WHERE {text}"), Vec::new()).unwrap().condition.unwrap()
    }

    fn reads(clause: &Expression, reads_max: usize) -> Result<Vec<Option<KeyTest>>, ApiError> {
        let KeySchema { partition, sort } = schema();
        Partition { key: (&partition, &"p".into()), sort: &sort.unwrap(), reads_max }.reads(clause)
    }

    /// The keys that the reads of a clause look at, in order.
    fn looked_at(reads: Vec<Option<KeyTest>>) -> Vec<&'static str> {
        let name = TableName::new("shop").unwrap();
        let table = TableDefinition::new(name, schema(), BillingMode::PayPerRequest);
        let of_read = |test: Option<KeyTest>| {
            let tests = [("pk".to_owned(), KeyTest::Equal("p".into()))].into_iter();
            let tests = tests.chain(test.map(|it| ("sk".to_owned(), it))).collect();
            let query = Query {
                table: table.name.clone(),
                index: None,
                condition: KeyCondition { tests },
                filter: None,
                select: Select::Count,
                limit: None,
                forward: true,
                consistent_read: false,
                start: None,
                capacity: ReturnCapacity::None,
            };
            let range = query.plan_page(&table, &TableOptions::default()).unwrap().range;
            KEYS.into_iter().filter(move |&it| {
                let key = Item::from([("pk", "p".into()), ("sk", it.into())]);
                range.contains(&schema().key_of_attributes(&key).unwrap().as_bytes().to_vec())
            })
        };
        reads.into_iter().flat_map(of_read).collect()
    }

    #[test]
    fn each_key_and_range_is_a_read_of_its_own() {
        for (text, count, keys) in [
            ("sk IN ['d', 'a', 'd']", 2, "a d"),
            ("sk = 'c' OR sk < 'aa'", 2, "a c"),
            ("begins_with(sk, 'a') OR begins_with(sk, 'b')", 2, "a aa ab b ba"),
            ("(pk = 'q' AND sk = 'a') OR (pk = 'p' AND sk IN ['b', 'c'] AND sk > 'b')", 1, "c"),
            ("sk > 'c' AND sk < 'b'", 1, ""),
            ("sk = 'a' OR colour = 'red'", 1, "a aa ab b ba c d"),
        ] {
            let reads = reads(&clause(text), 100).unwrap();
            assert_eq!(
                (reads.len(), looked_at(reads).join(" ")),
                (count, keys.to_owned()),
                "{text}"
            );
        }
    }

    fn any_clause() -> impl Strategy<Value = String> {
        let key = || proptest::sample::select(&KEYS[..]);
        let test = (0..9_usize, key(), key()).prop_map(|(kind, one, two)| match kind {
            0 => format!("sk IN ['{one}', '{two}']"),
            1 => format!("sk BETWEEN '{one}' AND '{two}'"),
            2 => format!("begins_with(sk, '{one}')"),
            3 => format!("(sk > '{one}' AND sk < '{two}')"),
            _ => format!("sk {} '{one}'", ["=", "<", "<=", ">", ">="][kind - 4]),
        });
        test.prop_recursive(3, 12, 2, |inner| {
            let joint =
                proptest::sample::select(&["AND", "OR", "OR", "OR sk <> 'x' AND", "AND NOT"][..]);
            (inner.clone(), joint, inner)
                .prop_map(|(one, joint, two)| format!("({one} {joint} {two})"))
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn the_reads_find_each_wanted_item_once_and_in_order(text in any_clause(), reads_max in 1..6_usize) {
            let clause = clause(&text);
            let rows = Rows::new(&[&clause], None).unwrap();
            let wanted = |keys: &[&str]| {
                rows.of(keys.iter().map(|it| PackedItem::pack(&Item::from([("sk", (*it).into())]))))
            };
            prop_assert_eq!(wanted(&looked_at(reads(&clause, reads_max).unwrap())), wanted(&KEYS));
        }
    }
}
