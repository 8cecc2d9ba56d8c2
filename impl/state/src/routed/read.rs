//! A read transaction over several groups: it reads all items, and then has each group confirm that they have
//! not changed.

use super::join::join_all;
use super::{Failure, Router};
use ringleader_core::host::GroupId;
use ringleader_item::limits::TRANSACTION_SIZE_MAX;
use ringleader_item::{CancellationReason, Consumed, PackedItem, Refusal, TransactGet};
use ringleader_table::two_phase::{Found, Read};
use ringleader_table::v3;
use std::collections::BTreeMap;

/// Attempts that writes may spoil before the transaction is cancelled.
const CONFLICTS_MAX: usize = 4;

/// The reads for one group, and their positions in the transaction.
struct Share {
    group: GroupId,
    positions: Vec<usize>,
    gets: TransactGet,
}

/// Reads items that were all current at one moment. Returns them, and what they cost in each group.
///
/// # Errors
/// When writes spoil every attempt, the items are too large, or a group fails.
pub async fn read_in_two_rounds<R: Router>(
    router: &R,
    gets: &TransactGet,
) -> Result<(Vec<Option<PackedItem>>, Vec<Consumed>), R::Error> {
    let (mut retries, mut conflicts) = (R::Retries::default(), 0);
    loop {
        let shares = shares(router, gets);
        let reads = shares.iter().map(|share| (share.group, Read::Observe(share.gets.clone())));
        let Some(observed) = round(router, reads).await? else {
            router.back_off(&mut retries).await?;
            continue;
        };
        let (mut items, mut consumed) = (vec![None; gets.gets.len()], Vec::new());
        let mut reads = Vec::new();
        for (share, found) in shares.iter().zip(observed) {
            let Found::Observed(some, cost, index) = found else {
                return Err(R::error(Failure::NotUnderstood));
            };
            share.positions.iter().zip(some).for_each(|(&at, item)| items[at] = item);
            consumed.extend(cost);
            reads.push((share.group, Read::Confirm(share.gets.clone(), index)));
        }
        if items.iter().flatten().map(PackedItem::size).sum::<usize>() > TRANSACTION_SIZE_MAX {
            return Err(Refusal::TransactionTooLarge.into());
        }
        let Some(confirmed) = round(router, reads.into_iter()).await? else {
            router.back_off(&mut retries).await?;
            continue;
        };
        let mut reasons = vec![CancellationReason::None; items.len()];
        let spoiled = shares.iter().zip(confirmed).filter(|(_, it)| *it != Found::Confirmed(true));
        for &at in spoiled.flat_map(|(share, _)| &share.positions) {
            reasons[at] = CancellationReason::TransactionConflict;
        }
        if !reasons.contains(&CancellationReason::TransactionConflict) {
            return Ok((items, consumed));
        }
        conflicts += 1;
        if conflicts == CONFLICTS_MAX {
            return Err(Refusal::TransactionCancelled(reasons).into());
        }
    }
}

fn shares(router: &impl Router, all: &TransactGet) -> Vec<Share> {
    let mut shares = BTreeMap::new();
    for (at, get) in all.gets.iter().enumerate() {
        let group = router.owner_of_get(get);
        let share = shares.entry(group).or_insert_with(|| {
            let gets = TransactGet { gets: Vec::new(), capacity: all.capacity };
            Share { group, positions: Vec::new(), gets }
        });
        share.positions.push(at);
        share.gets.gets.push(get.clone());
    }
    shares.into_values().collect()
}

/// Asks all groups at once. `None` if the map was stale.
async fn round<R: Router>(
    router: &R,
    reads: impl Iterator<Item = (GroupId, Read)>,
) -> Result<Option<Vec<Found>>, R::Error> {
    let reads = reads.map(|(group, read)| async move {
        match router.read(group, &v3::Read::TwoPhase(read)).await? {
            Some(v3::Found::TwoPhase(found)) => Ok(Some(found)),
            Some(_) => Err(R::error(Failure::NotUnderstood)),
            None => Ok(None),
        }
    });
    let all: Result<Vec<_>, R::Error> = join_all(reads).await.into_iter().collect();
    Ok(all?.into_iter().collect())
}
