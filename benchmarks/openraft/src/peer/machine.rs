//! The benchmark's state machine, adapted to openraft's interface. Its snapshots stay in memory,
//! which favors openraft.

use super::Types;
use crate::state::{Map, Store};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, StoredMembership};
use ringleader_node::embed::{DiskStateMachine, StateMachine};
use std::io;
use std::sync::{Arc, RwLock};

type Snapshot = SnapshotOf<Types, Vec<u8>>;

pub(crate) struct Machine {
    map: Arc<RwLock<Map>>,
    /// The on-disk store, which replaces the map if it is set. Its snapshot is only a sync, as in
    /// Ringleader.
    store: Option<Store>,
    meta: SnapshotMetaOf<Types>,
    snapshot: Option<Snapshot>,
}

impl Machine {
    pub(super) fn new(map: Arc<RwLock<Map>>, store: Option<Store>) -> Self {
        Self { map, store, meta: SnapshotMetaOf::<Types>::default(), snapshot: None }
    }
}

/// A snapshot that was taken when openraft asked for its builder.
pub(crate) struct Taken(Snapshot);

impl RaftSnapshotBuilder<Types> for Taken {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(self.0.clone())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Taken;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.meta.last_log_id, self.meta.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    {
        let mut batch = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            self.meta.last_log_id = Some(entry.log_id);
            let mut answer = Vec::new();
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) if self.store.is_some() => {
                    batch.push((command.0, responder));
                    continue;
                }
                EntryPayload::Normal(command) => {
                    answer = self.map.write().expect("no holder panics").put(&command.0);
                }
                EntryPayload::Membership(members) => {
                    self.meta.last_membership = StoredMembership::new(Some(entry.log_id), members);
                }
            }
            if let Some(responder) = responder {
                responder.send(answer);
            }
        }
        if let Some(store) = self.store.as_ref().filter(|_| !batch.is_empty()) {
            // Replace each command in the batch with its result.
            let written = store.write(|put| {
                for (command, _) in &mut batch {
                    *command = put(command)?;
                }
                Ok(self.meta.last_log_id.map_or(0, |it| it.index))
            });
            written.map_err(io::Error::other)?;
            for (answer, responder) in batch {
                if let Some(responder) = responder {
                    responder.send(answer);
                }
            }
        }
        Ok(())
    }

    /// Takes a snapshot. For the on-disk store, the sync runs on another thread while commands
    /// wait, as in Ringleader.
    async fn get_snapshot_builder(&mut self) -> Taken {
        let snapshot = if let Some(mut store) = self.store.take() {
            let synced = tokio::task::spawn_blocking(move || store.sync().map(|()| store)).await;
            self.store = Some(synced.expect("the sync ends").expect("the disk works"));
            Vec::new()
        } else {
            self.map.read().expect("no holder panics").snapshot()
        };
        Taken(self.snapshot.insert(Snapshot { meta: self.meta.clone(), snapshot }).clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        snapshot: Vec<u8>,
    ) -> io::Result<()> {
        self.map.write().expect("no holder panics").restore(&snapshot).map_err(io::Error::other)?;
        (self.meta, self.snapshot) =
            (meta.clone(), Some(Snapshot { meta: meta.clone(), snapshot }));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshot.clone())
    }
}
