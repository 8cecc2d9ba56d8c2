//! Turns the items that a `SELECT` reads into rows, by filtering them and computing the columns.

use super::condition::{checked, conjunction, operand, wrong_type};
use super::syntax::Expression;
use crate::ApiError;
use ringleader_item::{
    AttributeValue, Condition, Item, Number, Operand, PackedItem, Path, PathElement, Projection,
    size_of_value,
};
use std::collections::BTreeSet;
use std::fmt::Write as _;

/// The maximum number of computed columns, as opposed to plain paths. Each one makes every row
/// longer.
const COMPUTED_COLUMNS_MAX: usize = 32;

pub(super) struct Rows {
    filter: Option<Condition>,
    /// The attributes that the filter may see, or `None` if it sees all that are read.
    pub(super) filter_sees: Option<BTreeSet<String>>,
    /// The name and definition of each column, or `None` for `*`.
    columns: Option<Vec<(String, Column)>>,
}

enum Column {
    Operand(Operand),
    /// Terms, each with whether it is subtracted.
    Sum(Vec<(bool, Column)>),
    Test(Condition),
}

impl Rows {
    pub(super) fn new(
        filter: &[&Expression],
        columns: Option<&[Expression]>,
    ) -> Result<Self, ApiError> {
        let filter = (!filter.is_empty()).then(|| checked(conjunction(filter)?)).transpose()?;
        let Some(columns) = columns else {
            return Ok(Self { filter, filter_sees: None, columns: None });
        };
        let path = |it: &Expression| {
            if let Expression::Path(path) = it { Some(path.clone()) } else { None }
        };
        let paths: Vec<Path> = columns.iter().filter_map(path).collect();
        Projection::new(&paths)
            .map_err(|error| ApiError::validation(format!("Invalid select list: {error}")))?;
        if columns.len() - paths.len() > COMPUTED_COLUMNS_MAX {
            let message = format!("A select list has at most {COMPUTED_COLUMNS_MAX} expressions");
            return Err(ApiError::validation(message));
        }
        let mut taken = BTreeSet::new();
        let named = |(at, expression): (usize, &Expression)| {
            let own = path(expression).map(|it| name_of(&it)).filter(|name| !taken.contains(name));
            let mut name = own.unwrap_or_else(|| format!("_{}", at + 1));
            // A generated name such as `_2` may collide with an attribute of that name.
            while !taken.insert(name.clone()) {
                name.insert(0, '_');
            }
            Ok((name, Column::new(expression)?))
        };
        let columns = columns.iter().enumerate().map(named).collect::<Result<_, ApiError>>()?;
        Ok(Self { filter, filter_sees: None, columns: Some(columns) })
    }

    /// The top-level attributes that the columns read.
    pub(super) fn column_roots(&self) -> BTreeSet<&str> {
        let mut roots = BTreeSet::new();
        for (_, column) in self.columns.iter().flatten() {
            column.add_roots(&mut roots);
        }
        roots
    }

    /// The top-level attributes that the filter reads.
    pub(super) fn filter_roots(&self) -> BTreeSet<&str> {
        self.filter.iter().flat_map(Condition::roots).collect()
    }

    pub(super) fn named(&self) -> super::Named {
        let mut roots = self.column_roots();
        roots.extend(self.filter_roots());
        super::Named {
            attributes: roots.into_iter().map(str::to_owned).collect(),
            has_columns: self.columns.is_some(),
        }
    }

    /// The rows of those items that pass the filter.
    pub(super) fn of(&self, items: impl IntoIterator<Item = PackedItem>) -> Vec<PackedItem> {
        let is_wanted = |item: &PackedItem| match (&self.filter, &self.filter_sees) {
            (None, _) => true,
            (Some(filter), None) => filter.holds_packed(Some(item)),
            (Some(filter), Some(seen)) => {
                filter.holds(Some(&item.unpack_only(&|it| seen.contains(it))))
            }
        };
        let passed = items.into_iter().filter(is_wanted);
        let Some(columns) = &self.columns else { return passed.collect() };
        let roots = self.column_roots();
        let row = |packed: PackedItem| {
            let item = packed.unpack_only(&|name| roots.contains(name));
            let cell =
                |(name, column): &(String, Column)| column.of(&item).map(|it| (name.clone(), it));
            PackedItem::pack(&columns.iter().filter_map(cell).collect())
        };
        passed.map(row).collect()
    }
}

/// Returns a column's name: the last name in its path, with any list indexes that follow it.
fn name_of(path: &Path) -> String {
    let mut name = path.root.clone();
    for element in &path.elements {
        match element {
            PathElement::Name(last) => name.clone_from(last),
            PathElement::Index(index) => {
                write!(name, "[{index}]").expect("a String takes every text");
            }
        }
    }
    name
}

impl Column {
    fn new(expression: &Expression) -> Result<Self, ApiError> {
        if let Expression::Sum(first, rest) = expression {
            let terms = [(false, &**first)].into_iter().chain(rest.iter().map(|it| (it.0, &it.1)));
            let terms = terms.map(|(subtracts, term)| Ok((subtracts, Self::new(term)?)));
            return terms.collect::<Result<_, _>>().map(Self::Sum);
        }
        if let Expression::Value(value) = expression
            && !matches!(value, AttributeValue::N(_))
        {
            return Err(wrong_type("SELECT", value));
        }
        let is_size = matches!(expression, Expression::Call(name, _) if name == "size");
        if is_size || matches!(expression, Expression::Path(_) | Expression::Value(_)) {
            return operand(expression).map(Self::Operand);
        }
        checked(conjunction(&[expression])?).map(Self::Test)
    }

    fn add_roots<'c>(&'c self, roots: &mut BTreeSet<&'c str>) {
        match self {
            Self::Operand(Operand::Path(path) | Operand::Size(path)) => {
                roots.insert(&path.root);
            }
            Self::Operand(Operand::Value(_)) => {}
            Self::Sum(terms) => terms.iter().for_each(|(_, term)| term.add_roots(roots)),
            Self::Test(condition) => roots.extend(condition.roots()),
        }
    }

    /// Returns the column's value for an item, or `None` if it is missing or cannot be computed.
    fn of(&self, item: &Item) -> Option<AttributeValue> {
        match self {
            Self::Operand(Operand::Path(path)) => path.resolve(item).cloned(),
            Self::Operand(Operand::Value(value)) => Some(value.clone()),
            Self::Operand(Operand::Size(path)) => {
                size_of_value(path.resolve(item)?).map(Into::into)
            }
            Self::Sum(terms) => {
                let add = |sum: Number, (subtracts, term): &(bool, Self)| {
                    let AttributeValue::N(term) = term.of(item)? else { return None };
                    sum.plus(if *subtracts { term.negated() } else { term }).ok()
                };
                terms.iter().try_fold(Number::ZERO, add).map(AttributeValue::N)
            }
            Self::Test(condition) => Some(condition.holds(Some(item)).into()),
        }
    }
}
