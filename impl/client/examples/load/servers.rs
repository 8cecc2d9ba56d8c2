//! Measures the CPU time of the server processes.

use std::ops::Sub;

use anyhow::{Context, Result};

/// What some processes have used together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Used {
    /// Processor time, user and system.
    pub(crate) cpu_seconds: f64,
    /// What they gave to the disk, in bytes.
    pub(crate) disk_bytes: f64,
}

impl Sub for Used {
    type Output = Self;

    fn sub(self, earlier: Self) -> Self {
        Self {
            cpu_seconds: self.cpu_seconds - earlier.cpu_seconds,
            disk_bytes: self.disk_bytes - earlier.disk_bytes,
        }
    }
}

/// What these processes have used so far.
#[expect(clippy::cast_precision_loss, reason = "figures of three digits")]
pub(crate) fn used(processes: &[u32]) -> Result<Used> {
    let ticks_per_second = rustix::param::clock_ticks_per_second();
    let (mut ticks, mut written) = (0, 0);
    for process in processes {
        let stat = read(*process, "stat")?;
        // The name, which may hold anything, is in parentheses; utime and stime are the 14th and 15th.
        let rest = stat.rsplit_once(')').context("no name")?.1;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        ticks += fields[11].parse::<u64>()? + fields[12].parse::<u64>()?;
        let io = read(*process, "io")?;
        let bytes = io.lines().find_map(|line| line.strip_prefix("write_bytes: "));
        written += bytes.context("no bytes written")?.parse::<u64>()?;
    }
    let cpu_seconds = ticks as f64 / ticks_per_second as f64;
    Ok(Used { cpu_seconds, disk_bytes: written as f64 })
}

fn read(process: u32, file: &str) -> Result<String> {
    let path = format!("/proc/{process}/{file}");
    std::fs::read_to_string(&path).with_context(|| format!("read {path}"))
}
