//! A stream across splits and rotations, and a consumer that reads each shard after its parent.
//!
//! | property | statement |
//! |---|---|
//! | `STREAM-1` | The consumer sees each change of an item once, in the order of the writes. |
//! | `STREAM-2` | From one change of an item to the next, the sequence number rises and the time does not fall. |
//! | `STREAM-3` | A shard's id sorts after its parent's. |
//! | `STREAM-4` | The consumer can always go on to see every change. |

use ringleader_protocols::changes::{ChangeLog, Shard, ShardId, Stamp};
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use stateright::{Model, Property};
use std::collections::BTreeMap;

/// The number of items. Each item has its own token.
const ITEMS: u8 = 3;

/// The times that the clock of a partition's leader may show at any step.
const CLOCKS: [u64; 2] = [0, 9];

#[derive(Clone, Copy, Debug)]
pub struct Streams {
    pub writes: u8,
    pub splits: usize,
    pub rotations: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Record {
    pub stamp: Stamp,
    pub item: u8,
    pub version: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Partition {
    range: KeyRange,
    pub log: ChangeLog,
    pub shards: Vec<Shard>,
    pub records: Vec<Record>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The partitions, sorted by range.
    pub partitions: Vec<Partition>,
    /// How often each item was written.
    written: [u8; ITEMS as usize],
    /// The consumer's position in each shard that it has started to read. `None` once the shard is
    /// finished.
    pub positions: BTreeMap<ShardId, Option<u64>>,
    /// The last version of each item that the consumer has seen.
    pub seen: [u8; ITEMS as usize],
    is_in_order: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Write {
        item: u8,
        clock: u64,
    },
    Split {
        after: u8,
        clock: u64,
    },
    /// A leader's command to rotate a shard. It may arrive after the shard has closed.
    Rotate {
        shard: ShardId,
        clock: u64,
    },
    /// `GetRecords` with a limit of 1.
    Read(ShardId),
}

impl State {
    fn owner(&mut self, token: Token) -> &mut Partition {
        let owner = self.partitions.iter_mut().find(|it| it.range.contains(token));
        owner.expect("every token has an owner")
    }

    fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.partitions.iter().flat_map(|partition| &partition.shards)
    }

    fn is_finished(&self, shard: ShardId) -> bool {
        self.positions.get(&shard) == Some(&None)
    }

    pub(super) fn is_read(&self) -> bool {
        self.seen == self.written
    }

    fn write(&mut self, item: u8, clock: u64) {
        self.written[usize::from(item)] += 1;
        let version = self.written[usize::from(item)];
        let owner = self.owner(Token(item.into()));
        owner.records.push(Record { stamp: owner.log.append(clock, false), item, version });
    }

    fn split(&mut self, after: Token, clock: u64) -> Option<()> {
        let parent = self.owner(after);
        let (left, range) = parent.range.split_after(after)?;
        let [first, second] =
            parent.shards.last_mut()?.split(&mut parent.log, range.first(), clock);
        parent.shards.push(first);
        parent.range = left;
        let log = parent.log.split(left.first());
        self.partitions.push(Partition { range, log, shards: vec![second], records: Vec::new() });
        self.partitions.sort_by_key(|partition| partition.range);
        Some(())
    }

    fn rotate(&mut self, id: ShardId, clock: u64) {
        let Partition { log, shards, .. } = self.owner(id.first);
        let child = shards.last_mut().filter(|it| it.id == id).map(|it| it.rotate(log, clock));
        shards.extend(child);
    }

    fn read(&mut self, id: ShardId) -> Option<()> {
        let position = self.positions.get(&id).copied().unwrap_or(Some(0))?;
        let owner = self.owner(id.first);
        let shard = *owner.shards.iter().find(|shard| shard.id == id)?;
        let unread = shard.unread(&owner.log, position);
        let mut records = owner.records.iter().filter(|it| unread.contains(&it.stamp.sequence));
        let record = records.next().cloned();
        let next = records.next().map_or(unread.end, |it| it.stamp.sequence);
        self.positions.insert(id, (!shard.is_finished(next)).then_some(next));
        if let Some(Record { item, version, .. }) = record {
            let seen = std::mem::replace(&mut self.seen[usize::from(item)], version);
            self.is_in_order &= version == seen + 1;
        }
        Some(())
    }

    fn stamps_rise(&self) -> bool {
        let records = || self.partitions.iter().flat_map(|partition| &partition.records);
        records().all(|early| {
            let mut later =
                records().filter(|it| it.item == early.item && it.version > early.version);
            later.all(|it| {
                it.stamp.sequence > early.stamp.sequence && it.stamp.unix_ms >= early.stamp.unix_ms
            })
        })
    }
}

impl Model for Streams {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut log = ChangeLog::default();
        let shards = vec![Shard::open(&mut log, Token(0), 0)];
        let range = KeyRange::new(Token(0), Token(u128::from(ITEMS) - 1)).expect("there are items");
        vec![State {
            partitions: vec![Partition { range, log, shards, records: Vec::new() }],
            written: [0; _],
            positions: BTreeMap::new(),
            seen: [0; _],
            is_in_order: true,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for clock in CLOCKS {
            if state.written.iter().sum::<u8>() < self.writes {
                actions.extend((0..ITEMS).map(|item| Action::Write { item, clock }));
            }
            if state.partitions.len() <= self.splits {
                actions.extend((0..ITEMS - 1).map(|after| Action::Split { after, clock }));
            }
            // A split adds one partition and two shards, and a rotation adds one shard.
            if state.shards().count() + 1 - 2 * state.partitions.len() < self.rotations {
                actions.extend(state.shards().map(|it| Action::Rotate { shard: it.id, clock }));
            }
        }
        let ready = state.shards().filter(|it| it.parent.is_none_or(|it| state.is_finished(it)));
        actions.extend(ready.map(|shard| Action::Read(shard.id)));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Write { item, clock } => next.write(item, clock),
            Action::Split { after, clock } => next.split(Token(after.into()), clock)?,
            Action::Rotate { shard, clock } => next.rotate(shard, clock),
            Action::Read(shard) => next.read(shard)?,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("STREAM-1", |_, state: &State| state.is_in_order),
            Property::always("STREAM-2", |_, state: &State| state.stamps_rise()),
            Property::always("STREAM-3", |_, state: &State| {
                state.shards().all(|shard| shard.parent < Some(shard.id))
            }),
            Property::sometimes("an item is read from two partitions", |_, state: &State| {
                let has_last = |it: &&Partition| it.records.iter().any(|it| it.item == ITEMS - 1);
                state.is_read() && state.partitions.iter().filter(has_last).count() > 1
            }),
        ]
    }
}
