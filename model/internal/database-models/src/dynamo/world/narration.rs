//! The words with which a trace tells the steps of a Dynamo scenario.

use super::{Packet, Scenario, Step, World};
use crate::dynamo::observed::Event;
use crate::dynamo::scenario::{Cue, Kind};
use ringleader_protocols::dynamo::{Area, Input, Layout, Message, Output, Ring, Timer};
use rustc_hash::FxBuildHasher;
use std::hash::BuildHasher;
use std::panic::{AssertUnwindSafe, catch_unwind};

fn describe(message: &Message) -> String {
    let text = format!("{message:?}");
    let name = text.split([' ', '(']).next().unwrap_or_default();
    let (Message::Store { object, .. }
    | Message::Fetched { object, .. }
    | Message::Prepared { object, .. }) = message
    else {
        return name.to_owned();
    };
    let hint =
        if matches!(message, Message::Store { hint_for: Some(_), .. }) { " as a hint" } else { "" };
    format!("{name} {:?}{hint}", object.values().collect::<Vec<_>>())
}

fn describe_packet(packet: &Packet) -> String {
    // The hash distinguishes messages that have the same description.
    let tag = FxBuildHasher.hash_one(packet) % 10_000;
    format!("{} (epoch {}, #{tag})", describe(&packet.envelope.message), packet.envelope.epoch)
}

fn describe_layout(layout: &Layout) -> String {
    let order = |ring: &Ring| -> Vec<_> {
        ring.preference_list(0, ring.members().len()).iter().map(|it| it.0).collect()
    };
    let [lost, leaving] =
        [&layout.lost, &layout.leaving].map(|it| it.iter().map(|it| it.0).collect::<Vec<_>>());
    let next = layout.next.as_ref().map_or_default(|it| format!(", next {:?}", order(it)));
    let (epoch, ring) = (layout.epoch, order(&layout.ring));
    format!("epoch {epoch}: ring {ring:?}{next}, lost {lost:?}, leaving {leaving:?}")
}

fn describe_cue(cue: Cue) -> String {
    match cue {
        Cue::Everywhere(timer) => format!("timer {timer:?} of every node"),
        Cue::Suspect(node, other) => format!("node {node} suspects node {other}"),
        Cue::Down(node) => format!("node {node} is cut off"),
        Cue::Absent(node) => format!("node {node} is declared dead"),
        Cue::GiveUp(node) => format!("node {node} is cut off and given up"),
        Cue::Up(node) => format!("node {node} is back"),
        Cue::Wipe(node) => format!("node {node} loses its disk"),
        Cue::Join(node) => format!("node {node} is added"),
        Cue::Drain(node) => format!("node {node} is drained"),
        Cue::CreateTable => "a second table is created".to_owned(),
        Cue::DropTable => "the second table is deleted".to_owned(),
        Cue::Wait => "the grace period passes".to_owned(),
    }
}

/// Describes the answers that a node has given and, if `tells_input` is set, what it has handled.
#[expect(clippy::wildcard_enum_match_arm, reason = "other inputs print well as they are")]
fn notes(event: &Event, tells_input: bool) -> Vec<String> {
    let Event::Step { node, input, outputs, .. } = event else { return Vec::new() };
    let input = match input {
        Input::Receive(from, it) => Some(format!("gets {} from {from}", describe(&it.message))),
        Input::Request(_, it) => Some(format!("gets {:?} of {:?}", it.action, it.key.name)),
        Input::Layout(layout) => Some(format!("learns {}", describe_layout(layout))),
        Input::Timer(timer) if *timer != Timer::Refill => Some(format!("has timer {timer:?}")),
        _ => None,
    };
    let answers = outputs.iter().filter_map(|output| {
        let Output::Answer(_, result) = output else { return None };
        let values = result.as_ref().map(|it| it.object.values().collect::<Vec<_>>());
        Some(format!("answers {values:?}"))
    });
    let notes = input.filter(|_| tells_input).into_iter().chain(answers);
    notes.map(|it| format!("node {node} {it}")).collect()
}

impl World {
    /// Lists the values in a node's memory.
    fn holdings(&self, node: u8) -> String {
        let records = self.node(node).storage.records.iter();
        let held = records.filter(|it| it.0.0 != Area::Tombstones).map(|((area, key), record)| {
            let values: Vec<_> = record.object.values().collect();
            let hint =
                if let Area::Hints(it) = area { format!(" for {it}") } else { String::new() };
            format!("{:?} = {values:?}{hint}", key.name)
        });
        format!("node {node} holds {{{}}}", held.collect::<Vec<_>>().join(", "))
    }
}

impl Scenario {
    pub(super) fn name_step(&self, step: &Step) -> String {
        match step {
            Step::Call { number, .. } => {
                let call = self.calls[*number];
                let value =
                    if call.kind == Kind::Put { format!(" v{number}") } else { String::new() };
                let context = if call.with_context { " with its context" } else { "" };
                let quorums = call.quorums.map_or_default(|it| format!(", {it:?}"));
                format!("client {}: {:?}{value}{context}{quorums}", call.client, call.kind)
            }
            Step::Deliver { packet, again } => {
                format!("{}{}", describe_packet(packet), if *again { ", duplicated" } else { "" })
            }
            Step::Delay(packet) => {
                format!("delayed, to {}: {}", packet.to, describe_packet(packet))
            }
            Step::Fire { node, timer } => format!("timer {timer:?} of node {node}"),
            Step::Sync(node) => format!("node {node} syncs its disk"),
            Step::Crash(node) => format!("node {node} crashes and restarts"),
            Step::Announce(node) => format!("node {node} learns the layout"),
            Step::Pending(read, step) => {
                format!("{}, with read {read} pending", self.name_step(step))
            }
            Step::Cue(cue) => describe_cue(*cue),
            Step::Advance => "the control plane makes the next layout".to_owned(),
            Step::Spread => "every node learns the layout".to_owned(),
            Step::Transfer => "the range transfers run".to_owned(),
            Step::Collect => "the nodes collect tombstones".to_owned(),
            Step::Recover => "the faults end".to_owned(),
        }
    }

    /// Tells a step with its answers and its changes. A step that consists of many lists them all.
    pub(in crate::dynamo) fn narrate(&self, before: &World, step: &Step) -> ringleader_trace::Step {
        let (observed, mut world) = (Self { is_observed: true, ..self.clone() }, before.clone());
        world.events.clear();
        // A step that panics is told as far as it gets.
        drop(catch_unwind(AssertUnwindSafe(|| world.take(&observed, step))));
        let is_compound = matches!(step, Step::Transfer | Step::Collect | Step::Recover);
        let mut notes: Vec<_> = world.events.iter().flat_map(|it| notes(it, is_compound)).collect();
        let changed = world.ids().filter(|it| world.holdings(*it) != before.holdings(*it));
        notes.extend(changed.map(|it| world.holdings(it)));
        let layout = &world.control.layout;
        notes.extend((*layout != before.control.layout).then(|| describe_layout(layout)));
        let (node, from) = step.place();
        ringleader_trace::Step { node, from, what: self.name_step(step), notes }
    }
}
