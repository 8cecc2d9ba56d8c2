//! The report of a validation: which checks exist, how often each was evaluated, and the first
//! violation of each.

use ringleader_core::ids::LogEnd;
use ringleader_protocols::host::{GroupId, NodeId};
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt::{self, Display};

/// The checks. The first ones are the models' assumptions about the code that drives them, and the
/// rest are Raft's invariants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Promise,
    Written,
    Restart,
    Apply,
    Election,
    LogMatching,
    Majority,
    LeaderComplete,
    CommitsAgree,
}

impl Check {
    pub(super) const ALL: [Self; 9] = [
        Self::Promise,
        Self::Written,
        Self::Restart,
        Self::Apply,
        Self::Election,
        Self::LogMatching,
        Self::Majority,
        Self::LeaderComplete,
        Self::CommitsAgree,
    ];

    /// Returns the name and the statement of the property that is checked.
    pub(super) fn property(self) -> (&'static str, &'static str) {
        match self {
            Self::Promise => {
                ("ELECTION-2", "a term, a vote or an acknowledgement is durable before it is sent")
            }
            Self::Written => {
                ("WRITTEN-1", "a replica's records hold its term, its vote and its log")
            }
            Self::Restart => ("RESTART-1", "a restart recovers what was reported as durable"),
            Self::Apply => ("APPLY-1", "a replica applies only committed, durable entries"),
            Self::Election => ("ELECTION-1", "a term has one leader, which a majority has elected"),
            Self::LogMatching => ("LOG-4", "logs that share an entry agree up to it"),
            Self::Majority => ("COMMIT-1", "a committed entry is durable on a majority"),
            Self::LeaderComplete => {
                ("COMMIT-2", "a leader holds what earlier terms have committed")
            }
            Self::CommitsAgree => ("COMMIT-3", "replicas commit the same entry at each index"),
        }
    }
}

/// The position of an event in the recordings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) node: NodeId,
    pub(super) process: u64,
    /// The number of the event within its process, starting at 1.
    pub(super) event: u64,
    pub(super) group: GroupId,
}

impl Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, process, event, group } = self;
        write!(f, "node {node}, process {process}, event {event}, group {group}")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Holds,
    Violated,
    Void,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) checked: u64,
    /// The first violation that was found. Later ones are often just its consequences.
    pub(super) violation: Option<String>,
}

impl Tally {
    fn word(&self) -> &'static str {
        match self {
            Self { violation: Some(_), .. } => "violated",
            Self { checked: 0, .. } => "not exercised",
            Self { .. } => "holds",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Report {
    /// The event that is being checked.
    pub(super) place: Place,
    pub(super) nodes: u64,
    pub(super) processes: u64,
    pub(super) groups: usize,
    pub(super) events: u64,
    /// A description of the first replica that halted because one of its own invariants was broken.
    pub(super) halt: Option<String>,
    /// The first sign that a part of the run was not recorded.
    pub(super) gap: Option<String>,
    tallies: [Tally; Check::ALL.len()],
}

impl Report {
    pub(super) fn check(&mut self, check: Check, holds: bool, violation: impl FnOnce() -> String) {
        let tally = &mut self.tallies[check as usize];
        tally.checked += 1;
        if !holds && tally.violation.is_none() {
            tally.violation = Some(format!("{}: {}", self.place, violation()));
        }
    }

    pub(super) fn tally(&self, check: Check) -> &Tally {
        &self.tallies[check as usize]
    }

    /// Returns the verdict and a one-line explanation.
    pub(super) fn conclusion(&self) -> (Verdict, String) {
        let violated = Check::ALL.into_iter().find_map(|check| {
            Some(format!("{} at {}", check.property().0, self.tally(check).violation.as_ref()?))
        });
        if let Some(violation) = violated.or_else(|| self.halt.clone()) {
            return (Verdict::Violated, violation);
        }
        if let Some(gap) = &self.gap {
            return (Verdict::Void, format!("the recordings are incomplete: {gap}"));
        }
        if self.tally(Check::Majority).checked == 0 {
            return (Verdict::Void, "no leader has committed an entry".to_owned());
        }
        (Verdict::Holds, self.extent())
    }

    fn extent(&self) -> String {
        let Self { nodes, processes, groups, events, .. } = self;
        format!("nodes: {nodes}, processes: {processes}, groups: {groups}, events: {events}")
    }

    pub(super) fn document(&self) -> Value {
        let (verdict, summary) = self.conclusion();
        let checks = Check::ALL.map(|check| {
            let ((property, statement), tally) = (check.property(), self.tally(check));
            json!({
                "property": property, "statement": statement, "verdict": tally.word(),
                "checked": tally.checked, "violation": tally.violation,
            })
        });
        json!({
            "version": 1, "verdict": verdict, "summary": summary, "nodes": self.nodes,
            "processes": self.processes, "groups": self.groups, "events": self.events,
            "checks": checks, "halt": self.halt, "gap": self.gap,
        })
    }
}

impl Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.extent())?;
        for check in Check::ALL {
            let ((name, statement), tally) = (check.property(), self.tally(check));
            writeln!(f, "  {name:10}  {:13} {:>9}  {statement}", tally.word(), tally.checked)?;
            tally.violation.iter().try_for_each(|it| writeln!(f, "    first at {it}"))?;
        }
        match self.conclusion() {
            (Verdict::Holds, _) => writeln!(f, "holds"),
            (Verdict::Violated, summary) => writeln!(f, "violated: {summary}"),
            (Verdict::Void, summary) => writeln!(f, "void: {summary}"),
        }
    }
}

/// Describes a log entry for use in a message.
pub(super) fn entry(end: LogEnd) -> String {
    format!("entry {} of term {}", end.index.0, end.term.0)
}
