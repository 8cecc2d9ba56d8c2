//! The lock as a process: a server lends it for ever, a client uses it for one lease.

use crate::lock::{Lock, Rules};
use anyhow::{Result, bail};
use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_node::machine::{Endpoint, Process};
use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::wal::{Options, Wal};
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// Runs node `id` of those at the addresses `all`, with its log in `data`.
pub fn run(rules: Rules, id: u8, listener: TcpListener, all: &[&str], data: &Path) -> Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(DirectoryDisk::open(data)?);
    let (wal, recovered) = Wal::open_or_create(&disk, Options::new(id.into()))?;
    let peers = (0..).map(ReplicaId).zip(all.iter().map(ToString::to_string)).collect();
    listener.set_nonblocking(true)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let listener = listener.try_into()?;
        let endpoint = Endpoint { id: ReplicaId(id), listener, peers, tls: None };
        let mut process = Process::start(&rules, endpoint, wal, &recovered)?;
        if id == 0 { serve(&mut process).await } else { borrow(id, &mut process).await }
    })
}

/// Lets the machine hear its peers, its timers and its disk.
async fn serve(process: &mut Process<Lock>) -> Result<()> {
    loop {
        process.turn().await?;
    }
}

/// Asks until it has the lock, for a minute at most, and uses it until the lease ends.
async fn borrow(id: u8, process: &mut Process<Lock>) -> Result<()> {
    let mut used = false;
    for attempt in 0..1200 {
        let time = UNIX_EPOCH.elapsed()?.as_millis();
        if process.machine().holds(process.now()) {
            println!("node {id} uses the lock at {time}");
            used = true;
        } else if used {
            return Ok(());
        } else {
            process.request(RequestId(attempt), ())?;
        }
        tokio::time::timeout(Duration::from_millis(50), serve(process)).await.unwrap_or(Ok(()))?;
    }
    bail!("node {id} did not get the lock")
}
