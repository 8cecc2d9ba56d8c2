//! An eventual read that this node's replica refuses: it may lag, and not know a table, or a change of
//! one, that the client was told of. So the leader is asked, but only *whether* there is such a thing.
//! What the leader shows is newer than what the next read would find here, and whoever asks one node
//! never sees it go back.

use ringleader_api::{ApiError, ErrorKind};
use ringleader_table::v2::Found;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the replica may take to learn of it: it hears from the leader every 50 ms.
const LEARN_MAX: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

/// What `here` finds, as soon as that is no refusal; a refusal counts if `at_leader` refuses as well.
pub(super) async fn read(
    mut here: impl AsyncFnMut() -> Result<Found, ApiError>,
    at_leader: impl Future<Output = Result<Found, ApiError>>,
) -> Result<Found, ApiError> {
    let found = here().await?;
    if !matches!(found, Found::Rejected(_)) {
        return Ok(found);
    }
    if let Found::Rejected(rejection) = at_leader.await? {
        return Err(rejection.into());
    }
    let deadline = Instant::now() + LEARN_MAX;
    while Instant::now() < deadline {
        let found = here().await?;
        if !matches!(found, Found::Rejected(_)) {
            return Ok(found);
        }
        sleep(LOOK_INTERVAL).await;
    }
    let message = "this node is far behind the leader";
    Err(ApiError::new(ErrorKind::ServiceUnavailable, message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_item::{Item, PackedItem, Refusal, TableName};

    fn refused() -> Found {
        Found::Rejected(Refusal::TableNotFound(TableName::new("songs").unwrap()).into())
    }

    fn item(version: u64) -> Found {
        let item = PackedItem::pack(&Item::from([("version", version.into())]));
        Found::Base(ringleader_table::Found::Item { item: Some(item), consumed: None })
    }

    fn run(
        here: impl AsyncFnMut() -> Result<Found, ApiError>,
        at_leader: Found,
    ) -> Result<Found, ApiError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(read(here, async { Ok(at_leader) }))
    }

    #[test]
    fn a_replica_that_lags_answers_itself_once_it_knows_the_table() {
        let mut looks = 0;
        let here = async || {
            looks += 1;
            Ok(if looks < 4 { refused() } else { item(1) })
        };
        assert_eq!(run(here, item(7)), Ok(item(1)), "and not what the leader has");
        assert_eq!(looks, 4);
    }

    #[test]
    fn what_the_leader_refuses_is_refused() {
        let error = run(async || Ok(refused()), refused()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ResourceNotFound);
        assert_eq!(run(async || Ok(item(3)), refused()), Ok(item(3)), "nobody asks the leader");
    }
}
