//! The states of a region's home group. Two states are the same if their engines hold the same bytes, and the effect of
//! each command on each state is computed once.

use ringleader_core::ids::ReplicaId;
use ringleader_item::{
    BillingMode, Get, Item, KeyAttribute, KeyKind, KeySchema, PackedItem, Put, Rates, Replication,
    Security, SecurityChange, TableChange, TableDefinition, TableDescription, TableDetails,
    TableId, TableName, TableOptions, Throughput, UpdateTimeToLive,
};
use ringleader_protocols::global::coordinator::Duty;
use ringleader_protocols::global::{MemberId, Membership, Progress, Removal, State, View};
use ringleader_protocols::host::{Member, NodeId, PeerList};
use ringleader_storage::engine::{Change, Engine, MemoryEngine};
use ringleader_table::Records;
use ringleader_table::Tables;
use ringleader_table::global::{self, Replica, Step, schema_for};
use ringleader_table::partition::Schema;
use ringleader_table::request::{Command, Found, Operation, Read, TableAnswer};
use rustc_hash::FxHashMap;
use std::collections::BTreeSet;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::{Bound, Deref};
use std::sync::{Arc, Mutex};

/// The maximum number of writes in a scenario. Each write has its own key.
const KEYS: u8 = 4;

fn name() -> TableName {
    TableName::new("orders").unwrap()
}

fn key(number: u8) -> Item {
    Item::from([("id", number.to_string().as_str().into())])
}

/// Returns the region of a replica, which is the last digit of its id. The other digits distinguish
/// the replicas of one region.
pub(crate) fn region_of(member: MemberId) -> usize {
    usize::try_from(member.0 % 10).unwrap()
}

/// A shared setting with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Value {
    /// The maximum on-demand read throughput, which a region adopts in one step.
    Limit(i64),
    /// The time-to-live attribute, which takes two steps to replace.
    Expiry(char),
}

/// A command for a home group. A [`Region`] in it is the sender's state at the time of sending.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Order {
    Create(u8),
    Put(u8),
    /// Changes a shared setting, at this time on the region's clock.
    Set(Value, u64),
    Protect,
    PutPolicy,
    /// Provisions this number of read units on behalf of a client.
    Provision(u64),
    /// Provisions this number of read units on behalf of auto scaling.
    Scale(u64),
    DeleteTable,
    Invite {
        own: MemberId,
        member: MemberId,
    },
    /// Creates the table of this invited replica.
    Accept(Region, Membership),
    Remove(MemberId, Removal),
    /// Merges a view, and the settings of the region that sent it.
    Merge(MemberId, View, Region),
    Follow(MemberId),
    /// Runs a removal or a merge with the command that releases below feature level 7 use.
    Earlier(Box<Order>),
    /// Applies the sender's next batch for this replica. The batch comes from the sender's passes
    /// if the flag is true, and otherwise from its log.
    Apply(MemberId, Region, bool),
    /// Records at the sender that this replica has applied the batch from `Apply`.
    Acknowledge(MemberId, bool),
}

/// One state of a home group, with the derived facts that the model needs.
pub(crate) struct Contents {
    records: Records,
    hash: u64,
    pub(crate) table: Option<TableDetails>,
    /// The numbers of the table's items.
    pub(crate) items: BTreeSet<u8>,
    pub(crate) progress: Progress,
    pub(crate) duties: Vec<Duty>,
    /// Whether the table has yet to adopt the shared settings.
    pub(crate) differs: bool,
}

#[derive(Clone)]
pub(crate) struct Region(Arc<Contents>);

impl Deref for Region {
    type Target = Contents;

    fn deref(&self) -> &Contents {
        &self.0
    }
}

impl PartialEq for Region {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.hash == other.hash && self.records == other.records
    }
}

impl Eq for Region {}

impl Hash for Region {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.hash.hash(hasher);
    }
}

impl fmt::Debug for Region {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.table.is_none() {
            return write!(f, "no table");
        }
        let members = self.replication().iter().flat_map(|it| &it.view.members).collect::<Vec<_>>();
        let view: Vec<_> = members.iter().map(|(id, it)| (id.0, it.state)).collect();
        write!(f, "items {:?}, settings {:?}, view {view:?}", self.items, self.values())
    }
}

fn lookup(tables: &Tables<MemoryEngine>, read: global::Read) -> global::Found {
    let Found::Global(found) = tables.lookup(&Read::Global(read)).unwrap() else {
        panic!("a read of a global table gets another kind of answer")
    };
    found
}

fn describe(tables: &Tables<MemoryEngine>) -> Option<TableDetails> {
    let Found::Table(table) = tables.lookup(&Read::Table(name())).unwrap() else { return None };
    Some(*table)
}

fn has_item(tables: &Tables<MemoryEngine>, number: u8) -> bool {
    let found = tables.lookup(&Read::Item(Get::new(name(), key(number)))).unwrap();
    matches!(found, Found::Item { item: Some(_), .. })
}

fn replica(id: MemberId) -> Replica {
    Replica { table: name(), id }
}

fn records_of(engine: &MemoryEngine) -> Records {
    let mut all = Records::new();
    let mut keep = |key: &[u8], value: &[u8]| {
        all.push((key.to_vec(), value.to_vec()));
        true
    };
    engine.scan((Bound::Unbounded, Bound::Unbounded), &mut keep).unwrap();
    all
}

impl Region {
    pub(crate) fn empty() -> Self {
        Self::of(&Tables::open(MemoryEngine::default()).unwrap())
    }

    fn of(tables: &Tables<MemoryEngine>) -> Self {
        let records = records_of(tables.engine());
        let mut hasher = DefaultHasher::new();
        records.hash(&mut hasher);
        let table = describe(tables);
        let own = table.as_ref().and_then(|it| Some(it.options.replication.as_ref()?.view.own));
        let progress = match own.map(|it| lookup(tables, global::Read::Status(replica(it)))) {
            Some(global::Found::Status(status)) => status.progress,
            _ => Progress::default(),
        };
        let items = (0..KEYS).filter(|it| has_item(tables, *it)).collect();
        let share = own.and_then(|it| tables.global_share(&replica(it)));
        let duties = share.map(|it| Duty::all(it.outbox, it.replication.map(|it| &it.view), true));
        let differs =
            own.and_then(|it| tables.global_schema(&replica(it))).is_some_and(global::differs);
        let (hash, duties) = (hasher.finish(), duties.unwrap_or_default());
        Self(Arc::new(Contents { records, hash, table, items, progress, duties, differs }))
    }

    /// Opens the tables from the stored bytes. The applied log index is always the same, so that
    /// equal bytes give equal behavior.
    fn open(&self) -> Tables<MemoryEngine> {
        let puts = self.records.iter().cloned().map(|(key, value)| Change::Put { key, value });
        let mut engine = MemoryEngine::default();
        engine.apply(1, &puts.collect::<Vec<_>>()).unwrap();
        let mut tables = Tables::open(engine).unwrap();
        let peers = PeerList::new(1, vec![Member::new(ReplicaId(0), NodeId(0), 1, 1)]);
        tables.set_members(peers.membership());
        tables
    }

    pub(crate) fn replication(&self) -> Option<&Replication> {
        self.table.as_ref()?.options.replication.as_deref()
    }

    pub(crate) fn own(&self) -> Option<MemberId> {
        self.replication().map(|it| it.view.own)
    }

    pub(crate) fn id(&self) -> Option<TableId> {
        self.table.as_ref().map(|it| it.description().id)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.replication().is_some_and(|it| it.view.state(it.view.own) >= State::Active)
    }

    /// Returns whether the table is a replica that still lacks items and has never accepted a
    /// write.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.own().is_some() && !self.is_active()
    }

    pub(crate) fn has_policy(&self) -> bool {
        self.table.as_ref().is_some_and(|it| !it.options.security.policies.is_empty())
    }

    pub(crate) fn read_units(&self) -> Option<u64> {
        Some(self.table.as_ref()?.description().definition.billing.throughput()?.read_units)
    }

    pub(crate) fn is_protected(&self) -> bool {
        self.table.as_ref().is_some_and(|it| it.description().definition.deletion_protection)
    }

    fn schema(&self) -> Option<Schema> {
        self.table.as_ref().map(|it| Schema::new(it.description().clone(), it.options.clone()))
    }

    /// Returns the settings that are in effect in this region, which may differ from the shared
    /// values.
    pub(crate) fn values(&self) -> BTreeSet<Value> {
        let Some(table) = &self.table else { return BTreeSet::new() };
        let expiry = table.description().expiry_attribute.iter().flat_map(|it| it.chars());
        let limit = table.options.capacity.on_demand.read.map(Value::Limit);
        expiry.map(Value::Expiry).chain(limit).collect()
    }

    fn batch(&self, peer: MemberId, is_pass: bool) -> Option<global::Found> {
        let own = replica(self.own()?);
        let read =
            if is_pass { global::Read::Pass(own, peer) } else { global::Read::Log(own, peer, 0) };
        Some(lookup(&self.open(), read))
    }

    /// Returns the server's command for an order, if there is one.
    fn operation(&self, order: &Order) -> Option<Operation> {
        let step = |own, step| Operation::Global(global::Operation { replica: replica(own), step });
        let mut change = Box::new(TableChange::of(name()));
        Some(match *order {
            Order::Create(number) => {
                let partition = KeyAttribute { name: "id".into(), kind: KeyKind::S };
                let keys = KeySchema { partition, sort: None };
                let description = TableDescription {
                    definition: TableDefinition::new(name(), keys, BillingMode::PayPerRequest),
                    id: TableId(number.into()),
                    created_unix_ms: 1,
                    expiry_attribute: None,
                };
                Operation::CreateTable(Box::new((description, TableOptions::default())))
            }
            Order::Put(number) => Operation::Put(Put::new(name(), PackedItem::pack(&key(number)))),
            Order::Set(Value::Limit(limit), _) => {
                change.capacity.on_demand = Rates::new(Some(limit), None);
                Operation::UpdateTable(change)
            }
            Order::Set(Value::Expiry(attribute), _) => {
                let attribute = attribute.to_string();
                Operation::UpdateTimeToLive(UpdateTimeToLive {
                    table: name(),
                    enabled: true,
                    attribute,
                })
            }
            Order::Protect => {
                change.update.deletion_protection = Some(true);
                Operation::UpdateTable(change)
            }
            Order::PutPolicy => {
                let (label, text) = (Security::TABLE, Some("{}".to_owned()));
                change.security = Some(SecurityChange::Policy { label, text, expected: None });
                Operation::UpdateTable(change)
            }
            Order::Provision(read_units) => {
                change.update.billing =
                    Some(BillingMode::Provisioned { read_units, write_units: 1 });
                Operation::UpdateTable(change)
            }
            Order::Scale(read_units) => {
                step(self.own()?, Step::Scale(None, Throughput { read_units, write_units: 1 }))
            }
            Order::DeleteTable => Operation::DeleteTable(name()),
            Order::Invite { own, member } => {
                let [here, there] = [own, member].map(|it| region_of(it).to_string());
                step(own, Step::Invite { table: self.id()?, here, member: (member, there) })
            }
            Order::Accept(ref sponsor, ref membership) => {
                let (member, shared) =
                    (membership.view.own, sponsor.replication()?.with(membership.clone()));
                let mut schema = schema_for(&sponsor.schema()?, TableId(member.0.into()), 1);
                schema.options.replication = Some(Box::new(shared));
                Operation::CreateTable(Box::new((schema.description, schema.options)))
            }
            Order::Remove(own, removal) => step(own, Step::Remove(removal)),
            Order::Earlier(ref order) => {
                let Operation::Global(mut command) = self.operation(order)? else {
                    return self.operation(order);
                };
                #[expect(
                    clippy::wildcard_enum_match_arm,
                    reason = "the other steps have not changed"
                )]
                let earlier = match command.step {
                    Step::Learn(other) => Step::Merge(other),
                    Step::Remove(Removal::Dismiss(it)) => Step::Advance(it, State::Leaving),
                    Step::Remove(Removal::Depart(_)) => Step::Delete,
                    Step::Remove(Removal::Forget(it)) => Step::Advance(it, State::Removed),
                    other => other,
                };
                command.step = earlier;
                Operation::Global(command)
            }
            Order::Merge(own, ref view, ref sender) => {
                let mut other = Box::new(sender.replication()?.clone());
                other.view = view.clone();
                step(own, Step::Learn(other))
            }
            Order::Follow(own) => step(own, Step::Follow { may_encrypt: false }),
            Order::Apply(own, ref sender, is_pass) => {
                let global::Found::Records { records, .. } = sender.batch(own, is_pass)? else {
                    return None;
                };
                step(own, Step::Apply(sender.own()?, records))
            }
            Order::Acknowledge(peer, is_pass) => {
                let global::Found::Records { receipt, .. } = self.batch(peer, is_pass)? else {
                    return None;
                };
                step(self.own()?, Step::Acknowledge(peer, receipt))
            }
        })
    }

    /// Returns whether the next batch for a peer is empty, in which case the server does not send
    /// it.
    fn has_empty_batch(&self, peer: MemberId, is_pass: bool) -> bool {
        matches!(self.batch(peer, is_pass), Some(global::Found::Records { records, .. }) if records.is_empty())
    }

    /// Executes an order, and then the background tasks that it has begun.
    fn execute(&self, order: &Order) -> Option<Self> {
        let now = if let Order::Set(_, now) = *order { now } else { 1 };
        let (operation, mut tables) = (self.operation(order)?, self.open());
        let mut execute = |operation: Operation| {
            tables.execute(tables.applied().next(), &Command::new(operation, now)).unwrap()
        };
        if matches!(
            execute(operation),
            TableAnswer::Rejected(_) | TableAnswer::Global(global::GlobalAnswer::Stale)
        ) {
            return None;
        }
        for _ in 0..4 {
            execute(Operation::Advance { task: None, limit: 100 });
        }
        Some(Self::of(&tables))
    }
}

/// A cache of the effects that have been computed so far.
#[derive(Default)]
pub(crate) struct Regions {
    effects: Mutex<FxHashMap<(Region, Order), Option<Region>>>,
    states: Mutex<FxHashMap<Region, Region>>,
    empty_batches: Mutex<FxHashMap<(Region, MemberId, bool), bool>>,
}

impl Regions {
    /// Returns the state after an order, or `None` if the group refuses the order.
    pub(crate) fn after(&self, region: &Region, order: Order) -> Option<Region> {
        let execute = |(region, order): &(Region, Order)| {
            let next = region.execute(order)?;
            Some(self.states.lock().unwrap().entry(next.clone()).or_insert(next).clone())
        };
        self.effects
            .lock()
            .unwrap()
            .entry((region.clone(), order))
            .or_insert_with_key(execute)
            .clone()
    }

    pub(crate) fn has_empty_batch(&self, region: &Region, peer: MemberId, is_pass: bool) -> bool {
        let mut known = self.empty_batches.lock().unwrap();
        *known
            .entry((region.clone(), peer, is_pass))
            .or_insert_with(|| region.has_empty_batch(peer, is_pass))
    }
}
