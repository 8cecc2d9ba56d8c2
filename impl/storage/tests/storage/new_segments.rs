//! Tests how many syncs a new segment costs, which determines how long a growing log waits on a
//! slow disk.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use ringleader_storage::disk::{Disk, DiskFaults, DiskSetting, FaultyDisk, SimulatedDisk};
use ringleader_storage::wal::{Options, Wal};

const OPTIONS: Options = Options { owner: 3, segment_length: 16 << 20 };

/// The number of 256 KiB steps in which a segment is filled with zeros.
const STEPS: u64 = 64;

/// A sync delay long enough that a background thread cannot get far ahead of the test, even on a
/// busy machine.
const SLOW: Duration = Duration::from_millis(200);

/// Creates a log whose later syncs are delayed and counted.
fn log_with_delay(sync_delay: Duration) -> (Arc<dyn Disk>, DiskFaults, Wal) {
    let faults = DiskFaults::default();
    let disk = FaultyDisk::new(Arc::new(SimulatedDisk::new()), faults.clone()).unwrap();
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let wal = Wal::create(&disk, OPTIONS).unwrap();
    faults.set(DiskSetting { sync_delay, ..DiskSetting::default() });
    (disk, faults, wal)
}

#[test]
fn a_commit_waits_for_few_syncs_of_the_next_segment() {
    for is_prepared_ahead in [true, false] {
        let (disk, faults, mut wal) = log_with_delay(SLOW);
        for _ in 0..3 {
            wal.append(1, &vec![7; 6 << 20]);
        }
        if is_prepared_ahead {
            wal.prepare_ahead();
        }
        let end = wal.commit().unwrap();
        let syncs = faults.toll().slowed;
        assert!(end.0 > OPTIONS.segment_length);
        assert!(syncs < STEPS / 2, "{syncs} syncs, prepared ahead: {is_prepared_ahead}");

        faults.set(DiskSetting::default());
        drop(wal);
        assert_eq!(Wal::open(&disk, OPTIONS).unwrap().1.end, end);
    }
}

#[test]
fn closing_the_log_waits_for_few_syncs_of_the_next_segment() {
    let (_disk, faults, mut wal) = log_with_delay(SLOW);
    wal.prepare_ahead();
    drop(wal);
    let syncs = faults.toll().slowed;
    assert!(syncs < STEPS / 2, "{syncs} syncs");
}

#[test]
fn a_segment_that_nobody_waits_for_is_written_in_steps() {
    let (disk, faults, mut wal) = log_with_delay(Duration::from_micros(1));
    wal.prepare_ahead();
    let deadline = Instant::now() + Duration::from_mins(1);
    while !disk.list().unwrap().iter().any(|name| name == "000000000001.wal") {
        assert!(Instant::now() < deadline, "the next segment was not prepared");
        thread::sleep(Duration::from_millis(5));
    }
    assert!(faults.toll().slowed >= STEPS);
}
