//! Tests of a node whose disk has stalled.

use super::*;

#[test]
fn a_node_whose_disk_stalls_says_so() {
    on_one_thread(Clock::Real, async {
        let group = Group::new(Duration::from_millis(100)).await;
        let mut group = Group { size: 1, segment_length: 8 << 20, ..group };
        let faults = DiskFaults::default();
        let disk = FaultyDisk::new(Arc::new(SimulatedDisk::new()), faults.clone()).unwrap();
        group.disks.insert(ReplicaId(0), Arc::new(disk));
        let node = group.start(ReplicaId(0)).await;
        node.write(7).await;
        let sync_delay = Duration::from_secs(4);
        faults.set(DiskSetting { sync_delay, sync_fails: true, ..DiskSetting::default() });
        let (pipe, large) = (Pipe::into(from_ref(&node.handle)), Command::from(vec![0; 1 << 20]));
        let count = (LOG_BACKLOG_BYTES_MAX / large.len()) as u64;
        let last = node.handle.status().last.0 + count;
        for number in 0..count {
            pipe.write(0, number, large.clone()).await;
        }
        while node.handle.status().last.0 < last {
            tokio::task::yield_now().await;
        }
        // Pause the clock, so that from here on only the disk takes time.
        tokio::time::pause();
        assert_eq!(node.handle.write(append(8)).await, Outcome::Refused(RefusedBecause::Stalled));
    });
}
