//! The end of the faults, and the checks that the cluster then recovers.
//!
//! A run that cannot recover is a trap. Each mechanism must do its own part, so that one which
//! works cannot hide another which is broken.

use super::clients::put;
use super::{OBJECT_BYTES_MAX, Scenario, TABLE, TIMEOUT_TICKS, VALUES_MAX, World, position};
use crate::dynamo::history::{members, those};
use crate::dynamo::scenario::{Cue, Kind};
use ringleader_protocols::dynamo::{
    Action, Area, Blob, Conflicts, Context, Failure, Guarantee, Input, Key, Request, Success, Timer,
};

/// The ticks within which background work must be done, and the epochs within which the ring must
/// come to rest.
const TICKS_MAX: u32 = 80;
const EPOCHS_MAX: usize = 16;

impl World {
    pub(super) fn recover(&mut self, scenario: &Scenario) {
        self.has_recovered = true;
        self.lose_messages();
        self.finish_requests(scenario);
        if !self.control.down.is_empty() {
            self.serve_without_some(scenario);
        }
        let outcast = self.control.outcast;
        for node in self.ids().filter(|it| Some(*it) != outcast).chain(outcast) {
            if Some(node) == outcast {
                self.change_ring(scenario, TICKS_MAX, false);
            }
            if !self.is_up(node) || self.control.absent.contains(&node) {
                self.cue(scenario, Cue::Up(node));
            }
        }
        self.finish_requests(scenario);
        self.change_ring(scenario, TICKS_MAX, false);
        self.require(
            "KV-11",
            self.control.layout.next.is_none() && self.control.has_wanted_owners(),
        );
        self.converge(scenario);
        self.probe_key(scenario, scenario.nodes - 1);
        self.collect(scenario);
        self.control.probed = None;
    }

    /// Checks what the cluster must do while nodes are still down.
    fn serve_without_some(&mut self, scenario: &Scenario) {
        self.change_ring(scenario, 3 * TIMEOUT_TICKS, false);
        let (control, (table, quorums)) = (self.control.clone(), &scenario.settings[self.setting]);
        let (layout, needed) = (&control.layout, usize::from(quorums.r.max(quorums.w)));
        if scenario.is_tight {
            return;
        }
        if let Some(next) = &layout.next {
            // One dead owner must not hold up a transfer, if no quorum can consist of it alone.
            let is_eventual = table.guarantee(table.quorums()) == Guarantee::Eventual;
            let is_spare = if is_eventual { table.n > 1 } else { table.r.min(table.w) > 1 };
            let is_replaced = control.down.len() == 1
                && control.absent == control.down
                && next.members().iter().all(|it| self.is_up(position(it.node)));
            let has_copies = layout.lost.is_empty() && layout.ring.members().len() > 1;
            return self.require("KV-11", !(is_spare && is_replaced && has_copies));
        }
        let count = if quorums.sloppy && table.hints { usize::MAX } else { table.n.into() };
        let nodes = layout.ring.preference_list(0, count.min(self.nodes.len())).into_iter();
        let up: Vec<_> = nodes.map(position).filter(|it| self.is_up(*it)).collect();
        if let Some(&via) = up.last().filter(|_| up.len() >= needed) {
            let key = Key::new(TABLE, 0, "probe while down");
            for action in [put(table.conflicts, b'a', Blob::new("p")), Action::Get] {
                let answer =
                    self.probe(scenario, via, Request::new(key.clone(), action, *quorums, None));
                self.require("KV-10", answer.is_some_and(|it| it.is_ok()));
            }
        }
    }

    /// Runs the control plane and the nodes' transfers until neither gets any further.
    fn change_ring(&mut self, scenario: &Scenario, ticks: u32, hands_off: bool) {
        let owed = |world: &Self, node: u8| {
            let is_owed = hands_off && !world.node(node).peer.progress().handed_off;
            world.owed(node).or(is_owed.then_some(Timer::Handoff))
        };
        for _ in 0..EPOCHS_MAX {
            self.spread(scenario);
            self.gossip();
            self.settle(scenario);
            let planned = self.planned(scenario).or_else(|| {
                self.work(scenario, ticks, owed);
                self.planned(scenario)
            });
            self.check_disks(scenario);
            let Some(layout) = planned else { return };
            self.publish(layout);
        }
        self.require("KV-11", false);
    }

    pub(super) fn owners(&self, scenario: &Scenario, key: &Key) -> Vec<u8> {
        let n = scenario.settings[self.setting].0.n;
        let layout = Some(&self.control.layout).filter(|it| it.table(key.table).is_some());
        layout.iter().flat_map(|it| it.owners(key.slot, n)).map(position).collect()
    }

    fn keys(&self, scenario: &Scenario) -> Vec<Key> {
        let live = members(self.live_calls(scenario)).map(|it| 1 << scenario.calls[it].key());
        members(live.fold(0, |set, it| set | it)).map(|it| self.key(it)).collect()
    }

    fn owners_agree(&self, scenario: &Scenario) -> bool {
        self.keys(scenario).iter().all(|key| {
            let owners = self.owners(scenario, key);
            owners
                .windows(2)
                .all(|it| self.node(it[0]).replica(key) == self.node(it[1]).replica(key))
        })
    }

    /// Runs a mechanism on a copy of the world, and checks that it alone makes the owners agree.
    fn must_suffice(&mut self, scenario: &Scenario, mechanism: fn(&mut Self, &Scenario)) {
        let mut copy = self.clone();
        mechanism(&mut copy, scenario);
        copy.require("KV-3", copy.owners_agree(scenario));
        if copy.violated != self.violated {
            *self = copy;
        }
    }

    /// Checks `KV-3`.
    fn converge(&mut self, scenario: &Scenario) {
        let table = &scenario.settings[self.setting].0;
        if !self.owners_agree(scenario) {
            self.must_suffice(scenario, Self::anti_entropy);
            // A strong read repairs only as many owners as its quorum needs.
            if table.conflicts != Conflicts::Strong {
                self.must_suffice(scenario, Self::read_repair);
            }
        }
        self.change_ring(scenario, TICKS_MAX, true);
        self.require("KV-11", self.control.layout.leaving.is_empty());
        let is_in_place = |at: u8| {
            self.node(at).storage.records.iter().all(|((area, key), record)| {
                let is_hint = matches!(area, Area::Hints(_));
                !is_hint && (record.object.is_empty() || self.owners(scenario, key).contains(&at))
            })
        };
        let mut nodes = self.control.layout.nodes().into_iter().map(position);
        self.require("KV-3", nodes.all(is_in_place));
        // A coordinator leaves a hint for every owner that has missed a successful write.
        let writes = those(&scenario.calls, |it| it.kind != Kind::Get);
        let has_all_hints = table.hints
            && !scenario.is_tight
            && self.crashes == 0
            && self.waits == 0
            && self.control.layout.epoch == TABLE
            && !scenario.changes_the_ring()
            && writes & self.history.begun & !self.history.succeeded & !self.history.refused == 0;
        if !self.owners_agree(scenario) {
            self.require("KV-3", !has_all_hints);
            self.anti_entropy(scenario);
            self.require("KV-3", self.owners_agree(scenario));
        }
        self.check_disks(scenario);
    }

    fn anti_entropy(&mut self, scenario: &Scenario) {
        let layout = &self.control.layout;
        let (choices, ticks) = (layout.nodes().len() * layout.tables.len(), TIMEOUT_TICKS + 1);
        for choice in 0..=choices as u64 {
            // Let the previous session end or time out.
            for node in self.ids() {
                for _ in 0..if choice == 0 || scenario.is_tight { ticks } else { 1 } {
                    self.fire(scenario, node, Timer::Refill);
                    self.settle(scenario);
                }
                if self.owners_agree(scenario) {
                    return;
                }
                self.fire(scenario, node, Timer::Repair(choice));
                self.settle(scenario);
            }
        }
    }

    fn read_repair(&mut self, scenario: &Scenario) {
        let mut quorums = scenario.settings[self.setting].1;
        quorums.r = 1;
        for key in self.keys(scenario) {
            self.probe(scenario, 0, Request::new(key, Action::Get, quorums, None));
        }
    }

    /// Sends a request that is not part of the history. Returns the answer, if it comes without a
    /// timer.
    fn probe(
        &mut self,
        scenario: &Scenario,
        via: u8,
        request: Request,
    ) -> Option<Result<Success, Failure>> {
        self.step(scenario, via, &Input::Request(u64::MAX, request));
        self.settle(scenario);
        let answer = self.control.probed.take();
        self.finish_requests(scenario);
        answer
    }

    /// Checks that a read returns what the owners agree on, and that a new key takes writes up to
    /// its limits.
    fn probe_key(&mut self, scenario: &Scenario, via: u8) {
        let (conflicts, quorums) =
            (scenario.settings[self.setting].0.conflicts, scenario.settings[self.setting].1);
        let key = self.key(0);
        let owners = self.owners(scenario, &key);
        if owners.len() < quorums.r.max(quorums.w).into() {
            return;
        }
        let held = self.node(owners[0]).replica(&key);
        let answer = self.probe(scenario, via, Request::new(key, Action::Get, quorums, None));
        self.require("KV-10", answer.and_then(Result::ok).is_some_and(|it| it.object == held));
        if !scenario.is_tight || conflicts == Conflicts::Strong {
            return;
        }
        let key = Key::new(TABLE, 0, "probe of the limits");
        let mut write = |attribute: usize, size: usize, context: Option<Context>| {
            let action = put(conflicts, attribute.to_le_bytes()[0], Blob::new(vec![b'p'; size]));
            self.probe(scenario, via, Request::new(key.clone(), action, quorums, context))
        };
        let is_full = |answer| answer == Some(Err(Failure::KeyFull));
        let mut is_right = is_full(write(0, OBJECT_BYTES_MAX + 1, None));
        let mut last = None;
        for attribute in 0..VALUES_MAX {
            last = write(attribute, 1, None).and_then(Result::ok).map(|it| it.context);
            is_right &= last.is_some();
        }
        is_right &= is_full(write(VALUES_MAX, 1, None)) != (conflicts == Conflicts::LastWriteWins);
        is_right &= write(VALUES_MAX - 1, 1, last).is_some_and(|it| it.is_ok());
        self.require("KV-13", is_right);
    }

    /// Lets every node collect its tombstones as far as it may, while the other packets stay in
    /// transit.
    pub(super) fn confirm_tombstones(&mut self, scenario: &Scenario) {
        let others = std::mem::take(&mut self.network);
        for node in self.ids() {
            if self.has_tombstones(node) && !self.is_paused(node) {
                // A round that is under way times out, and the cursor may have to wrap around.
                (0..TIMEOUT_TICKS).for_each(|_| self.fire(scenario, node, Timer::Refill));
                for _ in 0..3 {
                    self.fire(scenario, node, Timer::Refill);
                    self.fire(scenario, node, Timer::Collect);
                    self.settle(scenario);
                }
            }
        }
        self.network.extend(others);
    }

    fn has_tombstones(&self, node: u8) -> bool {
        self.node(node).storage.records.keys().any(|it| it.0 == Area::Tombstones)
    }

    /// Checks `KV-12`.
    pub(super) fn collect(&mut self, scenario: &Scenario) {
        let nodes: Vec<_> = self.control.layout.nodes().into_iter().map(position).collect();
        if nodes.iter().any(|it| self.has_tombstones(*it)) {
            self.confirm_tombstones(scenario);
            self.wait(scenario);
            self.confirm_tombstones(scenario);
            self.require("KV-12", !nodes.iter().any(|it| self.has_tombstones(*it)));
        }
    }

    /// Returns whether some node has dropped a tombstone of a table without siblings.
    pub(in crate::dynamo) fn has_collected(&self) -> bool {
        self.nodes.iter().any(|it| it.storage.durable.counters.floor > 0)
    }
}
