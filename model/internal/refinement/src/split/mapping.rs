//! Maps what the nodes do to the actions of `split.proof`.
//!
//! | Step of a node | Abstract action |
//! |---|---|
//! | Is the first to apply an entry | `change_voter` as needed, then `commit_write`, `commit_split` or `commit_other` |
//! | Applies an entry | `apply_write`, `apply_split` or `apply_without_effect`, depending on the entry's effect |
//! | Sends or installs a snapshot | `send_snapshot`, `install` |
//! | Creates or removes a replica in its registry | `create_empty`, `remove` |
//! | Flushes its store, or restarts | `flush`, `crash` |
//! | Receives a strong read, or answers one with an item | `ask`, `serve` |
//!
//! The abstract counterpart of a replica's state is called an *image*. Each new state of a replica
//! must have the epoch, the keys and the items of its image. After a node has handled an input, its
//! registry and its replicas' states must match the abstract ones. Each answer to a client must be
//! the one that the abstract state gives.

use super::PROTOCOL;
use super::instance::{self, Instance, NODES, Order, TOKENS, index};
use anyhow::{Context, Result, bail, ensure};
use ringleader_core::ids::{LogIndex, RequestId};
use ringleader_database_models::partition::{
    Applied, Command, Content, Fact, Holder, Operation, Store, Value, View,
};
use ringleader_protocols::host::{GroupId, Member, Origin, Registered};
use ringleader_protocols::keyspace::range::Token;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const REFUSED_WRITE: &str = "a write that reaches a former owner";
const REFUSED_READ: &str = "a read that reaches a former owner";
const LATE_SPLIT: &str = "a split in another epoch";
const SKIPPED_SPLIT: &str = "a snapshot that skips a split";
const UNDONE_SPLIT: &str = "a crash that undoes a split";
const SECOND_SPLIT: &str = "a read from the child of a child";
const LEASE_READ: &str = "a read under a lease";

/// The situations that a check must reach, in addition to taking every action.
pub(crate) const SITUATIONS: [&str; 7] = [
    REFUSED_WRITE,
    REFUSED_READ,
    LATE_SPLIT,
    SKIPPED_SPLIT,
    UNDONE_SPLIT,
    SECOND_SPLIT,
    LEASE_READ,
];

/// An element of the enumeration `place`, whose other element is `DISK`.
const MEMORY: u64 = 0;
const DISK: u64 = 1;

/// The node and the group that received a request, and the request's id.
type Address = (u64, u64, RequestId);

/// The abstract state, and the real values that its elements stand for. Clones share their data
/// until one of them changes it.
#[derive(Clone)]
pub(super) struct Mapping {
    state: ringleader_proof::State,
    instance: Arc<Instance>,
    /// The abstract position of each committed entry, keyed by group and log index.
    positions: Arc<BTreeMap<(u64, LogIndex), u64>>,
    /// The value of the write at a position.
    values: Arc<BTreeMap<u64, Value>>,
    /// For each image, the real state that was found to match it.
    images: Arc<Vec<Arc<Content>>>,
    /// The images that were sent as snapshots, keyed by group and position.
    snapshots: Arc<BTreeMap<(u64, u64), u64>>,
    /// The pending requests, each with its operation and, for a read, the number of its abstract
    /// read.
    requests: Arc<BTreeMap<Address, (Operation, u64)>>,
    reads: u64,
}

impl Mapping {
    /// Builds the mapping's state after a setup script, whose first facts place the first group on
    /// its nodes.
    pub(super) fn new(script: &[(Holder, Fact)]) -> Result<Self> {
        let (first, mut serials, mut image) = (GroupId::FIRST_PARTITION, [0; NODES], None);
        for (holder, fact) in script {
            let Fact::Rests(store) = fact else { continue };
            let memory = store.as_ref();
            if let Some(record) = memory.registry.record(first)
                && matches!(record.origin, Origin::Forked(_))
            {
                serials[index(instance::node(*holder))] = record.seat.serial;
                image.get_or_insert_with(|| Arc::clone(&memory.views[&first].1));
            }
        }
        let image = image.context("no node has the first group")?;
        let mut mapping = Self {
            state: PROTOCOL.initial(),
            instance: Arc::new(Instance::new(serials)),
            positions: Arc::default(),
            values: Arc::default(),
            images: Arc::new(vec![Arc::clone(&image)]),
            snapshots: Arc::default(),
            requests: Arc::default(),
            reads: 0,
        };
        mapping.compare_image(0, &image)?;
        // Discard the script's coverage, because every run starts with the same script.
        mapping.follow(script, &mut BTreeSet::new())?;
        Ok(mapping)
    }

    /// Takes the abstract actions for these facts.
    pub(super) fn follow(
        &mut self,
        facts: &[(Holder, Fact)],
        coverage: &mut BTreeSet<&'static str>,
    ) -> Result<()> {
        for (holder, fact) in facts {
            let mut turn = Turn { mapping: self, node: instance::node(*holder), coverage };
            turn.follow(fact).with_context(|| format!("on node {}", holder.0))?;
        }
        Ok(())
    }

    fn value(&self, name: &str, arguments: &[u64]) -> u64 {
        PROTOCOL.value(&self.state, &*self.instance, name, arguments)
    }

    fn is(&self, name: &str, arguments: &[u64]) -> bool {
        self.value(name, arguments) == 1
    }

    /// Returns the value that the write at a position gave to a token. Position 0 stands for the
    /// initial items.
    fn value_at(&self, position: u64, token: Token) -> Option<Value> {
        self.values.get(&position).or_else(|| self.images[0].items.get(&token)).copied()
    }

    fn compare_image(&self, image: u64, content: &Content) -> Result<()> {
        let (epoch, wanted) =
            (content.descriptor.map(|it| it.epoch.0), self.value("epoch_of", &[image]));
        ensure!(epoch == Some(wanted), "a replica is in the epoch {epoch:?} instead of {wanted}");
        for (key, token) in (0..).zip(TOKENS.map(Token)) {
            let owns = self.is("owns", &[image, key]);
            let wrong = if owns { "does not own" } else { "owns" };
            ensure!(content.owns(token) == owns, "a replica wrongly {wrong} the token {}", token.0);
            if owns {
                let item = content.items.get(&token).copied();
                let wanted = self.value_at(self.value("item", &[image, key]), token);
                ensure!(
                    item == wanted,
                    "the item of the token {} is {item:?} instead of {wanted:?}",
                    token.0
                );
            }
        }
        Ok(())
    }

    /// Checks the image that an action has just created against the real state, and records that
    /// state.
    fn add_image(&mut self, content: Arc<Content>) -> Result<()> {
        self.compare_image(self.images.len() as u64, &content)?;
        Arc::make_mut(&mut self.images).push(content);
        Ok(())
    }

    fn compare_store(&self, node: u64, store: &Store) -> Result<()> {
        for group in 0..self.instance.groups() {
            let (id, at) = (instance::group_id(group), [node, MEMORY, group]);
            let record = store.registry.record(id);
            let serial = match store.registry.entry(id) {
                Some(Registered::Tombstone(serial)) => *serial,
                Some(_) | None => record.map_or(0, |it| it.seat.serial),
            };
            let (found, wanted) =
                ((serial, record.is_some()), (self.value("serial_of", &at), self.is("holds", &at)));
            ensure!(
                found == wanted,
                "the serial number of its replica of group {id}, and whether it holds that, are {found:?} instead of {wanted:?}"
            );
            let found = store.views.get(&id).map(|it| &it.1).filter(|it| it.descriptor.is_some());
            let wanted =
                self.is("has_state", &at).then(|| &self.images[index(self.value("image_of", &at))]);
            ensure!(
                found == wanted,
                "its replica of group {id} has the state {found:?} instead of {wanted:?}"
            );
        }
        Ok(())
    }
}

/// One fact of one node, for which the matching abstract actions are being taken.
struct Turn<'a> {
    mapping: &'a mut Mapping,
    node: u64,
    coverage: &'a mut BTreeSet<&'static str>,
}

impl Turn<'_> {
    fn step(&mut self, action: &'static str, arguments: &[u64]) -> Result<()> {
        self.coverage.insert(action);
        PROTOCOL.step(&mut self.mapping.state, &*self.mapping.instance, action, arguments)
    }

    fn note(&mut self, situation: &'static str, has_arisen: bool) {
        self.coverage.extend(has_arisen.then_some(situation));
    }

    /// Returns the position of the last entry in this node's image of a group.
    fn applied(&self, place: u64, group: u64) -> u64 {
        self.mapping.value("applied", &[self.mapping.value("image_of", &[self.node, place, group])])
    }

    /// Returns the number of splits that the replicas in this node's memory have applied or skipped
    /// over.
    fn splits_passed(&self) -> usize {
        let is_passed = |child: &u64| {
            self.mapping.is("is_born", &[*child])
                && self.mapping.is("is_past_birth", &[self.node, MEMORY, *child])
        };
        (1..self.mapping.instance.groups()).filter(is_passed).count()
    }

    fn follow(&mut self, fact: &Fact) -> Result<()> {
        let node = self.node;
        match *fact {
            Fact::Applied { group, ref view, ref command, ref effect, ref voters } => {
                let order = match command {
                    Some(Command::Split(epoch, cut, initial_config)) => {
                        Some(Order::new(group, (*epoch, *cut), initial_config))
                    }
                    Some(Command::Put(..) | Command::Snapshot(_)) | None => None,
                };
                let entry =
                    Entry { group: instance::group(group), view, command, order, effect, voters };
                self.apply(&entry)
                    .with_context(|| format!("at entry {} of group {group}", view.0.0))
            }
            Fact::SentSnapshot(group) => self.send_snapshot(instance::group(group)),
            Fact::Installed(group, ref view) => self.install(instance::group(group), view),
            // Use the node and store from the peer list, not the actual ones. Peers identify a
            // replica by that entry, so it acts as that abstract node wherever it runs.
            Fact::Created(group, member) => {
                let listed = instance::node((member.node, member.store));
                self.step("create_empty", &[listed, instance::group(group), member.serial])
            }
            Fact::Removed(group) => self.step("remove", &[node, instance::group(group)]),
            Fact::Flushed => self.step("flush", &[node]),
            Fact::Restarted => {
                let before = self.splits_passed();
                self.step("crash", &[node])?;
                self.note(UNDONE_SPLIT, self.splits_passed() < before);
                Ok(())
            }
            Fact::Halted(group) => bail!("its replica of group {group} halts"),
            Fact::Asked { group, request, operation, has_lease } => {
                self.note(LEASE_READ, has_lease && matches!(operation, Operation::Get(_)));
                self.ask(instance::group(group), request, operation)
            }
            Fact::Answered(group, request, ref content, is_written) => self
                .answer(instance::group(group), request, content, is_written)
                .with_context(|| format!("in an answer of group {group}")),
            Fact::Rests(ref store) => self.mapping.compare_store(node, store.as_ref()),
        }
    }

    /// Commits an entry at the next position, and returns that position.
    fn commit(&mut self, entry: &Entry<'_>) -> Result<u64> {
        let (node, group, position) =
            (self.node, entry.group, self.mapping.value("clock", &[]) + 1);
        Arc::make_mut(&mut self.mapping.positions).insert((group, entry.view.0), position);
        let voters = instance::peer_ids(entry.voters).map(|serial| serial != 0);
        for (member, votes) in (0..).zip(voters) {
            if self.mapping.is("is_voter", &[member, group]) != votes {
                self.step("change_voter", &[member, group])?;
            }
        }
        if let Some(Command::Put(token, value)) = entry.command {
            Arc::make_mut(&mut self.mapping.values).insert(position, *value);
            self.step("commit_write", &[node, group, position, instance::key(token.0)])?;
            return Ok(position);
        }
        if let Some(order) = entry.order {
            let known = self.mapping.instance.find(&order);
            let element =
                known.map_or_else(|| Arc::make_mut(&mut self.mapping.instance).add(order), Ok)?;
            let is_late = !self.mapping.is("is_due", &[element])
                && order.peer_ids.map(|it| it != 0) == voters;
            self.note(LATE_SPLIT, is_late);
            // A split may also be refused for other reasons, such as an empty half. It is then
            // committed as an entry without effect, so every replica must refuse it.
            if is_late || matches!(entry.effect, Applied::Forked(..)) {
                self.step("commit_split", &[node, element, position])?;
                return Ok(position);
            }
        }
        self.step("commit_other", &[node, group, position])?;
        Ok(position)
    }

    fn apply(&mut self, entry: &Entry<'_>) -> Result<()> {
        let known = self.mapping.positions.get(&(entry.group, entry.view.0)).copied();
        let position = known.map_or_else(|| self.commit(entry), Ok)?;
        let (node, new) = (self.node, self.mapping.images.len() as u64);
        match entry.effect {
            Applied::Written(..) => {
                self.step("apply_write", &[node, entry.group, position, new])?;
            }
            Applied::Refused => {
                self.step("apply_without_effect", &[node, entry.group, position, new])?;
            }
            Applied::Forked(..) => {
                let order = entry.order.and_then(|it| self.mapping.instance.find(&it));
                let order = order.context("no such split was committed")?;
                self.step("apply_split", &[node, order, position, new, new + 1])?;
            }
        }
        self.mapping.add_image(Arc::clone(&entry.view.1))?;
        if let Applied::Forked(_, right) = entry.effect {
            self.mapping.add_image(Arc::new(right.clone())).context("in the right half")?;
        }
        Ok(())
    }

    fn send_snapshot(&mut self, group: u64) -> Result<()> {
        self.step("send_snapshot", &[self.node, group])?;
        let (position, image) =
            (self.applied(DISK, group), self.mapping.value("image_of", &[self.node, DISK, group]));
        Arc::make_mut(&mut self.mapping.snapshots).insert((group, position), image);
        Ok(())
    }

    fn install(&mut self, group: u64, (last, content): &View) -> Result<()> {
        // A snapshot that includes no committed entry holds the group's initial state.
        let position = self.mapping.positions.get(&(group, *last)).copied();
        let position = position.unwrap_or_else(|| self.mapping.value("birth", &[group]));
        let image = *self
            .mapping
            .snapshots
            .get(&(group, position))
            .context("nobody has sent the snapshot that it installs")?;
        let before = self.splits_passed();
        self.step("install", &[self.node, group, image])?;
        self.note(SKIPPED_SPLIT, self.splits_passed() > before);
        self.mapping.compare_image(image, content).context("in a snapshot")
    }

    fn ask(&mut self, group: u64, request: RequestId, operation: Operation) -> Result<()> {
        let read = self.mapping.reads;
        Arc::make_mut(&mut self.mapping.requests)
            .insert((self.node, group, request), (operation, read));
        if let Operation::Get(_) = operation {
            self.mapping.reads += 1;
            self.step("ask", &[read, group])?;
        }
        Ok(())
    }

    fn answer(
        &mut self,
        group: u64,
        request: RequestId,
        content: &Content,
        is_written: bool,
    ) -> Result<()> {
        // The control plane's requests have no client.
        let open = Arc::make_mut(&mut self.mapping.requests).remove(&(self.node, group, request));
        match open {
            None => {}
            Some((Operation::Put(_, value), _)) => {
                let position = self.applied(MEMORY, group);
                ensure!(
                    self.mapping.values.get(&position) == Some(&value),
                    "a write gets the answer of another entry"
                );
                let outcome = if is_written { "accepted" } else { "refused" };
                ensure!(
                    self.mapping.is(outcome, &[position]),
                    "a client is wrongly told that its write is {outcome}"
                );
                self.note(REFUSED_WRITE, !is_written);
            }
            Some((Operation::Get(token), read)) if content.owns(Token(token)) => {
                self.step("serve", &[read, self.node, instance::key(token)])?;
                let item = content.items.get(&Token(token)).copied();
                let wanted =
                    self.mapping.value_at(self.mapping.value("result", &[read]), Token(token));
                ensure!(
                    item == wanted,
                    "a read of the token {token} returns {item:?} instead of {wanted:?}"
                );
                self.note(
                    SECOND_SPLIT,
                    group != 0 && self.mapping.value("parent_of", &[group]) != 0,
                );
            }
            // A redirect claims nothing about the item.
            Some((Operation::Get(_), _)) => self.note(REFUSED_READ, true),
        }
        Ok(())
    }
}

/// An entry that a replica has applied.
struct Entry<'a> {
    group: u64,
    /// The replica's state after the entry.
    view: &'a View,
    command: &'a Option<Command>,
    /// The split order, if the entry is a split.
    order: Option<Order>,
    effect: &'a Applied,
    voters: &'a [Member],
}
