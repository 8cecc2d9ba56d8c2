//! The installer and the readers of each version, in flat tables.

use std::collections::HashMap;

use super::anomaly::{Anomaly, AnomalyClass, Dependency, Reason};
use super::{Access, Action, Transactions, UNPLACED};

/// The installer of a key's initial version, which no transaction wrote.
pub(super) const NO_TRANSACTION: u32 = u32::MAX;

/// The `place` of an access that depends on no other transaction. This is a read of a version that
/// the same transaction read or wrote earlier, or a write whose version is unknown.
pub(super) const INNER: u32 = u32::MAX;

/// In a transaction with at most this many accesses, scanning the earlier accesses is faster than
/// using a hash table.
const LOOK_BACK_MAX: usize = 24;

/// The maximum number of anomalies that are listed. Any one of them is enough to prove the verdict.
const LISTED_MAX: usize = 16;

/// The number of transactions whose versions are prefetched together. That many fit in the
/// first-level cache.
pub(super) const FETCHED: usize = 32;

/// One version of one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    /// The transaction that installed it, or [`NO_TRANSACTION`].
    pub(super) installer: u32,
    /// The number of other transactions that read this version and have not been executed yet. The
    /// installer of the next version is not counted.
    pub(super) readers: u32,
    /// The head of this version's wait list (the transaction that was added last), or
    /// [`NO_TRANSACTION`].
    pub(super) waiting: u32,
}

impl Version {
    const NONE: Self = Self { installer: NO_TRANSACTION, readers: 0, waiting: NO_TRANSACTION };
}

/// All versions of all keys. The versions of each key are contiguous and in order, starting with
/// its initial version.
#[derive(Debug)]
pub(super) struct Versions {
    /// The position at which each key's versions begin, followed by the total number of versions.
    starts: Vec<u32>,
    /// The number of each version. Empty if every key's versions are numbered consecutively.
    numbers: Vec<u64>,
    /// The installer, the reader count and the wait list of each version.
    pub(super) list: Vec<Version>,
    /// For each access of the history, the position of its version in `list`, or [`INNER`].
    pub(super) place: Vec<u32>,
}

impl Versions {
    /// Finds the installer and the readers of each version.
    ///
    /// # Errors
    /// Returns the anomalies that can be detected without looking for cycles.
    pub(super) fn of(transactions: &Transactions) -> Result<Self, Vec<Anomaly>> {
        let (starts, all_placed) = starts(transactions);
        let mut anomalies = Vec::new();
        let list = vec![Version::NONE; starts[starts.len() - 1] as usize];
        let mut versions = Self { starts, numbers: Vec::new(), list, place: Vec::new() };
        if !all_placed || !versions.place_accesses(transactions, &mut anomalies) {
            versions.sort(transactions);
            anomalies = versions.duplicates(transactions);
            if !anomalies.is_empty() {
                return Err(anomalies);
            }
            versions.place_accesses(transactions, &mut anomalies);
        }
        versions.intermediate_reads(transactions, &mut anomalies);
        if anomalies.is_empty() { Ok(versions) } else { Err(anomalies) }
    }

    /// The number of a version of that key.
    pub(super) fn number(&self, key: u32, version: u32) -> u64 {
        let counted = || u64::from(version - self.starts[key as usize]);
        self.numbers.get(version as usize).copied().unwrap_or_else(counted)
    }

    /// Returns the installer of the version that follows `version`, unless that installer is
    /// `except`.
    pub(super) fn next_installer(&self, version: u32, except: u32) -> Option<u32> {
        let installer = self.list.get(version as usize + 1)?.installer;
        (installer != NO_TRANSACTION && installer != except).then_some(installer)
    }

    /// Prefetches versions into the cache. Histories are long and have many keys, so nearly every
    /// access to a version is a cache miss. Loading many versions at once overlaps those misses.
    pub(super) fn fetch(&self, places: &[u32]) {
        fetch(&self.list, places.iter().map(|place| *place as usize));
    }

    /// Empties the list of waiting transactions of every version.
    pub(super) fn clear_waiters(&mut self) {
        self.list.iter_mut().for_each(|version| version.waiting = NO_TRANSACTION);
    }

    /// The position of a version.
    fn find(&self, key: u32, number: u64) -> Option<u32> {
        let (start, end) = (self.starts[key as usize], self.starts[key as usize + 1]);
        if self.numbers.is_empty() {
            let number = u32::try_from(number).ok()?;
            return (number < end - start).then_some(start + number);
        }
        let found = self.numbers[start as usize..end as usize].binary_search(&number).ok()?;
        Some(start + u32::try_from(found).expect("less than a 32-bit end"))
    }

    /// Finds the version of each access, and counts its readers; reports reads of unwritten values,
    /// and transactions that do not see what they saw or wrote themselves.
    ///
    /// If `numbers` is empty, assumes that the writes of each key are numbered 1, 2, 3 and so on,
    /// and records the installers as it goes. Returns `false` if that assumption turns out to be
    /// wrong.
    fn place_accesses(
        &mut self,
        transactions: &Transactions,
        anomalies: &mut Vec<Anomaly>,
    ) -> bool {
        let counted_up = self.numbers.is_empty();
        let mut places = Vec::with_capacity(transactions.accesses.len());
        let mut earlier: HashMap<u32, Earlier> = HashMap::new();
        for at in 0..transactions.len() {
            if counted_up && at % FETCHED == 0 {
                self.fetch_next(transactions, at);
            }
            let transaction = number(at);
            let accesses = transactions.accesses(at);
            earlier.clear();
            for (position, access) in accesses.iter().enumerate() {
                let before = if accesses.len() <= LOOK_BACK_MAX {
                    look_back(&accesses[..position], access.key)
                } else {
                    let known = earlier.get(&access.key).copied();
                    let first = known.map_or(position, |it| it.first);
                    earlier.insert(access.key, Earlier { first, latest: position });
                    known
                };
                if access.version == UNPLACED {
                    places.push(INNER);
                    continue;
                }
                let is_write = access.action == Action::Write;
                let Some(place) = self.find(access.key, access.version) else {
                    if is_write {
                        return false;
                    }
                    report(anomalies, AnomalyClass::Garbage, vec![about(transaction, access)]);
                    places.push(INNER);
                    continue;
                };
                let version = &mut self.list[place as usize];
                if counted_up && is_write {
                    if access.version == 0 || version.installer != NO_TRANSACTION {
                        return false;
                    }
                    version.installer = transaction;
                }
                let fits = match before {
                    Some(before) => self.follows(accesses, before, (access, place)),
                    None if is_write => true,
                    None => {
                        version.readers += 1;
                        version.installer != transaction
                    }
                };
                if !fits {
                    report(anomalies, AnomalyClass::Internal, vec![about(transaction, access)]);
                }
                let waits = is_write || before.is_none() && fits;
                places.push(if waits { place } else { INNER });
            }
        }
        self.place = places;
        true
    }

    /// Returns whether an access is consistent with the transaction's earlier accesses to the same
    /// key. A read must see the version that the transaction last read or wrote, and a write must
    /// install a later version.
    fn follows(
        &mut self,
        accesses: &[Access],
        Earlier { first, latest }: Earlier,
        (access, place): (&Access, u32),
    ) -> bool {
        let known = accesses[latest].version;
        if access.action == Action::Read {
            return known == UNPLACED || known == access.version;
        }
        // A transaction that reads a version and installs the next does not count as its reader.
        let first = &accesses[first];
        if first.action == Action::Read && first.version == self.number(access.key, place - 1) {
            self.list[place as usize - 1].readers -= 1;
        }
        known == UNPLACED || known < access.version
    }

    /// Prefetches the versions of the next batch of transactions, starting at `from`. Used when the
    /// versions are numbered consecutively.
    fn fetch_next(&self, transactions: &Transactions, from: usize) {
        let last = transactions.len().min(from + FETCHED) - 1;
        let accesses = transactions.range(from).start..transactions.range(last).end;
        let place = |it: &Access| self.find(it.key, it.version).unwrap_or(INNER) as usize;
        fetch(&self.list, transactions.accesses[accesses].iter().map(place));
    }

    /// Sorts the installers of each key by the numbers of their versions.
    fn sort(&mut self, transactions: &Transactions) {
        let keys = self.starts.len() - 1;
        let mut pairs = vec![(0_u64, NO_TRANSACTION); self.list.len()];
        let mut next: Vec<u32> = self.starts[..keys].iter().map(|start| start + 1).collect();
        for at in 0..transactions.len() {
            for access in transactions.accesses(at).iter().filter(|it| is_placed_write(it)) {
                let slot = &mut next[access.key as usize];
                pairs[*slot as usize] = (access.version, number(at));
                *slot += 1;
            }
        }
        for bounds in self.starts.windows(2) {
            // The initial version stays first, even if a write also claims version 0.
            pairs[bounds[0] as usize + 1..bounds[1] as usize].sort_unstable();
        }
        let version = |pair: &(u64, u32)| Version { installer: pair.1, ..Version::NONE };
        self.list = pairs.iter().map(version).collect();
        self.numbers = pairs.iter().map(|(number, _)| *number).collect();
    }

    /// Reports the versions that were installed twice. If both installers had read the same earlier
    /// version, the anomaly is a lost update.
    fn duplicates(&self, transactions: &Transactions) -> Vec<Anomaly> {
        let (numbers, list) = (&self.numbers, &self.list);
        let mut anomalies = Vec::new();
        for (key, bounds) in self.starts.windows(2).enumerate() {
            for at in bounds[0] as usize + 1..bounds[1] as usize {
                if numbers[at] != numbers[at - 1] {
                    continue;
                }
                let key = number(key);
                let (from, to) = (list[at - 1].installer, list[at].installer);
                if from == NO_TRANSACTION {
                    let reason = Reason::Version { key, version: 0 };
                    let garbage = AnomalyClass::Garbage;
                    report(&mut anomalies, garbage, vec![Dependency::alone(to, reason)]);
                    continue;
                }
                let saw = |owner: u32| {
                    let mut accesses = transactions.accesses(owner as usize).iter();
                    let seen = accesses.find(|it| it.key == key && it.action == Action::Read);
                    seen.map(|it| it.version)
                };
                let both_saw = from != to && saw(from).is_some() && saw(from) == saw(to);
                let class =
                    if both_saw { AnomalyClass::LostUpdate } else { AnomalyClass::DuplicateWrite };
                let reason = Reason::Version { key, version: numbers[at] };
                report(&mut anomalies, class, vec![Dependency { from, to, reason }]);
            }
        }
        anomalies
    }

    /// Reports reads of a version that the installing transaction later overwrote.
    fn intermediate_reads(&self, transactions: &Transactions, anomalies: &mut Vec<Anomaly>) {
        let overwritten = |pair: &[Version]| {
            pair[0].readers > 0
                && pair[0].installer != NO_TRANSACTION
                && pair[0].installer == pair[1].installer
        };
        let pairs = self.list.windows(2).enumerate();
        let found = pairs.filter(|(_, pair)| overwritten(pair)).take(LISTED_MAX);
        for (version, pair) in found {
            let (installer, place) = (pair[0].installer, number(version));
            let reads = |at: &u32| {
                let mut range = transactions.range(*at as usize);
                *at != installer && range.any(|position| self.place[position] == place)
            };
            let Some(reader) = (0..number(transactions.len())).find(reads) else {
                continue; // its installer counted itself, which was reported
            };
            let key = self.key_of(place, transactions, installer);
            let reason = Reason::WriteRead { key, version: self.number(key, place) };
            let edge = Dependency { from: installer, to: reader, reason };
            report(anomalies, AnomalyClass::G1b, vec![edge]);
        }
    }

    /// The key of a version that `owner` read or wrote.
    pub(super) fn key_of(&self, version: u32, transactions: &Transactions, owner: u32) -> u32 {
        let range = transactions.range(owner as usize);
        let found = range.clone().find(|position| self.place[*position] == version);
        transactions.accesses[found.expect("the owner accessed the version")].key
    }
}

/// What a transaction did with a key so far: the positions of its first and its latest access.
#[derive(Clone, Copy, Debug)]
struct Earlier {
    first: usize,
    latest: usize,
}

/// The accesses to the key among `before`.
fn look_back(before: &[Access], key: u32) -> Option<Earlier> {
    let latest = before.iter().rposition(|it| it.key == key)?;
    let first = before.iter().position(|it| it.key == key)?;
    Some(Earlier { first, latest })
}

fn is_placed_write(access: &Access) -> bool {
    access.action == Action::Write && access.version != UNPLACED
}

/// Returns the position at which each key's versions begin, including a slot for the initial
/// version, followed by the end position. Also returns whether the version of every write is known.
fn starts(transactions: &Transactions) -> (Vec<u32>, bool) {
    let keys = transactions.accesses.iter().map(|it| it.key + 1).max().unwrap_or(0) as usize;
    let mut starts = vec![0_u32; keys + 1];
    let mut all_placed = true;
    for access in &transactions.accesses {
        starts[access.key as usize] += u32::from(is_placed_write(access));
        all_placed &= access.version != UNPLACED;
    }
    let mut sum = 0;
    for start in &mut starts[..keys] {
        let count = *start + 1;
        *start = sum;
        sum += count;
    }
    starts[keys] = sum;
    (starts, all_placed)
}

fn fetch(list: &[Version], places: impl Iterator<Item = usize>) {
    let seen = places.filter_map(|place| list.get(place)).fold(0, |seen, it| seen ^ it.installer);
    std::hint::black_box(seen);
}

fn about(transaction: u32, access: &Access) -> Dependency {
    let reason = Reason::Version { key: access.key, version: access.version };
    Dependency::alone(transaction, reason)
}

fn report(anomalies: &mut Vec<Anomaly>, class: AnomalyClass, evidence: Vec<Dependency>) {
    if anomalies.len() < LISTED_MAX {
        anomalies.push(Anomaly { class, evidence });
    }
}

/// Converts a position to `u32`. It always fits, because the number of accesses is limited to 32
/// bits.
pub(super) fn number(at: usize) -> u32 {
    u32::try_from(at).expect("no more than 2^32 accesses")
}
