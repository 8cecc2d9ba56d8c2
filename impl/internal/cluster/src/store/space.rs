//! How a node divides the space of its disks.
//!
//! Deleting data needs space before it frees any: in the log, in a flush, and in the compaction
//! that finally reclaims the space. The disk reserve covers that. On a small disk, the store's
//! files and the checkpoint interval are made smaller, so that the reserve can be smaller too.

use super::Directory;
use ringleader_config::Config;
use ringleader_storage::disk::Volume;
use ringleader_system::faults::Injected;
use ringleader_system::files;

/// One file of the store, and likewise the commands between two checkpoints, may take at most
/// `1 / PARTS` of a disk.
const PARTS: u64 = 64;
const PART_BYTES_MIN: u64 = 1 << 20;
const FILE_BYTES_MAX: u64 = 32 << 20;

/// The space reserved for two log segments: the one that the log prepares in advance, and the next
/// one.
const SEGMENTS_BYTES: u64 = 32 << 20;

/// The number of checkpoint intervals by which the log grows before it is trimmed.
const RESERVED_INTERVALS: u64 = 4;

/// The approximate number of files that a compaction writes before it removes any.
const RESERVED_FILES: u64 = 8;

/// The default reserve is at most `1 / RESERVE_PARTS` of a disk.
const RESERVE_PARTS: u64 = 3;

/// The space that compaction leaves free, which is enough for one log segment and a small flush.
const SPARE_BYTES: u64 = 20 << 20;

/// The smallest recommended disk for the log. On a smaller disk, the segments in use can leave less
/// free space than the reserve.
const LOG_DISK_BYTES_MIN: u64 = 128 << 20;

/// The sizes that follow from a node's disks and its configuration.
pub struct Space {
    pub(super) volume: Volume,
    /// The disks to watch, each with its reserve.
    pub reserves: Vec<(Volume, u64)>,
    pub checkpoint_bytes: usize,
    /// The maximum size of the commands that the log keeps for a peer that is down. It is limited
    /// because deleting data cannot free this space.
    pub held_back_bytes: usize,
    pub(super) file_bytes: u64,
    pub(super) spare_bytes: u64,
}

impl Space {
    pub(super) fn of(config: &Config, faults: Option<&Injected>) -> Self {
        let volume = files().volume(&config.data_dir);
        let volume =
            faults.into_iter().fold(volume, |it, faults| it.with_faults(faults.disk.clone()));
        let log = Directory(&config.data_dir).log();
        let is_apart = files().device(&log) != files().device(&config.data_dir);
        let log = is_apart.then(|| files().volume(&log));
        let size = |volume: &Volume| volume.space().map_or(u64::MAX, |it| it.total_bytes);
        let part = |volume: &Volume| (size(volume) / PARTS).max(PART_BYTES_MIN);
        let file_bytes = part(&volume).min(FILE_BYTES_MAX);
        let log_part = usize::try_from(part(log.as_ref().unwrap_or(&volume))).unwrap_or(usize::MAX);
        let log_disk_bytes = size(log.as_ref().unwrap_or(&volume));
        if log_disk_bytes < LOG_DISK_BYTES_MIN {
            tracing::warn!(
                disk_mib = log_disk_bytes >> 20,
                needed_mib = LOG_DISK_BYTES_MIN >> 20,
                "the disk is too small for the log: it may stay full after all data is deleted"
            );
        }
        let checkpoint_bytes = config.checkpoint_bytes.min(log_part);
        let for_log = SEGMENTS_BYTES + RESERVED_INTERVALS * checkpoint_bytes as u64;
        let usual = (for_log + RESERVED_FILES * file_bytes).min(size(&volume) / RESERVE_PARTS);
        let reserve = config.disk_reserve_bytes.unwrap_or(usual);
        let mut reserves = vec![(volume.clone(), reserve)];
        reserves.extend(
            log.map(|log| (log.clone(), for_log.min(reserve).min(size(&log) / RESERVE_PARTS))),
        );
        Self {
            volume,
            reserves,
            checkpoint_bytes,
            held_back_bytes: log_part.saturating_mul(2),
            file_bytes,
            spare_bytes: SPARE_BYTES.min(reserve / 2),
        }
    }
}
