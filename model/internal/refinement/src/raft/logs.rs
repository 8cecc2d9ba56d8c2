//! The structure in which the abstract Raft is executed. A `log` is a node in a tree of entries,
//! and a `nodeset` is a bit mask. This module does not call the core's own rules, because those
//! rules are being checked. The one exception is the size of a quorum, which `quorums` checks
//! against the protocol's axioms.

use anyhow::{Result, ensure};
use ringleader_core::group::{Entry, Membership, Payload};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_proof::Structure;
use rustc_hash::FxHashMap;

/// The number of a log.
pub(super) type LogId = u64;

pub(super) const EMPTY: LogId = 0;

#[derive(Clone, Copy, Debug)]
pub(super) struct Log {
    pub(super) length: u64,
    pub(super) last_term: u64,
    /// The longest prefix that ends with a configuration entry. `voters` has the voters of that
    /// configuration.
    config: LogId,
    pub(super) voters: u64,
    parent: LogId,
    /// An ancestor, chosen so that any prefix is a logarithmic number of hops away (Myers 1983).
    jump: LogId,
}

/// Every log that has occurred. Equal sequences of entries have the same number.
pub(super) struct Logs {
    pub(super) nodes: u8,
    all: Vec<Log>,
    /// The payload of each log's last entry.
    payloads: Vec<Payload<u32>>,
    /// The highest term that has occurred. `length_max` is the length of the longest log.
    term_max: u64,
    length_max: u64,
    /// The highest number that any run has given to a read. `round_max` is the same for rounds.
    pub(super) read_max: u64,
    pub(super) round_max: u64,
    numbers: FxHashMap<(LogId, Entry<u32>), LogId>,
}

pub(super) fn mask(set: ReplicaSet) -> u64 {
    set.iter().map(|id| 1 << id.0).sum()
}

fn position(log: LogId) -> usize {
    usize::try_from(log).expect("it is a position in a vector")
}

fn is_quorum(quorum: Quorum, set: u64, voters: u64) -> bool {
    quorum.is_met_by_count((set & voters).count_ones() as usize, voters.count_ones() as usize)
}

impl Logs {
    pub(super) fn new(nodes: u8, first_voters: ReplicaSet) -> Self {
        let voters = mask(first_voters);
        let empty =
            Log { length: 0, last_term: 0, config: EMPTY, voters, parent: EMPTY, jump: EMPTY };
        Self {
            nodes,
            all: vec![empty],
            payloads: vec![Payload::NoOp],
            term_max: 0,
            length_max: 0,
            read_max: 0,
            round_max: 0,
            numbers: FxHashMap::default(),
        }
    }

    pub(super) fn get(&self, log: LogId) -> Log {
        self.all[position(log)]
    }

    /// Returns the payload of a log's last entry.
    pub(super) fn payload(&self, log: LogId) -> &Payload<u32> {
        &self.payloads[position(log)]
    }

    /// Returns the last configuration entry of a log, with the length of the log up to that entry.
    pub(super) fn members(&self, log: LogId) -> Option<(u64, Membership)> {
        let config = self.get(log).config;
        let Payload::Members(members) = self.payload(config) else { return None };
        Some((self.get(config).length, *members))
    }

    /// Returns a log and its nonempty prefixes, longest first.
    pub(super) fn prefixes(&self, log: LogId) -> impl Iterator<Item = LogId> {
        std::iter::successors(Some(log), |it| Some(self.get(*it).parent))
            .take_while(|it| *it != EMPTY)
    }

    /// Grows the sort `term` to include this term.
    pub(super) fn note_term(&mut self, term: u64) {
        self.term_max = self.term_max.max(term);
    }

    pub(super) fn is_config(&self, log: LogId) -> bool {
        self.get(log).config == log
    }

    /// Returns a log with one more entry.
    pub(super) fn extended(&mut self, parent: LogId, entry: Entry<u32>) -> Result<LogId> {
        let (before, term, new) = (self.get(parent), entry.term.0, self.all.len() as u64);
        ensure!(
            term >= before.last_term,
            "an entry of term {term} follows one of term {}",
            before.last_term
        );
        let (config, voters) = match entry.payload {
            Payload::Members(members) => (new, mask(members.voters)),
            Payload::NoOp | Payload::Command(_) => (before.config, before.voters),
        };
        let log = *self.numbers.entry((parent, entry.clone())).or_insert(new);
        if log == new {
            self.payloads.push(entry.payload);
            self.note_term(term);
            self.length_max = self.length_max.max(before.length + 1);
            let hop = self.get(before.jump);
            let is_even = before.length - hop.length == hop.length - self.get(hop.jump).length;
            let jump = if is_even { hop.jump } else { parent };
            self.all.push(Log {
                length: before.length + 1,
                last_term: term,
                config,
                voters,
                parent,
                jump,
            });
        }
        Ok(log)
    }

    /// Returns the prefix with this length, or the whole log if it is shorter.
    pub(super) fn truncated(&self, mut log: LogId, length: u64) -> LogId {
        while self.get(log).length > length {
            let Log { parent, jump, .. } = self.get(log);
            log = if self.get(jump).length >= length { jump } else { parent };
        }
        log
    }

    pub(super) fn is_prefix(&self, prefix: LogId, log: LogId) -> bool {
        self.truncated(log, self.get(prefix).length) == prefix
    }
}

impl Structure for Logs {
    /// Returns the size of a sort. Except for `node` and `nodeset`, the sorts grow to include every
    /// value that has occurred.
    fn size(&self, sort: &str) -> u64 {
        match sort {
            "node" => self.nodes.into(),
            "nodeset" => 1_u64.checked_shl(self.nodes.into()).unwrap_or(u64::MAX),
            "log" => self.all.len() as u64,
            "term" => self.term_max.saturating_add(2),
            "read" => self.read_max + 1,
            "round" => self.round_max + 1,
            _ => self.length_max + 2,
        }
    }

    fn constant(&self, name: &str, arguments: &[u64]) -> u64 {
        match (name, arguments) {
            ("member", &[node, set]) => set >> node & 1,
            ("election_quorum", &[set, voters]) => is_quorum(Quorum::Election, set, voters).into(),
            ("commit_quorum", &[set, voters]) => is_quorum(Quorum::Commit, set, voters).into(),
            ("adjacent", &[one, other]) => u64::from((one ^ other).count_ones() <= 1),
            ("empty", []) => EMPTY,
            ("prefix", &[prefix, log]) => u64::from(self.is_prefix(prefix, log)),
            ("extends", &[log, parent]) => {
                u64::from(log != EMPTY && self.get(log).parent == parent)
            }
            ("length", &[log]) => self.get(log).length,
            ("last_term", &[log]) => self.get(log).last_term,
            ("is_config", &[log]) => u64::from(self.is_config(log)),
            ("config", &[log]) => self.get(log).config,
            ("voters", &[log]) => self.get(log).voters,
            _ => panic!("the abstract Raft has no constant `{name}`"),
        }
    }

    fn describe(&self, sort: &str, value: u64) -> String {
        match sort {
            "log" if value == EMPTY => "the empty log".to_owned(),
            "log" => {
                format!("the log up to {}@t{}", self.get(value).length, self.get(value).last_term)
            }
            "nodeset" => {
                let members = (0..self.nodes).filter(|node| value >> node & 1 == 1);
                format!("{{{}}}", members.map(|it| it.to_string()).collect::<Vec<_>>().join(","))
            }
            _ => value.to_string(),
        }
    }
}
