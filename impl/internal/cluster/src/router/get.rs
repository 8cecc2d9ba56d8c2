//! A strong read of one whole item, in steps that a caller can drive without a task.
//!
//! Nearly all such reads get their item at the first attempt. Any other read is finished on the
//! general path of [`super::read`].
//!
//! Each read has a query of its own. Sharing one between reads gains little, and slows a workload with writes by a sixth.

use super::link::Link;
use super::read::Unread;
use super::{Consistency, Key, Router, Target, encoding};
use ringleader_api::ApiError;
use ringleader_item::{Get, PackedItem};
use ringleader_node::{Handle, Outcome};
use ringleader_system::limits::INLINE_BYTES_MAX;
use ringleader_table::request::{Found, Read};
use ringleader_wire::Command;
use std::rc::Rc;

/// An encoded strong read of one item, with the link through which it is sent.
pub struct SentGet {
    link: Rc<Link>,
    pub query: Command,
    get: Get,
}

impl SentGet {
    pub fn handle(&self) -> Rc<Handle> {
        self.link.handle()
    }
}

fn target_of(get: &Get) -> Target<'_> {
    Target::new(&get.table, Key::Attributes(&get.key))
}

impl Router {
    /// Encodes a strong read that does not ask for the consumed capacity.
    pub fn begin_get(&self, get: Get) -> Result<SentGet, ApiError> {
        let (link, read) = (self.link(self.group_of(&target_of(&get))), Read::Item(get));
        let query = encoding::query(&read, &[])?;
        let Read::Item(get) = read else { unreachable!("it was just built") };
        Ok(SentGet { link, query, get })
    }

    /// Returns the item or its absence, if the outcome is a short answer that needs no further work.
    /// Otherwise returns the outcome, which must be passed to [`Router::finish_get`].
    pub fn settle_get(&self, outcome: Outcome) -> Result<Option<PackedItem>, Outcome> {
        if let Outcome::Done(bytes) = &outcome
            && bytes.len() <= INLINE_BYTES_MAX
            && let Ok(Found::Item { item, .. }) = encoding::found(bytes)
        {
            self.count_hit();
            return Ok(item);
        }
        Err(outcome)
    }

    /// Retries, waits for locks and follows redirects until a read has its item. `outcome` is that
    /// of its first attempt.
    pub async fn finish_get(
        &self,
        SentGet { link, query, get }: SentGet,
        outcome: Outcome,
    ) -> Result<Option<PackedItem>, ApiError> {
        let found = match self.conclude_read(&link, (&query, true), outcome).await {
            Ok((found @ Found::Item { .. }, _)) => {
                self.count_hit();
                found
            }
            Err(Unread::Failed(error)) => return Err(error),
            Ok(_) | Err(Unread::Gone) => {
                self.read_at(&target_of(&get), &Read::Item(get.clone()), Consistency::Strong)
                    .await?
            }
        };
        let Found::Item { item, .. } = found else { return Err(encoding::not_understood()) };
        Ok(item)
    }

    /// Sends an encoded read, and waits for its item.
    pub async fn send_get(&self, sent: SentGet) -> Result<Option<PackedItem>, ApiError> {
        match self.settle_get(sent.link.read(sent.query.clone(), true).await) {
            Ok(item) => Ok(item),
            Err(outcome) => Box::pin(self.finish_get(sent, outcome)).await,
        }
    }
}
