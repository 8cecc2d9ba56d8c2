//! A read transaction over several groups: it reads all items, and then has each group confirm that they have
//! not changed.

use super::target_of_get;
use crate::service::Service;
use crate::service::batch::add_up;
use crate::service::encoding::not_understood;
use crate::service::router::{Consistency, Retries, concurrently};
use ringleader_api::ApiError;
use ringleader_core::host::GroupId;
use ringleader_item::limits::TRANSACTION_SIZE_MAX;
use ringleader_item::{CancellationReason, Consumed, PackedItem, Refusal, TransactGet};
use ringleader_table::two_phase::{self, Found, Read};
use ringleader_table::v3;
use std::collections::BTreeMap;

/// Attempts that writes may spoil before the transaction is cancelled.
const CONFLICTS_MAX: usize = 4;

type Items = (Vec<Option<PackedItem>>, Vec<Consumed>);

/// The reads for one group, and their positions in the transaction.
struct Share {
    group: GroupId,
    positions: Vec<usize>,
    gets: TransactGet,
}

impl Service {
    pub(super) async fn read_in_two_rounds(&self, gets: &TransactGet) -> Result<Items, ApiError> {
        let schemas = self.schemas(gets.gets.iter().map(|get| &get.table), false).await?;
        two_phase::check_reads(gets, &schemas)?;
        let (mut retries, mut conflicts) = (Retries::default(), 0);
        loop {
            let shares = self.shares(gets);
            let reads = shares.iter().map(|share| (share.group, Read::Observe(share.gets.clone())));
            let Some(observed) = self.round(reads).await? else {
                retries.redirected(&self.router).await?;
                continue;
            };
            let (mut items, mut consumed) = (vec![None; gets.gets.len()], BTreeMap::new());
            let mut reads = Vec::new();
            for (share, found) in shares.iter().zip(observed) {
                let Found::Observed(some, cost, index) = found else {
                    return Err(not_understood());
                };
                share.positions.iter().zip(some).for_each(|(&at, item)| items[at] = item);
                add_up(&mut consumed, cost);
                reads.push((share.group, Read::Confirm(share.gets.clone(), index)));
            }
            if items.iter().flatten().map(PackedItem::size).sum::<usize>() > TRANSACTION_SIZE_MAX {
                return Err(Refusal::TransactionTooLarge.into());
            }
            let Some(confirmed) = self.round(reads.into_iter()).await? else {
                retries.redirected(&self.router).await?;
                continue;
            };
            let mut reasons = vec![CancellationReason::None; items.len()];
            let spoiled =
                shares.iter().zip(confirmed).filter(|(_, it)| *it != Found::Confirmed(true));
            for &at in spoiled.flat_map(|(share, _)| &share.positions) {
                reasons[at] = CancellationReason::TransactionConflict;
            }
            if !reasons.contains(&CancellationReason::TransactionConflict) {
                return Ok((items, consumed.into_values().collect()));
            }
            conflicts += 1;
            if conflicts == CONFLICTS_MAX {
                return Err(Refusal::TransactionCancelled(reasons).into());
            }
        }
    }

    fn shares(&self, all: &TransactGet) -> Vec<Share> {
        let mut shares = BTreeMap::new();
        for (at, get) in all.gets.iter().enumerate() {
            let group = self.router.group_of(&target_of_get(get));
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
    async fn round(
        &self,
        reads: impl Iterator<Item = (GroupId, Read)>,
    ) -> Result<Option<Vec<Found>>, ApiError> {
        let reads = reads.map(|(group, read)| {
            let router = self.router.clone();
            async move {
                match router.read_in(group, &v3::Read::TwoPhase(read), Consistency::Strong).await? {
                    Some(v3::Found::TwoPhase(found)) => Ok(Some(found)),
                    Some(_) => Err(not_understood()),
                    None => Ok(None),
                }
            }
        });
        concurrently(reads.collect())
            .await
            .into_iter()
            .collect::<Result<Vec<_>, _>>()
            .map(|all| all.into_iter().collect())
    }
}
