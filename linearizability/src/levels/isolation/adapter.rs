//! Orders the [`Transactions`] of `levels::transactions`, and gives the result in that module's types.

use rustc_hash::FxHashMap;

use super::anomaly::Class;
use super::graph::{Edge, Kind};
use super::history::{Call, History, Objects, Step, Transaction};
use super::level::{Base, Isolation, Order};
use super::solver::{self, Outcome};
use super::versions::{Basis, Versions};
use super::{Check, NONE, STEPS, cycles, number, report};
use crate::levels::transactions::{
    Access, Action, Anomaly, AnomalyClass, Dependency, Ending, RealTime, Reason, Transactions,
    UNPLACED,
};
use crate::limits::ResourceLimits;
use crate::search::Shortage;
use crate::token::Token;

/// Returns a serial order that respects the known versions, or else the worst cycle among them.
/// Writes of unknown version are ignored.
pub(crate) fn order_known_versions(
    transactions: &Transactions,
    real_time: RealTime,
    limits: &ResourceLimits,
) -> Result<Result<Vec<u32>, Anomaly>, Shortage> {
    let (history, mut versions) = prepare(transactions, |it| it.version != UNPLACED, limits)?;
    // A `Reason` relates a version to the next one only, and the numbers imply the other precedences.
    versions.order.retain(|it| it.basis == Basis::Observed);
    let level = level(real_time);
    match solver::solve(&history, &versions, level, u64::MAX, limits) {
        Outcome::Ordered(events) => {
            Ok(Ok(report::commits(&events).into_iter().map(number).collect()))
        }
        Outcome::Undecided(shortage) => Err(shortage),
        Outcome::Refuted { .. } => {
            let cycle = cycles::worst(&history, &versions, Order::None)
                .or_else(|| cycles::worst(&history, &versions, level.order))
                .expect("the solver refutes a level by a cycle");
            let evidence = evidence(transactions, (&history, &versions), cycle.cycle.clone());
            let class = class(transactions, (cycle.class, cycle.order()), &evidence);
            Ok(Err(Anomaly { class, evidence }))
        }
    }
}

/// Searches for a serial order in which no write of unknown version hides a version that was read.
pub(crate) fn order_all_versions(
    transactions: &Transactions,
    real_time: RealTime,
    limits: &ResourceLimits,
) -> Result<Option<Vec<u32>>, Shortage> {
    let is_kept = |it: &Access| it.version != UNPLACED || it.action == Action::Write;
    let (history, versions) = prepare(transactions, is_kept, limits)?;
    let steps = Check { history: &history, versions: &versions, limits }.steps(STEPS);
    match solver::solve(&history, &versions, level(real_time), steps, limits) {
        Outcome::Ordered(events) => {
            Ok(Some(report::commits(&events).into_iter().map(number).collect()))
        }
        Outcome::Refuted { .. } | Outcome::Undecided(Shortage::Steps) => Ok(None),
        Outcome::Undecided(shortage) => Err(shortage),
    }
}

fn level(real_time: RealTime) -> Isolation {
    let order = if real_time == RealTime::Respected { Order::RealTime } else { Order::None };
    Isolation { base: Base::Serializable, order }
}

/// Translates the accesses that `is_kept` selects into a history of numbered registers, and infers its
/// versions. Every transaction keeps its position.
fn prepare(
    transactions: &Transactions,
    is_kept: impl Fn(&Access) -> bool,
    limits: &ResourceLimits,
) -> Result<(History, Versions), Shortage> {
    let accesses = transactions.each().map(<[Access]>::len).sum();
    limits.look_ahead(super::bytes_needed(transactions.len(), accesses))?;
    let mut history = History::new(Objects::Registers);
    history.is_numbered = true;
    history.steps.reserve(accesses);
    // A marker's last access writes a synthetic key, and the appends that follow the marker read that
    // key. Those dependencies must count as write-write. So each follower gets a key of its own
    // instead, to which the marker writes version 1 and the follower version 2.
    let mut follower_keys: FxHashMap<u32, Vec<u32>> = FxHashMap::default();
    for (_, accesses) in
        (0..).zip(transactions.each()).filter(|(at, _)| transactions.is_marker(*at))
    {
        follower_keys.extend(accesses.last().map(|it| (it.key, Vec::new())));
    }
    let mut next_key = number(transactions.key_count());
    let write = |key, version| Step { key, call: Call::Write(value_of(version)) };
    // The last transaction that accessed each key.
    let mut accessed_by = vec![NONE; next_key as usize];
    for ((at, it), accesses) in (0..).zip(transactions.list()).zip(transactions.each()) {
        let steps = &mut history.steps;
        let start = number(steps.len());
        for access @ &Access { key, version, action } in accesses {
            // A read that follows the transaction's own access to the key depends on no other transaction.
            let is_repeated = std::mem::replace(&mut accessed_by[key as usize], at) == at;
            if !is_kept(access) || is_repeated && action == Action::Read {
                continue;
            }
            match (action, follower_keys.get_mut(&key)) {
                (Action::Read, None) => {
                    steps.push(Step { key, call: Call::Read(value_of(version)) });
                }
                (Action::Write, None) => steps.push(write(key, version)),
                (Action::Read, Some(keys)) => {
                    keys.push(next_key);
                    steps.push(write(next_key, 2));
                    next_key += 1;
                }
                (Action::Write, Some(keys)) => steps.extend(keys.iter().map(|key| write(*key, 1))),
            }
        }
        history.transactions.push(Transaction {
            process: it.process.into(),
            line: it.line as usize,
            invoked: it.invoked,
            // Every transaction here took effect. `NEVER` is later than any invocation.
            ending: Ending::Committed(it.returned.max(it.invoked)),
            previous: NONE,
            steps: start..number(steps.len()),
        });
    }
    history.keys = (0..next_key).map(|key| Token::Number(key.into())).collect();
    let versions = Versions::infer(&history).expect("only lists can be ambiguous");
    Ok((history, versions))
}

/// Returns the value that stands for a version. Tokens are signed, so the offset keeps the order.
fn value_of(version: u64) -> Option<Token> {
    match version {
        0 => None,
        UNPLACED => Some(Token::Unobserved),
        _ => Some(Token::Number(i64::MIN.wrapping_add_unsigned(version))),
    }
}

/// Returns the known version that a value stands for.
fn version_of(value: Option<Token>) -> u64 {
    if let Some(Token::Number(number)) = value { number.abs_diff(i64::MIN) } else { 0 }
}

/// Translates a cycle and leaves out its markers. The result starts at the earliest transaction, or at
/// the earliest one with an anti-dependency if the cycle has any.
fn evidence(
    transactions: &Transactions,
    (history, versions): (&History, &Versions),
    mut cycle: Vec<Edge>,
) -> Vec<Dependency> {
    let start =
        (0..cycle.len()).min_by_key(|at| (cycle[*at].kind != Kind::ReadWrite, cycle[*at].from));
    cycle.rotate_left(start.unwrap_or(0));
    let mut evidence: Vec<Dependency> = Vec::new();
    for Edge { from, to, kind, versions: (first, _), .. } in cycle {
        if let Some(to_marker) = evidence.last_mut().filter(|_| transactions.is_marker(from)) {
            to_marker.to = to;
            continue;
        }
        let accessed =
            versions.list.get(first as usize).map(|it| (it.key, version_of(it.value(history))));
        let reason = match (kind, accessed) {
            (Kind::WriteWrite, Some((key, version))) => Reason::WriteWrite { key, version },
            (Kind::WriteRead, Some((key, version))) => Reason::WriteRead { key, version },
            (Kind::ReadWrite, Some((key, version))) => Reason::ReadWrite { key, version },
            (Kind::Session | Kind::RealTime, _) | (_, None) => Reason::RealTime,
        };
        evidence.push(Dependency { from, to, reason });
    }
    evidence
}

/// Returns the name that `levels::transactions` has for a class of cycle.
fn class(
    transactions: &Transactions,
    found: (Class, Order),
    evidence: &[Dependency],
) -> AnomalyClass {
    match found {
        (Class::G0, Order::None) => AnomalyClass::G0,
        (Class::G1c, Order::None) => AnomalyClass::G1c,
        (Class::GSingle, Order::None) if is_lost_update(transactions, evidence) => {
            AnomalyClass::LostUpdate
        }
        (Class::GSingle, Order::None) => AnomalyClass::GSingle,
        (_, Order::None) => AnomalyClass::G2,
        (Class::G0, _) => AnomalyClass::G0RealTime,
        (Class::G1c, _) => AnomalyClass::G1cRealTime,
        (Class::GSingle, _) => AnomalyClass::GSingleRealTime,
        _ => AnomalyClass::G2RealTime,
    }
}

/// Checks whether two transactions read one version of a key and both wrote the key afterwards.
fn is_lost_update(transactions: &Transactions, evidence: &[Dependency]) -> bool {
    let [first, second] = evidence else { return false };
    let (Reason::ReadWrite { key, version }, Reason::WriteWrite { key: again, .. }) =
        (first.reason, second.reason)
    else {
        return false;
    };
    let read = Access { version, key, action: Action::Read };
    key == again && transactions.accesses(first.to as usize).contains(&read)
}
