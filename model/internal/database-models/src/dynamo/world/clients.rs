//! The clients' requests, and the checks of their answers.

use super::{Scenario, World, position, values, values_on};
use crate::dynamo::history::{Calls, those};
use crate::dynamo::scenario::{Call, Kind, Setting};
use ringleader_protocols::dynamo::{
    Action, Blob, Conflicts, Failure, Guarantee, Input, Quorums, Request, Success,
};
use ringleader_protocols::host::NodeId;

/// Returns the action that writes `value`, as a whole or to one attribute.
pub(super) fn put(conflicts: Conflicts, attribute: u8, value: Blob) -> Action {
    if conflicts == Conflicts::LastWriteWinsPerAttribute {
        Action::Update(vec![(Blob::new([attribute]), value)])
    } else {
        Action::Put(value)
    }
}

/// Returns the guarantee of a call, which assumes that writes use the table's W.
fn guarantee((table, usual): &Setting, call: Call) -> Guarantee {
    let mut quorums = call.quorums.unwrap_or(*usual);
    (quorums.w, quorums.sloppy) = (table.w, quorums.sloppy || usual.sloppy);
    table.guarantee(quorums)
}

/// Returns the error with which the API documents that a call is refused at once.
fn refusal((table, usual): &Setting, call: Call) -> Option<Failure> {
    let Quorums { r, w, sloppy, .. } = call.quorums.unwrap_or(*usual);
    let is_strong = table.conflicts == Conflicts::Strong;
    let is_weak = call.kind != Kind::Get && (r < table.r || w < table.w);
    let refusals = [
        (r.min(w) == 0 || r.max(w) > table.n, Failure::InvalidQuorum),
        (is_strong && sloppy, Failure::SloppyStrong),
        (is_strong && is_weak, Failure::WeakWrite),
    ];
    refusals.into_iter().find(|it| it.0).map(|it| it.1)
}

impl World {
    /// Returns the calls whose clients have ended all their earlier calls.
    pub(in crate::dynamo) fn due_calls(&self, scenario: &Scenario) -> Vec<usize> {
        let is_due = |&number: &usize| {
            let own =
                those(&scenario.calls[..number], |it| it.client == scenario.calls[number].client);
            self.history.begun >> number & 1 == 0 && own & !self.history.ended == 0
        };
        (0..scenario.calls.len()).filter(is_due).collect()
    }

    pub(super) fn call(&mut self, scenario: &Scenario, number: usize) {
        let (mut call, setting) = (scenario.calls[number], &scenario.settings[self.setting]);
        let action = match call.kind {
            Kind::Get => Action::Get,
            Kind::Put => {
                put(setting.0.conflicts, call.attribute(), Blob::new(format!("v{number}")))
            }
            Kind::Delete => Action::Delete,
        };
        // As in the server, a read ignores a context that is older than the grace period.
        let context = self.contexts[call.client].clone();
        let context = context.filter(|it| call.with_context && !(it.1 && call.kind == Kind::Get));
        call.with_context = context.is_some() || scenario.promises_sessions;
        let overlaps = scenario.promise.unwrap_or(guarantee(setting, call)) != Guarantee::Eventual;
        self.history.begin(&scenario.calls, number, call, overlaps);
        if self.is_shunned(call.via) {
            self.history.refused |= 1 << number;
            return self.history.end(number, call, None);
        }
        let (key, quorums) = (self.key(call.key()), call.quorums.unwrap_or(setting.1));
        let has_old_context = context.as_ref().is_some_and(|it| it.1);
        if has_old_context && setting.0.conflicts == Conflicts::LastWriteWinsPerAttribute {
            self.history.begin_session(number);
        }
        let mut request = Request::new(key, action, quorums, context.map(|it| it.0));
        request.has_old_context = has_old_context;
        self.step(scenario, call.via, &Input::Request(number as u64, request));
    }

    /// Handles the answer that node `at` gives to the request with a number. Any number that is not
    /// a call's belongs to a probe.
    pub(super) fn answer(
        &mut self,
        scenario: &Scenario,
        (at, number): (u8, u64),
        result: Result<Success, Failure>,
    ) {
        let number = usize::try_from(number).unwrap_or(usize::MAX);
        let Some(&call) = scenario.calls.get(number) else {
            self.control.probed = Some(result);
            return;
        };
        self.require("KV-13", self.history.ended >> number & 1 == 0);
        self.history.end(number, call, result.as_ref().ok().map(|it| values(&it.object)));
        self.has_written = true;
        match result {
            Ok(answer) => self.on_success(scenario, (at, number), answer),
            Err(failure) => self.on_failure(scenario, (at, number), failure),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "any other failure is never justified")]
    fn on_failure(&mut self, scenario: &Scenario, (at, number): (u8, usize), failure: Failure) {
        let call = scenario.calls[number];
        let refusal = refusal(&scenario.settings[self.setting], call);
        let is_true = match failure {
            Failure::NoSuchTable => {
                call.key() == 3 || self.node(at).peer.layout().tables.is_empty()
            }
            _ if refusal.is_some() => refusal == Some(failure),
            Failure::KeyFull => scenario.is_tight && call.kind == Kind::Put,
            Failure::Unavailable { replied, needed } => replied < needed,
            Failure::Unconfirmed { replied, needed } => replied < needed && call.kind != Kind::Get,
            Failure::SessionBehind => call.kind == Kind::Get && call.with_context,
            _ => false,
        };
        self.require("KV-13", is_true);
        if !matches!(failure, Failure::Unconfirmed { .. }) {
            self.history.refused |= 1 << number;
        }
    }

    /// Returns whether a write quorum of the ring to which the coordinator is moving holds these writes. The transfer may
    /// have ended already, so nothing else would bring them there.
    fn next_ring_holds(&self, (table, _): &Setting, (at, call): (u8, Call), writes: Calls) -> bool {
        let Some(next) = &self.node(at).peer.layout().next else { return true };
        let owners = next.preference_list(self.key(call.key()).slot, table.n.into());
        let holds = |it: &&NodeId| {
            self.control.victim == Some(position(**it))
                || self.history.keeps(writes, values_on([self.node(position(**it)).disk()]))
        };
        owners.iter().filter(holds).count() >= owners.len().min(table.w.into())
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "any other guarantee promises nothing")]
    fn on_success(&mut self, scenario: &Scenario, (at, number): (u8, usize), answer: Success) {
        let (call, history) = (scenario.calls[number], self.history.clone());
        let (setting, is_read) = (&scenario.settings[self.setting], call.kind == Kind::Get);
        let quorums = call.quorums.unwrap_or(setting.1);
        let guarantee = scenario.promise.unwrap_or(guarantee(setting, call));
        let same_key = those(&scenario.calls, |it| it.key() == call.key());
        if self.live_calls(scenario) & same_key != 0 {
            // A strong read makes what it returns as durable as a write, whatever W it names.
            let (writes, copies) = match (is_read, guarantee) {
                (true, Guarantee::Strong) => (values(&answer.object), setting.0.w),
                (true, _) => (0, 0),
                (false, _) => (1 << number, quorums.w),
            };
            let holds = |&at: &u8| {
                self.control.victim == Some(at)
                    || history.keeps(writes, values_on([self.node(at).disk()]))
            };
            self.require("KV-2", copies == 0 || self.ids().filter(holds).count() >= copies.into());
            if guarantee == Guarantee::Strong {
                self.require("KV-2", self.next_ring_holds(setting, (at, call), writes));
            }
            self.require("KV-6", !is_read || history.keeps_session(number));
            let keeps_guarantee = match guarantee {
                Guarantee::Causal => !is_read || history.is_causal(number),
                Guarantee::Strong => history.is_linearizable(same_key),
                _ => true,
            };
            self.require("KV-5", keeps_guarantee);
        }
        // A request that fetches first and finds nothing skips its second phase, and so reports fewer
        // replies.
        let may_skip =
            if is_read { guarantee == Guarantee::Strong } else { call.kind == Kind::Delete };
        let needed = if is_read { quorums.r } else { quorums.w };
        let is_true = refusal(setting, call).is_none()
            && values(&answer.object) & !(same_key & history.begun & !history.refused) == 0
            && answer.context.is_valid()
            && (answer.fallbacks == 0 || quorums.sloppy && setting.0.hints)
            && (answer.owners + answer.fallbacks >= needed || may_skip);
        self.require("KV-13", is_true || self.live_calls(scenario) & same_key == 0);
        let later = &scenario.calls[number + 1..];
        let is_used = later.iter().any(|it| it.client == call.client && it.with_context);
        self.contexts[call.client] = is_used.then_some((answer.context, false));
    }
}
