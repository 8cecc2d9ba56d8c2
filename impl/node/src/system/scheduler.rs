//! Asks the kernel how long a thread has run, and how long it has been ready to run without getting a core.

use super::simulated;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

/// The scheduler's statistics of one thread.
#[derive(Debug)]
pub(crate) struct SchedulerStatistics(File);

impl SchedulerStatistics {
    /// Opens the statistics of the calling thread. Returns `None` on systems other than Linux, and
    /// in a simulation, which must not depend on them.
    pub(crate) fn of_this_thread() -> Option<Self> {
        if simulated().is_some() {
            return None;
        }
        File::open("/proc/thread-self/schedstat").ok().map(Self)
    }

    /// Returns the total time that the thread has waited for a core, in microseconds.
    pub(crate) fn micros(&self) -> Option<u64> {
        Some(self.nanos(1)? / 1_000)
    }

    /// Returns for how long the thread has run.
    pub(crate) fn cpu_time(&self) -> Option<Duration> {
        self.nanos(0).map(Duration::from_nanos)
    }

    /// Reads one field of the statistics file. Field 0 is the time spent on a core, and field 1 is
    /// the time spent waiting for a core.
    fn nanos(&self, position: usize) -> Option<u64> {
        let mut text = [0; 64];
        let length = self.0.read_at(&mut text, 0).ok()?;
        str::from_utf8(&text[..length]).ok()?.split(' ').nth(position)?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_gives_the_time_on_a_core_and_then_the_wait_for_one() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"71000000 3349696 12\n", 0).unwrap();
        let statistics = SchedulerStatistics(file);
        assert_eq!(statistics.cpu_time(), Some(Duration::from_millis(71)));
        assert_eq!(statistics.micros(), Some(3_349));
    }
}
