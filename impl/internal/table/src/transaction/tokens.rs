//! Client request tokens, which ensure that repeating a transaction has no second effect.

use crate::state::floors::Queue;
use crate::state::{Stop, TableError, Tables, WriteBatch, layout};
use ringleader_item::{AttributeValue, Item, PackedItem};
use ringleader_storage::engine::Engine;

/// How long a request token stays valid: ten minutes.
const TOKEN_LIFETIME_MS: u64 = 600_000;

/// The maximum number of expired tokens that one transaction deletes. It is more than 1, so that
/// tokens do not pile up.
const FORGOTTEN_TOKENS_MAX: usize = 8;

/// The current time as used for expiring tokens.
#[derive(Clone, Copy)]
pub(crate) struct TokenTime {
    now_unix_ms: u64,
    held_gap_ms: u64,
}

impl TokenTime {
    pub(crate) fn new(batch: &WriteBatch, now_unix_ms: u64) -> Self {
        Self { now_unix_ms, held_gap_ms: batch.context.held_gap_ms }
    }

    /// Returns whether a token that was stored at `token_ms` is still valid. A clock jump in its
    /// hold-down period does not count toward the age of an earlier token, because the client may
    /// have sent that token only seconds ago.
    pub(crate) fn keeps(self, token_ms: u64) -> bool {
        let without_gap = self.now_unix_ms.saturating_sub(self.held_gap_ms);
        token_ms.saturating_add(TOKEN_LIFETIME_MS) > self.now_unix_ms
            || token_ms.abs_diff(without_gap) < TOKEN_LIFETIME_MS
    }
}

impl<E: Engine> Tables<E> {
    /// Returns the fingerprint of the transaction that used a token, unless the token has expired.
    pub(crate) fn fingerprint_of(
        &self,
        token: &str,
        now: TokenTime,
    ) -> Result<Option<u128>, Stop<E::Error>> {
        let known = self.known_token(token)?;
        let live = known.filter(|(_, at)| now.keeps(*at));
        Ok(live.map(|(fingerprint, _)| fingerprint))
    }

    /// Returns the fingerprint and the time of the transaction that used a token, even if the token
    /// has expired.
    fn known_token(&self, token: &str) -> Result<Option<(u128, u64)>, Stop<E::Error>> {
        let key = layout::token(token);
        let Some(record) = self.stored(&key)? else { return Ok(None) };
        let known = || {
            let AttributeValue::B(print) = record.get("print")? else { return None };
            let AttributeValue::B(at) = record.get("at")? else { return None };
            let print = u128::from_be_bytes(print.as_slice().try_into().ok()?);
            Some((print, u64::from_be_bytes(at.as_slice().try_into().ok()?)))
        };
        let damaged = || TableError::Damaged { what: "token", key: key.clone() };
        Ok(Some(known().ok_or_else(damaged)?))
    }

    /// Stores a token, and deletes some expired ones.
    pub(crate) fn remember(
        &self,
        batch: &mut WriteBatch,
        token: &str,
        fingerprint: u128,
        now_unix_ms: u64,
    ) -> Result<(), Stop<E::Error>> {
        let (mut old, mut copies, now) =
            (Vec::new(), Vec::new(), TokenTime::new(batch, now_unix_ms));
        self.visit(
            &self.floors.under(&Queue::TokenTimes, &layout::token_times()),
            &mut |key, copy| {
                let time = layout::token_time_of(key);
                let is_old = time.is_some_and(|(at, _)| !now.keeps(at));
                if is_old {
                    old.push(key.to_vec());
                    copies.extend((!copy.is_empty()).then(|| copy.to_vec()));
                }
                Ok(is_old && old.len() < FORGOTTEN_TOKENS_MAX)
            },
        )?;
        batch.floors.extend(old.last().map(|key| (Queue::TokenTimes, key.clone())));
        for copy in copies {
            batch.delete(copy);
        }
        for key in old {
            if let Some((_, token)) = layout::token_time_of(&key) {
                batch.delete(layout::token(&String::from_utf8_lossy(token)));
            }
            batch.delete(key);
        }
        // An expired record of this same token may still exist. Remove its old time, so that its
        // lifetime restarts.
        if let Some((_, at)) = self.known_token(token)? {
            batch.delete(layout::token_time(at, token.as_bytes()));
        }
        batch.put(layout::token_time(now_unix_ms, token.as_bytes()), Vec::new());
        let record = Item::from([
            ("print", AttributeValue::B(fingerprint.to_be_bytes().to_vec())),
            ("at", AttributeValue::B(now_unix_ms.to_be_bytes().to_vec())),
        ]);
        batch.put(layout::token(token), PackedItem::pack(&record).into_bytes());
        Ok(())
    }
}
