//! Clients: they write and read single items, coordinate transactions, and record what took effect.

use super::history::Accesses;
use super::router::{Error, Router, wrong};
use super::setup::KEYS;
use super::table::{self, Access, HOME};
use super::tasks::Handle;
use crate::oracle::Violation;
use crate::plan::MS;
use ringleader_core::host::GroupId;
use ringleader_core::transaction::TransactionId;
use ringleader_item::{
    PackedItem, Refusal, Rejection, ReturnCapacity, ReturnMetrics, TransactGet, TransactWrite,
};
use ringleader_state::routed::{Ended, Transaction, read_in_two_rounds, routing::Routing as _};
use ringleader_table::partition::Schema;
use ringleader_table::request::{Found, Operation, Read};
use std::rc::Rc;

pub(super) struct Client {
    number: u64,
    pub(super) schema: Schema,
    pub(super) router: Router,
    world: Handle,
}

fn is_cancelled(error: &Error) -> bool {
    matches!(error, Error::Rejected(Rejection::Refused(Refusal::TransactionCancelled(_))))
}

fn value_of(item: Option<&PackedItem>) -> Option<i64> {
    item.map(|item| table::content(item).1)
}

impl Client {
    pub(super) fn new(number: u64, schema: Schema, world: Handle) -> Self {
        Self { number, schema, router: Router::new(world.clone(), Rc::default()), world }
    }

    /// Performs operations until none are left.
    pub(super) async fn run(self) -> Result<(), Violation> {
        let table = Box::new((self.schema.description.clone(), self.schema.options.clone()));
        let created = self.router.write(HOME, Operation::CreateTable(table)).await;
        if created != Err(Refusal::TableExists(table::name()).into()) {
            created?;
        }
        while let Some(left) = self.world.with(|it| it.operations_left.checked_sub(1)) {
            self.world.with(|it| it.operations_left = left);
            match self.world.below(20) {
                0..9 => self.put(self.key()).await?,
                9..14 => drop(self.get(self.key()).await?),
                14..16 => drop(self.read_all(&self.keys()).await?),
                16..18 => self.write_all().await?,
                _ => self.read_and_write().await?,
            }
            self.world.count("operations");
            self.world.sleep(0, 200 * MS).await;
        }
        Ok(())
    }

    fn key(&self) -> u64 {
        // A few hot keys make operations overlap.
        self.world.below(if self.world.chance(300_000) { 3 } else { KEYS })
    }

    /// Two to four different keys.
    fn keys(&self) -> Vec<u64> {
        let (mut keys, count) = (Vec::new(), 2 + self.world.below(3));
        while (keys.len() as u64) < count {
            let key = self.key();
            keys.extend((!keys.contains(&key)).then_some(key));
        }
        keys
    }

    fn new_value(&self) -> i64 {
        self.world.next_number().cast_signed()
    }

    fn invoke(&self) -> u64 {
        self.world.with(|it| it.history.next_moment())
    }

    fn record(&self, invoked: u64, accesses: Accesses) {
        self.world.with(|it| it.history.record(self.number, invoked, accesses));
    }

    /// The group that owns all keys, if the cached map has one.
    fn only_group(&self, keys: impl Iterator<Item = u64>) -> Option<GroupId> {
        let mut groups = keys.map(|key| self.router.owner(&table::name(), None, table::token(key)));
        groups.next().filter(|first| groups.all(|group| group == *first))
    }

    async fn put(&self, key: u64) -> Result<(), Error> {
        let (invoked, value) = (self.invoke(), self.new_value());
        let put = Operation::Put(table::put(key, value));
        match self.router.write_at((&table::name(), None, table::token(key)), &put).await {
            Ok(_) => self.record(invoked, vec![(key, Access::Write(value))]),
            Err(Error::Rejected(Rejection::Locked)) => self.world.count("writes of locked items"),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    pub(super) async fn get(&self, key: u64) -> Result<Option<i64>, Error> {
        let (invoked, read) = (self.invoke(), Read::Item(table::get(key)));
        let found = self.router.read_at((None, table::token(key)), &read).await?;
        let Found::Item { item, .. } = found else {
            return Err(wrong(found));
        };
        let value = value_of(item.as_ref());
        self.record(invoked, vec![(key, Access::Read(value))]);
        Ok(value)
    }

    /// A read transaction. `None` if it is cancelled.
    async fn read_all(&self, keys: &[u64]) -> Result<Option<Vec<Option<i64>>>, Error> {
        let (invoked, gets) = (self.invoke(), keys.iter().copied().map(table::get).collect());
        let gets = TransactGet { gets, capacity: ReturnCapacity::None };
        let items = loop {
            let Some(group) = self.only_group(keys.iter().copied()) else {
                self.world.count("read transactions across groups");
                match read_in_two_rounds(&self.router, &gets).await {
                    Err(error) if is_cancelled(&error) => return Ok(None),
                    read => break read?.0,
                }
            };
            match self.router.read(group, &Read::Moment(gets.clone())).await? {
                Some(Found::Moment { items, .. }) => break items,
                Some(found) => return Err(wrong(found)),
                None => {}
            }
        };
        let values: Vec<_> = items.iter().map(|item| value_of(item.as_ref())).collect();
        let reads = values.iter().copied().map(Access::Read);
        self.record(invoked, keys.iter().copied().zip(reads).collect());
        Ok(Some(values))
    }

    async fn write_all(&self) -> Result<(), Error> {
        let write = |key| (key, Access::Write(self.new_value()));
        self.transact(self.keys().into_iter().map(write).collect()).await
    }

    /// Reads some items, and then writes most of them on the condition that none has changed.
    async fn read_and_write(&self) -> Result<(), Error> {
        let keys = self.keys();
        let Some(values) = self.read_all(&keys).await? else { return Ok(()) };
        let access = |value| {
            let only_checks = self.world.chance(300_000);
            if only_checks { Access::Read(value) } else { Access::Swap(value, self.new_value()) }
        };
        self.transact(keys.into_iter().zip(values.into_iter().map(access)).collect()).await
    }

    /// A write transaction. After its coordinator's crash it is repeated with its request token, as an SDK
    /// repeats it, so the client always learns the outcome.
    async fn transact(&self, accesses: Accesses) -> Result<(), Error> {
        let (invoked, request) = (self.invoke(), self.world.next_number());
        let write = TransactWrite {
            parts: accesses.iter().map(|&(key, access)| table::part(key, access)).collect(),
            token: Some(request.to_string()),
            capacity: ReturnCapacity::None,
            metrics: ReturnMetrics::None,
        };
        let fingerprint = request.into();
        while let Some(group) = self.only_group(accesses.iter().map(|(key, _)| *key)) {
            let now_unix_ms = self.world.now() / MS;
            let operation = Operation::Transact { write: write.clone(), fingerprint, now_unix_ms };
            match self.router.write(group, operation).await {
                Ok(None) => continue,
                Ok(Some(_)) => self.record(invoked, accesses),
                Err(error) if is_cancelled(&error) => {}
                Err(error) => return Err(error),
            }
            self.world.count("transactions in one group");
            return Ok(());
        }
        let Some(transaction) = self.in_two_phases(&write, fingerprint).await? else {
            self.world.count("transactions cancelled");
            return Ok(());
        };
        self.record(invoked, accesses);
        self.world.count("transactions committed");
        if self.router.unreliably(3, transaction.forget(&self.router)).await.is_none() {
            self.world.count("coordinator crashes");
        }
        Ok(())
    }

    /// Makes attempts until one commits, and returns that one. `None` if the request is cancelled.
    async fn in_two_phases(
        &self,
        write: &TransactWrite,
        fingerprint: u128,
    ) -> Result<Option<Transaction>, Error> {
        let (mut floor, schemas) = (0, std::slice::from_ref(&self.schema));
        loop {
            let id = TransactionId::new(self.world.now().max(floor + 1), self.world.next_number());
            let mut transaction = Transaction::begin(id, write, fingerprint, schemas)?;
            let steps = 2 * write.parts.len() as u64;
            let ended = self.router.unreliably(steps, transaction.run(&self.router, write)).await;
            match ended {
                None => self.world.count("coordinator crashes"),
                // It dies before it answers.
                Some(Ok(Ended::Committed(..))) if self.world.chance(50_000) => {
                    self.world.count("coordinator crashes");
                }
                Some(Ok(Ended::Again(number))) => floor = number,
                Some(Ok(ended)) => {
                    if ended == Ended::Repeated {
                        self.world.count("transactions recognised by their token");
                    }
                    return Ok(Some(transaction));
                }
                Some(Err(error)) if is_cancelled(&error) => return Ok(None),
                Some(Err(
                    Error::Unknown
                    | Error::Rejected(Rejection::Refused(Refusal::TransactionInProgress)),
                )) => {}
                Some(Err(error)) => return Err(error),
            }
            self.world.sleep(MS, 400 * MS).await;
        }
    }
}
