//! Carries out the activation and the removal of replicas, by the rules of [`ringleader_core::global::Membership`].

use super::Global;
use super::history::is_of_earlier_release;
use super::jobs::Running;
use super::messages::Request;
use crate::system::paced_timeout;
use ringleader_api::ApiError;
use ringleader_core::global::{MemberId, Removal, State, View};
use ringleader_item::options::Replication;
use ringleader_table::global::{Replica, Step};
use std::time::Duration;
use tokio::time::Instant;

/// A region that has not answered for so long may be lost.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A dismissed replica that is still there after this time is asked whether it can deliver its writes.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// How long an exchange waits for the table's partitions.
const PARTITIONS_MAX: Duration = Duration::from_secs(1);

/// The command for a removal below feature level 7.
fn earlier_step(removal: Removal) -> Step {
    match removal {
        Removal::Dismiss(member) => Step::Advance(member, State::Leaving),
        Removal::Forget(member) | Removal::GiveUp(member) => Step::Advance(member, State::Removed),
        Removal::Depart(_) | _ => Step::Delete,
    }
}

impl Global {
    pub(super) async fn remove(&self, own: &Replica, removal: Removal) -> Result<(), ApiError> {
        self.change(
            own,
            if self.service.has_level_7() { Step::Remove(removal) } else { earlier_step(removal) },
        )
        .await
    }

    /// Ends the own replica. Its successor first hears of the removals that this region has accepted.
    pub(super) async fn depart(
        &self,
        own: &Replica,
        known: &Replication,
        departure: Removal,
    ) -> Result<(), ApiError> {
        if let Removal::Depart(Some(id)) = departure
            && known.view.peers().any(|it| known.dismissed.contains(&it.0))
        {
            let request = Request::Exchange(
                Replica { id, ..own.clone() },
                self.presentable(own, known).await,
                None,
            );
            self.call(&known.view.members[&id].region, request).await?;
        }
        self.remove(own, departure).await
    }

    /// Removes a peer whose region has answered that it has no such replica.
    pub(super) async fn forget(
        &self,
        own: &Replica,
        view: &View,
        peer: MemberId,
    ) -> Result<(), ApiError> {
        let (table, region) = (own.table.as_str(), &view.members[&peer].region);
        if view.state(peer) == State::Invited {
            tracing::warn!(
                table,
                region,
                "an invitation is withdrawn: the region has another table of the name, or none from its sponsor"
            );
        } else {
            tracing::info!(table, region, "removing a region");
        }
        // An earlier release deletes its table even if the new replica has not heard that its copy is complete.
        if view.state(own.id) < State::Active {
            match self.call(region, Request::Reach(own.table.clone(), Vec::new())).await {
                Err(error) if is_of_earlier_release(&error) => {
                    return self.change(own, earlier_step(Removal::Forget(peer))).await;
                }
                other => drop(other?),
            }
        }
        self.remove(own, Removal::Forget(peer)).await
    }

    /// Removes a dismissed peer without the writes that it has not delivered.
    pub(super) async fn give_up(
        &self,
        own: &Replica,
        peer: MemberId,
        region: &str,
    ) -> Result<(), ApiError> {
        tracing::warn!(
            table = own.table.as_str(),
            region,
            "giving up a region, which keeps its table"
        );
        self.remove(own, Removal::GiveUp(peer)).await
    }

    /// Gives up a dismissed peer that answers, but has long been unable to reach any region that stays.
    pub(super) async fn watch_departure(
        &self,
        own: &Replica,
        running: &Running,
        known: &Replication,
        peer: MemberId,
    ) -> Result<(), ApiError> {
        let (view, since) = (&known.view, &running.could_deliver);
        if !known.dismissed.contains(&peer) || !self.service.has_level_7() {
            since.set(None);
            return Ok(());
        }
        let waited = since.get().map(|it| it.elapsed());
        since.update(|it| it.or(Some(Instant::now())));
        if waited.is_none_or(|it| it < PROBE_AFTER) {
            return Ok(());
        }
        let region = &view.members[&peer].region;
        let staying = view.staying().map(|it| &it.1.region).chain([&self.service.place.region]);
        match self.call(region, Request::Reach(own.table.clone(), staying.cloned().collect())).await
        {
            Err(error) if !is_of_earlier_release(&error) && waited > Some(SILENCE_MAX) => {
                // It could not find out by itself.
                let mut next = Box::new(known.clone());
                next.view.advance(peer, State::Removed);
                self.call(
                    region,
                    Request::Exchange(Replica { id: peer, ..own.clone() }, next, None),
                )
                .await?;
                self.give_up(own, peer, region).await
            }
            Err(error) if !is_of_earlier_release(&error) => Ok(()),
            Ok(_) | Err(_) => {
                since.set(Some(Instant::now()));
                Ok(())
            }
        }
    }

    /// Tells a new replica that its copy is complete.
    pub(super) async fn activate(
        &self,
        own: &Replica,
        known: &Replication,
        member: MemberId,
    ) -> Result<(), ApiError> {
        let mut next = Box::new(known.clone());
        next.view = known.view.activating(member);
        let request = Request::Exchange(Replica { id: member, ..own.clone() }, next, None);
        self.call(&known.view.members[&member].region, request).await.map(drop)
    }

    /// What another region may hear of this replica. It is active only once all its partitions take writes.
    pub(super) async fn presentable(&self, own: &Replica, known: &Replication) -> Box<Replication> {
        let (mut shown, router) = (Box::new(known.clone()), &self.service.router);
        let was_invited = known.view.members.get(&own.id).is_some_and(|it| it.sponsor != own.id);
        if was_invited && known.view.state(own.id) == State::Active {
            let confirming =
                Box::pin(router.propagate_schemas(router.home(&own.table), Some(&own.table)));
            if !paced_timeout(PARTITIONS_MAX, confirming).await.is_ok_and(|it| it.is_ok()) {
                shown.view = known.view.before_activation();
            }
        }
        shown
    }
}
