//! Collects what a run reports: its first violation, how often each event occurred, a digest of all
//! traffic, and the steps of a diagram. The server's log events and panics are captured here too.

use super::exemptions::Exemption;
use crate::digest::Digest;
use crate::violation::Violation;
use ringleader_storage::engine::is_catching;
use ringleader_trace::Step;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::hash::Hasher as _;
use std::rc::Rc;
use std::sync::Once;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata, Subscriber, span};

/// A function that is called with a line for each step of a run.
pub(super) type Log = fn(&str);

/// The observations of one run.
pub(super) struct Record {
    started: Instant,
    violation: RefCell<Option<Violation>>,
    /// The first violation that did not end the run.
    harmless: RefCell<Option<Violation>>,
    violated: Notify,
    counts: RefCell<BTreeMap<&'static str, u64>>,
    digest: RefCell<Digest>,
    /// The steps of the diagram, each with its time. This is `None` unless the run is to be drawn.
    steps: Option<RefCell<Vec<(u64, Step)>>>,
    log: Option<Log>,
    /// The tasks that wait for an event. Each receives the number of the machine on which the event
    /// occurs.
    watchers: RefCell<Vec<(&'static str, oneshot::Sender<usize>)>>,
    /// The machine whose process is being polled.
    pub(super) running: Cell<usize>,
    /// Whether several nodes have started from old disks, and the cluster has not settled since. If
    /// no node that could detect their data loss was up when they started, they may have
    /// overwritten committed entries. A replica that holds those entries must then halt.
    pub(super) has_two_histories: Cell<bool>,
    /// How often each machine has logged [`LAPSE`].
    pub(super) lapses: RefCell<BTreeMap<usize, u64>>,
    /// The times at which a node has logged [`GAP`], except where a disaster explains the gap.
    pub(super) gaps_ms: RefCell<Vec<u64>>,
}

thread_local! {
    // Each run has its own thread.
    static CURRENT: RefCell<Option<Rc<Record>>> = const { RefCell::new(None) };
}

fn current() -> Option<Rc<Record>> {
    CURRENT.try_with(|it| it.borrow().clone()).ok()?
}

impl Record {
    /// Begins the record of this thread's run.
    pub(super) fn start(is_drawn: bool, log: Option<Log>) -> Rc<Self> {
        catch_panics();
        let record = Rc::new(Self {
            started: Instant::now(),
            violation: RefCell::default(),
            harmless: RefCell::default(),
            violated: Notify::new(),
            counts: RefCell::default(),
            digest: RefCell::new(Digest::new()),
            steps: is_drawn.then(RefCell::default),
            log,
            watchers: RefCell::default(),
            running: Cell::new(0),
            has_two_histories: Cell::new(false),
            lapses: RefCell::default(),
            gaps_ms: RefCell::default(),
        });
        CURRENT.set(Some(Rc::clone(&record)));
        record
    }

    /// Returns the virtual time since the run began.
    pub(super) fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis().try_into().unwrap_or(u64::MAX)
    }

    /// Notes that a property is violated. The first violation ends the run.
    pub(super) fn fail(&self, check: &str, detail: String) {
        self.violation.borrow_mut().get_or_insert(Violation::new(check, detail));
        self.violated.notify_one();
    }

    /// Records a violation that does not invalidate the other checks. The run continues, and
    /// reports this violation unless a fatal one follows.
    pub(super) fn fail_later(&self, check: &str, detail: String) {
        self.harmless.borrow_mut().get_or_insert(Violation::new(check, detail));
    }

    /// Ends the run with a violation that happened at the earlier time `at_ms`. The diagram then
    /// ends at that time.
    pub(super) fn fail_at(&self, at_ms: u64, check: &str, detail: &str) {
        self.steps.iter().for_each(|steps| steps.borrow_mut().retain(|it| it.0 <= at_ms));
        self.fail(check, format!("at {at_ms} ms, {detail}"));
    }

    pub(super) async fn violated(&self) {
        self.violated.notified().await;
    }

    pub(super) fn count(&self, name: &'static str) {
        self.add(name, 1);
    }

    pub(super) fn add(&self, name: &'static str, count: u64) {
        if count > 0 {
            *self.counts.borrow_mut().entry(name).or_default() += count;
        }
    }

    /// Returns how often something has been counted so far.
    pub(super) fn count_of(&self, name: &str) -> u64 {
        self.counts.borrow().get(name).copied().unwrap_or_default()
    }

    /// Counts an event for which a fault may wait.
    pub(super) fn event(&self, machine: usize, name: &'static str) {
        self.count(name);
        self.trigger(machine, name);
    }

    /// Wakes the faults that wait for an event.
    pub(super) fn trigger(&self, machine: usize, name: &'static str) {
        for (_, watcher) in self.watchers.borrow_mut().extract_if(.., |it| it.0 == name) {
            // Ignore the error, because the fault may have stopped waiting.
            let _ = watcher.send(machine);
        }
    }

    /// Returns a receiver for the number of the machine on which the next event with this name
    /// occurs.
    pub(super) fn watch(&self, name: &'static str) -> oneshot::Receiver<usize> {
        let (sender, receiver) = oneshot::channel();
        self.watchers.borrow_mut().push((name, sender));
        receiver
    }

    /// Adds sent bytes and the current time to the digest.
    pub(super) fn absorb(&self, bytes: &[u8]) {
        let mut digest = self.digest.borrow_mut();
        digest.add(self.now_ms());
        digest.write(bytes);
    }

    /// Adds a step to the diagram and to the log.
    pub(super) fn step(&self, machine: usize, what: impl FnOnce() -> String) {
        if self.steps.is_none() && self.log.is_none() {
            return;
        }
        let what = what();
        self.log(machine, || what.clone());
        if let Some((steps, node)) = self.steps.as_ref().zip(u8::try_from(machine).ok()) {
            let what = format!("{} ms: {what}", self.now_ms());
            steps
                .borrow_mut()
                .push((self.now_ms(), Step { node, from: None, what, notes: Vec::new() }));
        }
    }

    /// Adds a line to the log, but not to the diagram.
    pub(super) fn log(&self, machine: usize, what: impl FnOnce() -> String) {
        if let Some(log) = self.log {
            log(&format!("{:>6} ms  machine {machine}  {}", self.now_ms(), what()));
        }
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.violation.borrow().clone().or_else(|| self.harmless.borrow().clone())
    }

    pub(super) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.counts.borrow().clone()
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest.borrow().finish()
    }

    pub(super) fn take_steps(&self) -> Vec<Step> {
        self.steps.iter().flat_map(RefCell::take).map(|it| it.1).collect()
    }
}

/// Turns each panic on a run's thread into a violation. Otherwise tokio would hide a panic in a
/// task that is never awaited.
fn catch_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| match current().filter(|_| !is_catching()) {
            Some(record) => {
                record.fail("PANIC", panic.to_string().replace('\n', " "));
                if record.log.is_some() {
                    report(panic);
                }
            }
            None => report(panic),
        }));
    });
}

pub(super) const CONTRADICTED: &str = "halt: old disks have overwritten a committed entry";
pub(super) const GAP: &str = "log: the recovery window has a gap";
pub(super) const LAPSE: &str = "log: eventual reads may go back in time";

/// The messages of the server's log that mark rare events.
pub(super) const LOGGED: [&str; 27] = [
    "log: a peer has decrypted a file of the archive",
    "log: a schema change has not reached every partition",
    "log: adding a replica",
    "log: cannot finish a transaction yet",
    "log: change records have to wait",
    "log: changed the master key",
    "log: changed the ring",
    "log: cut a torn write from the log",
    "log: encrypted the data directory",
    LAPSE,
    "log: finished a stalled transaction",
    "log: handing over",
    "log: joined the cluster",
    "log: leading the control plane",
    "log: removed a replica",
    "log: removing a replica",
    "log: sent a copy for a repair",
    "log: splitting",
    "log: the archive is falling behind",
    GAP,
    "log: the disk hangs, so this node lets others lead its groups",
    "log: the disk has room again",
    "log: the disk is full: it gets no replica, and groups that need it refuse writes that add data",
    "log: this node's clock agrees with its cluster's again",
    "log: this node's clock differs from its cluster's; it uses the cluster's time",
    "log: transferring leadership",
    "log: trimmed the log",
];

/// Passes the server's log events to the record of their thread.
pub(super) struct ServerLog;

#[derive(Default)]
struct Fields {
    message: String,
    /// The event's other fields as text, or `None` if neither a log nor a diagram needs them.
    others: Option<String>,
    /// Whether the event says that a leader contradicts a committed entry.
    is_contradiction: bool,
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "invariant" {
            self.is_contradiction = format!("{value:?}").contains("contradicts a committed entry");
        }
        if field.name() == "message" {
            self.message = format!("{value:?}");
        } else if let Some(others) = &mut self.others {
            write!(others, " {field}={value:?}").expect("a String takes every text");
        }
    }
}

impl Subscriber for ServerLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && metadata.target().starts_with("ringleader")
    }

    fn event(&self, event: &Event<'_>) {
        let Some(record) = current() else { return };
        let is_read = record.steps.is_some() || record.log.is_some();
        let mut fields = Fields { others: is_read.then(String::new), ..Fields::default() };
        event.record(&mut fields);
        let (machine, level) = (record.running.get(), *event.metadata().level());
        let rare = LOGGED.into_iter().find(|it| it.strip_prefix("log: ") == Some(&fields.message));
        let text = || fields.message.clone() + fields.others.as_deref().unwrap_or_default();
        if level <= Level::WARN || rare.is_some() && level == Level::INFO {
            record.step(machine, text);
        } else {
            record.log(machine, text);
        }
        if let Some(name) = rare {
            record.event(machine, name);
        }
        if rare == Some(LAPSE) {
            *record.lapses.borrow_mut().entry(machine).or_default() += 1;
        }
        if rare == Some(GAP)
            && !record.excuses(Exemption::RewoundArchive, super::disaster::is_under_way(&record))
        {
            record.gaps_ms.borrow_mut().push(record.now_ms());
        }
        if fields.message.starts_with(super::times::JUMPED.0) {
            record.event(machine, super::times::JUMPED.1);
        }
        if fields.message == super::consistency::FOUND {
            super::consistency::judge_finding(&record, text());
        }
        if fields.message.ends_with("an invariant is broken") {
            let is_overwritten = record.has_two_histories.get() && fields.is_contradiction;
            if record.excuses(Exemption::OverwrittenEntries, is_overwritten) {
                record.event(machine, CONTRADICTED);
            } else {
                record.fail("HALT", format!("machine {machine}: {}", text()));
            }
        }
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
