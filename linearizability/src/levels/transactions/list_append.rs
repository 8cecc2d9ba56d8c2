//! Infers versions for transactions that append to lists and read whole lists. Each read reveals
//! the order of the versions up to that point.
//!
//! Source: Elle (VLDB 2020), sections 4.1 and 4.2. If the appended values are distinct, the longest
//! list that was read from a key identifies the installer of each version, in order. Every other
//! read must be a prefix of that list. Going beyond Elle, committed appends that were never read
//! are placed after the longest list:
//!
//! - An append whose transaction read the longest list comes directly after it. Two such
//!   transactions are a lost update.
//! - The other appends may come in any order, because none of them was read. A synthetic
//!   transaction, called a *marker*, is placed after the installer and the readers of the longest
//!   list and before all those appends. It adds no order among the appends themselves.

use std::collections::{HashMap, HashSet};

use super::anomaly::{Anomaly, AnomalyClass, Dependency, Reason};
use super::{Access, Action, NEVER, Transactions};
use crate::token::Token;

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Ending {
    /// The transaction took effect, and returned at the given time.
    Committed(u64),
    /// The transaction certainly had no effect.
    Aborted,
    /// The outcome is unknown.
    Unknown,
}

/// A transaction as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Observed<O> {
    /// The client.
    pub process: u32,
    /// The line number of the invocation.
    pub line: u32,
    /// The time of the invocation.
    pub invoked: u64,
    /// The outcome of the transaction.
    pub ending: Ending,
    /// The operations of the transaction, in order.
    pub operations: Vec<O>,
}

/// One operation on one list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListOperation {
    /// Adds a value at the end.
    Append {
        /// The list.
        key: Token,
        /// The value; no other operation appends it to that list.
        value: Token,
    },
    /// Reads the list.
    Read {
        /// The list.
        key: Token,
        /// The list that was read. Meaningless unless the transaction committed.
        seen: Vec<Token>,
    },
}

/// Why versions cannot be inferred from the values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "line {line}: writes a value that line {first} writes to the same key; expected distinct values"
)]
pub struct Ambiguous {
    /// The line of the second transaction.
    pub line: u32,
    /// The line of the first transaction.
    pub first: u32,
    /// The key.
    pub key: Token,
    /// The value. `None` for a removal, or if the history does not report values.
    pub value: Option<Token>,
}

/// A history in which the values have been replaced by inferred versions.
#[derive(Clone, Debug)]
pub struct Inferred {
    /// The transactions, each at its position in the input. Aborted transactions have no accesses,
    /// and neither do those of unknown outcome that were never observed. The synthetic
    /// `Transactions::markers` follow at the end.
    pub transactions: Transactions,
    /// The anomalies that were found during inference.
    pub anomalies: Vec<Anomaly>,
    /// The keys by their numbers.
    pub keys: Vec<Token>,
    /// The longest list that was read from each key. Empty unless the keys hold lists.
    pub longest: Vec<Vec<Token>>,
}

/// The maximum number of anomalies that are listed. Any one of them is enough to prove the verdict.
const LISTED_MAX: usize = 16;

/// The transaction that appended an element.
#[derive(Clone, Copy, Debug)]
struct Append {
    transaction: u32,
    /// The element's position in the longest list, counted from 1, or 0 if it was never read.
    version: u64,
}

struct Inference<'a> {
    input: &'a [Observed<ListOperation>],
    keys: Vec<Token>,
    numbers: HashMap<Token, u32>,
    appends: HashMap<(u32, Token), Append>,
    /// For each key the longest list read, and its reader.
    longest: Vec<(&'a [Token], u32)>,
    anomalies: Vec<Anomaly>,
}

/// Infers the versions from the lists that were read.
///
/// # Errors
/// Fails if the same value is appended to a list twice.
///
/// # Panics
/// Panics if there are more than 2^32 transactions.
pub fn infer(input: &[Observed<ListOperation>]) -> Result<Inferred, Ambiguous> {
    let mut inference = Inference {
        input,
        keys: Vec::new(),
        numbers: HashMap::new(),
        appends: HashMap::new(),
        longest: Vec::new(),
        anomalies: Vec::new(),
    };
    inference.collect()?;
    inference.rank();
    inference.compare();
    let mut transactions = inference.accesses();
    inference.place_unread(&mut transactions);
    let longest = inference.longest.iter().map(|(list, _)| list.to_vec()).collect();
    let Inference { keys, anomalies, .. } = inference;
    Ok(Inferred { transactions: transactions.finish(input), anomalies, keys, longest })
}

fn number(at: usize) -> u32 {
    u32::try_from(at).expect("2^32 transactions do not fit in memory")
}

/// What a transaction did with a key so far.
#[derive(Default)]
struct Own<'a> {
    /// The content of the list before the transaction's own appends, if the transaction has read
    /// it.
    base: Option<&'a [Token]>,
    /// The values that the transaction has appended.
    appended: Vec<Token>,
    /// The rank, within the transaction, of its first append that some read saw.
    first: Option<usize>,
}

/// The accesses of each transaction while they are collected.
struct Collected {
    accesses: Vec<Vec<Access>>,
    included: Vec<bool>,
    markers: Vec<Vec<Access>>,
}

impl Collected {
    fn finish(self, input: &[Observed<ListOperation>]) -> Transactions {
        let count = self.accesses.iter().chain(&self.markers).map(Vec::len).sum();
        let mut transactions = Transactions::with_capacity(input.len(), count);
        for (observed, accesses) in input.iter().zip(self.accesses) {
            transactions.push_observed(observed, accesses);
        }
        for marker in self.markers {
            transactions.push_marker(marker);
        }
        transactions
    }
}

impl Inference<'_> {
    fn key(&mut self, key: Token) -> u32 {
        let next = number(self.keys.len());
        let found = *self.numbers.entry(key).or_insert(next);
        if found == next {
            self.keys.push(key);
            self.longest.push((&[], 0));
        }
        found
    }

    /// Collects all appends, and the longest read of each key.
    fn collect(&mut self) -> Result<(), Ambiguous> {
        for (at, observed) in self.input.iter().enumerate() {
            let transaction = number(at);
            for operation in &observed.operations {
                match operation {
                    ListOperation::Append { key, value } => {
                        let append = Append { transaction, version: 0 };
                        let numbered = self.key(*key);
                        if let Some(other) = self.appends.insert((numbered, *value), append) {
                            let first = self.input[other.transaction as usize].line;
                            let (key, value) = (*key, Some(*value));
                            return Err(Ambiguous { line: observed.line, first, key, value });
                        }
                    }
                    ListOperation::Read { key, seen } => {
                        let key = self.key(*key);
                        let committed = matches!(observed.ending, Ending::Committed(_));
                        if committed && seen.len() > self.longest[key as usize].0.len() {
                            self.longest[key as usize] = (seen, transaction);
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn report(&mut self, class: AnomalyClass, (from, to): (u32, u32), key: u32, version: usize) {
        if self.anomalies.len() < LISTED_MAX {
            let reason = Reason::Version { key, version: version as u64 };
            self.anomalies.push(Anomaly { class, evidence: vec![Dependency { from, to, reason }] });
        }
    }

    /// Numbers the appends along the longest lists.
    fn rank(&mut self) {
        for key in 0..number(self.keys.len()) {
            let (list, reader) = self.longest[key as usize];
            for (rank, value) in list.iter().enumerate() {
                let version = rank + 1;
                let Some(append) = self.appends.get_mut(&(key, *value)) else {
                    self.report(AnomalyClass::Garbage, (reader, reader), key, version);
                    continue;
                };
                let writer = append.transaction;
                if append.version != 0 {
                    self.report(AnomalyClass::DuplicateWrite, (reader, reader), key, version);
                    continue;
                }
                append.version = version as u64;
                if self.input[writer as usize].ending == Ending::Aborted {
                    self.report(AnomalyClass::G1a, (writer, reader), key, version);
                }
            }
        }
    }

    /// Checks that every read is a prefix of its key's longest read.
    fn compare(&mut self) {
        let input = self.input;
        for (at, observed) in input.iter().enumerate() {
            if !matches!(observed.ending, Ending::Committed(_)) {
                continue;
            }
            for operation in &observed.operations {
                let ListOperation::Read { key, seen } = operation else { continue };
                let key = self.numbers[key];
                let (longest, reader) = self.longest[key as usize];
                let class = AnomalyClass::IncompatibleOrder;
                if !longest.starts_with(seen) {
                    self.report(class, (reader, number(at)), key, seen.len());
                }
            }
        }
    }

    /// Converts the reads, and the appends that have a version, to accesses. Reports any
    /// transaction that contradicts itself.
    fn accesses(&mut self) -> Collected {
        let input = self.input;
        let mut seen_by_someone = vec![false; input.len()];
        for append in self.appends.values().filter(|append| append.version != 0) {
            seen_by_someone[append.transaction as usize] = true;
        }
        let mut collected =
            Collected { accesses: Vec::new(), included: Vec::new(), markers: Vec::new() };
        for (at, observed) in input.iter().enumerate() {
            let included = match observed.ending {
                Ending::Committed(_) => true,
                Ending::Aborted => false,
                Ending::Unknown => seen_by_someone[at],
            };
            collected.included.push(included);
            collected.accesses.push(if included { self.of_one(number(at)) } else { Vec::new() });
        }
        collected
    }

    fn of_one(&mut self, at: u32) -> Vec<Access> {
        let observed = &self.input[at as usize];
        let committed = matches!(observed.ending, Ending::Committed(_));
        // Each access is paired with its rank within the transaction, for sorting.
        let mut accesses: Vec<(usize, Access)> = Vec::with_capacity(observed.operations.len());
        let mut own: HashMap<u32, Own<'_>> = HashMap::new();
        for (at_operation, operation) in observed.operations.iter().enumerate() {
            let rank = 2 * at_operation + 1;
            match operation {
                ListOperation::Append { key, value } => {
                    let key = self.numbers[key];
                    let own = own.entry(key).or_default();
                    own.appended.push(*value);
                    let version = self.appends[&(key, *value)].version;
                    if version != 0 {
                        own.first.get_or_insert(rank);
                        accesses.push((rank, Access { version, key, action: Action::Write }));
                    }
                }
                ListOperation::Read { key, seen } if committed => {
                    let key = self.numbers[key];
                    let Own { base, appended, first } = own.entry(key).or_default();
                    let before = seen.strip_suffix(appended.as_slice());
                    let (known, found) = (*base, before);
                    *base = known.or(found);
                    match found {
                        Some(before) if known.is_none_or(|known| known == before) => {
                            if known.is_none() {
                                let version = before.len() as u64;
                                // The version that was read precedes the transaction's own appends,
                                // so rank the read before them.
                                let rank = first.map_or(rank, |first| first - 1);
                                let read = Access { version, key, action: Action::Read };
                                accesses.push((rank, read));
                            }
                        }
                        _ => self.report(AnomalyClass::Internal, (at, at), key, seen.len()),
                    }
                }
                ListOperation::Read { .. } => {}
            }
        }
        accesses.sort_by_key(|(rank, _)| *rank);
        accesses.into_iter().map(|(_, access)| access).collect()
    }

    /// For the keys in `unread`, finds the transactions that read or wrote the last version of the
    /// longest list.
    fn at_the_ends(
        &self,
        unread: &[(u32, u32)],
        collected: &Collected,
    ) -> HashSet<(u32, u32, Action)> {
        let is_unread = |key: u32| unread.binary_search_by_key(&key, |(key, _)| *key).is_ok();
        let end_of = |key: u32| self.longest[key as usize].0.len() as u64;
        let mut ends = HashSet::new();
        for (at, accesses) in collected.accesses.iter().enumerate() {
            for it in accesses.iter().filter(|it| it.version == end_of(it.key)) {
                if is_unread(it.key) {
                    ends.insert((number(at), it.key, it.action));
                }
            }
        }
        ends
    }

    /// Places committed but unread appends after the longest list.
    fn place_unread(&mut self, collected: &mut Collected) {
        let mut unread: Vec<(u32, u32)> = self
            .appends
            .iter()
            .filter(|(_, append)| {
                append.version == 0 && collected.included[append.transaction as usize]
            })
            .map(|((key, _), append)| (*key, append.transaction))
            .collect();
        unread.sort_unstable();
        unread.dedup();
        let ends = self.at_the_ends(&unread, collected);
        let mut next_key = number(self.keys.len());
        for writers in unread.chunk_by(|one, other| one.0 == other.0) {
            let key = writers[0].0;
            let mut last = self.longest[key as usize].0.len() as u64;
            let mut writers: Vec<u32> = writers.iter().map(|(_, writer)| *writer).collect();
            let touched_last =
                |writer: &u32, action: Action| ends.contains(&(*writer, key, action));
            // The next version belongs to the transaction that wrote the end of the list, or else
            // to a transaction that read the whole list.
            let own_end = writers.iter().position(|it| touched_last(it, Action::Write));
            let readers: Vec<usize> =
                (0..writers.len()).filter(|at| touched_last(&writers[*at], Action::Read)).collect();
            if let (None, [one, other, ..]) = (own_end, &readers[..]) {
                let (one, other) = (writers[*one], writers[*other]);
                let reason = Reason::ReadWrite { key, version: last };
                let edges = [(one, other), (other, one)];
                let evidence = edges.map(|(from, to)| Dependency { from, to, reason }).to_vec();
                self.anomalies.push(Anomaly { class: AnomalyClass::LostUpdate, evidence });
                continue;
            }
            let alone = (writers.len() == 1).then_some(0);
            if let Some(next) = own_end.or(readers.first().copied()).or(alone) {
                last += 1;
                let write = Access { version: last, key, action: Action::Write };
                collected.accesses[writers.remove(next) as usize].push(write);
            }
            if !writers.is_empty() {
                let marker = Access { version: 1, key: next_key, action: Action::Write };
                let end = Access { version: last + 1, key, action: Action::Write };
                collected.markers.push(vec![end, marker]);
                for writer in writers {
                    let after = Access { action: Action::Read, ..marker };
                    collected.accesses[writer as usize].push(after);
                }
                next_key += 1;
            }
        }
    }
}

impl Transactions {
    /// Adds a transaction as its client saw it.
    pub(super) fn push_observed<O>(&mut self, observed: &Observed<O>, accesses: Vec<Access>) {
        let returned = match observed.ending {
            Ending::Committed(returned) => returned,
            Ending::Aborted | Ending::Unknown => NEVER,
        };
        let name = (observed.process, observed.line);
        self.push(name, (observed.invoked, returned), accesses);
    }
}
