//! Reads request bodies within a memory limit.
//!
//! A body takes memory from a shared pool as its bytes arrive, so a request that only announces a
//! long body takes none. When the pool is empty, a few bodies at a time may finish from a reserve.
//! This keeps half-read bodies from deadlocking while each waits for the others' memory.

use super::coding::{self, BodyError, Coding};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_system::limits::{
    BODY_DISCARDED_MAX, BODY_LENGTH_MAX, BODY_RESERVES, BODY_ROOM_TIMEOUT, BODY_UNIT_LENGTH,
    BODY_UNITS_MAX, INLINE_BYTES_MAX,
};
use ringleader_system::workers;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

/// The memory for all request bodies.
pub(crate) struct BodyMemory {
    units: Semaphore,
    reserves: Semaphore,
}

impl BodyMemory {
    pub(crate) fn new() -> Self {
        Self { units: Semaphore::new(BODY_UNITS_MAX), reserves: Semaphore::new(BODY_RESERVES) }
    }

    /// Returns an empty share for a new body.
    pub(crate) fn share(&self) -> Share<'_> {
        Share { of: self, units: None, reserve: None }
    }
}

/// The memory that one body has reserved. It is held as long as the body, or the request parsed
/// from it, exists.
pub(crate) struct Share<'a> {
    of: &'a BodyMemory,
    units: Option<SemaphorePermit<'a>>,
    reserve: Option<SemaphorePermit<'a>>,
}

impl Share<'_> {
    /// Grows or shrinks the share to fit a body of `length` bytes. The first unit of each body is
    /// not counted.
    async fn resize(&mut self, length: usize) -> Result<(), ApiError> {
        let needed = length.saturating_sub(1) / BODY_UNIT_LENGTH;
        let held = self.units.as_ref().map_or(0, SemaphorePermit::num_permits);
        if needed <= held {
            drop((self.units.as_mut().and_then(|it| it.split(held - needed)), self.reserve.take()));
            return Ok(());
        }
        if self.reserve.is_some() {
            return Ok(());
        }
        let more = u32::try_from(needed - held).expect("the longest body has 256 units");
        let BodyMemory { units, reserves } = self.of;
        let waiting = async {
            tokio::select! {
                biased;
                Ok(more) = units.acquire_many(more) => match &mut self.units {
                    Some(held) => held.merge(more),
                    None => self.units = Some(more),
                },
                Ok(reserve) = reserves.acquire() => self.reserve = Some(reserve),
            }
        };
        Box::pin(timeout(BODY_ROOM_TIMEOUT, waiting)).await.map_err(|_| {
            let message = "Too many long requests are in progress on this node";
            ApiError::new(ErrorKind::ServiceUnavailable, message)
        })
    }
}

fn too_long() -> ApiError {
    let message = format!("The body is longer than {BODY_LENGTH_MAX} bytes");
    ApiError::new(ErrorKind::RequestTooLarge, message)
}

/// Reads a body without decompressing it. Most bodies arrive in one piece, which is then not
/// copied.
pub(super) async fn read(body: &mut Incoming, share: &mut Share<'_>) -> Result<Bytes, ApiError> {
    if body.size_hint().lower() > BODY_LENGTH_MAX as u64 {
        return Err(too_long());
    }
    let mut pieces = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|it| ApiError::new(ErrorKind::Serialization, it.to_string()))?;
        let Ok(piece) = frame.into_data() else { continue };
        let length = pieces.len() + piece.len();
        if length > BODY_LENGTH_MAX {
            return Err(too_long());
        }
        share.resize(length).await?;
        if pieces.is_empty() && body.is_end_stream() {
            return Ok(piece);
        }
        pieces.extend_from_slice(&piece);
    }
    Ok(pieces.freeze())
}

/// Decompresses a body, and resizes its share of memory to fit the result.
pub(crate) async fn inflate(
    sent: Bytes,
    coding: Coding,
    share: &mut Share<'_>,
) -> Result<Bytes, ApiError> {
    if coding == Coding::Identity {
        return Ok(sent);
    }
    // The decompressed length is unknown in advance. Try a short body inline first, and fall back
    // to a worker if the result is too long.
    let mut inflated = Err(BodyError::TooLong);
    if sent.len() <= INLINE_BYTES_MAX {
        inflated = coding::inflate(&sent, coding, INLINE_BYTES_MAX);
    }
    if inflated == Err(BodyError::TooLong) {
        share.resize(BODY_LENGTH_MAX).await?;
        let work = move || coding::inflate(&sent, coding, BODY_LENGTH_MAX);
        inflated = workers::run(BODY_LENGTH_MAX, work).await;
    }
    let content = inflated.map_err(|error| match error {
        BodyError::TooLong => too_long(),
        BodyError::Damaged => {
            ApiError::new(ErrorKind::Serialization, format!("The body is not {}", coding.name()))
        }
    })?;
    share.resize(content.len()).await?;
    Ok(content.into())
}

/// Reads and discards a body. A client that sends its whole request before it reads would otherwise
/// never see the response.
pub(super) async fn discard(mut body: Incoming) {
    let mut left = BODY_DISCARDED_MAX;
    while left > 0 {
        let Some(Ok(frame)) = body.frame().await else { return };
        left = left.saturating_sub(frame.data_ref().map_or(0, Bytes::len));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn memory_is_bounded_and_a_few_bodies_can_always_finish() {
        let memory = BodyMemory::new();
        let mut halves = Vec::new();
        for _ in 0..2 * BODY_UNITS_MAX * BODY_UNIT_LENGTH / BODY_LENGTH_MAX {
            let mut share = memory.share();
            share.resize(BODY_LENGTH_MAX / 2 + 1).await.unwrap();
            halves.push(share);
        }
        for share in &mut halves[..BODY_RESERVES] {
            share.resize(BODY_LENGTH_MAX).await.unwrap();
        }
        let error = memory.share().resize(BODY_UNIT_LENGTH + 1).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ServiceUnavailable);
        memory.share().resize(BODY_UNIT_LENGTH).await.expect("a short body needs no memory");
        halves[0].resize(0).await.unwrap();
        memory.share().resize(BODY_LENGTH_MAX).await.unwrap();
    }
}
