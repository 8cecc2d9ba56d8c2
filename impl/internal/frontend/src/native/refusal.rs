//! Sends the final error on a connection whose next frame cannot be accepted.

use super::{Closed, Conversation};
use bytes::BytesMut;
use ringleader_api::native::NativeAnswer;
use ringleader_api::{ApiError, ErrorKind};
use ringleader_item::PackedItem;
use ringleader_system::limits::BODY_TIMEOUT;
use ringleader_wire::frame::{FrameError, HEADER_LENGTH};
use std::time::Duration;
use tokio::io::{self, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

/// How long to wait for the id of a refused request after its frame header has arrived.
const ID_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of bytes of a refused request that are read and discarded.
const DISCARDED_BYTES_MAX: u64 = 256 << 20;

impl Closed {
    /// Returns the error to send to the client, if any. A corrupted frame gets no response, because
    /// its sender may speak another protocol.
    #[expect(clippy::wildcard_enum_match_arm, reason = "after any other end, nobody listens")]
    fn error(&self) -> Option<ApiError> {
        let kind = match self {
            Self::Frame(FrameError::TooLong { .. }) => ErrorKind::Validation,
            Self::Frame(
                FrameError::Version { .. } | FrameError::Type { .. } | FrameError::Unnamed { .. },
            ) => ErrorKind::Serialization,
            Self::NotSignedIn => ErrorKind::MissingAuthenticationToken,
            _ => return None,
        };
        Some(ApiError::new(kind, format!("The connection is closed: {self}")))
    }
}

impl Conversation<'_> {
    /// Answers the frame at the front of `bytes` with an error that explains why the connection is
    /// being closed.
    pub(super) async fn refuse(
        mut self,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        mut bytes: BytesMut,
        closed: Closed,
    ) -> Closed {
        let Some(error) = closed.error() else { return closed };
        // Finish the open requests first. The refused frame's id has not been verified by a
        // checksum, so the client could take the refusal for the answer to an open request that may
        // have an effect.
        if let Err(closed) = self.finish_open(&mut stream).await {
            return closed;
        }
        self.client.activity.set_busy(false);
        // An `Unnamed` frame has already been removed from `bytes`, so there is no id to read.
        let has_id = !matches!(closed, Closed::Frame(FrameError::Unnamed { .. }));
        let id = if has_id { read_id(&mut stream, &mut bytes).await } else { None };
        self.units = None;
        drop(bytes);
        self.write(id.unwrap_or(0), &NativeAnswer::<PackedItem>::from(&error));
        if self.write_answers(&mut stream).await.is_ok() {
            // Closing with unread bytes would reset the connection, and the client might lose the answer.
            let discarding = async {
                stream.shutdown().await?;
                io::copy(&mut stream.take(DISCARDED_BYTES_MAX), &mut io::sink()).await
            };
            let _ = timeout(BODY_TIMEOUT, discarding).await;
        }
        closed
    }

    async fn finish_open(&mut self, stream: &mut (impl AsyncWrite + Unpin)) -> Result<(), Closed> {
        loop {
            self.reply_to_ended();
            self.write_answers(stream).await?;
            if self.open.is_empty() {
                return Ok(());
            }
            tokio::select! {
                biased;
                () = self.pipe.some_ended() => {}
                Some(Ok((number, answer, _unsent))) = self.tasks.join_next() => {
                    self.reply(number, &answer);
                }
            }
        }
    }
}

/// Returns the request id that follows the frame header at the front of `bytes`, if it arrives
/// within `ID_TIMEOUT`.
async fn read_id(stream: &mut (impl AsyncRead + Unpin), bytes: &mut BytesMut) -> Option<u64> {
    let reading = async {
        loop {
            if let Some(id) = bytes.get(HEADER_LENGTH..).and_then(<[u8]>::first_chunk) {
                return Some(u64::from_le_bytes(*id));
            }
            stream.read_buf(bytes).await.ok().filter(|&count| count > 0)?;
        }
    };
    timeout(ID_TIMEOUT, reading).await.ok().flatten()
}
