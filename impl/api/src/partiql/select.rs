//! `SELECT` as a query for each partition key that its `WHERE` clause allows, or else as a scan.
//!
//! The key conditions only narrow what is read. The whole clause is applied to what comes back, so it may
//! test key attributes in ways that a query's filter must not.

use super::Bound;
use super::columns::{Column, Rows};
use super::condition::{bounds, candidates, conjuncts, equality, key_value, range, split_key};
use super::syntax::{Expression, Selection};
use crate::{ApiError, Request};
use ringleader_item::{
    AttributeValue, Condition, Get, IndexProjection, Item, KeyCondition, KeyLayout, KeyTest,
    Operand, Path, Query, ReadError, Refusal, ReturnCapacity, Scan, Select, SourceKind,
    TableDetails,
};
use std::collections::BTreeMap;

/// Partition keys that one statement may read, at most.
const PARTITIONS_MAX: usize = 50;

/// The values of the partition key attributes, in order.
type Partition<'e> = Vec<&'e AttributeValue>;

/// What to read for a `SELECT`, and what to make of it.
pub(super) struct Plan {
    /// The key conditions of the queries, in order; none for a scan.
    queries: Option<Vec<KeyCondition>>,
    forward: bool,
    /// The scan, which also holds what the queries have in common.
    scan: Scan,
}

impl Plan {
    /// How many reads there are.
    pub(super) fn len(&self) -> usize {
        self.queries.as_ref().map_or(1, Vec::len)
    }

    /// A page of the read at a position.
    pub(super) fn request(&self, at: usize, start: Option<Item>, limit: Option<u32>) -> Request {
        let scan = Scan { start, limit, ..self.scan.clone() };
        let Some(queries) = &self.queries else { return Request::Scan(scan) };
        let Scan { table, index, filter, select, limit, consistent_read, start, capacity, .. } =
            scan;
        let (condition, forward) = (queries[at].clone(), self.forward);
        Request::Query(Query {
            table,
            index,
            condition,
            filter,
            select,
            limit,
            forward,
            consistent_read,
            start,
            capacity,
        })
    }
}

pub(super) fn plan(
    bound: &Bound,
    selection: &Selection,
    table: &TableDetails,
    capacity: ReturnCapacity,
) -> Result<(Plan, Rows), ApiError> {
    let (index, clause) = (selection.index.as_ref(), bound.statement.condition.as_ref());
    let layout = table.description().definition.layout(&table.options, index);
    let layout = layout
        .ok_or_else(|| ApiError::validation("The table does not have the specified index"))?;
    if layout.kind() == SourceKind::Global && bound.consistent_read {
        return Err(ApiError::validation(
            "Strongly consistent read is not supported on Global Secondary Indexes",
        ));
    }
    let mut rows = Rows::new(clause.as_slice(), selection.columns.as_deref())?;
    let mut partitions = clause.map(|clause| partitions(clause, layout)).transpose()?.flatten();
    let forward = order(selection, layout, clause.is_some(), partitions.as_mut())?;
    let queries = clause.zip(partitions).map(|(clause, partitions)| {
        partitions.iter().map(|it| key_condition(clause, layout, it)).collect::<Result<Vec<_>, _>>()
    });
    let queries = queries.transpose()?;
    let select = select(selection, layout, &mut rows, queries.is_some())?;
    let scan = Scan {
        table: bound.statement.table.clone(),
        index: index.cloned(),
        filter: None,
        select,
        limit: None,
        segment: None,
        consistent_read: bound.consistent_read,
        start: None,
        capacity,
    };
    Ok((Plan { queries, forward, scan }, rows))
}

/// The read of one item that a `SELECT` of a batch or a transaction must be.
pub(super) fn single_item(
    bound: &Bound,
    selection: &Selection,
    table: &TableDetails,
    operation: &str,
) -> Result<(Get, Rows), ApiError> {
    let layout =
        table.description().definition.layout(&table.options, None).expect("a table has a key");
    let keyed = split_key(bound.statement.condition.as_ref(), layout)?
        .filter(|_| selection.index.is_none());
    let (key, rest) = keyed.ok_or_else(|| {
        ApiError::validation(format!(
            "Select statements within {operation} must specify the primary key in the where clause."
        ))
    })?;
    let get = Get {
        consistent_read: bound.consistent_read,
        ..Get::new(bound.statement.table.clone(), key)
    };
    Ok((get, Rows::new(&rest, selection.columns.as_deref())?))
}

/// The partition keys that a clause allows, unless it allows any.
fn partitions<'e>(
    clause: &'e Expression,
    layout: KeyLayout<'_>,
) -> Result<Option<Vec<Partition<'e>>>, ApiError> {
    let each: Option<Vec<_>> =
        layout.partition().map(|it| Some((it, candidates(clause, &it.name)?))).collect();
    let Some(each) = each else { return Ok(None) };
    let mut partitions: Vec<Partition<'e>> = vec![Vec::new()];
    for (attribute, values) in each {
        let mut distinct = Vec::new();
        for value in values {
            if !distinct.contains(&key_value(attribute, value)?) {
                distinct.push(value);
            }
            if partitions.len() * distinct.len() > PARTITIONS_MAX {
                return Err(ApiError::validation(
                    "Too many decomposed read operations for a given query.",
                ));
            }
        }
        let extended = partitions
            .iter()
            .flat_map(|start| distinct.iter().map(|value| [start.as_slice(), &[*value]].concat()));
        partitions = extended.collect();
    }
    Ok(Some(partitions))
}

/// The expressions that must hold for every item of a partition that passes a clause.
fn within<'e>(
    clause: &'e Expression,
    layout: KeyLayout<'_>,
    partition: &Partition<'_>,
) -> Vec<&'e Expression> {
    let allows = |branch: &&Expression| {
        layout.partition().zip(partition).all(|(attribute, value)| {
            candidates(branch, &attribute.name).is_none_or(|allowed| allowed.contains(value))
        })
    };
    let narrowed = |part: &'e Expression| {
        if let Expression::Or(branches) = part
            && let [only] = branches.iter().filter(allows).collect::<Vec<_>>()[..]
        {
            return within(only, layout, partition);
        }
        vec![part]
    };
    conjuncts(clause).into_iter().flat_map(narrowed).collect()
}

fn key_condition(
    clause: &Expression,
    layout: KeyLayout<'_>,
    partition: &Partition<'_>,
) -> Result<KeyCondition, ApiError> {
    let named = layout.partition().map(|attribute| attribute.name.clone());
    let mut tests: BTreeMap<_, _> =
        named.zip(partition.iter().map(|it| KeyTest::Equal((*it).clone()))).collect();
    let parts = within(clause, layout, partition);
    for attribute in layout.sort() {
        let name = attribute.name.clone();
        if let Some(value) = parts.iter().find_map(|part| equality(part, &name)) {
            tests.insert(name, KeyTest::Equal(key_value(attribute, value)?.clone()));
            continue;
        }
        for bound in parts.iter().flat_map(|part| bounds(part, &name)) {
            key_value(attribute, bound)?;
        }
        let ranges = parts.iter().filter_map(|part| range(part, attribute));
        tests.extend(ranges.reduce(narrower).map(|test| (name, test)));
        break;
    }
    Ok(KeyCondition { tests })
}

/// A range that holds everything that is in both of two.
fn narrower(first: KeyTest, second: KeyTest) -> KeyTest {
    use KeyTest::{Greater, GreaterOrEqual, Less, LessOrEqual};
    match (first, second) {
        (Greater(low) | GreaterOrEqual(low), Less(high) | LessOrEqual(high))
        | (Less(high) | LessOrEqual(high), Greater(low) | GreaterOrEqual(low)) => {
            KeyTest::Between { low, high }
        }
        (first, _) => first,
    }
}

/// Applies `ORDER BY` to the partitions, and returns whether sort keys ascend.
fn order(
    selection: &Selection,
    layout: KeyLayout<'_>,
    has_clause: bool,
    partitions: Option<&mut Vec<Partition<'_>>>,
) -> Result<bool, ApiError> {
    let order = selection.order.as_slice();
    let refused = |message: &str| Err(ApiError::validation(message));
    if order.is_empty() {
        return Ok(true);
    }
    if !has_clause {
        return refused("Must have WHERE clause in the statement when using ORDER BY clause.");
    }
    if let Some((name, _)) =
        order.iter().find(|(name, _)| layout.attributes().all(|it| it.name != *name))
    {
        return refused(&format!(
            "Variable reference {name} in ORDER BY clause must be part of the primary key"
        ));
    }
    let Some(partitions) = partitions else {
        return refused(
            "Must have at least one non-optional hash key condition in WHERE clause when using ORDER \
             BY clause.",
        );
    };
    let position = |name: &str| layout.partition().enumerate().find(|(_, it)| it.name == name);
    let by_partition: Vec<_> =
        order.iter().map_while(|(name, ascends)| Some((position(name)?, *ascends))).collect();
    let by_sort: Vec<_> = order.iter().filter(|(name, _)| position(name).is_none()).collect();
    // The sort is stable, so the first attribute goes last.
    for ((at, attribute), ascends) in by_partition.iter().rev() {
        partitions.sort_by(|left, right| {
            let order = attribute.form(left[*at]).cmp(&attribute.form(right[*at]));
            if *ascends { order } else { order.reverse() }
        });
    }
    let Some((_, ascends)) = by_sort.first() else { return Ok(true) };
    let are_tied = |pair: &[Partition<'_>]| {
        by_partition.iter().all(|((at, _), _)| pair[0][*at] == pair[1][*at])
    };
    if partitions.windows(2).any(are_tied) {
        return refused(
            "Must have hash key in ORDER BY clause when more than one hash key condition specified in \
             WHERE clause.",
        );
    }
    let is_stored_order = by_sort.len() <= layout.sort().count()
        && by_sort.iter().zip(layout.sort()).all(|(it, key)| it.0 == key.name && it.1 == *ascends);
    if !is_stored_order {
        return refused(
            "ORDER BY must name the sort key attributes in their order, all in one direction",
        );
    }
    Ok(*ascends)
}

/// What to read of each item. A local index fetches from its table what it does not hold.
fn select(
    selection: &Selection,
    layout: KeyLayout<'_>,
    rows: &mut Rows,
    is_query: bool,
) -> Result<Select, ApiError> {
    let Some(index) =
        selection.index.as_ref().filter(|_| *layout.projection() != IndexProjection::All)
    else {
        return Ok(Select::AllAttributes);
    };
    let lacking = |roots: Vec<&str>| {
        roots.into_iter().filter(|root| !layout.holds(root)).collect::<Vec<_>>().join(", ")
    };
    let attributes = lacking(rows.column_roots().into_iter().collect());
    let filtered = lacking(rows.filter.iter().flat_map(Condition::roots).collect());
    if layout.kind() == SourceKind::Global {
        if !attributes.is_empty() {
            return Err(Refusal::Read(ReadError::NotProjected {
                index: index.clone(),
                attributes,
            })
            .into());
        }
        if is_query && !filtered.is_empty() {
            return Err(ApiError::invalid(format!(
                "Secondary index {index} does not project one or more filter attributes: [{filtered}]"
            )));
        }
    } else if !attributes.is_empty() || !filtered.is_empty() {
        // `*` still means what the index holds.
        let column =
            |name: &str| (name.to_owned(), Column::Operand(Operand::Path(Path::attribute(name))));
        rows.columns.get_or_insert_with(|| layout.named_attributes().map(column).collect());
        return Ok(Select::AllAttributes);
    }
    Ok(Select::AllProjected)
}
