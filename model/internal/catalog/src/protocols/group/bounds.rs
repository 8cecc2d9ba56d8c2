//! The bounds of a Raft model: those that the user can change, and every restriction on its executions.

use super::{AfterLoss, Clients, GroupProtocol, Members, Timed};
use crate::protocols::entry::Chosen;
use crate::protocols::wording::{applicable, count, timing};
use ringleader_core::group::{AnnounceCommit, AtElection, Trim};
use ringleader_core::quorum::Quorum;
use ringleader_engine::Parameters;
use ringleader_world::NODES_MAX;
use ringleader_world::protocol::{Bounded, Trigger};

/// The upper limit on terms, commands and reads. It keeps the request ids of writes and reads from
/// overlapping, and no search could finish at such bounds anyway.
const COUNT_MAX: u8 = 20;

/// The situations that can occur only if a leader can be elected without some voter's vote. If an
/// election needs every vote, it deposes the old leader before the new one exists, and the winner's
/// log is at least as recent as every other log.
const WITH_A_DISSENTER: [&str; 9] = [
    "two leaders at once, in different terms",
    "a candidate gave way to a leader of its term",
    "a follower replaced conflicting entries",
    "a leader was deposed with open requests",
    "a leader's lease is over, and somebody leads later",
    "a leader gives way, and another leads",
    "a configuration was truncated, or its leader deposed",
    "a replica campaigns with a change that competes with a later leader's",
    "a read spans an election and a change",
];

impl Chosen for GroupProtocol {
    fn chosen(&self, has_reserve: bool, parameters: &mut Parameters) -> Self {
        let mut chosen = self.clone();
        // The number of replicas is fixed in models with membership changes, log replicas or cut
        // links, because those refer to particular replicas.
        if self.members.plan.is_empty()
            && self.members.outside == 0
            && self.log_replicas == 0
            && !self.time.cuts
        {
            let least = if self.time.in_turn || self.mortal != 0 { 2 } else { 1 };
            let most = u8::try_from(NODES_MAX).unwrap_or(u8::MAX);
            chosen.replicas = parameters.get("replicas", self.replicas, least..=most);
        }
        // A search for traps keeps a term and a command in reserve. With smaller bounds, it would
        // report a state that has merely reached the bounds as a trap.
        let (terms, commands) =
            if has_reserve { (self.terms.min(3), self.commands.min(2)) } else { (1, 0) };
        chosen.terms = parameters.get("terms", self.terms, terms..=COUNT_MAX.into());
        chosen.commands = parameters.get("commands", self.commands, commands..=COUNT_MAX);
        if !has_reserve {
            chosen.reads = parameters.get("reads", self.reads, 0..=COUNT_MAX);
        }
        chosen
    }
}

impl Bounded for GroupProtocol {
    fn describe_bounds(&self) -> String {
        [
            count(self.replicas, "replica"),
            count(self.terms, "term"),
            count(self.commands, "command"),
            count(self.reads + self.time.peeks, "read"),
        ]
        .join(", ")
    }

    /// Classifies the model as `election` or `replication`. Every Raft model exercises both, so a
    /// model counts as `election` if it concentrates on leadership: pre-vote, leases, transfers, or
    /// many terms.
    fn subject(&self) -> &'static str {
        let Timed { timing, transfers, .. } = self.time;
        let is_election = timing != Timed::OFF.timing || transfers > 0 || self.terms > 3;
        if is_election { "election" } else { "replication" }
    }

    /// Returns false for the models of sessions and session tokens. The server uses neither
    /// `raft_session` nor these models' tokens. Its own tokens are checked in `session_token`.
    fn is_served(&self) -> bool {
        self.retries == 0 && self.clients == Clients::Unrelated
    }

    fn triggers(&self) -> Vec<Trigger<Self>> {
        super::triggers::of(self)
    }

    /// Rules out the situations in `WITH_A_DISSENTER` if an election needs every vote. With
    /// majority quorums that is so only in a group of one or two, but with other quorums it may be
    /// so in any group.
    fn ruled_out(&self) -> &'static [&'static str] {
        let voters = usize::from(self.replicas);
        let is_unanimous = !Quorum::Election.is_met_by_count(voters - 1, voters);
        // If one of two replicas is removed, the other can be elected without its vote.
        let may_be_left_alone = voters == 2 && self.members.may_change();
        if is_unanimous && !may_be_left_alone { &WITH_A_DISSENTER } else { &[] }
    }

    fn restrictions(&self) -> Vec<String> {
        // These patterns avoid `..`, so that adding a field is a compile error until the field is
        // handled here.
        let Self {
            replicas,
            terms: _,
            commands,
            commands_together,
            reads: _,
            heartbeats,
            at_election,
            announce_commit,
            append_entries_max,
            cut_anywhere,
            inflight_entries_max,
            members: Members { outside: _, plan: _, in_order, requests },
            trim,
            time,
            log_replicas,
            mortal,
            after_loss,
            retries,
            clients,
            // This is a reduction, not a restriction: it excludes no execution.
            hearsay: _,
            hosts: _,
            finds_traps: _,
            is_generated,
        } = *self;
        let Timed {
            timing: rules,
            clocks,
            election_timeout: _,
            rounds,
            polls,
            transfers,
            peeks: _,
            every_rate,
            in_turn,
            cuts,
        } = time;
        let changes = count(requests, "scripted membership change");
        let losses = count(mortal.count_ones(), "chosen replica");
        let mut all = applicable(&[
            (in_turn && !cuts, "fixed order of leaders"),
            (in_turn && cuts, "fixed first leader"),
            (in_turn && !is_generated, "each request goes to one term's leader"),
            (cuts, "links fail only under the first leader"),
            (cuts && replicas > 3, "links fail only among 3 replicas"),
            (requests == 0, "fixed membership"),
            (requests > 0, &changes),
            (requests > 1 && in_order, "changes in order"),
            (log_replicas != 0, &count(log_replicas.count_ones(), "log replica")),
            (mortal != 0, &format!("disk loss on {losses}")),
            (mortal != 0 && after_loss == AfterLoss::Gone, "no repair"),
            (trim == Trim::Never, "no snapshots"),
            (at_election == AtElection::Wait, "no leader no-op"),
            (!heartbeats && rounds == 0, "no heartbeats"),
            (
                rules.lease.is_some() && rounds != u64::MAX,
                &format!("{} per term", count(rounds, "lease renewal")),
            ),
            (polls != u64::MAX, &format!("{} per term", count(polls, "pre-vote"))),
            (transfers > 0, &count(transfers, "leadership transfer")),
            (inflight_entries_max == 1, "no pipelining"),
            (commands > 1 && commands_together == 1, "no batched commands"),
            (append_entries_max == 1 && !cut_anywhere, "1 entry per append"),
            (announce_commit == AnnounceCommit::WithNextAppend, "commit index sent with appends"),
            (retries > 0, &count(retries, "client retry")),
            (clients != Clients::Unrelated, "1 client"),
        ]);
        all.extend(timing(clocks, every_rate));
        all
    }
}
