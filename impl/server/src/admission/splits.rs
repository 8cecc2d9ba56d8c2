//! What admission control asks of the control plane: splits for heat and for provisioned throughput.

use super::catalog::pieces_of;
use super::{Admission, HEAT_LIFETIME};
use ringleader_core::control::{Cut, Extent};
use ringleader_core::host::GroupId;
use ringleader_state::control::source_of;

impl Admission {
    /// The load of the partitions that this node leads, in percent of its capacity.
    pub(crate) fn load_percent(&self) -> u32 {
        self.node_budget.borrow_mut().load_percent(self.now())
    }

    /// Whether a partition that this node leads should be split for heat.
    pub(crate) fn is_hot(&self, group: GroupId, extent: &Extent) -> bool {
        let heat = self.heat.borrow();
        source_of(extent)
            .and_then(|it| heat.get(&(group, it)))
            .is_some_and(|at| at.elapsed() < HEAT_LIFETIME)
    }

    /// The next cut of a partition that is wider than its table's provisioned throughput allows.
    pub(crate) fn planned_cut(&self, group: GroupId, extent: &Extent) -> Option<Cut> {
        let wanted = *self.wanted_partitions.borrow().get(&source_of(extent)?)?;
        let pieces = pieces_of(extent.descriptor.range, wanted);
        let middle = pieces.get((pieces.len() / 2).checked_sub(1)?)?;
        Some(if group.is_home() { Cut::Detach } else { Cut::After(middle.last()) })
    }
}
