//! Lists, expires and restores 35 days of a busy table with 16 partitions. The test's bucket
//! generates its 17 million files on demand, and refuses to list a whole folder.

use crate::bucket::{Bucket, PAGE_NAMES, Pages, Reply};
use crate::inventory::Kind;
use crate::manifest::{File, Round, Window, data_name, round_of, series_folder};
use crate::snapshot::{Cursor, Point, Reader};
use crate::{Archive, Error, file};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use ringleader_config::archive::{Location, S3};
use ringleader_item::{
    BillingMode, Item, KeyAttribute, KeyKind, KeySchema, PackedItem, TableDefinition,
    TableDescription, TableId, TableName, TableOptions,
};
use ringleader_protocols::backup::Timeline;
use ringleader_protocols::keyspace::range::Token;
use ringleader_table::backup::{Record, SeriesId};
use ringleader_table::partition::Schema;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::ready;
use std::ops::Range;
use std::rc::Rc;

const ROUND_MS: u64 = 3_000;
const ROUNDS_PER_HOUR: u64 = 1_200;
const ROUNDS: u64 = 35 * 24 * ROUNDS_PER_HOUR;
const PARTITIONS: u64 = 16;
const SERIES: SeriesId = SeriesId { table: TableId(7), number: 1 };
const WINDOW: Window = Window {
    series: SERIES,
    first_round: 0,
    last_round: ROUNDS - 1,
    from_ms: 0,
    to_ms: ROUNDS * ROUND_MS,
};

fn token(partition: u64) -> Token {
    Token(u128::from(partition + 1) << 120)
}

fn item(round: u64) -> PackedItem {
    PackedItem::pack(&Item::from([("round", round.into())]))
}

/// Generates the manifest of a round. The table started out empty and is never copied again, so a
/// restore needs every round up to its target time.
fn round(number: u64) -> Round {
    let mut timeline = Timeline::default();
    timeline.end_round(0, 0, true);
    timeline.end_round(0, 0, true);
    timeline.end_copy();
    timeline.end_round((number + 1) * ROUND_MS, 0, false);
    timeline.base.as_mut().unwrap().first_round = 0;
    let key_schema =
        KeySchema { partition: KeyAttribute { name: "id".into(), kind: KeyKind::S }, sort: None };
    let definition = TableDefinition::new(
        TableName::new("busy").unwrap(),
        key_schema,
        BillingMode::PayPerRequest,
    );
    let description = TableDescription {
        definition,
        id: SERIES.table,
        created_unix_ms: 0,
        expiry_attribute: None,
    };
    let journal =
        |it| File { name: data_name(number, it), tokens: (token(it), token(it)), bytes: 100 };
    Round {
        common_ms: None,
        table_arn: String::new(),
        schema: Schema::new(description, TableOptions::default()),
        recovery_days: Some(35),
        timeline,
        window: Some(Window { last_round: number, to_ms: timeline.sealed_ms, ..WINDOW }),
        journals: (0..PARTITIONS).map(journal).collect(),
        copy: None,
        items: Vec::new(),
        others: Vec::new(),
        replicas: None,
        writer: None,
    }
}

#[derive(Default)]
struct Synthetic {
    is_ordered: bool,
    pages: Rc<Cell<u64>>,
    deleted: RefCell<BTreeSet<String>>,
    /// A second series, whose folder the bucket refuses to list.
    denied: Cell<Option<SeriesId>>,
}

impl Bucket for Synthetic {
    fn create(&self) -> Reply<()> {
        unreachable!()
    }

    fn put(&self, _: &str, _: Bytes) -> Reply<()> {
        unreachable!()
    }

    fn get(&self, name: &str, _: Option<Range<u64>>) -> Reply<Bytes> {
        let last = name.rsplit('/').next().unwrap();
        let content = match (round_of(last), last.split_once('-')) {
            (None, _) => Vec::new(),
            (Some(number), None) => serde_json::to_vec(&round(number)).unwrap(),
            (Some(number), Some((_, partition))) => {
                let key =
                    token(u64::from_str_radix(partition, 16).unwrap()).0.to_be_bytes().to_vec();
                let record = Record {
                    sequence: number,
                    unix_ms: number * ROUND_MS + 1,
                    key,
                    old: None,
                    new: Some(item(number)),
                };
                ringleader_wire::codec::encode(&vec![record], 1 << 20).unwrap()
            }
        };
        Box::pin(ready(Ok(file::wrap(name, &file::compress(&content).unwrap(), None))))
    }

    fn list(&self, prefix: &str) -> Reply<Vec<(String, u64)>> {
        panic!("{prefix} is listed into memory")
    }

    fn names(&self, folder: &str, between: Range<String>) -> Pages {
        if folder.starts_with("catalog") {
            return stream::empty().boxed_local();
        }
        if self.denied.get().is_some_and(|it| folder.starts_with(&series_folder(it))) {
            return stream::iter([Err(Error::Refused("AccessDenied".to_owned()))]).boxed_local();
        }
        let (first, is_data) =
            (round_of(&between.start).map_or(0, |it| it + 1), folder.ends_with("data"));
        let of_round = move |it| {
            if is_data {
                (0..PARTITIONS).map(|partition| data_name(it, partition)).collect()
            } else {
                vec![format!("{it:012}")]
            }
        };
        let names = (first..ROUNDS).flat_map(of_round).take_while(move |it| *it < between.end);
        let pages = Rc::clone(&self.pages);
        pages.update(|it| it + 1);
        stream::iter(names)
            .chunks(PAGE_NAMES)
            .inspect(move |_| pages.update(|it| it + 1))
            .map(Ok)
            .boxed_local()
    }

    fn has_ordered_pages(&self) -> bool {
        self.is_ordered
    }

    fn folders(&self, folder: &str) -> Reply<Vec<String>> {
        let all = [SERIES].into_iter().chain(self.denied.get()).map(series_folder);
        let below = all.filter_map(|it| it.strip_prefix(&format!("{folder}/")).map(str::to_owned));
        Box::pin(ready(Ok(below.collect())))
    }

    fn delete(&self, name: &str) -> Reply<()> {
        self.deleted.borrow_mut().insert(name.to_owned());
        Box::pin(ready(Ok(())))
    }
}

fn open(folder: &std::path::Path) -> Archive {
    Archive::open(&Location::Folder(folder.to_owned()), &S3::default()).unwrap()
}

fn synthetic(is_ordered: bool) -> (Archive, Rc<Synthetic>) {
    let (mut archive, bucket) =
        (open("unused".as_ref()), Rc::new(Synthetic { is_ordered, ..Synthetic::default() }));
    archive.objects = Rc::clone(&bucket) as _;
    (archive, bucket)
}

#[tokio::test]
async fn listing_finds_the_last_of_a_million_rounds() {
    for is_ordered in [true, false] {
        let (archive, bucket) = synthetic(is_ordered);
        let sources = archive.inventory().await.unwrap();
        assert_eq!(
            (sources.len(), sources[0].kind, sources[0].window),
            (1, Kind::Series, Some(WINDOW))
        );
        assert!(!is_ordered || bucket.pages.get() < 60, "{} requests", bucket.pages.get());
    }
}

#[tokio::test]
async fn a_series_that_may_not_be_listed_hides_no_other() {
    let (archive, bucket) = synthetic(true);
    bucket.denied.set(Some(SeriesId { number: SERIES.number + 1, ..SERIES }));
    let sources = archive.inventory().await.unwrap();
    let found: Vec<_> = sources.iter().map(|it| (it.window, it.damage.join(""))).collect();
    assert_eq!(found, [(None, "AccessDenied".to_owned()), (Some(WINDOW), String::new())]);
}

#[tokio::test]
async fn expiry_lists_only_what_it_deletes() {
    let (archive, bucket) = synthetic(true);
    // The expired rounds end inside the second subfolder, so some of its names are listed without
    // being deleted.
    let below = 4 * ROUNDS_PER_HOUR;
    archive.expire(SERIES, below).await.unwrap();
    let deleted = bucket.deleted.borrow();
    assert_eq!(deleted.len() as u64, below * (PARTITIONS + 1));
    assert!(deleted.iter().all(|it| round_of(it.rsplit('/').next().unwrap()) < Some(below)));
    // The two subfolders have 131 pages, and each of the five pages of rounds takes a search. The
    // whole series has 17,000 pages.
    assert!(bucket.pages.get() < 300, "{} requests", bucket.pages.get());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_keeps_no_list_of_more_journals_than_fit() {
    let (archive, wanted) = (synthetic(true).0, 7 * ROUNDS_PER_HOUR);
    let mut reader =
        Reader::open(&archive, &Point::Time(WINDOW, wanted * ROUND_MS + 1), Cursor::default())
            .await
            .unwrap();
    assert_eq!(reader.listed_journals(), 0);
    let items: Vec<_> = reader.page().await.unwrap().into_iter().map(|it| it.new).collect();
    assert_eq!(items, (0..PARTITIONS).map(|_| Some(item(wanted))).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_real_folder_expires_in_pages_and_subfolders() -> Result<(), Error> {
    let folder = tempfile::tempdir().unwrap();
    let (archive, series) = (open(folder.path()), folder.path().join(series_folder(SERIES)));
    archive.prepare(None).await?;
    let rounds = (0..1_100).chain([4_096, 4_100, 8_192]);
    for name in
        rounds.flat_map(|it| [format!("rounds/{it:012}"), format!("data/{}", data_name(it, 1))])
    {
        std::fs::create_dir_all(series.join(&name).parent().unwrap()).unwrap();
        std::fs::write(series.join(name), "").unwrap();
    }
    let left = async || {
        let mut names = archive
            .objects
            .names(&series_folder(SERIES), String::new().."z".into())
            .try_concat()
            .await
            .unwrap();
        names.sort();
        names.iter().map(|it| round_of(it.rsplit('/').next().unwrap()).unwrap()).collect::<Vec<_>>()
    };
    archive.expire(SERIES, 4_100).await?;
    assert_eq!(left().await, [4_100, 8_192, 4_100, 8_192]);
    archive.expire(SERIES, u64::MAX).await?;
    assert_eq!(
        (left().await, archive.last_rounds(SERIES, u64::MAX).await?),
        (Vec::new(), Vec::new())
    );
    Ok(())
}
