//! Planning a query or a scan: checking it against its table, and finding the range to read.

use super::{KeyRange, KeyTest, Query, ReadError, Scan, Segment, Select, StoreRange};
use crate::{
    Condition, IndexName, IndexProjection, Item, KeyLayout, Refusal, Rejection, Source, SourceKind,
    TableDefinition, TableOptions,
};
use core::ops::Bound;

/// The plan for reading one page of a query or scan.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PagePlan<'d> {
    /// The layout of the table or index to read.
    pub layout: KeyLayout<'d>,
    /// The range of table keys or index entries to read, narrowed by the start key.
    pub range: StoreRange,
    /// Whether an index entry does not suffice and the item must be read from the table. Only for
    /// local indexes.
    pub fetch: bool,
}

/// A [`PagePlan`] for a table without [`TableOptions`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadPlan<'d> {
    /// The table or index to read.
    pub source: Source<'d>,
    /// The range of table keys or index entries to read, narrowed by the start key.
    pub range: StoreRange,
    /// Whether an index entry does not suffice and the item must be read from the table. Only for
    /// local indexes.
    pub fetch: bool,
}

impl<'d> ReadPlan<'d> {
    fn new(table: &'d TableDefinition, index: Option<&IndexName>, plan: PagePlan<'_>) -> Self {
        let source = table.source(index).expect("the plan found the index");
        Self { source, range: plan.range, fetch: plan.fetch }
    }
}

/// Converts a planning failure to the closest [`ReadError`].
pub(super) fn read_error(rejection: Rejection) -> ReadError {
    if let Rejection::Refused(Refusal::Read(error)) = rejection {
        error
    } else {
        ReadError::KeyConditionNotSupported
    }
}

impl Query {
    /// Returns whether the key condition rules out every item after the one with this key. Always
    /// false for an index, where other items may have the same key.
    #[doc(hidden)]
    #[must_use]
    pub fn ends_at(&self, key: &Item) -> bool {
        let is_last = |(name, test): (&String, &KeyTest)| match (test, self.forward) {
            (KeyTest::Equal(last), _)
            | (KeyTest::LessOrEqual(last) | KeyTest::Between { high: last, .. }, true)
            | (KeyTest::GreaterOrEqual(last) | KeyTest::Between { low: last, .. }, false) => {
                key.get(name) == Some(last)
            }
            _ => false,
        };
        let tests = &self.condition.tests;
        self.index.is_none() && tests.len() == key.len() && tests.iter().all(is_last)
    }

    /// Plans the query for a table that has no options.
    ///
    /// # Errors
    /// When the query does not fit the table.
    pub fn plan<'d>(&self, table: &'d TableDefinition) -> Result<ReadPlan<'d>, ReadError> {
        let options = TableOptions::default();
        let plan = self.plan_page(table, &options).map_err(read_error)?;
        Ok(ReadPlan::new(table, self.index.as_ref(), plan))
    }

    /// Validates the query against the table, and returns the range to read.
    ///
    /// # Errors
    /// When the query does not fit the table.
    pub fn plan_page<'d>(
        &self,
        table: &'d TableDefinition,
        options: &'d TableOptions,
    ) -> Result<PagePlan<'d>, Rejection> {
        let layout = layout(table, options, self.index.as_ref(), self.consistent_read)?;
        let (keys, leading) = self.condition.select(layout)?;
        for root in self.filter.iter().flat_map(Condition::roots) {
            if layout.attributes().any(|attribute| attribute.name == root) {
                return Err(ReadError::FilterOnKey(root.to_owned()).into());
            }
        }
        let fetch = self.select.fetch(layout, self.index.as_ref())?;
        let mut range = match layout.kind() {
            SourceKind::Table => keys.in_table(),
            SourceKind::Local | SourceKind::Global => keys.in_index_after(&leading),
        };
        if let Some(start) = &self.start {
            let place = layout.start(start)?;
            if !within(&range, &place) {
                return Err(ReadError::StartOutside.into());
            }
            let bound = Bound::Excluded(place);
            if self.forward {
                range.0 = bound;
            } else {
                range.1 = bound;
            }
        }
        Ok(PagePlan { layout, range, fetch })
    }
}

impl Scan {
    /// Plans the scan for a table that has no options.
    ///
    /// # Errors
    /// When the scan does not fit the table.
    pub fn plan<'d>(&self, table: &'d TableDefinition) -> Result<ReadPlan<'d>, ReadError> {
        let options = TableOptions::default();
        let plan = self.plan_page(table, &options)?;
        Ok(ReadPlan::new(table, self.index.as_ref(), plan))
    }

    /// Validates the scan against the table, and returns the range to read.
    ///
    /// # Errors
    /// When the scan does not fit the table.
    pub fn plan_page<'d>(
        &self,
        table: &'d TableDefinition,
        options: &'d TableOptions,
    ) -> Result<PagePlan<'d>, ReadError> {
        let layout = layout(table, options, self.index.as_ref(), self.consistent_read)?;
        let fetch = self.select.fetch(layout, self.index.as_ref())?;
        let mut range = (Bound::Unbounded, Bound::Unbounded);
        if let Some(segment) = self.segment {
            let tokens = segment.tokens();
            range.0 = Bound::Included(tokens.start().to_be_bytes().to_vec());
            if let Some(next) = tokens.end().checked_add(1) {
                range.1 = Bound::Excluded(next.to_be_bytes().to_vec());
            }
        }
        if let Some(start) = &self.start {
            let place = layout.start(start)?;
            if let Some(Segment { number, total }) = self.segment
                && !within(&range, &place)
            {
                return Err(ReadError::StartSegment { number, total });
            }
            range.0 = Bound::Excluded(place);
        }
        Ok(PagePlan { layout, range, fetch })
    }
}

fn within(range: &StoreRange, place: &[u8]) -> bool {
    KeyRange { partition: Vec::new(), low: range.0.clone(), high: range.1.clone() }.contains(place)
}

fn layout<'d>(
    table: &'d TableDefinition,
    options: &'d TableOptions,
    index: Option<&IndexName>,
    consistent_read: bool,
) -> Result<KeyLayout<'d>, ReadError> {
    let missing = || ReadError::IndexNotFound(index.expect("only an index is missing").clone());
    let layout = table.layout(options, index).ok_or_else(missing)?;
    if layout.kind() == SourceKind::Global && consistent_read {
        return Err(ReadError::ConsistentGlobal);
    }
    Ok(layout)
}

impl Select {
    /// Returns whether this selection needs attributes that the index lacks, so that the item must
    /// be fetched from the table.
    fn fetch(&self, layout: KeyLayout<'_>, index: Option<&IndexName>) -> Result<bool, ReadError> {
        let lacking: Vec<&str> = match self {
            Self::Count | Self::AllProjected => return Ok(false),
            Self::AllAttributes => match (layout.projection(), layout.kind(), index) {
                (IndexProjection::All, ..) => return Ok(false),
                (_, SourceKind::Global, Some(index)) => {
                    return Err(ReadError::NotAllProjected(index.clone()));
                }
                _ => return Ok(true),
            },
            Self::Parts(parts) => parts.roots().filter(|root| !layout.holds(root)).collect(),
        };
        match index {
            Some(index) if layout.kind() == SourceKind::Global && !lacking.is_empty() => {
                let attributes = lacking.join(", ");
                Err(ReadError::NotProjected { index: index.clone(), attributes })
            }
            _ => Ok(!lacking.is_empty()),
        }
    }
}
