//! Reads all keys of a table for a backup, in the order of the ring.
//!
//! Each range is read from all of its owners that answer, and their objects are joined, tombstones included. During a
//! ring change these are the old owners, among which every write still needs its quorum.

use super::answer::{Problem, no_such_table};
use super::local::Local;
use super::{Kv, Node};
use bytes::Bytes;
use futures_util::future::join_all;
use ringleader_archive::file_bytes;
use ringleader_archive::kv::Row;
use ringleader_cluster::peer_service::PeerService;
use ringleader_dynamo::{Driver, codec};
use ringleader_protocols::dynamo::{Area, Blob, Key, Layout, Object, Pending, Table};
use ringleader_protocols::host::NodeId;
use ringleader_system::{Limit, limit, paced_timeout};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// The maximum number of keys in one answer of an owner. The answer is limited because the owner's
/// other work waits while it reads.
const BATCH_KEYS_MAX: usize = 256;
const BATCH_BYTES_MAX: usize = 256 << 10;

/// The maximum number of keys in a page. A page ends earlier if it fills half a data file.
const PAGE_KEYS_MAX: usize = 4_096;
const PAGE_TIME_MAX: Duration = Duration::from_secs(10);

const OWNER_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct Range {
    epoch: u64,
    from: Key,
    last_slot: u16,
}

/// The first objects of a range, and the next key if there are more.
type Batch = (BTreeMap<Key, Object>, Option<Key>);

#[derive(Default)]
pub struct Page {
    pub rows: Vec<Row>,
    /// Where the next page begins.
    pub next: Option<Key>,
    /// The number of keys that were read, including tombstones. `bytes` is their total size.
    pub(super) keys: usize,
    pub bytes: usize,
    /// Whether the owners that answered were too few to overlap with every write quorum.
    pub is_degraded: bool,
    /// The owners that have failed to answer, and are not asked again for this page.
    silent: Vec<NodeId>,
}

pub(super) fn values_of(object: &Object) -> Vec<(Blob, Blob)> {
    if object.attributes().next().is_some() {
        return object.attributes().map(|(name, value)| (name.clone(), value.clone())).collect();
    }
    object.values().map(|value| (Blob::default(), value.clone())).collect()
}

/// Reads a batch from this node's replicas. Returns `None` unless this node has the same layout as
/// the reader, and has the store that the layout expects.
fn read(driver: &Driver, range: &Range) -> Result<Option<Batch>, Pending> {
    let (layout, own) = (driver.peer().layout(), driver.peer().config());
    let is_owner =
        layout.ring.member(own.node).is_some_and(|it| [0, own.store].contains(&it.store));
    if layout.epoch != range.epoch || !is_owner || driver.failure().is_some() {
        return Ok(None);
    }
    let (mut objects, mut next, mut bytes) = (BTreeMap::new(), None, 0);
    let start = (Area::Replicas, range.from.clone());
    driver.storage().scan(Bound::Included(&start), &mut |(area, key), record| {
        if area != Area::Replicas || key.table != range.from.table || key.slot > range.last_slot {
            return false;
        }
        if objects.len() >= BATCH_KEYS_MAX || bytes >= BATCH_BYTES_MAX {
            next = Some(key);
            return false;
        }
        bytes += key.name.len() + record.object.size();
        objects.insert(key, record.object);
        true
    })?;
    Ok(Some((objects, next)))
}

pub(super) fn serve(node: &Node, local: &Rc<Local>) {
    let (own, local) = (node.clone(), Rc::clone(local));
    node.serve(PeerService::KvScan.into(), move |_, range| {
        let (node, local) = (own.clone(), Rc::clone(&local));
        let answer = async move {
            let range = codec::decode(&range)?;
            loop {
                let found = read(&local.driver.borrow(), &range);
                match found {
                    Ok(batch) => return Some(Bytes::from(codec::encode(&batch?))),
                    Err(Pending) => node.store_progress().await,
                }
            }
        };
        Box::pin(async {
            paced_timeout(OWNER_TIMEOUT, answer).await.ok().flatten().unwrap_or_default()
        })
    });
}

impl Kv {
    pub(super) fn own_replicas(&self) -> Result<&Local, Problem> {
        let message = "a router cannot back up or restore /kv tables: ask a node";
        self.local.as_deref().ok_or_else(|| Problem::invalid(message))
    }

    /// Returns the current definition of a table.
    pub async fn definition(&self, name: &str) -> Result<Table, Problem> {
        let local = self.own_replicas()?;
        self.refresh(local).await;
        self.table(local, name).await
    }

    /// Reads the page of a table that begins at `from`, or the first page if `from` is `None`.
    pub async fn scan(&self, table: &Table, from: Option<Key>) -> Result<Page, Problem> {
        let (layout, begun) = (self.own_replicas()?.layout(), Instant::now());
        let table = layout.table(table.id).ok_or_else(|| no_such_table(&table.name))?;
        let from = from.unwrap_or_default();
        let mut page =
            Page { next: Some(Key::new(table.id, from.slot, &*from.name)), ..Page::default() };
        while let Some(from) = page.next.take_if(|_| begun.elapsed() < PAGE_TIME_MAX) {
            let objects;
            (objects, page.next) = self.read_owners(&layout, table, from, &mut page).await?;
            for (key, object) in objects {
                if page.keys >= limit(Limit::Page, PAGE_KEYS_MAX) || page.bytes > file_bytes() / 2 {
                    return Ok(Page { next: Some(key), ..page });
                }
                page.keys += 1;
                page.bytes += key.name.len() + object.size();
                page.rows
                    .extend(Some((key.name, values_of(&object))).filter(|it| !it.1.is_empty()));
            }
        }
        Ok(page)
    }

    /// Reads a batch from each owner, starting at `from`, and joins their objects. The result ends
    /// where the shortest batch ends.
    async fn read_owners(
        &self,
        layout: &Layout,
        table: &Table,
        from: Key,
        page: &mut Page,
    ) -> Result<Batch, Problem> {
        let ends = layout.ring.tokens().map(|it| it.0).filter(|slot| *slot >= from.slot);
        let last_slot = ends.min().unwrap_or(u16::MAX);
        let range = &Bytes::from(codec::encode(&Range { epoch: layout.epoch, from, last_slot }));
        let owners = layout.ring.preference_list(last_slot, table.n.into());
        let overlapping = owners.len().saturating_sub(table.w.into()) + 1;
        let mut asked = owners.clone();
        asked.retain(|it| !layout.lost.contains(it) && !page.silent.contains(it));
        // Skip suspected owners if there are enough others, because an owner that hangs would delay
        // every page.
        let driver = &self.own_replicas()?.driver;
        let is_trusted = |owner: &NodeId| !driver.borrow().peer().suspects(*owner);
        if asked.iter().filter(|it| is_trusted(it)).count() >= overlapping {
            asked.retain(is_trusted);
        }
        let answers = join_all(asked.iter().map(|&owner| async move {
            let call = self.node.call(owner, PeerService::KvScan.into(), range.clone());
            let answer = paced_timeout(OWNER_TIMEOUT, call).await.ok().and_then(Result::ok);
            codec::decode::<Batch>(&answer.unwrap_or_default()).ok_or(owner)
        }))
        .await;
        page.silent.extend(answers.iter().filter_map(|it| it.as_ref().err()));
        let batches: Vec<_> = answers.into_iter().flatten().collect();
        let (replied, needed) = (batches.len(), overlapping.min(owners.len().div_ceil(2)));
        if replied < needed {
            let message =
                format!("too few replicas: {replied} replied in time and a scan needs {needed}");
            return Err(Problem::new(503, "too-few-replicas", message));
        }
        page.is_degraded |= replied < overlapping;
        let next_range = last_slot.checked_add(1).map(|slot| Key::new(table.id, slot, []));
        let next = batches.iter().filter_map(|it| it.1.clone()).min().or(next_range);
        let mut joined = BTreeMap::<Key, Object>::new();
        for (key, object) in batches.into_iter().flat_map(|it| it.0) {
            if next.as_ref().is_none_or(|next| key < *next) {
                joined.entry(key).or_default().join(&object);
            }
        }
        Ok((joined, next))
    }
}
