//! Properties of a leader that sends a snapshot: `SNAPSHOT-5` to `SNAPSHOT-7` of the core.
//!
//! Two of these properties constrain the leader's reaction to an input. They are checked by
//! stepping a copy of the leader with that input in every reachable state, even where the model's
//! bounds would not allow the input.

use super::{GroupProtocol, always, unbroken};
use crate::protocols::history::Value;
use ringleader_core::group::{Ask, Flow, Group, Message, Timer, Told};
use ringleader_core::ids::{LogIndex, ReplicaId, Tick};
use ringleader_core::machine::{Effect, Effects, Input, Machine};
use ringleader_world::node::Outbox;
use ringleader_world::protocol::Property;

type Replica = Group<Value>;

pub(super) fn properties() -> [Property<GroupProtocol>; 3] {
    [
        always("SNAPSHOT-5", |_, it| {
            it.nodes
                .iter()
                .all(|leader| it.nodes.iter().all(|peer| repeats_no_part(&leader.machine, peer.id)))
        }),
        always("SNAPSHOT-6", |_, it| unbroken(it, "SNAPSHOT-6")),
        always("SNAPSHOT-7", |_, it| {
            it.nodes
                .iter()
                .all(|node| trims_after_giving_up(&node.machine, node.host.storage.checkpointed()))
        }),
    ]
}

/// Checks `SNAPSHOT-6`: a step that trims the log keeps the entries that the learner needs next.
pub(super) fn watch((before, after): (&Replica, &Replica), out: &mut Outbox<GroupProtocol>) {
    let start = after.log().start().index;
    let learner = after.learner().and_then(|id| after.progress(id));
    if start > before.log().start().index && learner.is_some_and(|it| it.needs_log_after() < start)
    {
        out.violate("SNAPSHOT-6: entries that the learner needs are not trimmed");
    }
}

/// Steps a copy of the leader with an input. Returns the new state, and whether the step sends a
/// snapshot part to `peer`.
fn step(leader: &Replica, input: Input<Replica>, peer: ReplicaId) -> (Replica, bool) {
    let (mut after, mut effects) = (leader.clone(), Effects::new());
    after.step(Tick(0), input, &mut effects);
    let is_part = |effect: &Effect<Replica>| matches!(effect, Effect::Ask(Ask::SendSnapshot { to, .. }) if *to == peer);
    let sends_a_part = effects.as_slice().iter().any(is_part);
    (after, sends_a_part)
}

fn staged(leader: &Replica, from: ReplicaId, end: LogIndex, parts: u32) -> Input<Replica> {
    Input::Receive { from, message: Message::Staged { term: leader.term(), end, parts } }
}

/// Checks `SNAPSHOT-5`: neither a stale acknowledgment nor a heartbeat makes the leader send a
/// snapshot part again. A snapshot that ends before the start of the log is exempt, because it has
/// to be replaced.
fn repeats_no_part(leader: &Replica, peer: ReplicaId) -> bool {
    let Some(Flow::Snapshot { end, parts }) = leader.progress(peer).map(|it| it.flow) else {
        return true;
    };
    let stale = (0..=parts).map(|parts| staged(leader, peer, end, parts));
    let mut inputs = stale.chain([Input::Timer(Timer::Heartbeat)]);
    end < leader.log().start().index || inputs.all(|input| !step(leader, input, peer).1)
}

/// Checks `SNAPSHOT-7`: once the driver gives up on the learner, the leader trims its log up to the
/// lowest checkpoint of any voter, but not past what a permanent learner needs.
fn trims_after_giving_up(leader: &Replica, own: LogIndex) -> bool {
    let Some(learner) = leader.learner() else { return true };
    let others = leader.members().storage_voters().without(leader.id());
    let floor = others.iter().map(|peer| leader.checkpoint_of(peer)).fold(own, LogIndex::min);
    let needed = || leader.lasting_learners().iter().filter_map(|it| leader.log_reserved_for(it));
    let (after, _) = step(leader, Input::Told(Told::Gone(learner)), learner);
    let start = after.log().start().index;
    start >= needed().fold(floor, LogIndex::min) && needed().all(|it| start <= it)
}
