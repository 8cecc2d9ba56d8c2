//! Logs and streams, as in Kafka, NATS or the watches of etcd. Each key is a log, to which producers
//! send records, and which consumers poll.
//!
//! Every record has a distinct value, and sends and polls report its offset. So the content of each
//! log can be put together from the history, and no search is needed. Offsets may have gaps.

mod commits;
mod consumers;
mod read;

use std::collections::BTreeMap;
use std::time::Instant;

use rustc_hash::FxHashMap;

pub use read::{LogCall, read};

use super::{Findings, is_before};
use crate::format::Document;
use crate::format::record::Kind;
use crate::history::Operation;
use crate::report::Report;
use crate::token::Token;

/// When a subscribed consumer may be moved to another position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
pub enum Rebalances {
    /// Only where an operation's rebalance-log says so
    Recorded,
    /// Between any two operations, as in Jepsen
    Anytime,
}

type History = [Operation<LogCall>];

/// What the history shows about one value that was sent to a log.
struct Sent {
    /// The position of the send in the history.
    by: usize,
    /// The first offset that was reported for the value.
    offset: Option<(u64, usize)>,
    /// Whether a successful operation polled the value.
    is_consumed: bool,
}

/// A record at a known offset.
#[derive(Clone, Copy)]
struct Slot {
    offset: u64,
    value: Token,
    /// The time from which the record is known to exist, and the operation that shows it.
    since: (u64, usize),
}

/// The known records of one log.
#[derive(Default)]
struct Log {
    /// In the order of offsets, with one slot for each offset.
    slots: Vec<Slot>,
    /// For each slot, the earliest `since` of that slot and of those after it, and whose it is.
    earliest: Vec<(u64, usize)>,
}

impl Log {
    /// Returns the position of the first slot at or after `offset`.
    fn at(&self, offset: u64) -> usize {
        self.slots.partition_point(|it| it.offset < offset)
    }

    /// Returns a record at or after `offset` that is known to have existed before `time`.
    fn known_before(&self, offset: u64, time: u64) -> Option<Slot> {
        let (since, slot) = self.earliest.get(self.at(offset))?;
        (*since < time).then(|| self.slots[*slot])
    }
}

/// The logs that a history describes.
struct Logs<'a> {
    history: &'a History,
    by_key: BTreeMap<Token, Log>,
    sent: FxHashMap<(Token, Token), Sent>,
    /// Whether each operation took effect, as its outcome or a poll of one of its records shows.
    is_committed: Vec<bool>,
}

/// Judges a history that [`read`] has read. Without `rebalances`, a history whose verdict depends on
/// that choice is undecided.
#[must_use]
pub fn judge(document: &Document<LogCall>, rebalances: Option<Rebalances>) -> Report {
    let (start, history) = (Instant::now(), document.operations.as_slice());
    let mut findings = Findings::new(&document.names, None);
    let mut logs = Logs::of_sends(history);
    logs.find_senders(&mut findings);
    logs.place_records(&mut findings);
    logs.check_order_of_sends(&mut findings);
    consumers::check(&logs, rebalances, &mut findings);
    commits::check(history, &mut findings);
    if !logs.sent.values().any(|it| it.is_consumed) {
        findings.undecided("no poll returned a record, so there was nothing to check");
    }
    let attempts = history.iter().filter(|it| it.action.outcome != Kind::Fail);
    let counts = (attempts.clone().count(), attempts.filter(|it| !it.is_known()).count());
    findings.report(document, counts, start, LogCall::words)
}

impl<'a> Logs<'a> {
    fn of_sends(history: &'a History) -> Self {
        let mut sent = FxHashMap::default();
        for (by, it) in history.iter().enumerate() {
            for (key, value, _) in it.action.sends() {
                // A value whose send failed may be sent again.
                if it.action.outcome != Kind::Fail || !sent.contains_key(&(key, value)) {
                    sent.insert((key, value), Sent { by, offset: None, is_consumed: false });
                }
            }
        }
        let is_committed = history.iter().map(|it| it.action.outcome == Kind::Ok).collect();
        Self { history, by_key: BTreeMap::new(), sent, is_committed }
    }

    /// Checks that every polled record comes from a send that can have committed before the poll.
    fn find_senders(&mut self, findings: &mut Findings<'_>) {
        let history = self.history;
        // Each operation that polled a record of another, as the sender, the poller and the log.
        let mut edges = Vec::new();
        for (at, it) in history.iter().enumerate() {
            for (key, value, offset) in it.action.polled() {
                let mut report = |kind, involved: &[usize], cause: &str| {
                    findings.violation_on(key, kind, involved, |names| {
                        let (line, value) = (it.index, names.show(value));
                        format!("Line {line} polled {value} at offset {offset}, {cause}")
                    });
                };
                let Some(sent) = self.sent.get_mut(&(key, value)) else {
                    report("garbage-read", &[at], "which nobody sent to that log");
                    continue;
                };
                sent.is_consumed |= it.action.outcome == Kind::Ok;
                if history[sent.by].action.outcome == Kind::Fail {
                    report("aborted-read", &[sent.by, at], "although its send failed");
                } else if sent.by == at {
                    report("precommitted-read", &[at], "which it sent and had not yet committed");
                } else {
                    self.is_committed[sent.by] = true;
                    if edges.last() != Some(&(sent.by, at, key)) {
                        edges.push((sent.by, at, key));
                    }
                }
            }
        }
        check_commit_order(history, edges, findings);
    }

    /// Fills the logs, and checks that each offset has one value, and each value one offset.
    fn place_records(&mut self, findings: &mut Findings<'_>) {
        let history = self.history;
        for (at, it) in history.iter().enumerate() {
            let sends = it.action.sends().filter(|_| self.is_committed[at]);
            let sends = sends.filter_map(|(key, value, offset)| Some((key, value, offset?, true)));
            let polled = it.action.polled().map(|(key, value, offset)| (key, value, offset, false));
            for (key, value, offset, is_send) in sends.chain(polled) {
                let Some(sent) = self.sent.get_mut(&(key, value)) else { continue };
                let (first, shown_by) = *sent.offset.get_or_insert((offset, at));
                if first != offset {
                    findings.violation_on(key, "duplicate", &[shown_by, at], |names| {
                        let (one, other) = (history[shown_by].index, it.index);
                        format!(
                            "{} was sent once, but line {one} has it at offset {first}, and line \
                             {other} at offset {offset}",
                            names.show(value)
                        )
                    });
                }
                let since = it.returned.filter(|_| !is_send || it.action.outcome == Kind::Ok);
                let slot = Slot { offset, value, since: (since.unwrap_or(u64::MAX), at) };
                self.by_key.entry(key).or_default().slots.push(slot);
            }
        }
        for (key, log) in &mut self.by_key {
            log.slots.sort_unstable_by_key(|it| (it.offset, it.since));
            log.slots.dedup_by(|later, first| {
                if later.offset == first.offset && later.value != first.value {
                    let involved = [first.since.1, later.since.1];
                    findings.violation_on(*key, "inconsistent-offsets", &involved, |names| {
                        let [one, other] = involved.map(|at| history[at].index);
                        format!(
                            "Offset {} holds {} for line {one}, but {} for line {other}",
                            first.offset,
                            names.show(first.value),
                            names.show(later.value)
                        )
                    });
                }
                later.offset == first.offset
            });
            log.earliest = log.slots.iter().map(|it| it.since.0).zip(0..).collect();
            for at in (1..log.earliest.len()).rev() {
                log.earliest[at - 1] = log.earliest[at - 1].min(log.earliest[at]);
            }
        }
    }

    /// Checks that a record lands after all that were in its log when it was sent, and after those
    /// that its process had sent.
    fn check_order_of_sends(&self, findings: &mut Findings<'_>) {
        let mut own = FxHashMap::<(u64, Token), Slot>::default();
        for (at, it) in self.history.iter().enumerate().filter(|(at, _)| self.is_committed[*at]) {
            for (key, value, _) in it.action.sends() {
                let Some((offset, _)) = self.sent[&(key, value)].offset else { continue };
                let slot = Slot { offset, value, since: (0, at) };
                // A send of unknown outcome may land after the later sends of its process.
                let is_before = |it: &Slot| it.since.1 == at || self.history[it.since.1].is_known();
                let last = own.get(&(it.process, key)).copied().filter(is_before);
                let ahead = last.filter(|last| last.offset > offset).or_else(|| {
                    self.by_key[&key].known_before(offset.saturating_add(1), it.invoked)
                });
                own.insert((it.process, key), slot);
                let Some(ahead) = ahead else { continue };
                findings.violation_on(key, "nonmonotonic-send", &[ahead.since.1, at], |names| {
                    format!(
                        "Line {} sent {}, which landed at offset {offset}, although {} was already at \
                         offset {}",
                        it.index,
                        names.show(value),
                        names.show(ahead.value),
                        ahead.offset
                    )
                });
            }
        }
    }
}

/// Checks that the operations can commit in an order in which each comes after the senders of the
/// records that it polled. `edges` holds each sender, poller and log.
fn check_commit_order(
    history: &History,
    mut edges: Vec<(usize, usize, Token)>,
    findings: &mut Findings<'_>,
) {
    edges.sort_unstable();
    let mut waits_for = vec![0_usize; history.len()];
    for (_, poller, _) in &edges {
        waits_for[*poller] += 1;
    }
    // For each operation, the latest invocation that it must follow.
    let mut after: Vec<usize> = (0..history.len()).collect();
    let mut ready: Vec<usize> = (0..history.len()).filter(|at| waits_for[*at] == 0).collect();
    while let Some(sender) = ready.pop() {
        let (first, cause) = (edges.partition_point(|it| it.0 < sender), after[sender]);
        for &(_, poller, key) in edges[first..].iter().take_while(|it| it.0 == sender) {
            let (poll, send) = (&history[poller], &history[cause]);
            if is_before(poll, send) {
                findings.violation_on(key, "future-read", &[cause, sender, poller], |_| {
                    let (poll, send) = (poll.index, send.index);
                    format!(
                        "Line {poll} polled a record that cannot exist before line {send} began"
                    )
                });
            }
            if history[after[poller]].invoked < send.invoked {
                after[poller] = cause;
            }
            waits_for[poller] -= 1;
            ready.extend((waits_for[poller] == 0).then_some(poller));
        }
    }
    // What still waits is on a cycle or after one. Walking back from it must enter the cycle.
    let stuck = edges.iter().filter(|(sender, ..)| waits_for[*sender] > 0);
    let senders: BTreeMap<_, _> =
        stuck.map(|(sender, poller, key)| (*poller, (*sender, *key))).collect();
    let Some(mut at) = senders.keys().next().copied() else { return };
    for _ in 0..senders.len() {
        at = senders[&at].0;
    }
    let back = |it: &usize| Some(senders[it].0).filter(|sender| *sender != at);
    let cycle: Vec<usize> = std::iter::successors(Some(at), back).collect();
    findings.violation_on(senders[&at].1, "G1c", &cycle, |_| {
        "Each of these transactions polled a record of another, so none can have committed first"
            .to_owned()
    });
}
