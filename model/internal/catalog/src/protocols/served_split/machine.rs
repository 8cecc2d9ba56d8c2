//! Wraps a node of the partition models in the [`Machine`] interface.

use ringleader_core::group::Group;
use ringleader_core::ids::{IoNumber, LogIndex, Term, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine, Recovered};
use ringleader_database_models::partition::Command;
use ringleader_database_models::partition::parts::{
    CHILD, Call, Cause, Host, Note, PARENT, Packet,
};
use ringleader_protocols::host::GroupId;

/// The groups of a model.
pub(super) const GROUPS: [GroupId; 2] = [PARENT, CHILD];

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Message {
    Packet(Packet),
    /// The sender's term in each of [`GROUPS`]. This is the implicit message that stands for `NewerTerm`.
    Terms([Term; 2]),
}

/// A host whose disk writes are instantaneous: at the end of each step, it persists all the state
/// that would survive a restart.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Server {
    pub(super) host: Host,
    issued: IoNumber,
}

impl Server {
    pub(super) fn raft(&self, group: GroupId) -> Option<&Group<Command>> {
        self.host.replica(group).map(|it| it.0)
    }

    /// Returns the groups in which this node is leader or candidate in a term earlier than the one
    /// in `terms`, each with that later term.
    pub(super) fn outdated(&self, terms: [Term; 2]) -> Vec<(GroupId, Term)> {
        let is_behind = |&(group, term): &(GroupId, Term)| {
            self.raft(group)
                .is_some_and(|it| (it.is_leader() || it.is_candidate()) && it.term() < term)
        };
        GROUPS.into_iter().zip(terms).filter(is_behind).collect()
    }
}

impl Machine for Server {
    /// The host's initial state.
    type Config = Host;
    type Message = Message;
    type Request = Call;
    type Answer = ();
    type Timer = ();
    /// The host as it would be after a restart.
    type Write = Host;
    /// The last write, if there was one.
    type Durable = Option<Host>;
    type Ask = Note;
    type Told = Cause;

    fn fold(durable: &mut Option<Host>, write: &Host) {
        *durable = Some(write.clone());
    }

    fn recover(
        first: &Host,
        disk: Recovered<Option<Host>>,
        _: Tick,
        effects: &mut Effects<Self>,
    ) -> Self {
        effects.push(Effect::Ask(Note::RESTARTED));
        // A checkpoint shows that this is a restart. On the first start, keep the host's volatile
        // state too.
        let unchanged =
            || if disk.checkpointed == LogIndex::ZERO { first.clone() } else { first.restarted() };
        Self { host: disk.durable.unwrap_or_else(unchanged), issued: IoNumber::NONE }
    }

    fn step(&mut self, _: Tick, input: Input<Self>, effects: &mut Effects<Self>) {
        let causes = match input {
            Input::Receive { from, message: Message::Packet(packet) } => {
                vec![Cause::Packet(from, packet)]
            }
            Input::Receive { from, message: Message::Terms(terms) } => self
                .outdated(terms)
                .into_iter()
                .map(|(group, term)| Cause::Term(from, group, term))
                .collect(),
            Input::Request { id, request } => vec![Cause::Call(id, request)],
            Input::Told(cause) => vec![cause],
            Input::Timer(()) | Input::Persisted(_) => return,
        };
        let before = self.host.restarted();
        for cause in causes {
            let (packets, notes) = self.host.step(cause);
            for note in notes {
                effects.push(Effect::Ask(note));
            }
            for (to, packet) in packets {
                effects.send(to, Message::Packet(packet), IoNumber::NONE);
            }
        }
        let write = self.host.restarted();
        if write != before {
            self.issued.0 += 1;
            effects.push(Effect::Write { io: self.issued, write });
        }
    }

    fn rebase(&mut self, _: Tick, io: IoNumber) {
        self.issued.0 -= io.0;
    }
}
