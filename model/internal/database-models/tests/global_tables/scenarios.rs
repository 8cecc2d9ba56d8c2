//! The scenarios, with their numbers of states.

use crate::coordinator::{Late, Rule};
use crate::events::Event::{
    self, Consent, Create, Cut, DeleteTable, Invite, Protect, Provision, Put, PutPolicy, Remove,
    Restore, Scale, Set, Settle,
};
use crate::properties::{deletes_only_what_may_go, removes_only_the_unwanted};
use crate::region::Value::{Expiry, Limit};
use crate::{Action, Scenario, World};
use ringleader_engine::Spec;
use ringleader_engine::spec::{Builder, Fairness};

/// Returns a scenario with this number of replicas, in which one message may be late.
fn scenario(replicas: usize, scripts: &'static [&'static [Event]]) -> Scenario {
    Scenario { replicas, scripts, delays: 1, ..Scenario::default() }
}

fn spec(name: &'static str, question: &'static str, model: Scenario) -> Builder<Scenario> {
    Spec::new(name, question, model)
        .always_step("GLOBAL-9", removes_only_the_unwanted)
        .always_step("GLOBAL-10", deletes_only_what_may_go)
        .always_eventually("GLOBAL-6", Scenario::is_idle)
        .fairness(|action| match action {
            Action::Server(_) | Action::Arrive => Fairness::weak(action),
            Action::Script(..) | Action::Delay(_) | Action::Lose => Fairness::NONE,
        })
}

/// Requires that some run finishes all scripts and comes to rest in a state that satisfies
/// `is_meant`.
fn ending(
    builder: Builder<Scenario>,
    name: &'static str,
    is_meant: fn(&World) -> bool,
) -> Builder<Scenario> {
    builder.sometimes(name, move |model, world| {
        let mut scripts = model.scripts.iter().zip(world.done);
        scripts.all(|(script, done)| script.len() == usize::from(done))
            && is_meant(world)
            && model.is_at_rest(world)
    })
}

/// Returns one letter for each region: `G` for a replica, `o` for an ordinary table, and `-` for no
/// table.
fn tables(world: &World) -> String {
    let sign = |(own, id)| match (own, id) {
        (Some(_), _) => 'G',
        (None, Some(_)) => 'o',
        (None, None) => '-',
    };
    world.regions.iter().map(|it| (it.own(), it.id())).map(sign).collect()
}

#[test]
fn settings_converge_although_clocks_disagree() {
    let scripts: &[&[Event]] = &[
        &[Set(0, Limit(1), 9), Set(0, Expiry('a'), 9)],
        &[Set(1, Limit(2), 3), Set(1, Expiry('b'), 3)],
    ];
    let spec =
        spec("global-settings", "whether two regions agree on settings", scenario(2, scripts))
            .sometimes("an answer is older than its sender's settings", |_, world| {
                matches!(&world.late, Some(Late::Response { answer: Some(old), peer, .. })
                if old.values() != world.regions[crate::region::region_of(*peer)].values())
            });
    let spec = ending(spec, "the fast clock wins", |it| it.regions[1].values().contains(&Limit(1)));
    ending(spec, "the slow clock wins", |it| it.regions[0].values().contains(&Limit(2)))
        .states(3_510)
        .build()
        .assert();
}

#[test]
fn a_new_region_gets_the_settings() {
    let model = Scenario {
        beginning: &[Set(0, Expiry('a'), 1)],
        ..scenario(1, &[&[Invite(0, 1), Set(1, Limit(2), 2)], &[Set(0, Limit(1), 5)]])
    };
    let spec = spec("global-settings-add", "whether a new region agrees on settings", model);
    ending(spec, "the new region's value wins", |it| it.regions[0].values().contains(&Limit(2)))
        .states(5_934)
        .build()
        .assert();
}

#[test]
fn an_invitation_leaves_another_table_alone() {
    let model = scenario(1, &[&[Invite(0, 1)], &[Create(1), Put(1)], &[Put(0)]]);
    let spec = spec("global-name-taken", "whether an invitation meets a table of its name", model)
        .always("the other table stays apart", |_, world| {
            let is_other = world.done[1] > 0;
            !is_other || world.regions[1].own().is_none() && !world.regions[1].items.contains(&0)
        })
        .sometimes("the invitation is accepted", |_, world| tables(world) == "GG-");
    ending(spec, "the invitation is withdrawn", |it| tables(it) == "oo-")
        .states(755)
        .build()
        .assert();
}

#[test]
fn two_regions_invite_the_same_one() {
    let model = Scenario { delays: 0, ..scenario(2, &[&[Invite(0, 2)], &[Invite(1, 2)]]) };
    let spec = spec("global-invite-twice", "whether one of two invitations wins", model);
    ending(spec, "the third region has joined", |it| tables(it) == "GGG")
        .states(20_081)
        .build()
        .assert();
}

const SPONSOR_LEAVES: &[&[Event]] = &[&[Invite(0, 2), DeleteTable(0)]];

/// Checks that the new region and the region that stays never end up with separate tables.
fn stay_together(model: &Scenario, world: &World) -> bool {
    tables(world) != "-oo" || !model.is_at_rest(world)
}

#[test]
#[ignore = "slow"]
fn a_sponsor_leaves() {
    let model = scenario(2, SPONSOR_LEAVES);
    let spec = spec(
        "global-sponsor-leaves",
        "whether a sponsor that leaves completes its invitation",
        model,
    )
    .always("TOGETHER", stay_together);
    let spec = spec.always("the invitation is kept", |model, world| {
        world.done[0] < 2 || tables(world) == "-GG" || !model.is_at_rest(world)
    });
    ending(spec, "the new region has joined", |it| tables(it) == "-GG")
        .states(161_485)
        .build()
        .assert();
}

#[test]
fn an_invitation_must_wait_for_the_other_regions() {
    let model =
        Scenario { delays: 0, lacks: Some(Rule::KnownToAll), ..scenario(2, SPONSOR_LEAVES) };
    spec("global-early-invitation", "why all hear of an invitation before it is sent", model)
        .always("TOGETHER", stay_together)
        .expect("TOGETHER")
        .build()
        .assert();
}

/// A scenario in which region 0 decides to delete its table while no other region is staying, so it
/// has not delivered its writes. When the delayed command arrives, the view has a new replica,
/// which the command must not mistake for a successor.
const LATE_DELETION: &[&[Event]] = &[&[Put(0), Remove(0, 1)], &[Remove(1, 0), Invite(1, 2)]];

#[test]
#[ignore = "slow"]
fn a_late_deletion_loses_no_write() {
    let spec = spec(
        "global-late-delete",
        "whether a late deletion loses a write",
        scenario(2, LATE_DELETION),
    );
    ending(spec, "the third region has all items", |it| it.regions[2].items.len() == 2)
        .states(1_247_573)
        .build()
        .assert();
}

#[test]
fn earlier_commands_keep_their_results() {
    let earlier =
        |replicas, scripts| Scenario { lacks: Some(Rule::Level7), ..scenario(replicas, scripts) };
    spec("global-level-6-delete", "why a deletion names its successor", earlier(2, LATE_DELETION))
        .expect("GLOBAL-10")
        .build()
        .assert();
    spec("global-level-6-invitation", "why a cancelled copy is deleted", earlier(1, CANCELLATION))
        .expect("GLOBAL-13")
        .build()
        .assert();
}

const CANCELLATION: &[&[Event]] = &[&[Invite(0, 1), Remove(0, 1)]];

#[test]
fn an_invitation_is_cancelled() {
    let model = scenario(1, &[&[Invite(0, 1), Remove(0, 1)], &[Put(0)]]);
    let spec = spec("global-cancel", "whether a region is removed while it is added", model);
    ending(spec, "the new table is gone", |it| tables(it) == "o--").states(2_539).build().assert();
}

#[test]
fn a_late_invitation_leaves_no_table_behind() {
    spec(
        "global-late-invitation",
        "whether a late invitation leaves a table behind",
        scenario(1, CANCELLATION),
    )
    .always("NO-LEFTOVER", |model, world| {
        world.done[0] < 2 || tables(world) == "o--" || !model.is_at_rest(world)
    })
    .sometimes("the invitation arrives after its removal", |_, world| tables(world) == "oG-")
    .states(449)
    .build()
    .assert();
}

#[test]
fn a_copy_is_cancelled_during_an_outage() {
    let model = scenario(1, &[&[Invite(0, 1), Remove(0, 1)], &[Cut(1), Restore(1)]]);
    let spec = spec("global-cancel-away", "whether a cancelled copy becomes a table", model)
        .sometimes("an incomplete copy is given up", |_, world| {
            world.history.has_given_up && world.regions[1].is_incomplete()
        });
    ending(spec, "the new table is gone", |it| tables(it) == "o--").states(1_907).build().assert();
}

#[test]
fn a_copy_outlives_its_lost_sponsor() {
    let model = Scenario { delays: 0, ..scenario(1, &[&[Invite(0, 1), Cut(0), Remove(1, 0)]]) };
    spec("global-last-part", "whether the rest of a lost table is deleted", model)
        .always("the copy is kept", |_, world| {
            world.done[0] < 3 || world.regions[1].table.is_some()
        })
        .sometimes("it is an ordinary table without the item", |_, world| {
            tables(world) == "Go-" && world.regions[1].items.is_empty()
        })
        .states(31)
        .build()
        .assert();
}

#[test]
#[ignore = "slow"]
fn a_new_replica_is_no_successor() {
    let beginning = &[Invite(0, 2)];
    let model = Scenario {
        delays: 0,
        beginning,
        ..scenario(2, &[&[Put(1), DeleteTable(1)], &[Remove(0, 2)]])
    };
    let spec = spec(
        "global-leave-cancel",
        "whether a cancelled copy takes a leaver's write with it",
        model,
    );
    let spec = spec.always("the write survives", |_, world| {
        world.done[0] == 0 || world.regions.iter().any(|it| it.items.contains(&1))
    });
    ending(spec, "one table is left", |it| tables(it) == "o--").states(18_913).build().assert();
}

#[test]
fn a_policy_keeps_a_table_unless_its_region_consents() {
    let model =
        Scenario { beginning: &[PutPolicy(1)], ..scenario(2, &[&[Remove(0, 1)], &[Consent(1)]]) };
    let spec = spec("global-policy", "whether a removal gets around a resource policy", model)
        .sometimes("the table is kept", |_, world| tables(world) == "oo-");
    ending(spec, "the table is deleted", |it| tables(it) == "o--").states(274).build().assert();
}

#[test]
fn capacity_floats_by_region() {
    let model = Scenario {
        beginning: &[Provision(0, 50), Settle],
        ..scenario(2, &[&[Scale(1, 1)], &[Provision(0, 80)]])
    };
    let spec = spec("global-scaling", "whether one region's auto scaling changes another", model)
        .always("FLOATS", |_, world| world.regions[0].read_units() >= Some(50))
        .always("it stays, unless a client changes it", |_, world| {
            world.done != [1, 0, 0] || world.regions[1].read_units() == Some(1)
        });
    let spec = ending(spec, "the client's value wins", |it| it.regions[1].read_units() == Some(80));
    ending(spec, "the regions differ", |it| it.regions[1].read_units() == Some(1))
        .states(98)
        .build()
        .assert();
}

#[test]
fn a_silent_region_is_dismissed_and_returns() {
    let model = scenario(2, &[&[Cut(1), Restore(1)], &[Remove(0, 1)], &[Put(1)]]);
    let spec = spec("global-dismiss", "whether a dismissed region keeps its writes", model);
    let spec = ending(spec, "it has left in order", |it| tables(it) == "o--");
    ending(spec, "it keeps a write that the other lacks", |it| {
        tables(it) == "oo-" && it.regions[0].items != it.regions[1].items
    })
    .states(1_198)
    .build()
    .assert();
}

const OUTAGE: &[&[Event]] = &[&[Cut(1), Restore(1)], &[Put(1), DeleteTable(1)]];

#[test]
fn a_region_that_is_cut_off_deletes_its_table() {
    let spec = spec("global-delete", "whether a deletion waits for an outage", scenario(2, OUTAGE));
    ending(spec, "the other has its write", |it| {
        tables(it) == "o--" && it.regions[0].items.len() == 2
    })
    .states(606)
    .build()
    .assert();
}

#[test]
fn silence_alone_must_not_remove_a_region() {
    let model = Scenario { lacks: Some(Rule::OnlyIfDismissed), ..scenario(2, OUTAGE) };
    spec("global-any-silence", "why only a dismissed region is given up", model)
        .expect("GLOBAL-9")
        .build()
        .assert();
}

#[test]
fn two_regions_remove_each_other() {
    let model = scenario(2, &[&[Put(0), Remove(0, 1)], &[Remove(1, 0)]]);
    let spec = spec("global-mutual", "whether two removals delete the last copy", model);
    ending(spec, "both keep their tables", |it| tables(it) == "oo-").states(1_417).build().assert();
}

#[test]
fn a_region_removes_the_other_and_deletes_its_own_table() {
    let model = scenario(2, &[&[Remove(0, 1), DeleteTable(0)], &[Put(1)]]);
    let spec = spec("global-delete-all", "whether a table can be deleted everywhere", model)
        .always("nothing is left", |model, world| {
            world.done[0] < 2 || tables(world) == "---" || !model.is_at_rest(world)
        });
    ending(spec, "no table is left", |it| tables(it) == "---").states(298).build().assert();
}

#[test]
fn both_regions_delete_their_tables() {
    let model = scenario(2, &[&[DeleteTable(0)], &[DeleteTable(1)], &[Put(1)]]);
    let spec = spec("global-delete-both", "whether two deletions wait for each other", model);
    ending(spec, "no table is left", |it| tables(it) == "---").states(1_996).build().assert();
}

#[test]
fn a_protected_replica_is_kept() {
    let model = scenario(2, &[&[Remove(0, 1)], &[Protect(1)]]);
    let spec = spec("global-protected", "whether a removal deletes a protected table", model);
    ending(spec, "it is an ordinary table", |it| tables(it) == "oo-").states(170).build().assert();
}
