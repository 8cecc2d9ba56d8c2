//! A shortcut for histories of a register with many concurrent clients, distinct values, deletes,
//! and conditions on whether the item exists.
//!
//! A *cluster* consists of a write, the reads of its value, the swap that replaces that value, the
//! reads of the swap's value, and so on. No other operation can take effect in the middle of a
//! cluster.
//!
//! If the intervals of a cluster's operations share a moment, all of them can take effect at any
//! such moment. The cluster is then replaced by a single write of a value that is never read.
//! Otherwise the cluster lasts from its first return to its last invocation, and is replaced by one
//! write and one read. The resulting history has few kinds of operation, and is quick to search.
//!
//! The shortcut can only show that a history is *legal*, and it verifies the resulting order
//! against the model.

use rustc_hash::FxHashMap;

use crate::history::Operation;
use crate::meter::Meter;
use crate::model::{Access, Model};
use crate::models::cell::{Cell, CellAction, Condition, PutIfOutcome};
use crate::search::{Limits, Outcome, Placed, Rules, search};
use crate::token::Token;

/// The minimum number of concurrent operations for which the shortcut is tried. Below this, the
/// general search is fast enough.
const CONCURRENCY_MIN: usize = 24;

/// Model steps that the shortcut may take for each operation.
const STEPS_PER_OPERATION: u64 = 1 << 12;

/// Tries to linearize the operations of one key with the shortcut. Returns the linearization and
/// the number of model steps used.
pub(crate) fn linearize<M: Model>(
    operations: &[Operation<M::Action>],
    model: &M,
    limits: &Limits<'_>,
    meter: &Meter,
) -> Option<(Vec<Placed>, u64)> {
    let deletes = |it: &Operation<M::Action>| model.access(&it.action) == Access::Write(None);
    if !operations.iter().any(deletes) {
        return None;
    }
    let operation = |at: usize| operations[at].with_action(model.access(&operations[at].action));
    if concurrency(operations.len(), &operation) < CONCURRENCY_MIN {
        return None;
    }
    let (merged, members) = merge(operations.len(), &operation)?;
    let steps = limits.steps.min(STEPS_PER_OPERATION * operations.len() as u64);
    let limits = Limits { steps, ..*limits };
    let (Outcome::Legal(order), steps) =
        search(&merged, (&Cell, &None), Rules::ALL, &limits, meter)
    else {
        return None;
    };
    let (mut placed, mut state, mut point) = (Vec::new(), model.initial(), 0);
    for head in order {
        for position in members[head.position].iter().copied() {
            let operation = &operations[position];
            point = point.max(head.point).max(operation.invoked);
            state = model.step(&state, &operation.action)?;
            if operation.returned.is_some_and(|returned| returned < point) {
                return None;
            }
            placed.push(Placed { position, point });
        }
    }
    let known = operations.iter().filter(|it| it.is_known()).count();
    let is_whole = placed.iter().filter(|it| operations[it.position].is_known()).count() == known;
    is_whole.then_some((placed, steps))
}

/// Returns the operation at a position, as an access to a register.
type Accesses<'a> = &'a dyn Fn(usize) -> Operation<Access>;

/// Returns the maximum number of operations of known outcome that are pending at once.
fn concurrency(count: usize, operation: Accesses<'_>) -> usize {
    let intervals = (0..count).map(operation).filter_map(|it| Some((it.invoked, it.returned?)));
    let (mut invoked, mut returned): (Vec<u64>, Vec<u64>) = intervals.unzip();
    invoked.sort_unstable();
    returned.sort_unstable();
    let pending = |(count, now): (usize, &u64)| count - returned.partition_point(|at| at < now);
    (1..).zip(&invoked).map(pending).max().unwrap_or(0)
}

/// The operations that replace the clusters, and for each of them the positions of the original
/// operations that take effect with it.
type Merged = (Vec<Operation<CellAction>>, Vec<Vec<usize>>);

/// The positions of the reads of a value, and the position and new value of the swap that replaces
/// it.
type Users = (Vec<usize>, Option<(usize, Token)>);

/// Replaces each cluster by one or two operations. Returns `None` if some operation fits no
/// cluster.
fn merge(count: usize, operation: Accesses<'_>) -> Option<Merged> {
    let mut users: FxHashMap<Token, Users> = FxHashMap::default();
    let mut heads = Vec::new();
    for (at, operation) in (0..count).map(operation).enumerate() {
        match operation.action {
            Access::Read(Some(_)) | Access::Swap { from: Some(_), .. } if !operation.is_known() => {
            }
            Access::Read(Some(value)) => users.entry(value).or_default().0.push(at),
            Access::Swap { from: Some(value), to } => {
                users.entry(value).or_default().1 = Some((at, to));
            }
            Access::Other
            | Access::Never
            | Access::Check { unless: Some(_) }
            | Access::Overwrite { unless: Some(_), .. } => return None,
            access @ (Access::Read(None)
            | Access::Write(_)
            | Access::Swap { .. }
            | Access::Check { .. }
            | Access::Overwrite { .. }) => heads.push((at, access)),
        }
    }
    let key = Token::from(0);
    let (mut merged, mut members) = (Vec::new(), Vec::new());
    for (head, access) in heads {
        let (mut value, condition) = match access {
            Access::Write(value) => (value, None),
            Access::Swap { to, .. } => (Some(to), Some(Condition::Absent)),
            Access::Overwrite { to, .. } => (Some(to), Some(Condition::Exists)),
            Access::Read(_) | Access::Check { .. } | Access::Other | Access::Never => (None, None),
        };
        let writes = value.is_some();
        let mut cluster = vec![head];
        while let Some((mut reads, swap)) = value.and_then(|value| users.remove(&value)) {
            reads.sort_by_key(|at| operation(*at).invoked);
            cluster.extend(reads.into_iter().chain(swap.map(|(at, _)| at)));
            value = swap.map(|(_, to)| to);
        }
        let invoked = cluster.iter().map(|at| operation(*at).invoked).max()?;
        let returned = cluster.iter().filter_map(|at| operation(*at).returned).min();
        let lasts_from = returned.filter(|returned| *returned < invoked);
        let own = Token::from(i64::try_from(head).ok()?);
        let value = if lasts_from.is_some() { own } else { Token::Unobserved };
        let action = match condition {
            Some(condition) => CellAction::put_if(key, condition, value, PutIfOutcome::Applied),
            None if writes => CellAction::put(key, value),
            None if access == Access::Write(None) => CellAction::delete(key),
            None if access == Access::Read(None) => CellAction::get(key, None),
            None => CellAction::put_if(
                key,
                Condition::Absent,
                value,
                PutIfOutcome::Refused { old: None },
            ),
        };
        merged.push(Operation::new(0, action, lasts_from.unwrap_or(invoked), returned));
        members.push(cluster);
        if lasts_from.is_some() {
            merged.push(Operation::new(0, CellAction::get(key, Some(own)), invoked, Some(invoked)));
            members.push(Vec::new());
        }
    }
    users.is_empty().then_some((merged, members))
}
