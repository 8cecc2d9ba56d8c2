//! Whether a table or partition should split, and where. The rules are in [`ringleader_protocols::load`].
//!
//! Advice affects only what is proposed, never what a command does, so the samples stay in memory and
//! differ between replicas.

use crate::request::partition::{Advice, NoSplit, Source, token_of};
use crate::state::{TableError, Tables, layout};
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::load::{SplitPoint, SplitPolicy, split_by_size};
use ringleader_storage::engine::Engine;

impl<E: Engine> Tables<E> {
    /// Returns whether a source should be detached from its home group or split. The leader calls
    /// this about once a second, and load sampling starts with the first call. `is_throttled`
    /// counts as high load, whatever the request rate.
    ///
    /// # Errors
    /// When the engine fails, or a read is pending.
    pub fn split_advice(
        &self,
        source: &Source,
        now_ms: u64,
        policy: &SplitPolicy,
        is_throttled: bool,
    ) -> Result<Advice, TableError<E::Error>> {
        self.check_loaded()?;
        let Some((table, owned)) = self.by_id(source.table).zip(self.owned(source)) else {
            return Ok(Advice::Stay);
        };
        let by_load = self.samplers.assess(source, now_ms, policy, is_throttled);
        let info = self.info(&table.definition.name, source);
        let bytes = info.bytes + info.local_indexes.values().map(|(_, bytes)| bytes).sum::<u64>();
        let is_large = bytes > policy.bytes && self.recount_cursor(source).is_none();
        let point = match by_load {
            Some(Ok(after)) => Ok(after),
            _ if is_large => self.middle(source)?,
            Some(refused) => refused,
            None => return Ok(Advice::Stay),
        };
        Ok(match (self.forkable(source), point) {
            (Err(refusal), _) => Advice::Refused(NoSplit::Fork(refusal)),
            (Ok(_), Err(reason)) => Advice::Refused(NoSplit::Keys(reason)),
            (Ok(_), Ok(_)) if info.is_home => Advice::Detach,
            (Ok(_), Ok(after)) => Advice::Split { epoch: owned.epoch, after },
        })
    }

    /// Whether a fork of this table or index could take effect now.
    pub fn can_fork(&self, source: &Source) -> bool {
        self.check_loaded().is_ok() && self.forkable(source).is_ok()
    }

    /// The token halfway between the first and the last one in use.
    fn middle(&self, source: &Source) -> Result<SplitPoint, TableError<E::Error>> {
        let prefix = layout::entries(source);
        let range = layout::under(&prefix);
        let (mut first, mut last) = (Token(0), Token(0));
        let take = |token: &mut Token, key: &[u8]| {
            *token = token_of(&key[prefix.len()..]);
            false
        };
        let (engine, range) = (self.engine(), layout::borrowed(&range));
        engine.scan(range, &mut |key, _| take(&mut first, key)).map_err(TableError::Engine)?;
        engine.scan_back(range, &mut |key, _| take(&mut last, key)).map_err(TableError::Engine)?;
        Ok(split_by_size(first, last))
    }
}
