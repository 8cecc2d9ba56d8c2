//! A node of the partition models: the core's [`Registry`], its replicas and their states, driven
//! in the same way as by the server's host.
//!
//! The store holds the registry and the state of every replica. A flush makes the whole store
//! durable at once, and a crash reverts it to the last flush. A forked replica starts only after a
//! flush. Adopting a peer list or installing a snapshot includes its own flush.

use super::content::{Applied, Command, Content};
use crate::cluster::{self, Raft, Shared};
use ringleader_core::group::{
    AnnounceCommit, Ask, Config, Group, Lease, Membership, Message, Payload, Timing, Told, Trim,
};
use ringleader_core::ids::{LogIndex, ReplicaId, RequestId, Tick};
use ringleader_core::machine::{Effect, Input};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::{
    GroupId, InitialConfig, Member, NodeId, PeerId, PeerList, Record, Registry,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A replica's state, with the index of the last entry applied to it.
pub type View = (LogIndex, Arc<Content>);

/// The Raft options that every replica uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Options {
    /// The options of [`cluster::config`]. Each read needs a confirmation round.
    Small,
    /// The server's options: [`Config::new`], which adds check-quorum, and the lease that an operator may choose.
    Server,
    /// The minimal options that a split needs. Without pre-vote, trimming and pipelining, every
    /// order of packets can be explored.
    Bare,
}

impl Options {
    fn config(self) -> Config {
        match self {
            Self::Small => cluster::config(0),
            Self::Server => {
                let mut config = Config::new(ReplicaId(0), ReplicaSet::first(3));
                config.timing.lease = Some(Lease::USUAL);
                config
            }
            Self::Bare => Config {
                inflight_entries_max: 1,
                // These models send no heartbeats, so followers would not otherwise learn of a
                // commit.
                announce_commit: AnnounceCommit::AtOnce,
                timing: Timing::default(),
                trim: Trim::Never,
                ..cluster::config(0)
            },
        }
    }

    /// Returns the time after which every pre-vote window, lease and promise has expired.
    pub(super) fn silence(self) -> Tick {
        match self {
            Self::Small | Self::Bare => Tick(1),
            Self::Server => self.config().election_timeout,
        }
    }
}

/// A node's store, either in memory or on disk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Store {
    /// The node's replicas and tombstones.
    pub registry: Registry,
    /// The state of each replica.
    pub views: BTreeMap<GroupId, View>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Replica {
    pub(super) raft: Raft<Command>,
    /// The replica's durable record in the registry.
    pub(super) record: Shared<Record>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub(super) live: Shared<Store>,
    pub(super) durable: Shared<Store>,
    pub(super) replicas: BTreeMap<GroupId, Shared<Replica>>,
    options: Options,
}

/// The addresses of a Raft message, and the version of its sender's peer list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Envelope(
    pub(super) GroupId,
    pub(super) PeerId,
    pub(super) PeerId,
    pub(super) u64,
);

/// An output of a node: a message to send, or an event that the properties need to know about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Output {
    Send(NodeId, Envelope, Message<Command>),
    Started(GroupId, PeerId),
    Removed(GroupId),
    /// The registry has a new, empty replica, which its peers know as this member.
    Created(GroupId, Member),
    Flushed,
    Restarted,
    /// A replica has applied an entry. The fields are its group, its new state, the entry's
    /// command, and the entry's effect with the configuration in force.
    Applied(GroupId, View, Option<Command>, (Applied, Membership)),
    /// A replica has replaced its state with a snapshot.
    Installed(GroupId, View),
    /// A client's request is answered from this state. The flag is false if the request was a write
    /// and was refused.
    Answered(GroupId, RequestId, Arc<Content>, bool),
    /// A request has ended without a result from the state machine. The flag says whether it may
    /// have taken effect.
    Failed(GroupId, RequestId, bool),
    Halted(GroupId),
}

impl Node {
    pub(super) fn new(id: u8, store: u64, options: Options) -> Self {
        let registry = Registry::recover(NodeId(id.into()), store, 0, []);
        let live = Shared::from(Store { registry, views: BTreeMap::new() });
        Self { durable: live.clone(), live, replicas: BTreeMap::new(), options }
    }

    pub(super) fn raft(&self, group: GroupId) -> Option<&Group<Command>> {
        self.replicas.get(&group).map(|replica| &replica.raft.group)
    }

    /// Returns whether a forked replica is waiting for a flush before it can start.
    pub(super) fn has_unstarted(&self) -> bool {
        self.live.registry.records().any(|(group, _)| !self.replicas.contains_key(&group))
    }

    pub(super) fn restart(&mut self, out: &mut Vec<Output>) {
        out.push(Output::Restarted);
        self.live = self.durable.clone();
        for (group, replica) in &mut self.replicas {
            let config = replica.record.config(&self.options.config());
            replica.raft = replica.raft.restarted(&config, self.durable.views[group].0);
        }
    }

    pub(super) fn flush(&mut self, out: &mut Vec<Output>) {
        out.push(Output::Flushed);
        let before = std::mem::replace(&mut self.durable, self.live.clone());
        for (group, record) in self.durable.registry.clone().records() {
            let applied = self.durable.views[&group].0;
            if let Some(replica) = self.replicas.get_mut(&group) {
                replica.record = record.clone().into();
                if before.views[&group].0 < applied {
                    self.step(group, Input::Told(Told::Checkpointed(applied)), out);
                }
            } else {
                let config = record.config(&self.options.config());
                let raft = Raft::recover(&config, record.first_log(), applied);
                self.replicas.insert(group, Replica { raft, record: record.clone().into() }.into());
                out.push(Output::Started(group, record.seat));
            }
        }
    }

    pub(super) fn fork(&mut self, initial_config: &InitialConfig, content: Content) {
        if self.live.registry.fork(initial_config) {
            let first_log =
                self.live.registry.record(initial_config.group).map(Record::first_log::<Command>);
            let applied = first_log.unwrap_or_default().log.last();
            self.replicas.remove(&initial_config.group);
            self.live.views.insert(initial_config.group, (applied, Arc::new(content)));
        }
    }

    pub(super) fn assign(
        &mut self,
        group: GroupId,
        peer_list: &PeerList,
        create: bool,
        out: &mut Vec<Output>,
    ) {
        let assigned = self.live.registry.assign(group, peer_list, create).unwrap_or_default();
        if assigned.removes {
            self.replicas.remove(&group);
            self.live.views.remove(&group);
            out.push(Output::Removed(group));
        }
        if assigned.creates {
            self.live.views.insert(group, View::default());
            let slot = self.live.registry.record(group).map(|it| it.seat.slot);
            out.extend(
                slot.and_then(|it| peer_list.in_slot(it)).map(|it| Output::Created(group, it)),
            );
        }
        if assigned.changes {
            self.flush(out);
        }
    }

    /// Steps a replica with an input, and carries out all resulting effects on this node.
    pub(super) fn step(
        &mut self,
        group: GroupId,
        input: Input<Group<Command>>,
        out: &mut Vec<Output>,
    ) {
        let mut inputs = VecDeque::from([input]);
        let (mut answers, mut staged, mut is_installed) = (BTreeMap::new(), None, false);
        while let Some(input) = inputs.pop_front() {
            let Some(replica) = self.replicas.get_mut(&group) else { return };
            for effect in replica.raft.step(input) {
                let told = match effect {
                    Effect::Send { to, message, .. } => self.send(group, to, message, out),
                    Effect::Answer { id, answer, .. } => {
                        let is_unknown = answer == ringleader_core::group::Answer::Unknown;
                        out.push(Output::Failed(group, id, is_unknown));
                        None
                    }
                    Effect::Halt { .. } => return out.push(Output::Halted(group)),
                    Effect::Ask(Ask::AnswerFrom { id, index }) => {
                        answers.insert(index, id);
                        None
                    }
                    Effect::Ask(Ask::Apply { upto }) => {
                        self.apply(group, upto, &answers, out);
                        Some(Told::Applied(upto))
                    }
                    Effect::Ask(Ask::Stage { mark, content, .. }) => {
                        staged = content.into_iter().next();
                        Some(Told::Staged(mark))
                    }
                    Effect::Ask(Ask::Install { mark }) => {
                        let Some(Command::Snapshot(content)) = staged.take() else {
                            panic!("SNAPSHOT-1: nothing is staged")
                        };
                        let view = (mark.end.index, content);
                        self.live.views.insert(group, view.clone());
                        out.push(Output::Installed(group, view));
                        is_installed = true;
                        Some(Told::Installed(mark.end.index))
                    }
                    Effect::Ask(ask) => self.read(group, &ask, out),
                    Effect::Write { .. } | Effect::Arm { .. } | Effect::Disarm { .. } => None,
                };
                inputs.extend(told.map(Input::Told));
            }
        }
        if is_installed {
            self.flush(out);
        }
    }

    fn send(
        &self,
        group: GroupId,
        to: ReplicaId,
        message: Message<Command>,
        out: &mut Vec<Output>,
    ) -> Option<Told> {
        let Record { seat: peer_id, roster: peer_list, .. } = &*self.replicas[&group].record;
        let holder = peer_list.in_slot(to)?;
        let envelope = Envelope(group, *peer_id, holder.peer_id(), peer_list.version);
        out.push(Output::Send(holder.node, envelope, message));
        None
    }

    /// Serves a request that only reads the state, the checkpoint or the log.
    fn read(&self, group: GroupId, ask: &Ask<Command>, out: &mut Vec<Output>) -> Option<Told> {
        let log = &self.replicas[&group].raft.disk.log;
        match *ask {
            Ask::ReadReady { id, index } => {
                let (applied, content) = &self.live.views[&group];
                assert!(*applied >= index, "entries are applied at once");
                out.push(Output::Answered(group, id, Arc::clone(content), true));
                None
            }
            Ask::SendRange { to, term, prev, last, commit } => {
                log.term_at(prev.index)?;
                let entries = log.entries_after(prev.index, last.index.0 - prev.index.0);
                self.send(group, to, Message::Append { term, prev, entries, commit }, out)
            }
            Ask::SendSnapshot { to, term, mark, part } => {
                let (stored, content) = &self.durable.views[&group];
                if *stored != mark.end.index {
                    return Some(Told::Gone(to));
                }
                let content = vec![Command::Snapshot(Arc::clone(content))];
                self.send(
                    group,
                    to,
                    Message::SnapshotPart { term, mark, part, last: true, content },
                    out,
                )
            }
            Ask::SendPulled { .. } => unreachable!("a log replica keeps its entries in memory"),
            Ask::Apply { .. }
            | Ask::AnswerFrom { .. }
            | Ask::Stage { .. }
            | Ask::Install { .. } => {
                unreachable!("these change the state")
            }
        }
    }

    fn apply(
        &mut self,
        group: GroupId,
        upto: LogIndex,
        answers: &BTreeMap<LogIndex, RequestId>,
        out: &mut Vec<Output>,
    ) {
        let (applied, mut content) = self.live.views[&group].clone();
        for index in (applied.0 + 1..=upto.0).map(LogIndex) {
            let Raft { group: raft, disk } = &self.replicas[&group].raft;
            let members = disk.log.members_at(index).map_or(raft.first_members(), |it| it.1);
            let command = match disk.log.payload(index) {
                Some(Payload::Command(command)) => Some(command.clone()),
                Some(Payload::NoOp | Payload::Members(_)) | None => None,
            };
            let apply = |command| Arc::make_mut(&mut content).apply(command, members);
            let effect = command.as_ref().map_or(Applied::Refused, apply);
            if let Applied::Forked(initial_config, child) = &effect {
                self.fork(initial_config, child.clone());
            }
            let is_written = matches!(effect, Applied::Written(..));
            out.push(Output::Applied(
                group,
                (index, Arc::clone(&content)),
                command,
                (effect, members),
            ));
            let answer =
                |id: &RequestId| Output::Answered(group, *id, Arc::clone(&content), is_written);
            out.extend(answers.get(&index).map(answer));
        }
        self.live.views.insert(group, (upto, content));
    }
}
