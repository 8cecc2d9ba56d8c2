//! A global index that is fed from change records while the table and the index split.
//!
//! An item's value is its key in the index, so each write moves the item's entry between the two
//! index tokens. The items exist before the index, and enter it by backfill. A batch that a leader
//! has read may stay in flight indefinitely. It can be delivered again, late or in part, as if by a
//! deposed leader with a stale map.
//!
//! | property | statement |
//! |---|---|
//! | `INDEX-2` | When every partition has delivered its records, the index holds exactly the items' entries. |
//! | `INDEX-3` | The updates of an entry are applied at most once, in the order of the item's changes. |
//! | `INDEX-4` | Every partition can always go on to deliver all its records. |

use ringleader_protocols::changes::{ChangeLog, Watermark};
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use stateright::{Model, Property};
use std::collections::BTreeSet;

const TABLE_TOKENS: usize = 3;
const INDEX_TOKENS: usize = 2;

#[derive(Clone, Copy, Debug)]
pub(super) struct Indexes {
    /// The tokens of the items.
    pub(super) items: &'static [u8],
    pub(super) writes: u8,
    pub(super) splits: usize,
    pub(super) batches: usize,
}

fn range(first: u8, last: u8) -> KeyRange {
    KeyRange::new(Token(first.into()), Token(last.into())).expect("the range is not empty")
}

fn position(token: Token) -> usize {
    usize::try_from(token.0).expect("the model has few tokens")
}

/// The effect of a change record on the index entry of `item` at `token`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Update {
    sequence: u64,
    item: u8,
    /// The number of the record among the item's records.
    version: u8,
    token: u8,
    is_put: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct TablePartition {
    range: KeyRange,
    log: ChangeLog,
    updates: Vec<Update>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct IndexPartition {
    range: KeyRange,
    /// The watermark for each source partition, indexed by the source's first token.
    watermarks: [Watermark; TABLE_TOKENS],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Item {
    value: u8,
    version: u8,
    needs_backfill: bool,
    /// For each index token: whether the entry is there, and the version of its last update.
    entries: [(bool, u8); INDEX_TOKENS],
}

/// Records that some leader of a table partition is delivering.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Batch {
    source: u8,
    start: u64,
    end: u64,
    /// The index tokens whose owner has yet to confirm their updates.
    unconfirmed: [bool; INDEX_TOKENS],
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    /// The table's partitions, sorted by range.
    table: Vec<TablePartition>,
    index: Vec<IndexPartition>,
    items: [Item; TABLE_TOKENS],
    batches: BTreeSet<Batch>,
    writes: u8,
    is_in_order: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Write {
        item: u8,
    },
    Backfill {
        item: u8,
    },
    SplitTable {
        after: u8,
    },
    SplitIndex,
    ReadBatch {
        source: u8,
        end: u64,
    },
    /// Sends the updates of the tokens `first..=last` to the owner of `first`.
    Deliver {
        batch: Batch,
        first: u8,
        last: u8,
    },
    Acknowledge(Batch),
    Abandon(Batch),
    TakeOver {
        source: u8,
    },
}

impl State {
    fn owner(&mut self, token: Token) -> &mut TablePartition {
        let owner = self.table.iter_mut().find(|it| it.range.contains(token));
        owner.expect("every token has an owner")
    }

    /// Appends a record that puts the item's entry, and removes the one at `old`.
    fn record(&mut self, item: u8, old: Option<u8>) {
        let stored = &mut self.items[usize::from(item)];
        stored.version += 1;
        let (version, token) = (stored.version, stored.value);
        let owner = self.owner(Token(item.into()));
        let sequence = owner.log.append(0, true).sequence;
        let put = Update { sequence, item, version, token, is_put: true };
        owner.updates.extend(old.map(|token| Update { token, is_put: false, ..put }));
        owner.updates.push(put);
    }

    fn updates(&mut self, batch: Batch) -> Vec<Update> {
        let all = self.owner(Token(batch.source.into())).updates.iter();
        all.filter(|it| (batch.start..batch.end).contains(&it.sequence)).copied().collect()
    }

    fn split_table(&mut self, after: Token) -> Option<()> {
        let parent = self.owner(after);
        let (left, range) = parent.range.split_after(after)?;
        parent.range = left;
        let log = parent.log.split(left.first());
        self.table.push(TablePartition { range, log, updates: Vec::new() });
        self.table.sort_by_key(|partition| partition.range);
        Some(())
    }

    fn deliver(&mut self, mut batch: Batch, covered: KeyRange) -> Option<()> {
        let updates = self.updates(batch);
        let owner = self.index.iter_mut().find(|it| it.range.contains(covered.first()))?;
        let watermark = &mut owner.watermarks[usize::from(batch.source)];
        let admission = watermark.receive(owner.range, covered, batch.end)?;
        for Update { sequence, item, version, token, is_put } in updates {
            let at = Token(token.into());
            if covered.contains(at) && admission.admits(at, sequence) {
                let entry = &mut self.items[usize::from(item)].entries[usize::from(token)];
                self.is_in_order &= version > entry.1;
                *entry = (is_put, version);
            }
        }
        self.batches.remove(&batch);
        let last = owner.range.last().min(covered.last());
        batch.unconfirmed[position(covered.first())..=position(last)].fill(false);
        self.batches.insert(batch);
        Some(())
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.items.iter().all(|item| !item.needs_backfill)
            && self.table.iter().all(|partition| partition.log.has_delivered(u64::MAX))
    }

    fn index_equals_table(&self) -> bool {
        self.items.iter().filter(|item| item.version > 0).all(|item| {
            (0..).zip(item.entries).all(|(token, (is_there, _))| is_there == (token == item.value))
        })
    }
}

impl Model for Indexes {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut items = [Item::default(); TABLE_TOKENS];
        for item in self.items {
            items[usize::from(*item)].needs_backfill = true;
        }
        let log = ChangeLog::default();
        vec![State {
            table: vec![TablePartition { range: range(0, 2), log, updates: Vec::new() }],
            index: vec![IndexPartition { range: range(0, 1), watermarks: Default::default() }],
            items,
            batches: BTreeSet::new(),
            writes: 0,
            is_in_order: true,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for &item in self.items {
            actions.extend((state.writes < self.writes).then_some(Action::Write { item }));
            let needs_backfill = state.items[usize::from(item)].needs_backfill;
            actions.extend(needs_backfill.then_some(Action::Backfill { item }));
        }
        if state.table.len() <= self.splits {
            // Split after token 0 first, so that the second split divides the right child of the
            // first.
            actions.push(Action::SplitTable { after: u8::from(state.table.len() > 1) });
        }
        actions.extend((state.index.len() == 1).then_some(Action::SplitIndex));
        for (source, partition) in (0..).zip(&state.table) {
            actions.extend(partition.log.handover().map(|_| Action::TakeOver { source }));
            if state.batches.len() < self.batches {
                let ends = partition.log.deliverable().map(|sequence| sequence + 1);
                actions.extend(ends.map(|end| Action::ReadBatch { source, end }));
            }
        }
        for &batch in &state.batches {
            let ranges = [(0, 1), (0, 0), (1, 1)];
            actions.extend(ranges.map(|(first, last)| Action::Deliver { batch, first, last }));
            actions.extend((batch.unconfirmed == [false; _]).then_some(Action::Acknowledge(batch)));
            actions.push(Action::Abandon(batch));
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        match action {
            Action::Write { item } => {
                let value = &mut next.items[usize::from(item)].value;
                let old = std::mem::replace(value, 1 - *value);
                next.writes += 1;
                next.record(item, Some(old));
            }
            Action::Backfill { item } => {
                next.items[usize::from(item)].needs_backfill = false;
                next.record(item, None);
            }
            Action::SplitTable { after } => next.split_table(Token(after.into()))?,
            Action::SplitIndex => {
                next.index[0].range = range(0, 0);
                next.index.push(IndexPartition { range: range(1, 1), ..next.index[0].clone() });
            }
            Action::ReadBatch { source, end } => {
                let start = next.owner(Token(source.into())).log.deliverable().start;
                let mut batch = Batch { source, start, end, unconfirmed: [false; _] };
                for update in next.updates(batch) {
                    batch.unconfirmed[usize::from(update.token)] = true;
                }
                next.batches.insert(batch);
            }
            Action::Deliver { batch, first, last } => next.deliver(batch, range(first, last))?,
            Action::Acknowledge(batch) => {
                next.owner(Token(batch.source.into())).log.acknowledge(batch.end);
            }
            Action::Abandon(batch) => drop(next.batches.remove(&batch)),
            Action::TakeOver { source } => {
                let source = Token(source.into());
                let handover = next.owner(source).log.handover()?;
                let parent = next.owner(handover.parent).log;
                next.owner(source).log.take_over(&parent);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("INDEX-2", |_, state: &State| {
                !state.is_delivered() || state.index_equals_table()
            }),
            Property::always("INDEX-3", |_, state: &State| state.is_in_order),
            Property::sometimes(
                "a right half waits with records of its own",
                |_, state: &State| {
                    state
                        .table
                        .iter()
                        .any(|it| it.log.handover().is_some() && !it.updates.is_empty())
                },
            ),
        ]
    }
}
