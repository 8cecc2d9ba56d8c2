//! A replicated key-value store whose state is in redb, so that it need not fit in memory. Run
//! `redb_store init ID DIRECTORY ADDRESS...` once for each member, and then `redb_store run` with the same arguments.
//! It reads lines: `KEY=VALUE` stores a value and prints the old one, `KEY=` deletes it, and `KEY` reads it.

use redb::{Database, Durability, ReadableDatabase, ReadableTable, Table, TableDefinition};
use ringleader_node::embed::{Batch, BoxError, Config, DiskStateMachine, Error, Member, Records};
use std::path::Path;

const ITEMS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("items");
const APPLIED: TableDefinition<(), u64> = TableDefinition::new("applied");

/// A restore commits after this many bytes, because one huge sync would hold up the log on the same disk.
const BATCH_BYTES: usize = 16 << 20;

pub(crate) struct Store(Database);

type Items<'a> = Table<'a, &'static [u8], &'static [u8]>;

/// A command and a record of a snapshot are both `KEY=VALUE`.
fn split(pair: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = pair.iter().position(|&byte| byte == b'=')?;
    Some((&pair[..at], &pair[at + 1..]))
}

fn put(items: &mut Items, command: &[u8]) -> Result<Vec<u8>, BoxError> {
    let old = match split(command) {
        None => return Ok(b"error: not KEY=VALUE".to_vec()),
        Some((key, [])) => items.remove(key)?,
        Some((key, value)) => items.insert(key, value)?,
    };
    Ok(old.map_or_default(|it| it.value().to_vec()))
}

impl Store {
    pub(crate) fn open(directory: &Path) -> Result<Self, BoxError> {
        if !directory.try_exists()? {
            return Err(Error::NotInitialized(directory.to_owned()).into());
        }
        let file = directory.join("items.redb");
        let opened = Database::builder().set_cache_size(32 << 20).create(&file);
        let mut store = Self(opened.map_err(|error| format!("{}: {error}", file.display()))?);
        store.sync()?;
        Ok(store)
    }

    /// Changes the items and stores the index that `change` returns, in one transaction. Only `sync` makes it durable.
    fn write(
        &self,
        change: impl FnOnce(&mut Items) -> Result<u64, BoxError>,
    ) -> Result<(), BoxError> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_durability(Durability::None)?;
        let index = change(&mut transaction.open_table(ITEMS)?)?;
        transaction.open_table(APPLIED)?.insert((), index)?;
        Ok(transaction.commit()?)
    }
}

impl DiskStateMachine for Store {
    fn applied(&self) -> Result<u64, BoxError> {
        Ok(self.0.begin_read()?.open_table(APPLIED)?.get(())?.map_or(0, |it| it.value()))
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<(), BoxError> {
        self.write(|items| batch.run(|_cx, command| put(items, command)))
    }

    fn query(&self, key: &[u8]) -> Result<Vec<u8>, BoxError> {
        let value = self.0.begin_read()?.open_table(ITEMS)?.get_owned(key)?;
        Ok(value.map_or_default(|it| it.value().to_vec()))
    }

    /// A durable commit covers all earlier ones. It also creates the tables of a new file.
    fn sync(&mut self) -> Result<(), BoxError> {
        let mut transaction = self.0.begin_write()?;
        transaction.set_quick_repair(true);
        drop((transaction.open_table(ITEMS)?, transaction.open_table(APPLIED)?));
        Ok(transaction.commit()?)
    }

    /// The range keeps its read transaction alive, so later commands do not show in it.
    fn snapshot(&self) -> Result<Records, BoxError> {
        let items = self.0.begin_read()?.open_table(ITEMS)?.range_owned(..)?;
        Ok(Box::new(items.map(|item| {
            let (key, value) = item?;
            Ok([key.value(), b"=", value.value()].concat())
        })))
    }

    fn restore(&mut self, index: u64, records: Records) -> Result<(), BoxError> {
        let transaction = self.0.begin_write()?;
        transaction.delete_table(ITEMS)?;
        transaction.open_table(ITEMS)?;
        transaction.commit()?;
        let mut records = records.peekable();
        while records.peek().is_some() {
            self.write(|items| {
                let mut bytes = 0;
                while let Some(record) = records.next_if(|_| bytes < BATCH_BYTES).transpose()? {
                    let (key, value) = split(&record).ok_or("a record is not KEY=VALUE")?;
                    items.insert(key, value)?;
                    bytes += record.len();
                }
                Ok(0)
            })?;
            self.sync()?;
        }
        self.write(|_| Ok(index))
    }
}

pub(crate) fn run(arguments: &[String]) -> Result<(), BoxError> {
    let [action, id, directory, founders @ ..] = arguments else {
        return Err("usage: redb_store init|run ID DIRECTORY ADDRESS...".into());
    };
    let config = Config::new("store", founders, id.parse()?, directory);
    let member = match action.as_str() {
        "init" => return Ok(config.init()?),
        "run" => Member::start_on_disk(config, Store::open(Path::new(directory))?)?,
        _ => return Err(format!("`{action}` is neither `init` nor `run`").into()),
    };
    println!("ready");
    for line in std::io::stdin().lines() {
        let line = line?;
        let call = if line.contains('=') { member.apply(line) } else { member.query_local(line) };
        match call.wait() {
            Ok(value) => println!("{}", String::from_utf8_lossy(&value)),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(member.stop().wait()?)
}

fn main() {
    if let Err(error) = run(&std::env::args().skip(1).collect::<Vec<_>>()) {
        eprintln!("{error}");
        std::process::exit(1);
    }
}
