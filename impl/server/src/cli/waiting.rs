//! Turns clients away from the API port while a process waits for its cluster.
//!
//! The operating system queues connections together with their requests. Serving them after a long
//! wait would run requests that their clients have abandoned. For example, an old `DeleteTable`
//! could delete a table that has since been created again.

use ringleader_system::Listener;
use std::time::Duration;
use tokio::time::sleep;

/// The longest time that a client's connection stays in the listen queue.
const QUEUED_MAX: Duration = Duration::from_secs(3);

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Awaits `waiting`. After `QUEUED_MAX`, starts to close incoming connections, so that their
/// clients try another node.
pub(super) async fn refusing_clients<T>(api: &Listener, waiting: impl Future<Output = T>) -> T {
    let refusing = async {
        sleep(QUEUED_MAX).await;
        loop {
            if api.accept().await.is_err() {
                sleep(RETRY_DELAY).await;
            }
        }
    };
    tokio::select! {
        biased;
        result = waiting => result,
        never = refusing => never,
    }
}
