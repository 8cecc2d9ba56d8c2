//! Notices a region that has gone back or was replaced, by the rules of [`ringleader_core::history`], and stamps that
//! a wrong clock has put ahead.
//!
//! A table's home group remembers the cluster of each other replica. Two regions present those marks to each other
//! when they meet, before either deletes stamps, and before one believes that the other has removed its replica.

use super::groups::command;
use super::jobs::Job;
use super::messages::{Request, Response, Vouched};
use super::signature::SKEW_MS_MAX;
use super::{Global, unavailable};
use ringleader_api::ApiError;
use ringleader_cluster::router::Consistency;
use ringleader_cluster::router::encoding::not_understood;
use ringleader_cluster::service::redating::may_redate;
use ringleader_core::global::MemberId;
use ringleader_core::history::{Acquaintance, Mark};
use ringleader_platform::clock::unix_ms;
use ringleader_table::check::AHEAD_MAX_MS;
use ringleader_table::global::{Found, Read, Replica, Share, Step};
use ringleader_table::request;
use std::time::Duration;
use tokio::time::sleep;

/// The pause before a region that has lost its replica is asked again.
pub(super) const PAUSE: Duration = Duration::from_secs(3);

const BELOW_LEVEL: &str = "it has not reached feature level 6";

/// A replica, and the name of its region.
type Peer<'r> = (MemberId, &'r str);

/// Whether an error says that a region cannot take part yet. A node of an earlier release cannot read the request.
pub(super) fn is_of_earlier_release(error: &ApiError) -> bool {
    [BELOW_LEVEL, "a message cannot be read"].iter().any(|it| error.message().contains(it))
}

/// No stamp is later than this, unless a clock has been wrong. Regions whose clocks differ more do not talk.
fn latest_sound_us(shift: u64) -> u64 {
    (unix_ms() + SKEW_MS_MAX + AHEAD_MAX_MS).saturating_mul(1_000).saturating_add(shift)
}

impl Global {
    pub(super) fn check_level(&self) -> Result<(), ApiError> {
        self.service.registry.has_history().then_some(()).ok_or_else(|| unavailable(BELOW_LEVEL))
    }

    pub(super) fn is_comparing(&self) -> bool {
        self.service.registry.may_have_gone_back()
    }

    /// Has the control plane judge what another region remembers of this cluster, and returns the present state.
    async fn judge(&self, known: Option<Acquaintance>) -> Result<Acquaintance, ApiError> {
        let cluster =
            self.service.node.cluster().identity().cluster.ok_or_else(not_understood)?.folded();
        let mark: Option<Mark> = known.filter(|it| it.cluster == cluster).map(|it| it.mark);
        let mark = self.service.registry.vouch(mark).await;
        Ok(Acquaintance {
            cluster,
            mark: mark.ok_or_else(|| unavailable("the control plane does not answer"))?,
        })
    }

    pub(super) async fn acquaintance(
        &self,
        own: &Replica,
        peer: MemberId,
    ) -> Result<Option<Acquaintance>, ApiError> {
        let (router, read) =
            (&self.service.router, request::Read::Global(Read::Acquaintance(own.clone(), peer)));
        match router.read_in(router.home(&own.table), &read, Consistency::Strong).await? {
            Some(request::Found::Global(Found::Acquaintance(known))) => Ok(Some(known)),
            Some(request::Found::Global(_)) => Ok(None),
            Some(_) | None => Err(not_understood()),
        }
    }

    pub(super) async fn answer_vouch(
        &self,
        replica: &Replica,
        sender: MemberId,
        known: Option<Acquaintance>,
    ) -> Result<Vouched, ApiError> {
        self.check_level()?;
        let own = self.judge(known).await?;
        let replication = self.table(&replica.table).await?.and_then(|it| it.options.replication);
        Ok(Vouched {
            own,
            of_sender: self.acquaintance(replica, sender).await?,
            has_replica: replication.is_some_and(|it| it.view.own == replica.id),
            is_comparing: self.is_comparing(),
        })
    }

    /// Exchanges marks with a peer. If either cluster has gone back, its new era has begun when this returns.
    pub(super) async fn vouch(
        &self,
        own: &Replica,
        (peer, region): Peer<'_>,
    ) -> Result<Vouched, ApiError> {
        self.check_level()?;
        let request = Request::Vouch(
            Replica { id: peer, ..own.clone() },
            own.id,
            self.acquaintance(own, peer).await?,
        );
        let Response::Vouched(answer) = self.call(region, request).await? else {
            return Err(not_understood());
        };
        self.judge(answer.of_sender).await?;
        if answer.has_replica {
            let router = &self.service.router;
            Box::pin(
                router.write_in(
                    router.home(&own.table),
                    command(own, Step::Remember(peer, answer.own)),
                ),
            )
            .await?;
        }
        Ok(answer)
    }

    /// Refuses to seal a time that is far ahead of this region's.
    pub(super) async fn check_sealed_time(
        &self,
        replica: &Replica,
        time: u64,
    ) -> Result<(), ApiError> {
        if time > latest_sound_us(0) {
            let replication =
                self.table(&replica.table).await?.and_then(|it| it.options.replication);
            if time > latest_sound_us(replication.map_or(0, |it| it.shift())) {
                return Err(unavailable("the time to seal lies in the future"));
            }
        }
        Ok(())
    }

    /// Returns the shift with which new stamps pass those of a group, if a wrong clock has put those ahead.
    pub(super) fn needed_shift(&self, share: &Share<'_>) -> Option<u64> {
        let is_ahead = share.latest > latest_sound_us(share.replication?.shift());
        (is_ahead && may_redate(&self.service.node))
            .then(|| share.latest.saturating_sub(unix_ms().saturating_mul(1_000)))
    }

    pub(super) async fn shift(&self, job: &Job) -> Result<(), ApiError> {
        let Some(view) = self.with_share(job, |it| Some(it.replication?.view.clone())) else {
            return Ok(());
        };
        // An answer shows that the region agrees about the time, and that it knows the setting.
        for (peer, member) in view.peers() {
            self.vouch(&job.replica, (peer, &member.region)).await?;
        }
        if let Some(shift) = self.with_share(job, |it| self.needed_shift(&it)) {
            let (table, seconds) = (job.replica.table.as_str(), shift / 1_000_000);
            tracing::warn!(
                table,
                seconds,
                "a clock has been ahead: new stamps go on from its time"
            );
            self.change(&job.replica, Step::Shift(shift)).await?;
            // The new schema may still be on its way to this group.
            sleep(PAUSE / 10).await;
        }
        Ok(())
    }
}
