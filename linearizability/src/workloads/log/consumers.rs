//! Follows each consumer through its logs, and checks that every acknowledged record was polled.

use rustc_hash::{FxHashMap, FxHashSet};

use super::read::{Batch, Step};
use super::{Logs, Rebalances, Slot};
use crate::format::record::Kind;
use crate::token::Token;
use crate::workloads::{Findings, is_before};

/// Where a consumer is in one log: at some offset from `low` to `high`.
#[derive(Clone, Copy)]
struct Position {
    low: u64,
    high: u64,
    /// The operation that moved the consumer here.
    by: usize,
    /// The offset at which the consumer was told to start.
    start: Option<u64>,
}

const ANYWHERE: Position = Position { low: 0, high: u64::MAX, by: usize::MAX, start: None };

impl Position {
    const fn exactly(offset: u64, by: usize) -> Self {
        Self { low: offset, high: offset, by, start: Some(offset) }
    }
}

#[derive(Default)]
struct Consumer {
    positions: FxHashMap<Token, Position>,
    /// The only logs that the consumer has, after an `assign`.
    assigned: Option<FxHashSet<Token>>,
    is_subscribed: bool,
    /// The last poll of all logs whose outcome is unknown. It may have consumed any number of records.
    unknown_poll: Option<usize>,
    /// Whether the last `assign` went back to the beginning, as Jepsen's does before its final polls.
    has_rewound: bool,
    /// The consumer's last operation, if that was a poll that returned nothing.
    idle_poll: Option<usize>,
}

impl Consumer {
    fn position(&self, key: Token) -> Position {
        let position = self.positions.get(&key).copied().unwrap_or(ANYWHERE);
        let is_open = self.unknown_poll.is_some_and(|poll| poll >= position.by);
        if is_open { Position { high: u64::MAX, ..position } } else { position }
    }
}

/// What all consumers together have done in one log.
#[derive(Default)]
struct Progress {
    /// The highest offset that a consumer polled without having been told where to start.
    passed: Option<(u64, usize)>,
    /// Whether a consumer may have moved on from records that the history does not show it to poll.
    has_hidden_reads: bool,
    /// The last poll that reached the end of the log, by a consumer that had started at its beginning.
    drained: Option<usize>,
}

struct Walk<'a, 'b> {
    logs: &'a Logs<'a>,
    rebalances: Option<Rebalances>,
    findings: &'a mut Findings<'b>,
    progress: FxHashMap<Token, Progress>,
    /// Whether a poll of all logs has an unknown outcome.
    has_hidden_reads: bool,
    /// The records that were reported as lost.
    lost: FxHashSet<(Token, Token)>,
}

pub(super) fn check(logs: &Logs<'_>, rebalances: Option<Rebalances>, findings: &mut Findings<'_>) {
    let (progress, lost) = Default::default();
    let mut walk = Walk { logs, rebalances, findings, progress, has_hidden_reads: false, lost };
    let mut consumers = FxHashMap::<u64, Consumer>::default();
    for (at, it) in logs.history.iter().enumerate() {
        walk.perform(consumers.entry(it.process).or_default(), at);
    }
    // Jepsen's final polls go on until they have caught up or a time limit has passed.
    let mut gave_up = FxHashMap::default();
    for consumer in consumers.values().filter(|it| it.has_rewound) {
        for key in consumer.positions.keys() {
            let poll = gave_up.entry(*key).or_insert(None);
            *poll = consumer.idle_poll.max(*poll);
        }
    }
    walk.check_unpolled(&gave_up);
}

impl Walk<'_, '_> {
    fn perform(&mut self, consumer: &mut Consumer, at: usize) {
        let call = &self.logs.history[at].action;
        let is_ok = call.outcome == Kind::Ok;
        // The positions before the operation, to which the consumer returns unless it succeeds.
        let mut before = Vec::new();
        for step in &call.steps {
            match step {
                Step::Crash => *consumer = Consumer::default(),
                Step::Assign { .. } if call.outcome == Kind::Fail => {}
                Step::Assign { is_subscription, .. } if !is_ok => {
                    let is_subscribed = *is_subscription || consumer.is_subscribed;
                    *consumer = Consumer { is_subscribed, ..Consumer::default() };
                }
                Step::Assign { keys, is_subscription, is_from_start } => {
                    let leaves_group = consumer.is_subscribed && !is_subscription;
                    let start = is_from_start.then_some(Position::exactly(0, at));
                    let start = start.or(leaves_group.then_some(ANYWHERE));
                    let kept =
                        |key: &Token| (*key, start.unwrap_or_else(|| consumer.position(*key)));
                    *consumer = Consumer {
                        positions: keys.iter().map(kept).collect(),
                        assigned: (!is_subscription).then(|| keys.iter().copied().collect()),
                        is_subscribed: *is_subscription,
                        has_rewound: *is_from_start,
                        ..Consumer::default()
                    };
                }
                Step::Seek { key, offset } => {
                    before.push((*key, consumer.position(*key)));
                    consumer.positions.insert(*key, Position::exactly(*offset, at));
                    consumer.assigned.iter_mut().for_each(|it| it.extend([*key]));
                }
                Step::Poll { key, batches } => {
                    call.rebalanced.iter().for_each(|key| _ = consumer.positions.remove(key));
                    for batch in batches {
                        before.push((batch.0, consumer.position(batch.0)));
                        self.consume(consumer, batch, key.is_some(), at);
                    }
                    self.end_poll(consumer, *key, at);
                }
                Step::Commit { key, .. } => {
                    self.progress.entry(*key).or_default().has_hidden_reads = true;
                }
                Step::Send { .. } | Step::Committed { .. } => {}
            }
        }
        if is_ok && call.is_final {
            let all = || consumer.positions.keys().copied().collect();
            let mut keys: Vec<Token> = call.key.map_or_else(all, |key| vec![key]);
            keys.sort_unstable();
            for key in keys {
                self.reach_end(key, consumer.position(key), at);
            }
        }
        for (key, old) in before.into_iter().rev().filter(|_| !is_ok) {
            let new = consumer.position(key);
            let (low, high) = (old.low.min(new.low), old.high.max(new.high));
            let start = if old.start == new.start { old.start } else { Some(high) };
            let either = Position { low, high, by: at, start };
            consumer.positions.insert(key, if call.outcome == Kind::Fail { old } else { either });
        }
        // A rebalance comes before the records of a poll, so only those of the last poll are certain
        // to follow it.
        if !is_ok || !call.steps.iter().any(|it| matches!(it, Step::Poll { .. })) {
            call.rebalanced.iter().for_each(|key| _ = consumer.positions.remove(key));
        }
    }

    fn end_poll(&mut self, consumer: &mut Consumer, key: Option<Token>, at: usize) {
        let call = &self.logs.history[at].action;
        match (call.outcome, key) {
            (Kind::Fail, _) => {}
            (Kind::Ok, _) => {
                consumer.idle_poll =
                    (key.is_none() && call.polled().next().is_none()).then_some(at);
            }
            (_, None) => (consumer.unknown_poll, self.has_hidden_reads) = (Some(at), true),
            (_, Some(key)) => {
                consumer
                    .positions
                    .insert(key, Position { high: u64::MAX, ..consumer.position(key) });
                self.progress.entry(key).or_default().has_hidden_reads = true;
            }
        }
    }

    /// Moves a consumer over the records that one poll returned from one log.
    fn consume(&mut self, consumer: &mut Consumer, batch: &Batch, is_named: bool, at: usize) {
        let (&(key, ref records), it) = (batch, &self.logs.history[at]);
        let Some((last, _)) = records.last() else { return };
        if !is_named && consumer.assigned.as_ref().is_some_and(|keys| !keys.contains(&key)) {
            self.findings.violation_on(key, "unassigned-poll", &[at], |_| {
                format!("Line {} polled a log that is not assigned to its consumer", it.index)
            });
        }
        let mut position = consumer.position(key);
        for &(offset, _) in records {
            let log = self.logs.by_key.get(&key);
            let next = log.and_then(|log| log.slots.get(log.at(position.high)));
            let skipped = next.filter(|it| it.offset < offset);
            let may_be_moved = consumer.is_subscribed && position.by != at;
            if skipped.is_none() && offset >= position.low {
                // The record is the next one.
            } else if may_be_moved && self.rebalances != Some(Rebalances::Recorded) {
                position.start = None;
                if self.rebalances.is_none() {
                    self.findings.undecided(&format!(
                        "the subscribed consumer of line {} jumps without a recorded rebalance, which \
                         is legal with --rebalances anytime, and illegal with --rebalances recorded",
                        it.index
                    ));
                }
            } else if let Some(skipped) = skipped {
                self.miss(key, *skipped, (position.by, at), &format!("went on to offset {offset}"));
            } else {
                self.findings.violation_on(key, "nonmonotonic-poll", &[position.by, at], |_| {
                    let (line, low) = (it.index, position.low);
                    format!(
                        "Line {line} polled offset {offset}, but its consumer had reached {low}"
                    )
                });
            }
            let next = offset.saturating_add(1);
            position = Position { low: next, high: next, by: at, ..position };
        }
        consumer.positions.insert(key, position);
        if it.action.outcome == Kind::Ok && position.start.is_none() {
            let passed = &mut self.progress.entry(key).or_default().passed;
            *passed = Some((*last, at)).max(*passed);
        }
    }

    /// Checks a poll that says that a log ends at `position`.
    fn reach_end(&mut self, key: Token, position: Position, at: usize) {
        let invoked = self.logs.history[at].invoked;
        let beyond =
            self.logs.by_key.get(&key).and_then(|it| it.known_before(position.high, invoked));
        if let Some(beyond) = beyond {
            self.lose(key, beyond, (position.by, at), "reached the end of the log");
        }
        if position.start == Some(0) {
            self.progress.entry(key).or_default().drained = Some(at);
        }
    }

    /// Reports a record that a consumer should have polled after `from` and by the end of `at`.
    fn miss(&mut self, key: Token, record: Slot, (from, at): (usize, usize), instead: &str) {
        if !self.logs.sent[&(key, record.value)].is_consumed {
            return self.lose(key, record, (from, at), instead);
        }
        self.report("poll-skip", key, record, (from, at), instead);
    }

    fn lose(&mut self, key: Token, record: Slot, polls: (usize, usize), instead: &str) {
        if self.lost.insert((key, record.value)) {
            self.report("lost-write", key, record, polls, instead);
        }
    }

    fn report(
        &mut self,
        kind: &'static str,
        key: Token,
        Slot { offset, value, since: (_, shown_by) }: Slot,
        (from, at): (usize, usize),
        instead: &str,
    ) {
        let history = self.logs.history;
        self.findings.violation_on(key, kind, &[shown_by, from, at], |names| {
            format!(
                "Line {} shows {} at offset {offset}, but line {} {instead} without it",
                history[shown_by].index,
                names.show(value),
                history[at].index
            )
        });
    }

    /// Reports the committed records that nobody polled. `gave_up` holds the last poll of each log by a
    /// consumer that had gone back to its beginning, and found no more.
    fn check_unpolled(&mut self, gave_up: &FxHashMap<Token, Option<usize>>) {
        let Logs { history, sent, is_committed, .. } = self.logs;
        let mut unseen = Vec::new();
        for (by, send) in history.iter().enumerate().filter(|(at, _)| is_committed[*at]) {
            for (key, value, offset) in send.action.sends() {
                if sent[&(key, value)].is_consumed || self.lost.contains(&(key, value)) {
                    continue;
                }
                let progress = self.progress.entry(key).or_default();
                let is_hidden = self.has_hidden_reads || progress.has_hidden_reads;
                let passed =
                    offset.zip(progress.passed).filter(|(it, (to, _))| it < to && !is_hidden);
                let is_later = |poll: &usize| is_before(send, &history[*poll]);
                let drained = progress.drained.filter(|it| is_later(it) && !is_hidden);
                let idle = gave_up.get(&key).copied().flatten().filter(is_later);
                let (kind, poll, instead) = match (passed, drained, idle) {
                    (Some((_, (_, poll))), ..) => ("lost-write", poll, "polled a later record"),
                    (_, Some(poll), _) => ("lost-write", poll, "reached the end of the log"),
                    (.., Some(poll)) => ("unseen", poll, "was a final poll that found no more"),
                    (None, None, None) => {
                        unseen.push(send.index);
                        continue;
                    }
                };
                self.findings.violation_on(key, kind, &[by, poll], |names| {
                    let (send, poll, value) = (send.index, history[poll].index, names.show(value));
                    format!(
                        "Nobody polled {value}, which line {send} sent, and line {poll} {instead}"
                    )
                });
            }
        }
        if let Some(line) = unseen.first() {
            self.findings.undecided(&format!(
                "nobody polled {} of the acknowledged records, such as that of line {line}, and no \
                 final read shows whether they are lost",
                unseen.len()
            ));
        }
    }
}
