//! An index partition's side of feeding global indexes: it applies each update once.

use super::entry::Entry;
use crate::request::changes::{ChangesAnswer, Delivery, IndexId};
use crate::request::partition::Source;
use crate::state::changes::{decode, watermarks_prefix, with_token};
use crate::state::record::encode;
use crate::state::samplers::Access;
use crate::state::{Stop, Table, TableError, Tables, WriteBatch};
use ringleader_protocols::changes::Watermark;
use ringleader_storage::engine::Engine;
use std::borrow::Cow;

impl<E: Engine> Tables<E> {
    pub(crate) fn table_of(&self, index: &IndexId) -> Option<&Table> {
        self.by_id(index.table).filter(|it| it.index_serial(&index.name) == Some(index.serial))
    }

    pub(crate) fn apply_delivery(
        &self,
        batch: &mut WriteBatch,
        delivery: &Delivery,
    ) -> Result<ChangesAnswer, Stop<E::Error>> {
        let IndexId { table, ref name, .. } = delivery.index;
        self.check_not_deleted(table)?;
        let Some(schema) = self.table_of(&delivery.index) else {
            return Ok(ChangesAnswer::NotDelivered);
        };
        let source = Source::new(table, Some(name.clone()));
        self.check_owner(schema, &source, delivery.covered.first())?;
        let Some(owned) = self.owned_range(table, Some(name)) else {
            return Ok(ChangesAnswer::NotDelivered);
        };
        let key = with_token(&watermarks_prefix(table, name), delivery.source);
        let mut watermark = match self.engine().get(&key).map_err(TableError::Engine)? {
            Some(bytes) => decode(&key, &bytes)?,
            None => Watermark::default(),
        };
        let Some(admission) = watermark.receive(owned, delivery.covered, delivery.end) else {
            return Ok(ChangesAnswer::NotDelivered);
        };
        batch.put(key, encode(&watermark));
        for update in delivery.updates.iter().filter(|it| admission.admits(it.token(), it.sequence))
        {
            self.samplers.record(&source, &update.place, Access::Write);
            match &update.entry {
                Some(entry) => {
                    let entry = Entry { place: update.place.clone(), packed: Cow::Borrowed(entry) };
                    self.put_entry(batch, table, name, entry)?;
                }
                None => self.delete_entry(batch, table, name, &update.place)?,
            }
        }
        Ok(ChangesAnswer::Delivered(owned))
    }
}
