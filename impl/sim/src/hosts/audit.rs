//! The last client of a run. It reads every item, the stream and the index, and compares them with each other
//! and with the history.

use super::client::Client;
use super::history::History;
use super::router::{Error, Router, wrong};
use super::setup::KEYS;
use super::table::{self, Access, HOME, TABLE};
use crate::oracle::Violation;
use ringleader_core::changes::Shard;
use ringleader_core::keyspace::range::Token;
use ringleader_item::{ChangeRecord, ReturnCapacity, Scan, Select};
use ringleader_state::routed::routing::Routing as _;
use ringleader_table::changes::{Found, Read};
use ringleader_table::{partition, request};
use std::collections::BTreeMap;

/// The value of each key.
type Items = BTreeMap<u64, i64>;

pub(super) async fn audit(client: Client) -> Result<(), Violation> {
    let (router, mut items) = (&client.router, Items::new());
    for key in 0..KEYS {
        items.extend(client.get(key).await?.map(|value| (key, value)));
    }
    let history = router.world.with(|it| it.history.clone());
    history.check("LINEARIZABLE")?;
    if client.schema.options.stream.is_some() {
        check_stream(&stream(router).await?, history, &items)?;
    }
    if client.schema.description.definition.global_indexes.is_empty() {
        return Ok(());
    }
    let mut entries = index(router).await?;
    entries.sort_unstable();
    if !entries.iter().copied().eq(items.iter().map(|(key, value)| (*key, *value))) {
        let detail = format!("the index has {entries:?}, and the table {items:?}");
        return Err(Violation::new("INDEX-2", detail));
    }
    Ok(())
}

/// The records must be the writes of the history, each once, in an order that explains it and ends at `items`.
fn check_stream(
    records: &[ChangeRecord],
    mut history: History,
    items: &Items,
) -> Result<(), Violation> {
    let violated = |detail| Violation::new("STREAM-1", detail);
    let (mut rebuilt, mut replaced) = (Items::new(), BTreeMap::new());
    for record in records {
        let [old, new] = [&record.old, &record.new].map(|it| it.as_ref().map(table::content));
        let (key, value) = new.ok_or_else(|| violated(format!("nobody deleted {old:?}")))?;
        let (old, before) = (old.map(|(_, old)| old), rebuilt.insert(key, value));
        if old != before || replaced.insert((key, value), old).is_some() {
            let detail = format!("key {key} changes from {old:?} to {value} after {before:?}");
            return Err(violated(detail));
        }
    }
    for (key, access) in history.operations.iter_mut().flat_map(|it| &mut it.action) {
        let (Access::Write(value) | Access::Swap(_, value)) = *access else { continue };
        let missing = || violated(format!("the write of {value} to key {key} has no record"));
        *access = Access::Swap(replaced.remove(&(*key, value)).ok_or_else(missing)?, value);
    }
    if !replaced.is_empty() {
        return Err(violated(format!("no client has committed {:?}", replaced.keys())));
    }
    if rebuilt != *items {
        return Err(violated(format!("the stream builds {rebuilt:?}, and the table is {items:?}")));
    }
    history.check("STREAM-1")
}

async fn read_log(router: &Router, token: Token, read: Read) -> Result<Found, Error> {
    let found = router.read_at((None, token), &request::Read::Changes(read)).await?;
    if let request::Found::Changes(found) = found { Ok(found) } else { Err(wrong(found)) }
}

async fn shards(router: &Router) -> Result<Vec<Shard>, Error> {
    let found =
        router.read(HOME, &request::Read::Changes(Read::Streams { from: None, limit: 1 })).await?;
    let Some(request::Found::Changes(Found::Streams(streams))) = &found else {
        return Err(wrong(found));
    };
    let label = streams.first().ok_or_else(|| wrong(&found))?.stream.label;
    let (mut shards, mut next) = (Vec::new(), Some(Token(0)));
    while let Some(token) = next {
        let found = read_log(router, token, Read::Shards { table: TABLE, label, token }).await?;
        let Found::Shards(found) = found else { return Err(wrong(found)) };
        next = found.range.last().0.checked_add(1).map(Token);
        shards.extend(found.shards);
    }
    Ok(shards)
}

/// All records. It reads the latest shard whose parent it has read, so no other order helps.
async fn stream(router: &Router) -> Result<Vec<ChangeRecord>, Violation> {
    let (mut unread, mut records) = (shards(router).await?, Vec::new());
    let mut finished = vec![None];
    while let Some(at) = unread.iter().rposition(|shard| finished.contains(&shard.parent)) {
        let (shard, mut position) = (unread.remove(at).id, None);
        loop {
            let read = Read::Records { table: TABLE, shard, position, limit: 50 };
            let found = read_log(router, shard.first, read).await?;
            let Found::Records(page) = found else { return Err(wrong(found).into()) };
            records.extend(page.records);
            if page.next.is_none() || page.next == position {
                break;
            }
            position = page.next;
        }
        finished.push(Some(shard));
        router.world.count("stream shards");
    }
    if !unread.is_empty() {
        return Err(Violation::new("STREAM-4", format!("the parents of {unread:?} are missing")));
    }
    Ok(records)
}

/// The key and the value of each entry of the index.
async fn index(router: &Router) -> Result<Vec<(u64, i64)>, Error> {
    let (name, mut entries) = (table::index_name(), Vec::new());
    let scan = Box::new(Scan {
        table: table::name(),
        index: Some(name.clone()),
        filter: None,
        select: Select::AllProjected,
        limit: None,
        segment: None,
        consistent_read: false,
        start: None,
        capacity: ReturnCapacity::None,
    });
    let mut rest = Some((Token(0), partition::PageProgress::default()));
    while let Some((from, progress)) = rest {
        let read = partition::Read::Scan { scan: scan.clone(), from, progress }.into();
        let found = router.read_at((Some(&name), from), &read).await?;
        let request::Found::Partition(partition::Found::Page { page, next, .. }) = found else {
            return Err(wrong(found));
        };
        entries.extend(page.items.iter().flatten().map(table::content));
        rest = next;
    }
    Ok(entries)
}
