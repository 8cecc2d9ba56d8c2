//! Admission control's requests to the control plane: to split partitions that are hot or whose
//! provisioned throughput requires it, and to move load off an overloaded node.

use super::catalog::pieces_of;
use super::{Admission, HEAT_LIFETIME};
use ringleader_cluster::control::LoadAdvisor;
use ringleader_group_state::control::source_of;
use ringleader_protocols::control::{Cut, Extent, RangeReport};
use ringleader_protocols::host::GroupId;

/// The load, in percent, at which the control plane starts to move leaders off a node.
const OVERLOADED_PERCENT: u32 = 80;

impl LoadAdvisor for Admission {
    fn load_percent(&self) -> u32 {
        self.node_budget.borrow_mut().load_percent(self.now())
    }

    fn is_hot(&self, group: GroupId, extent: &Extent) -> bool {
        let heat = self.heat.borrow();
        source_of(extent)
            .and_then(|it| heat.get(&(group, it)))
            .is_some_and(|at| at.elapsed() < HEAT_LIFETIME)
    }

    fn relieve(&self, group: GroupId, holdings: &mut [RangeReport]) {
        let is_overloaded = group.is_home() && self.load_percent() >= OVERLOADED_PERCENT;
        if !is_overloaded || self.node.peers().is_empty() {
            return;
        }
        let rate = |holding: &RangeReport| u64::from(holding.reads) + u64::from(holding.writes);
        let tables = holdings.iter_mut().filter(|it| it.extent.index.is_none() && rate(it) > 0);
        if let Some(busiest) = tables.max_by_key(|it| rate(it)) {
            busiest.cut = Some(Cut::Detach);
        }
    }

    fn planned_cut(&self, group: GroupId, extent: &Extent) -> Option<Cut> {
        let wanted = *self.wanted_partitions.borrow().get(&source_of(extent)?)?;
        let pieces = pieces_of(extent.descriptor.range, wanted);
        let middle = pieces.get((pieces.len() / 2).checked_sub(1)?)?;
        Some(if group.is_home() { Cut::Detach } else { Cut::After(middle.last()) })
    }
}
