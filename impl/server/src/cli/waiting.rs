//! The API port of a process that waits for its cluster.
//!
//! The operating system queues connections with their requests. Serving those after a long wait would run requests
//! that their clients have given up, such as a `DeleteTable` for a table that was created again since.

use ringleader_platform::system::Listener;
use std::time::Duration;
use tokio::time::sleep;

/// Clients wait in the queue for at most this time.
const QUEUED_MAX: Duration = Duration::from_secs(3);

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Awaits `waiting`. If that takes long, it closes the clients' connections, so that they try another node.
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
