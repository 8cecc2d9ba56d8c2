//! Runs a read transaction that spans groups or has encountered a lock. It first reads all items,
//! and then follows the steps of a [`Validation`]. Without concurrent writes, validation takes one
//! more round of requests.

use super::join::join_all;
use super::{Failure, Routing};
use ringleader_item::limits::TRANSACTION_SIZE_MAX;
use ringleader_item::{
    CancellationReason, Consumed, PackedItem, Refusal, TableName, TableStatus, TransactGet,
};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::transaction::{TransactionId, Validation};
use ringleader_table::partition::token_of;
use ringleader_table::request::{self, Read};
use ringleader_table::two_phase::{Found, ItemState, Location};
use std::collections::{BTreeMap, BTreeSet};

/// The number of attempts that may conflict with writes before the transaction is canceled.
/// Together with the router's back-off, these attempts last longer than the recovery of a
/// transaction whose coordinator has died.
const CONFLICTS_MAX: usize = 32;

/// The items of one group, by their positions in the transaction.
struct Share {
    group: GroupId,
    positions: Vec<usize>,
    /// The log index at which the items were read.
    read_at: u64,
}

impl Share {
    fn gets(&self, all: &TransactGet) -> TransactGet {
        let gets = self.positions.iter().map(|&at| all.gets[at].clone()).collect();
        TransactGet { gets, capacity: all.capacity }
    }
}

type Items = (Vec<Option<PackedItem>>, Vec<Consumed>);

/// Reads a set of items that were all current at the same moment. Returns the items, and the
/// capacity consumed in each group.
///
/// # Errors
/// When every attempt conflicts with a write, the items are too large, or a group fails.
pub async fn read_in_two_rounds<R: Routing>(
    router: &R,
    gets: &TransactGet,
) -> Result<(Vec<Option<PackedItem>>, Vec<Consumed>), R::Error> {
    let (mut retries, mut conflicts) = (R::Retries::default(), 0);
    loop {
        let mut shares = shares(router, gets);
        let Some(items) = observe(router, gets, &mut shares).await? else {
            router.back_off(&mut retries).await?;
            continue;
        };
        let Some(spoiled) = validate(router, gets, shares, conflicts > 0).await? else {
            router.back_off(&mut retries).await?;
            continue;
        };
        if spoiled.is_empty() {
            return Ok(items);
        }
        conflicts += 1;
        if conflicts == CONFLICTS_MAX || router.back_off(&mut retries).await.is_err() {
            let mut reasons = vec![CancellationReason::None; gets.gets.len()];
            for at in spoiled {
                reasons[at] = CancellationReason::TransactionConflict;
            }
            return Err(Refusal::TransactionCancelled(reasons).into());
        }
    }
}

fn shares(router: &impl Routing, all: &TransactGet) -> Vec<Share> {
    let mut shares: BTreeMap<GroupId, Vec<usize>> = BTreeMap::new();
    for (at, get) in all.gets.iter().enumerate() {
        shares.entry(router.owner_of_get(get)).or_default().push(at);
    }
    shares.into_iter().map(|(group, positions)| Share { group, positions, read_at: 0 }).collect()
}

/// Reads the stored items. `None` if the map was stale.
async fn observe<R: Routing>(
    router: &R,
    gets: &TransactGet,
    shares: &mut [Share],
) -> Result<Option<Items>, R::Error> {
    let reads = shares.iter().map(|share| (share.group, Read::Observe(share.gets(gets))));
    let Some(observed) = round(router, reads).await? else { return Ok(None) };
    let (mut items, mut consumed) = (vec![None; gets.gets.len()], Vec::new());
    for (share, found) in shares.iter_mut().zip(observed) {
        let Found::Observed(some, cost, index) = found else {
            return Err(R::error(Failure::NotUnderstood));
        };
        share.positions.iter().zip(some).for_each(|(&at, item)| items[at] = item);
        consumed.extend(cost);
        share.read_at = index;
    }
    if items.iter().flatten().map(PackedItem::size).sum::<usize>() > TRANSACTION_SIZE_MAX {
        return Err(Refusal::TransactionTooLarge.into());
    }
    Ok(Some((items, consumed)))
}

/// Validates the first round. Returns the positions of the items that conflict with a write, or
/// `None` if the map was stale.
async fn validate<R: Routing>(
    router: &R,
    gets: &TransactGet,
    mut shares: Vec<Share>,
    by_item: bool,
) -> Result<Option<Vec<usize>>, R::Error> {
    let mut validation = Validation::Check;
    loop {
        let Some(states) = check(router, gets, &shares, by_item).await? else { return Ok(None) };
        let (mut written, mut locked, mut writers) = (Vec::new(), Vec::new(), BTreeMap::new());
        for (at, state) in states {
            if let ItemState::Locked(transaction, primary) = state {
                writers.insert(transaction, primary);
                locked.push(at);
            } else if state != ItemState::Unchanged {
                written.push(at);
            }
        }
        validation = validation.checked(!written.is_empty(), !locked.is_empty());
        if validation == Validation::AskPrimaries {
            let tables = locked.iter().map(|&at| &gets.gets[at].table).collect();
            let is_in_doubt = may_any_be_committed(router, writers).await
                || may_any_be_deleted(router, tables).await;
            validation = validation.asked(is_in_doubt);
        }
        if validation == Validation::Valid {
            return Ok(Some(Vec::new()));
        }
        if validation != Validation::Recheck {
            return Ok(Some([written, locked].concat()));
        }
        shares.retain_mut(|share| {
            share.positions.retain(|at| locked.contains(at));
            !share.positions.is_empty()
        });
    }
}

/// Returns the state of each item. If `by_item` is false, one changed or locked item makes
/// all items of its group count as written.
async fn check<R: Routing>(
    router: &R,
    gets: &TransactGet,
    shares: &[Share],
    by_item: bool,
) -> Result<Option<Vec<(usize, ItemState)>>, R::Error> {
    let read = if by_item { Read::Check } else { Read::Confirm };
    let reads = shares.iter().map(|it| (it.group, read(it.gets(gets), it.read_at)));
    let Some(found) = round(router, reads).await? else { return Ok(None) };
    let mut all = Vec::new();
    for (Share { positions, .. }, found) in shares.iter().zip(found) {
        let states = match found {
            Found::Checked(states) if states.len() == positions.len() => states,
            Found::Confirmed(true) => vec![ItemState::Unchanged; positions.len()],
            Found::Confirmed(false) => vec![ItemState::Written; positions.len()],
            Found::Checked(_)
            | Found::Observed(..)
            | Found::Holders(_)
            | Found::MayBeCommitted(_)
            | _ => return Err(R::error(Failure::NotUnderstood)),
        };
        all.extend(positions.iter().copied().zip(states));
    }
    Ok(Some(all))
}

/// Returns whether any of these transactions may have committed. Returns false only if the owner of
/// every primary reports that it has no commit record.
async fn may_any_be_committed<R: Routing>(
    router: &R,
    writers: BTreeMap<TransactionId, Location>,
) -> bool {
    let reads = writers.into_iter().map(|(transaction, primary)| {
        let group = router.owner(&primary.table, None, token_of(&primary.key));
        (group, Read::Outcome(transaction, primary))
    });
    let found = round(router, reads).await.ok().flatten();
    found.is_none_or(|all| all.iter().any(|it| *it != Found::MayBeCommitted(false)))
}

/// Returns whether any of these tables may be in the process of being deleted. Returns false only
/// if every table's home group reports that no deletion has begun.
///
/// A commit skips its parts in a table that is being deleted, and then deletes its commit record. A
/// partition that has not yet learned of the deletion still has the lock and the old item. For such
/// a table, a missing commit record therefore does not prove that the transaction did not commit.
async fn may_any_be_deleted<R: Routing>(router: &R, tables: BTreeSet<&TableName>) -> bool {
    let reads = tables.into_iter().map(|name| async move {
        let found = router.read(router.home(name), &Read::Table(name.clone())).await;
        matches!(found, Ok(Some(request::Found::Table(it))) if it.report.extent.status != TableStatus::Deleting)
    });
    join_all(reads).await.contains(&false)
}

/// Asks all groups at once. `None` if the map was stale.
async fn round<R: Routing>(
    router: &R,
    reads: impl Iterator<Item = (GroupId, Read)>,
) -> Result<Option<Vec<Found>>, R::Error> {
    let reads = reads.map(|(group, read)| async move {
        match router.read(group, &read).await? {
            Some(request::Found::TwoPhase(found)) => Ok(Some(found)),
            Some(_) => Err(R::error(Failure::NotUnderstood)),
            None => Ok(None),
        }
    });
    let all: Result<Vec<_>, R::Error> = join_all(reads).await.into_iter().collect();
    Ok(all?.into_iter().collect())
}
