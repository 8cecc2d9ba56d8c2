//! Reading items: one, several, pages of queries and scans. All of it from what is applied, so that
//! one read sees one moment.

use crate::catalogue::Table;
use crate::hooks::Access;
use crate::layout::{self, Range};
use crate::limits::{ANSWER_ITEM_BYTES_MAX, PAGE_WORK_MAX, TRANSACTION_WORK_MAX};
use crate::partition::{self, PageProgress, token_of};
use crate::stop::Stop;
use crate::transaction::refusal_of_key;
use crate::{Found, Read, TableError, Tables, two_phase, v2, v3};
use ringleader_core::keyspace::range::{KeyRange, Token};
use ringleader_core::transaction::TransactionId;
use ringleader_item::capacity::{Price, READ_UNIT_BYTES};
use ringleader_item::limits::{PAGE_SIZE_MAX, TRANSACTION_SIZE_MAX};
use ringleader_item::read::PagePlan;
use ringleader_item::{
    BatchGet, Condition, Consumed, ConsumedKind, Get, IndexName, Item, KeysAndAttributes,
    ListTables, PackedItem, Page, Query, ReadError, Refusal, ReturnCapacity, Scan, Select,
    SourceKind, TableName, TransactGet, Units,
};
use ringleader_storage::engine::Engine;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

mod validate;

/// What an item of this size adds to a page. `DynamoDB` counts its storage overhead as well.
fn page_share(size: usize) -> usize {
    100 + size + size / 256
}

/// An item's bytes, if there is one, or why the table refuses to look.
pub type StoredItem = Result<Option<Vec<u8>>, Refusal>;

/// The transactions that a strong read waits for. `None` means all.
type Holders<'r> = Option<&'r [TransactionId]>;

/// What a query and a scan have in common.
struct PageRead<'r> {
    table: &'r Table,
    index: Option<&'r IndexName>,
    plan: PagePlan<'r>,
    filter: Option<&'r Condition>,
    select: &'r Select,
    limit: u64,
    forward: bool,
    /// Then there is no next page.
    finds_one_item: bool,
    price: Price,
    capacity: ReturnCapacity,
}

/// A page while it grows.
#[derive(Default)]
struct Growing {
    page: Page,
    used: PageProgress,
    /// The last item that was looked at, if the page ended with it.
    last: Option<PackedItem>,
}

impl<E: Engine> Tables<E> {
    /// Reads from what is applied.
    ///
    /// # Errors
    /// When the engine fails or holds damaged bytes.
    pub fn read(&self, read: &Read) -> Result<Found, TableError<E::Error>> {
        self.check_loaded()?;
        self.counted(self.evaluate_read(read).or_else(|stop| stop.refusal().map(Found::Refused)))
    }

    /// Answers a version 2 read from what is applied.
    ///
    /// # Errors
    /// When the engine fails or holds damaged bytes.
    pub fn read_v2(&self, read: &v2::Read) -> Result<v2::Found, TableError<E::Error>> {
        self.check_loaded()?;
        let found = match read {
            v2::Read::Base(read) => {
                self.validate(read).and_then(|()| self.evaluate_read(read)).map(Into::into)
            }
            v2::Read::Table(name) => self
                .find(name)
                .map(|table| v2::Found::Table(Box::new(self.details(table))))
                .map_err(Stop::from),
            v2::Read::Applied => Ok(v2::Found::Applied(self.applied().0)),
            v2::Read::Maintenance { now_unix_ms } => {
                self.maintenance(*now_unix_ms).map(v2::Found::Maintenance)
            }
        };
        self.counted(found.or_else(Stop::found))
    }

    /// Answers a version 3 read from what is applied.
    ///
    /// # Errors
    /// When the engine fails or holds damaged bytes, or a read is pending.
    pub fn read_v3(&self, read: &v3::Read) -> Result<v3::Found, TableError<E::Error>> {
        self.check_loaded()?;
        let found = match read {
            v3::Read::Base(read) => return self.read_v2(read).map(v3::Found::Base),
            v3::Read::TwoPhase(two_phase::Read::After(read, holders)) => self
                .validate(read)
                .and_then(|()| self.read_after(read, Some(holders)))
                .map(|found| v3::Found::Base(found.into())),
            v3::Read::TwoPhase(read) => self.read_two_phase(read).map(v3::Found::TwoPhase),
            v3::Read::Changes(read) => self.read_changes(read).map(v3::Found::Changes),
            v3::Read::Partition(read) => self.read_partition(read).map(v3::Found::Partition),
        };
        self.counted(found.or_else(|stop| stop.found().map(v3::Found::Base)))
    }

    /// Counts the accesses of a read, unless it is pending.
    fn counted<T>(
        &self,
        found: Result<T, TableError<E::Error>>,
    ) -> Result<T, TableError<E::Error>> {
        self.samplers.settle(found.is_ok());
        found
    }

    pub(crate) fn evaluate_read(&self, read: &Read) -> Result<Found, Stop<E::Error>> {
        self.read_after(read, None)
    }

    /// With `holders`, only the locks of those transactions refuse a read of single items.
    fn read_after(&self, read: &Read, holders: Holders<'_>) -> Result<Found, Stop<E::Error>> {
        let found = match read {
            Read::Item(get) => self.item(get, holders),
            Read::Table(name) => Ok(Found::Table(Box::new(self.details(self.find(name)?).report))),
            Read::Tables(list) => Ok(self.list(list)),
            Read::Query(query) => self.query(query),
            Read::Scan(scan) => self.scan(scan),
            Read::Items { batch, size_max } => self.items(batch, *size_max, holders),
            Read::Moment(gets) => self.moment(gets, None),
            Read::Upkeep { now_unix_s } => self.maintenance_v1(*now_unix_s).map(Found::Upkeep),
        };
        if matches!(found, Err(Stop::Failed(_))) {
            self.prefetch_read(read);
        }
        found
    }

    /// The stored form of the item that a read names. Nobody has looked at the bytes yet.
    ///
    /// # Errors
    /// When the engine fails.
    pub fn stored_item(&self, get: &Get) -> Result<StoredItem, TableError<E::Error>> {
        self.check_loaded()?;
        let stored = match self.readable_key(&get.table, &get.key, get.consistent_read, None) {
            Ok(key) => self.engine().get(&key).map(Ok).map_err(TableError::Engine),
            Err(stop) => stop.refusal().map(Err),
        };
        // The caller repeats a refused read on the general path.
        self.samplers.settle(matches!(stored, Ok(Ok(_))));
        stored
    }

    fn item(&self, get: &Get, holders: Holders<'_>) -> Result<Found, Stop<E::Error>> {
        let stored =
            self.stored(&self.readable_key(&get.table, &get.key, get.consistent_read, holders)?)?;
        // Whoever does not ask what it costs does not pay for the sum.
        let consumed = match get.capacity {
            ReturnCapacity::None => None,
            ReturnCapacity::Total | ReturnCapacity::Indexes => {
                let price = if get.consistent_read { Price::Plain } else { Price::Eventual };
                let units = Units::read(size(stored.as_ref()), price);
                Consumed::new(&get.table, ConsumedKind::Plain, units, get.capacity)
            }
        };
        Ok(Found::Item { item: get.project(stored), consumed })
    }

    fn list(&self, wanted: &ListTables) -> Found {
        let names = self.descriptions().map(|table| &table.definition.name);
        let mut names =
            names.filter(|name| wanted.start.as_ref().is_none_or(|start| *name > start));
        let told: Vec<TableName> =
            names.by_ref().take(usize::from(wanted.limit)).cloned().collect();
        let last = names.next().and_then(|_| told.last().cloned());
        Found::Tables { names: told, last }
    }

    fn query(&self, query: &Query) -> Result<Found, Stop<E::Error>> {
        let table = self.find(&query.table)?;
        let read = PageRead {
            table,
            index: query.index.as_ref(),
            plan: query.plan_page(&table.definition, &table.options)?,
            filter: query.filter.as_ref(),
            select: &query.select,
            finds_one_item: finds_one_item(table, query),
            limit: query.limit.map_or(u64::MAX, u64::from),
            forward: query.forward,
            price: if query.consistent_read { Price::Plain } else { Price::Eventual },
            capacity: query.capacity,
        };
        let (source, start) = (table.source(read.index), start_of(&read.plan.range));
        self.check_owner(table, &source, token_of(start))?;
        self.samplers.record(&source, start, Access::Read);
        let (page, consumed, _) = self.page(&read, PageProgress::default())?;
        Ok(Found::Page { page, consumed })
    }

    /// A scan of a group that owns every token.
    fn scan(&self, scan: &Scan) -> Result<Found, Stop<E::Error>> {
        let read = self.plan_scan(scan)?;
        let source = read.table.source(read.index);
        for token in [KeyRange::EVERYTHING.first(), KeyRange::EVERYTHING.last()] {
            self.check_owner(read.table, &source, token)?;
        }
        self.samplers.record(&source, start_of(&read.plan.range), Access::Read);
        let (page, consumed, _) = self.page(&read, PageProgress::default())?;
        Ok(Found::Page { page, consumed })
    }

    /// Continues a page of a scan at the token `from`, or at the scan's start if that is later.
    pub(crate) fn scan_part(
        &self,
        scan: &Scan,
        from: Token,
        progress: PageProgress,
    ) -> Result<partition::Found, Stop<E::Error>> {
        self.validate_scan(scan)?;
        let mut read = self.plan_scan(scan)?;
        let source = read.table.source(read.index);
        let start = token_of(start_of(&read.plan.range));
        self.check_owner(read.table, &source, from.max(start))?;
        if from > start {
            read.plan.range.0 = Bound::Included(from.0.to_be_bytes().to_vec());
        }
        let end = scan.segment.map_or(u128::MAX, |segment| *segment.tokens().end());
        let last = self.owned(&source).map_or(end, |owned| owned.range.last().0);
        let next = (last < end).then(|| Token(last + 1));
        if let Some(next) = next {
            read.plan.range.1 = Bound::Excluded(next.0.to_be_bytes().to_vec());
        }
        self.samplers.record(&source, start_of(&read.plan.range), Access::Read);
        let (page, consumed, progress) = self.page(&read, progress)?;
        let next = next.filter(|_| page.last.is_none()).map(|token| (token, progress));
        Ok(partition::Found::Page { page, consumed, next })
    }

    fn plan_scan<'r>(&'r self, scan: &'r Scan) -> Result<PageRead<'r>, Refusal> {
        let table = self.find(&scan.table)?;
        Ok(PageRead {
            table,
            index: scan.index.as_ref(),
            plan: scan.plan_page(&table.definition, &table.options).map_err(Refusal::Read)?,
            filter: scan.filter.as_ref(),
            select: &scan.select,
            limit: scan.limit.map_or(u64::MAX, u64::from),
            forward: true,
            finds_one_item: false,
            price: if scan.consistent_read { Price::Plain } else { Price::Eventual },
            capacity: scan.capacity,
        })
    }

    /// A page ends with the item that brings it to its limit, beyond 1 MB, or to its bound on work.
    fn page(
        &self,
        read: &PageRead<'_>,
        used: PageProgress,
    ) -> Result<(Page, Option<Consumed>, PageProgress), Stop<E::Error>> {
        let table = read.table;
        let prefix = match read.index {
            Some(name) if self.is_filling(table.id, name) => {
                return Err(Refusal::Read(ReadError::Backfilling(name.clone())).into());
            }
            Some(name) => layout::index(table.id, name),
            None => layout::items(table.id),
        };
        let range = layout::within(&prefix, &read.plan.range);
        let mut growing = Growing { used, ..Growing::default() };
        growing.page.scanned = used.scanned;
        if !matches!(read.select, Select::Count) {
            growing.page.items = Some(Vec::new());
        }
        let mut visit = |key: &[u8], value: &[u8]| self.look_at(read, &mut growing, key, value);
        if read.forward {
            self.visit(&range, &mut visit)?;
        } else {
            self.visit_back(&range, &mut visit)?;
        }
        let Growing { mut page, mut used, last } = growing;
        used.scanned = page.scanned;
        page.last = last.map(|item| read.plan.layout.position(&item));
        let units = Units::read(used.bytes, read.price);
        let name = &table.definition.name;
        let mut consumed = Consumed::new(name, ConsumedKind::Plain, used.fetched, read.capacity);
        if let Some(consumed) = &mut consumed {
            match (read.index, read.plan.layout.kind()) {
                (Some(name), SourceKind::Local) => consumed.local.extend([(name.clone(), units)]),
                (Some(name), SourceKind::Global) => consumed.global.extend([(name.clone(), units)]),
                _ => consumed.units += units,
            }
        }
        Ok((page, consumed, used))
    }

    /// Looks at one item for a page. False ends the page.
    fn look_at(
        &self,
        read: &PageRead<'_>,
        growing: &mut Growing,
        key: &[u8],
        value: &[u8],
    ) -> Result<bool, Stop<E::Error>> {
        let mut packed = packed(key, value)?;
        growing.used.bytes += packed.size();
        growing.used.filled += page_share(packed.size());
        growing.page.scanned += 1;
        if read.plan.fetch {
            let table_key = read.table.definition.key_schema.key_of_item(&packed);
            let engine_key = layout::item(read.table.id, &table_key.map_err(Refusal::Key)?);
            packed = self.stored(&engine_key)?.unwrap_or(packed);
            growing.used.fetched += Units::read(packed.size(), read.price);
            growing.used.filled += packed.size().next_multiple_of(READ_UNIT_BYTES);
        }
        if let Some(filter) = read.filter {
            let scans = filter.scans();
            growing.used.work += 8 * filter.paths().count() + filter.steps().len();
            growing.used.work += if scans == 0 { 0 } else { scans * packed.weight() };
        }
        if matches!(read.select, Select::Parts(_)) {
            growing.used.work += projection_work(&packed);
        }
        let is_full = growing.used.filled > PAGE_SIZE_MAX || growing.used.work > PAGE_WORK_MAX;
        let ends = growing.page.scanned >= read.limit || is_full;
        if ends && !read.finds_one_item {
            growing.last = Some(packed.clone());
        }
        if read.filter.is_none_or(|filter| filter.holds_packed(Some(&packed))) {
            growing.page.count += 1;
            if let Some(items) = &mut growing.page.items {
                items.push(match read.select {
                    Select::Parts(parts) => parts.apply_packed(&packed),
                    Select::AllAttributes | Select::AllProjected | Select::Count => packed,
                });
            }
        }
        Ok(!ends)
    }

    fn items(
        &self,
        batch: &BatchGet,
        size_max: usize,
        holders: Holders<'_>,
    ) -> Result<Found, Stop<E::Error>> {
        let (mut found, mut unprocessed) = (BTreeMap::new(), BTreeMap::new());
        let mut accounts = Vec::new();
        let (mut bytes, mut work) = (0, 0);
        for (name, wanted) in &batch.tables {
            let table = self.find(name)?;
            let schema = &table.definition.key_schema;
            let mut keys = BTreeSet::new();
            for key in &wanted.keys {
                let key = schema.key_of_attributes(key).map_err(Refusal::Key)?;
                if !keys.insert(layout::item(table.id, &key)) {
                    return Err(Refusal::DuplicateKeys.into());
                }
            }
            let price = if wanted.consistent_read { Price::Plain } else { Price::Eventual };
            let (mut items, mut left, mut units) = (Vec::new(), Vec::new(), Units::ZERO);
            for key in &wanted.keys {
                if bytes >= size_max || work > PAGE_WORK_MAX {
                    left.push(key.clone());
                    continue;
                }
                let stored =
                    self.stored(&self.readable_key(name, key, wanted.consistent_read, holders)?)?;
                let item_bytes = stored.as_ref().map_or(0, |item| item.as_bytes().len());
                if bytes > 0 && bytes + item_bytes > size_max {
                    bytes = size_max;
                    left.push(key.clone());
                    continue;
                }
                bytes += item_bytes;
                units += Units::read(size(stored.as_ref()), price);
                items.extend(stored.map(|item| match &wanted.projection {
                    Some(parts) => {
                        work += projection_work(&item);
                        parts.apply_packed(&item)
                    }
                    None => item,
                }));
            }
            if !left.is_empty() {
                let rest = KeysAndAttributes { keys: left, ..wanted.clone() };
                unprocessed.insert(name.clone(), rest);
            }
            accounts.extend(Consumed::new(name, ConsumedKind::Plain, units, batch.capacity));
            found.insert(name.clone(), items);
        }
        Ok(Found::Items { found, unprocessed, consumed: accounts })
    }

    pub(crate) fn moment(
        &self,
        gets: &TransactGet,
        holders: Holders<'_>,
    ) -> Result<Found, Stop<E::Error>> {
        let mut accounts: BTreeMap<TableName, Consumed> = BTreeMap::new();
        let (mut items, mut keys, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let (mut answer_bytes, mut work) = (0, 0);
        for (at, get) in gets.gets.iter().enumerate() {
            let table = self.find(&get.table)?;
            let key = table.definition.key_schema.key_of_attributes(&get.key);
            let key = key.map_err(|error| refusal_of_key(error, at, gets.gets.len()))?;
            self.before_access(table, &key, Access::Read)?;
            let key = layout::item(table.id, &key);
            self.check_awaited(&key, holders)?;
            let stored = self.stored(&key)?;
            if !keys.insert(key) {
                return Err(Refusal::DuplicateParts.into());
            }
            let size = size(stored.as_ref());
            bytes += size;
            if bytes > TRANSACTION_SIZE_MAX || work > TRANSACTION_WORK_MAX {
                return Err(Refusal::TransactionTooLarge.into());
            }
            let units = Units::read(size, Price::Transaction);
            let kind = ConsumedKind::TransactionRead;
            let consumed = Consumed::new(&get.table, kind, units, gets.capacity);
            match (accounts.get_mut(&get.table), consumed) {
                (Some(sum), Some(consumed)) => sum.add(&consumed),
                (None, Some(consumed)) => drop(accounts.insert(get.table.clone(), consumed)),
                (_, None) => {}
            }
            // A projection that selects nothing returns no item.
            let item = get.project(stored).filter(|item| item.size() > 0);
            work += item.as_ref().filter(|_| get.projection.is_some()).map_or(0, projection_work);
            answer_bytes += item.as_ref().map_or(0, |item| item.as_bytes().len());
            if answer_bytes > ANSWER_ITEM_BYTES_MAX {
                return Err(Refusal::TransactionTooLarge.into());
            }
            items.push(item);
        }
        Ok(Found::Moment { items, consumed: accounts.into_values().collect() })
    }

    /// Visits a range of the engine upwards until `visit` says no or fails.
    pub(crate) fn visit(
        &self,
        range: &Range,
        visit: Visit<'_, E::Error>,
    ) -> Result<(), Stop<E::Error>> {
        let mut stop = None;
        let mut each = stopping(visit, &mut stop);
        let scanned = self.engine().scan(layout::borrowed(range), &mut each);
        drop(each);
        scanned.map_err(TableError::Engine)?;
        stop.map_or(Ok(()), Err)
    }

    fn visit_back(&self, range: &Range, visit: Visit<'_, E::Error>) -> Result<(), Stop<E::Error>> {
        let mut stop = None;
        let mut each = stopping(visit, &mut stop);
        let scanned = self.engine().scan_back(layout::borrowed(range), &mut each);
        drop(each);
        scanned.map_err(TableError::Engine)?;
        stop.map_or(Ok(()), Err)
    }

    /// The engine key of an item that may be read now.
    fn readable_key(
        &self,
        table: &TableName,
        key: &Item,
        is_strong: bool,
        holders: Holders<'_>,
    ) -> Result<Vec<u8>, Stop<E::Error>> {
        let key = self.engine_key(table, key)?;
        if is_strong {
            self.check_awaited(&key, holders)?;
        }
        Ok(key)
    }

    /// Refuses a strong read of an item that one of `holders` is about to write.
    fn check_awaited(&self, key: &[u8], holders: Holders<'_>) -> Result<(), Stop<E::Error>> {
        let is_awaited = |all: &[_]| self.writer_of(key).is_some_and(|it| all.contains(&it));
        if holders.is_none_or(is_awaited) { self.check_readable(key) } else { Ok(()) }
    }

    pub(crate) fn engine_key(
        &self,
        table: &TableName,
        key: &Item,
    ) -> Result<Vec<u8>, Stop<E::Error>> {
        let table = self.find(table)?;
        let key = table.definition.key_schema.key_of_attributes(key).map_err(Refusal::Key)?;
        self.before_access(table, &key, Access::Read)?;
        Ok(layout::item(table.id, &key))
    }
}

/// The key or place at which a range begins.
fn start_of(range: &Range) -> &[u8] {
    match &range.0 {
        Bound::Included(start) | Bound::Excluded(start) => start,
        Bound::Unbounded => &[],
    }
}

/// What to do with each key and value; true goes on.
pub(crate) type Visit<'v, E> = &'v mut dyn FnMut(&[u8], &[u8]) -> Result<bool, Stop<E>>;

/// A visitor that keeps what stopped it.
fn stopping<'v, E>(
    visit: Visit<'v, E>,
    stop: &'v mut Option<Stop<E>>,
) -> impl FnMut(&[u8], &[u8]) -> bool + 'v {
    move |key, value| match visit(key, value) {
        Ok(goes_on) => goes_on,
        Err(error) => {
            *stop = Some(error);
            false
        }
    }
}

/// Whether a query reads a table without a sort key.
fn finds_one_item(table: &Table, query: &Query) -> bool {
    query.index.is_none() && table.definition.key_schema.sort.is_none()
}

fn packed<E>(key: &[u8], value: &[u8]) -> Result<PackedItem, TableError<E>> {
    let damaged = |_| TableError::Damaged { what: "item", key: key.to_vec() };
    PackedItem::from_bytes(value.to_vec()).map_err(damaged)
}

fn size(item: Option<&PackedItem>) -> usize {
    item.map_or(0, PackedItem::size)
}

/// A projection unpacks an item and packs it again.
fn projection_work(item: &PackedItem) -> usize {
    2 * item.weight()
}
