//! The content of a simulated file: the durable bytes, and the bytes as last written.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::SECTOR_LENGTH;

type Sector = [u8; SECTOR_LENGTH];

/// The content of a sector. `None` stands for all zeros.
pub(super) type Version = Option<Arc<Sector>>;

static ZEROS: Sector = [0; SECTOR_LENGTH];

fn bytes_of(version: &Version) -> &Sector {
    version.as_deref().unwrap_or(&ZEROS)
}

/// The bytes of a file, stored by sector. A clone shares each sector until one side writes to it.
/// Sectors of zeros take no memory, which matters because most of a new segment or tree, and most
/// of each block in it, is never written.
#[derive(Clone, Debug, Default)]
pub(super) struct Bytes {
    /// The file's sectors. Invariant: the bytes beyond the end of the file are zero.
    sectors: Vec<Version>,
    length: usize,
}

impl From<&[u8]> for Bytes {
    fn from(bytes: &[u8]) -> Self {
        let mut file = Self::default();
        file.resize(bytes.len());
        file.write(0, bytes);
        file
    }
}

impl Bytes {
    pub(super) fn length(&self) -> usize {
        self.length
    }

    /// Truncates the file, or extends it with zeros.
    pub(super) fn resize(&mut self, length: usize) {
        self.sectors.resize(length.div_ceil(SECTOR_LENGTH), None);
        let within = length % SECTOR_LENGTH;
        if length < self.length && within > 0 {
            self.sector_mut(length / SECTOR_LENGTH)[within..].fill(0);
        }
        self.length = length;
    }

    /// Returns a whole sector. Sectors beyond the end of the file read as zeros.
    fn sector(&self, sector: usize) -> &Version {
        self.sectors.get(sector).unwrap_or(&None)
    }

    fn sector_mut(&mut self, sector: usize) -> &mut Sector {
        Arc::make_mut(self.sectors[sector].get_or_insert_with(|| Arc::new(ZEROS)))
    }

    pub(super) fn read(&self, offset: usize, buffer: &mut [u8]) {
        assert!(offset + buffer.len() <= self.length, "the caller stays within the file");
        for (sector, start, range) in parts(offset, buffer.len()) {
            let part = &mut buffer[range];
            match &self.sectors[sector] {
                Some(held) => part.copy_from_slice(&held[start..start + part.len()]),
                None => part.fill(0),
            }
        }
    }

    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        assert!(offset + bytes.len() <= self.length, "the caller makes room");
        for (sector, start, range) in parts(offset, bytes.len()) {
            self.write_part(sector, start, &bytes[range]);
        }
    }

    /// Writes some bytes of one sector.
    fn write_part(&mut self, sector: usize, start: usize, part: &[u8]) {
        if let Some(whole) = part.first_chunk() {
            self.sectors[sector] = (*whole != ZEROS).then(|| Arc::new(*whole));
        } else {
            self.sector_mut(sector)[start..start + part.len()].copy_from_slice(part);
        }
    }

    pub(super) fn to_vec(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.length];
        self.read(0, &mut bytes);
        bytes
    }

    /// Overwrites a sector, or the part of it that lies within the file.
    pub(super) fn put(&mut self, sector: usize, version: &Version) {
        let start = sector * SECTOR_LENGTH;
        if start + SECTOR_LENGTH <= self.length {
            self.sectors[sector].clone_from(version);
        } else if start < self.length {
            self.write(start, &bytes_of(version)[..self.length - start]);
        }
    }

    /// Flips a bit, unless it is beyond the end.
    pub(super) fn flip(&mut self, bit: u64) {
        let at = usize::try_from(bit / 8).ok().filter(|&at| at < self.length);
        if let Some(at) = at {
            self.sector_mut(at / SECTOR_LENGTH)[at % SECTOR_LENGTH] ^= 1 << (bit % 8);
        }
    }
}

/// Splits `length` bytes at `offset` into one piece per sector. Each item holds the sector's
/// number, the piece's offset within the sector, and the piece's range within the `length` bytes.
fn parts(offset: usize, length: usize) -> impl Iterator<Item = (usize, usize, Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let (sector, start) = ((offset + done) / SECTOR_LENGTH, (offset + done) % SECTOR_LENGTH);
        let range = done..length.min(done + SECTOR_LENGTH - start);
        done = range.end;
        (!range.is_empty()).then_some((sector, start, range))
    })
}

/// A set of sectors, stored as a bitmap because most writes touch many consecutive sectors.
#[derive(Clone, Debug, Default)]
struct Sectors(Vec<u64>);

impl Sectors {
    /// Adds a sector, and returns whether it was absent before.
    fn insert(&mut self, sector: usize) -> bool {
        let (word, bit) = (sector / 64, 1 << (sector % 64));
        if self.0.len() <= word {
            self.0.resize(word + 1, 0);
        }
        let is_new = self.0[word] & bit == 0;
        self.0[word] |= bit;
        is_new
    }

    fn iter(&self) -> impl Iterator<Item = usize> {
        let words = self.0.iter().enumerate();
        words.flat_map(|(word, &bits)| {
            let without_first = |bits: &u64| Some(bits & (bits - 1)).filter(|rest| *rest != 0);
            let left = std::iter::successors(Some(bits).filter(|bits| *bits != 0), without_first);
            left.map(move |bits| 64 * word + bits.trailing_zeros() as usize)
        })
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Contents {
    /// The content that is certain to survive a power loss.
    pub(super) stable: Bytes,
    /// The content that a running process reads.
    pub(super) cached: Bytes,
    /// The sectors that were written or truncated since they were last synced. No other sector
    /// differs between `stable` and `cached`.
    unsynced: Sectors,
    /// The intermediate contents of the unsynced sectors that were written more than once.
    passed: BTreeMap<usize, Vec<Version>>,
    /// The sectors that a failed sync covered. No later sync makes them durable unless they are
    /// written again. All of them are also in `unsynced`.
    doubtful: BTreeSet<usize>,
}

impl Contents {
    /// Creates a file whose whole content is durable.
    pub(super) fn durable(bytes: Bytes) -> Self {
        Self { stable: bytes.clone(), cached: bytes, ..Self::default() }
    }

    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        assert!(offset + bytes.len() <= self.cached.length, "the caller makes room");
        for (sector, start, range) in parts(offset, bytes.len()) {
            let part = &bytes[range];
            let held = &bytes_of(self.cached.sector(sector))[start..start + part.len()];
            if self.doubtful.is_empty() && part == held {
                continue; // Most of a block is padding, and most of a page as it was.
            }
            // Writing a sector again after a failed sync lets the next sync make it durable.
            self.doubtful.remove(&sector);
            if !self.unsynced.insert(sector) {
                let before = self.cached.sector(sector);
                if bytes_of(before) != bytes_of(self.stable.sector(sector)) {
                    self.passed.entry(sector).or_default().push(before.clone());
                }
            }
            self.cached.write_part(sector, start, part);
        }
    }

    pub(super) fn sync(&mut self) {
        self.stable.resize(self.cached.length());
        if self.doubtful.is_empty() {
            for sector in self.unsynced.iter() {
                self.stable.put(sector, self.cached.sector(sector));
            }
            self.unsynced.0.clear();
            self.passed.clear();
            return;
        }
        let mut left = Sectors::default();
        for sector in self.unsynced.iter() {
            if self.doubtful.contains(&sector) {
                left.insert(sector);
            } else {
                self.stable.put(sector, self.cached.sector(sector));
            }
        }
        self.unsynced = left;
        self.passed.retain(|sector, _| self.doubtful.contains(sector));
    }

    pub(super) fn fail_sync(&mut self) {
        self.doubtful.extend(self.unsynced.iter());
    }

    pub(super) fn set_length(&mut self, length: usize) {
        // Mark the truncated sectors as unsynced, because they must read as zeros if the file grows
        // again.
        for sector in length / SECTOR_LENGTH..self.cached.length().div_ceil(SECTOR_LENGTH) {
            self.unsynced.insert(sector);
        }
        self.cached.resize(length);
    }

    /// Returns the unsynced sectors, each with every content that it may have after a power loss.
    /// The durable content comes first.
    pub(super) fn versions(&self) -> Vec<(usize, Vec<Version>)> {
        let within = |sector: usize| sector * SECTOR_LENGTH < self.cached.length();
        let versions = |sector: usize| {
            let (stable, cached) = (self.stable.sector(sector), self.cached.sector(sector));
            let passed = self.passed.get(&sector).into_iter().flatten();
            let mut versions = vec![stable.clone()];
            for version in passed.chain([cached]) {
                if versions.iter().all(|it| bytes_of(it) != bytes_of(version)) {
                    versions.push(version.clone());
                }
            }
            (versions.len() > 1).then_some((sector, versions))
        };
        self.unsynced.iter().filter(|&sector| within(sector)).filter_map(versions).collect()
    }

    /// Discards all unsynced data, so that the cached content equals the durable content.
    pub(super) fn settle(&mut self) {
        self.cached.resize(self.stable.length());
        for sector in std::mem::take(&mut self.unsynced).iter() {
            self.cached.put(sector, self.stable.sector(sector));
        }
        self.passed.clear();
        self.doubtful.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand_xoshiro::SplitMix64;
    use rand_xoshiro::rand_core::{Rng, SeedableRng};

    #[test]
    fn a_file_is_a_vector_that_shares_its_sectors() {
        let (mut file, mut twin) = (Bytes::default(), Vec::new());
        let mut random = SplitMix64::seed_from_u64(1);
        let mut below = |bound: usize| random.next_u32() as usize % bound;
        for _ in 0..3_000 {
            let copy = (file.clone(), twin.clone());
            if below(4) == 0 {
                let length = below(5 * SECTOR_LENGTH);
                file.resize(length);
                twin.resize(length, 0);
            } else {
                let start = below(twin.len() + 1);
                let end = start + below(twin.len() - start + 1);
                let bytes = vec![[0, 0, 7][below(3)]; end - start];
                file.write(start, &bytes);
                twin[start..end].copy_from_slice(&bytes);
            }
            assert_eq!(file.to_vec(), twin);
            assert_eq!(copy.0.to_vec(), copy.1, "a copy stays as it was");
        }
    }
}
