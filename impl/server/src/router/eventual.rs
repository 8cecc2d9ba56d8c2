//! An eventual read that this node's replica refuses: it may lag, and not know a table, or a change of
//! one, that the client has seen. So the leader is asked, but only *whether* there is such a thing.
//! What the leader shows is newer than what the next read would find here, and a client of one node
//! never sees it go back.

use super::read::Unread;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_table::request::Found;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the replica may take to learn of it: it hears from the leader every 50 ms.
const LEARN_MAX: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

pub(super) fn is_rejection(found: &Found) -> bool {
    matches!(found, Found::Rejected(_))
}

/// After a rejection: the leader's rejection or redirect, or else what `here` finds once it has caught up.
pub(super) async fn confirm(
    mut here: impl AsyncFnMut() -> Result<Found, Unread>,
    at_leader: impl Future<Output = Result<Found, Unread>>,
) -> Result<Found, Unread> {
    let found = at_leader.await?;
    if matches!(found, Found::Rejected(_) | Found::Moved(_)) {
        return Ok(found);
    }
    let deadline = Instant::now() + crate::system::paced(LEARN_MAX);
    while Instant::now() < deadline {
        let found = here().await?;
        if !is_rejection(&found) {
            return Ok(found);
        }
        sleep(LOOK_INTERVAL).await;
    }
    let message = "this node is far behind the leader";
    Err(ApiError::new(ErrorKind::ServiceUnavailable, message).into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_item::{Item, PackedItem, Refusal, TableName};

    fn refused() -> Found {
        let refusal = Refusal::TableNotFound(TableName::new("songs").unwrap());
        Found::Rejected(refusal.into())
    }

    fn item(version: u64) -> Found {
        let item = PackedItem::pack(&Item::from([("version", version.into())]));
        Found::Item { item: Some(item), consumed: None }
    }

    fn run(here: impl AsyncFnMut() -> Result<Found, Unread>, at_leader: Found) -> Option<Found> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(confirm(here, async { Ok(at_leader) })).ok()
    }

    #[test]
    fn a_replica_that_lags_answers_itself_once_it_knows_the_table() {
        let mut looks = 0;
        let here = async || {
            looks += 1;
            Ok(if looks < 4 { refused() } else { item(1) })
        };
        assert_eq!(run(here, item(7)), Some(item(1)), "and not what the leader has");
        assert_eq!(looks, 4);
    }

    #[test]
    fn what_the_leader_refuses_is_refused() {
        assert_eq!(run(async || Ok(item(3)), refused()), Some(refused()));
    }
}
