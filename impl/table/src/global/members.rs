//! Adding and removing replicas. The view is a part of the table's schema, and reaches its partitions with that.

use super::{Answer, Replica, settings};
use crate::state::write_batch::set_table;
use crate::state::{Stop, Table, Tables, WriteBatch};
use ringleader_core::global::{MemberId, State, View};
use ringleader_item::options::Replication;
use ringleader_item::{Refusal, StreamChange, StreamView, TableId};
use ringleader_storage::engine::Engine;

/// A view keeps the removed replicas, until its table is no longer global.
const MEMBERS_MAX: usize = 256;

impl<E: Engine> Tables<E> {
    pub(super) fn invite(
        &self,
        batch: &mut WriteBatch,
        (own, id, here): (&Replica, TableId, &str),
        (member, region): &(MemberId, String),
    ) -> Result<Answer, Stop<E::Error>> {
        self.check_not_loading(&own.table)?;
        let mut table = self.find_to_change(batch, &own.table)?.clone();
        // As on AWS.
        if table.options.replication.is_none() && !table.has_stream() {
            self.change_stream(
                batch,
                &mut table,
                StreamChange::Enable(StreamView::NewAndOldImages),
            )?;
        }
        let first = || {
            let mut replication = Replication::new(View::new(own.id, here.to_owned()));
            settings::share(&mut replication, None, &table, 0);
            Box::new(replication)
        };
        let mut replication = table.options.replication.clone().unwrap_or_else(first);
        let view = &mut replication.view;
        if table.id != id || view.state(view.own) != State::Active {
            return Err(Refusal::TableBusy(own.table.clone()).into());
        }
        if view.peers().any(|(id, it)| it.region == *region && id != *member) {
            return Err(Stop::invalid(format!("The table already has a replica in {region}")));
        }
        if view.members.len() >= MEMBERS_MAX {
            return Err(Stop::invalid(format!(
                "The table has had {MEMBERS_MAX} replicas. Remove all others before you add one"
            )));
        }
        view.invite(
            *member,
            region.clone(),
            self.outboxes.get(&id).map_or(0, |it| it.outbox.sealed),
        );
        table.options.replication = Some(replication);
        set_table(batch, table);
        Ok(Answer::Done)
    }

    pub(super) fn change_view(
        &self,
        batch: &mut WriteBatch,
        old: &Table,
        change: impl FnOnce(&mut Replication),
    ) -> Result<(), Stop<E::Error>> {
        let mut table = old.clone();
        let Some(replication) = &mut table.options.replication else { return Ok(()) };
        change(replication);
        if replication.view.is_alone() {
            return self.end_replication(batch, old, false);
        }
        if table.options != old.options {
            self.find_to_change(batch, &old.definition.name)?;
            set_table(batch, table);
        }
        Ok(())
    }

    /// Deletes the table if a region that stays has all its writes, or if a client has asked for that here. Otherwise it
    /// becomes an ordinary one: two regions that remove each other must not delete the last copy.
    pub(super) fn end_replication(
        &self,
        batch: &mut WriteBatch,
        old: &Table,
        is_drained: bool,
    ) -> Result<(), Stop<E::Error>> {
        let mut table = old.clone();
        let Some(replication) = table.options.replication.take() else { return Ok(()) };
        self.find_to_change(batch, &old.definition.name)?;
        set_table(batch, table.clone());
        let has_successor =
            is_drained && replication.view.peers().any(|it| it.1.state < State::Leaving);
        if (has_successor || replication.is_deleted_here) && !table.definition.deletion_protection {
            self.delete_when_archived(batch, &table);
        }
        Ok(())
    }
}
