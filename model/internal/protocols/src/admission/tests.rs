//! Example tests of each rule, with realistic numbers. The model checker explores the
//! interleavings.

use super::billing::{self, PeakMeter};
use super::bucket::Bucket;
use super::budget::{Budget, Plan, covers, divide};
use super::fleet::{ServerSet, position_of};
use super::lease::{Decision, Lease};
use super::node::NodeBudget;
use super::scaling::{Policy, Scaler};
use super::{Ask, Cause, Grant, Mode, SECOND, UNIT, adaptive};
use crate::host::NodeId;
use crate::keyspace::range::{KeyRange, Token};
use alloc::vec::Vec;
use proptest::prelude::*;
use ringleader_core::ids::Tick;

fn at(seconds: u64) -> Tick {
    Tick(seconds * SECOND)
}

fn plan(mode: Mode, units: u64, partitions: u32) -> Plan {
    Plan::new(mode, units * UNIT, 1_000 * UNIT, divide(KeyRange::EVERYTHING, partitions))
}

fn need(units: u64) -> Ask {
    Ask { need: units * UNIT, ..Ask::default() }
}

/// How many requests of one unit the first partition admits at one moment.
fn drain(budget: &mut Budget, now: Tick) -> usize {
    (0..10_000).take_while(|_| budget.grant(now, Token(0), &need(1)).refusal.is_none()).count()
}

#[test]
fn a_clock_that_goes_back_grants_nothing() {
    let mut bucket = Bucket::new(at(10), 5, 100);
    for now in [11, 3, 11, 10, 11] {
        bucket.refill(at(now));
    }
    assert_eq!(bucket.available(), 5);
}

#[test]
fn only_burst_saves_more_than_a_second_and_at_most_300() {
    for (mode, idle, admitted) in
        [(Mode::Uniform, 60, 2), (Mode::Burst, 60, 120), (Mode::Burst, 900, 600)]
    {
        let mut budget = Budget::new(at(0), plan(mode, 20, 10), 0);
        assert_eq!(drain(&mut budget, at(idle)), admitted, "{mode} after {idle} s");
    }
}

#[test]
fn a_partition_keeps_its_limit_under_global_admission() {
    let mut budget = Budget::new(at(0), plan(Mode::Global, 10_000, 10), 0);
    assert_eq!(drain(&mut budget, at(60)), 1_000);
    let refusal = budget.grant(at(60), Token(0), &need(1)).refusal;
    assert_eq!(refusal.map(|it| it.cause), Some(Cause::Partition));
}

#[test]
fn a_large_request_is_admitted_and_repaid() {
    let mut budget = Budget::new(at(0), plan(Mode::Global, 5, 1), SECOND);
    assert_eq!(budget.grant(at(0), Token(0), &need(400)).tokens(), 400 * UNIT);
    assert_eq!(drain(&mut budget, at(79)), 0);
    assert_eq!(drain(&mut budget, at(80)), 5);
}

#[test]
fn a_partition_is_hot_after_two_periods_at_its_limit() {
    for (mode, units, is_hot) in
        [(Mode::Adaptive, 3_000, false), (Mode::Split, 3_000, true), (Mode::Global, 900, false)]
    {
        let mut budget = Budget::new(at(0), plan(mode, units, 3), 0);
        let flood = Ask { throttled: 2_000 * UNIT, ..need(1) };
        let mut ask = |second| budget.grant(at(second), Token(0), &flood).is_hot;
        assert!(!(0..10).any(&mut ask));
        assert_eq!(ask(10), is_hot, "{mode} with {units} units");
    }
}

#[test]
fn a_lease_reports_what_requests_cost_beyond_their_estimate() {
    let (mut lease, mut budget) =
        (Lease::new(UNIT), Budget::new(at(0), plan(Mode::Global, 10, 1), SECOND));
    let Decision::Ask(ask) = lease.admit(at(0), UNIT) else { panic!("the lease is empty") };
    assert_eq!(lease.admit(at(0), UNIT), Decision::Wait);
    lease.receive(at(0), &budget.grant(at(0), Token(0), &ask));
    assert_eq!(lease.admit(at(0), UNIT), Decision::Admit);
    lease.settle(UNIT, 30 * UNIT);
    lease.ask_ahead(at(0)).expect("it has a debt");
    lease.give_up(at(0));
    let ask = lease.ask_ahead(at(1)).expect("the debt is reported again");
    lease.receive(at(1), &budget.grant(at(1), Token(0), &ask));
    assert_eq!(drain(&mut budget, at(2)), 0);
    assert_eq!(drain(&mut budget, at(3)), 10);
}

#[test]
fn a_node_reports_its_load_and_slows_down_under_pressure() {
    let mut node = NodeBudget::new(at(0), 1_000);
    node.admit(at(1), 0, &mut Grant { reserved: 1_700, ..Grant::default() });
    assert_eq!(node.load_percent(at(2)), 85);
    node.set_pressure(at(5), 50);
    let mut grant = Grant { burst: 1_000, ..Grant::default() };
    node.admit(at(9), 0, &mut grant);
    assert_eq!((grant.burst, grant.refusal.map(|it| it.cause)), (500, Some(Cause::Node)));
}

#[test]
fn the_ring_spreads_tables_and_a_failure_moves_only_those_of_the_failed_server() {
    let ids = [0, 1, 2, 3, 4].map(NodeId);
    let mut fleets = ids.map(|id| ServerSet::new(at(0), id, &ids, 0, 2 * SECOND));
    let owners = |fleet: &ServerSet, now| -> Vec<NodeId> {
        (0..1_000).map(|table| fleet.owner(now, position_of(table))).collect()
    };
    let before = owners(&fleets[0], at(0));
    for id in ids {
        assert!(before.iter().filter(|it| **it == id).count() > 100, "{id:?} has too few");
    }
    for from in 0..4 {
        for (to, heartbeat) in fleets[from].heartbeats(at(1)) {
            fleets[usize::try_from(to.0).unwrap()].receive(at(1), ids[from], heartbeat);
        }
    }
    for (before, after) in before.into_iter().zip(owners(&fleets[0], at(2))) {
        assert_eq!(before == after, before != ids[4]);
    }
}

#[test]
fn an_on_demand_table_doubles_its_peak_once_per_period() {
    let mut meter = PeakMeter::new(at(0), 10 * SECOND, 0);
    let raised: Vec<_> = (1..=20)
        .filter_map(|s| Some((s, meter.observe(at(s), 3_000 * s.min(9), 4_000)?)))
        .collect();
    assert_eq!(raised, [(10, 6_000)]);
    assert_eq!(billing::on_demand_rate(4_000, None, 40_000), (4_000, Cause::Table));
    assert_eq!(billing::on_demand_rate(4_000, Some(5), 40_000), (5, Cause::OnDemandMaximum));
    assert_eq!(billing::on_demand_rate(64_000, None, 40_000), (40_000, Cause::Quota));
}

#[test]
fn changes_of_capacity_are_rationed() {
    let hour = 3_600_000;
    assert_eq!(billing::next_switch_to_on_demand(None), 0);
    assert_eq!(billing::next_switch_to_on_demand(Some(hour)), 25 * hour);
    assert_eq!(billing::next_decrease(Some(hour), 3), 0);
    assert_eq!(billing::next_decrease(Some(hour), 4), 2 * hour);
    assert_eq!(billing::next_decrease(Some(24 * hour - 1), 9), 24 * hour);
    let partitions = |reads, writes| billing::partitions_for((reads, writes), (3_000, 1_000));
    assert_eq!([partitions(5, 5), partitions(1_500, 500), partitions(12_000, 1_001)], [1, 1, 4]);
}

#[test]
fn auto_scaling_tracks_the_target_within_its_bounds() {
    let policy = Policy::new(5, 150, 50).unwrap();
    let (mut scaler, mut units, mut granted) = (Scaler::new(at(0), SECOND, 0), 10, 0);
    let mut changes = Vec::new();
    for second in 1..=40 {
        granted += UNIT * if second <= 10 { units } else { 0 };
        if let Some(new) = scaler.observe(at(second), granted, units, policy) {
            units = new;
            changes.push((second, new));
        }
    }
    assert_eq!(changes, [(2, 20), (4, 40), (6, 80), (8, 150), (25, 5)]);
    assert_eq!([Policy::new(0, 1, 50), Policy::new(2, 1, 50), Policy::new(1, 2, 95)], [None; 3]);
}

proptest! {
    #[test]
    fn shares_fit_the_table_and_starve_no_cold_partition(
        total in 0_u64..5_000,
        wants in proptest::collection::vec(0_u64..1_500, 1..12),
    ) {
        let rates = adaptive::allocate(total, &wants);
        prop_assert!(rates.iter().sum::<u64>() <= total);
        for (rate, want) in rates.iter().zip(&wants) {
            prop_assert!(*rate >= (*want).min(total / wants.len() as u64));
        }
    }

    #[test]
    fn any_change_of_partitions_creates_no_tokens(before in 1_u32..12, after in 1_u32..12) {
        prop_assert!(covers(&divide(KeyRange::EVERYTHING, after)));
        let tokens = |budget: &Budget| budget.shares().map(Bucket::available).sum::<u64>();
        let mut budget = Budget::new(at(0), plan(Mode::Burst, 100, before), 7 * SECOND);
        budget.replan(at(0), &plan(Mode::Burst, 100, after));
        prop_assert!((699 * UNIT..=700 * UNIT).contains(&tokens(&budget)));
    }
}
