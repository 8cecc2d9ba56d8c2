//! Bounds the memory of answers that are being put together. A request reserves room for the longest answer
//! that it can have before it is executed, so a refusal has no effect.

use crate::limits::{ANSWER_ITEMS_MAX, BODY_ROOM_TIMEOUT};
use ringleader_api::{ApiError, Call, ErrorKind, Request};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

/// Items of the largest size in a page of 1 MiB, a transaction of 4 MiB and a batch of 16 MiB.
const PAGE: usize = 3;
const TRANSACTION: usize = 10;
const BATCH: usize = 40;

pub(super) struct AnswerMemory {
    /// For reads that this node answers alone. They must not wait for requests that wait for a leader.
    eventual: Arc<Semaphore>,
    other: Arc<Semaphore>,
}

impl AnswerMemory {
    pub(super) fn new() -> Self {
        Self {
            eventual: Semaphore::new(ANSWER_ITEMS_MAX).into(),
            other: Semaphore::new(ANSWER_ITEMS_MAX).into(),
        }
    }

    pub(super) async fn reserve(
        &self,
        call: &Call,
    ) -> Result<Option<OwnedSemaphorePermit>, ApiError> {
        let (items, is_eventual) = longest_answer(call);
        if items == 0 {
            return Ok(None);
        }
        let items = u32::try_from(items).expect("at most a batch");
        let pool = if is_eventual { &self.eventual } else { &self.other };
        if let Ok(room) = Arc::clone(pool).try_acquire_many_owned(items) {
            return Ok(Some(room));
        }
        let room = timeout(BODY_ROOM_TIMEOUT, Arc::clone(pool).acquire_many_owned(items)).await;
        room.ok().and_then(Result::ok).map(Some).ok_or_else(|| {
            let message = "Too many long answers are in progress on this node";
            ApiError::new(ErrorKind::ServiceUnavailable, message)
        })
    }
}

/// How many items of the largest size the answer may hold, and whether the call is an eventual read. An
/// operation on one item does not count: the number of connections bounds those.
fn longest_answer(call: &Call) -> (usize, bool) {
    let request = if let Call::Request(request) = call { Some(request) } else { None };
    match (request, call.operation()) {
        (Some(Request::Query(query)), _) => (PAGE, !query.consistent_read),
        (Some(Request::Scan(scan)), _) => (PAGE, !scan.consistent_read),
        (Some(Request::BatchGetItem(batch)), _) => {
            let keys: usize = batch.tables.values().map(|it| it.keys.len()).sum();
            (keys.min(BATCH), batch.tables.values().all(|it| !it.consistent_read))
        }
        (Some(Request::TransactGetItems(all)), _) => (all.gets.len().min(TRANSACTION), false),
        (_, "BatchExecuteStatement" | "ExecuteTransaction") => (TRANSACTION, false),
        // A cancelled transaction may return more, but few are cancelled with large items.
        (_, "ExecuteStatement" | "TransactWriteItems") => (PAGE, false),
        _ => (0, false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn call(operation: &str, body: &Value) -> Call {
        let target = format!("DynamoDB_20120810.{operation}");
        ringleader_api::parse(&target, body.to_string().as_bytes()).unwrap().into()
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_counts_by_its_keys_and_does_not_hold_up_eventual_reads() {
        let memory = AnswerMemory::new();
        let keys = json!({"Keys": [{"id": {"S": "a"}}], "ConsistentRead": true});
        let batch = call("BatchGetItem", &json!({"RequestItems": {"songs": keys}}));
        let mut waiting = Vec::new();
        for _ in 0..ANSWER_ITEMS_MAX {
            waiting.push(memory.reserve(&batch).await.unwrap());
        }
        assert_eq!(memory.reserve(&batch).await.unwrap_err().kind(), ErrorKind::ServiceUnavailable);
        assert!(memory.reserve(&call("Scan", &json!({"TableName": "songs"}))).await.is_ok());
    }
}
