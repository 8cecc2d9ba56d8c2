//! The state that the replicas of a global table share. It requires feature level 5. The order of
//! enum variants is part of the wire format.

use super::{IndexOptions, Rates};
use crate::{BillingMode, GlobalIndex, IndexName, StreamView, TableClass, Throughput};
use ringleader_protocols::global::{MemberId, Membership, Stamp, State, View};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of a table, and the settings that they all follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Replication {
    /// The replicas.
    pub view: View,
    /// The shared settings, by name. For each setting, the last writer wins.
    pub settings: BTreeMap<String, (Stamp, Setting)>,
    /// Whether a client has asked this region itself to delete its table. This flag is not shared
    /// with other regions.
    pub is_deleted_here: bool,
    /// The replicas whose removal this region has authorized. Only these replicas are given up on
    /// if they do not respond.
    pub dismissed: BTreeSet<MemberId>,
}

/// The value of a setting that all replicas of a global table share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    /// The billing mode, and the on-demand maximum.
    Billing(BillingMode, Rates),
    /// `WarmThroughput`.
    Warm(Rates),
    /// The table class.
    Class(TableClass),
    /// The attribute of the time to live.
    Expiry(Option<String>),
    /// What the stream shows, if it is enabled.
    Stream(Option<StreamView>),
    /// `SSESpecification`.
    Encryption(bool),
    /// The definition of a global index without its throughput, or `None` if the index was deleted.
    Index(IndexName, Option<Box<(GlobalIndex, IndexOptions)>>),
    /// A global index's provisioned throughput and its on-demand maximum.
    IndexThroughput(IndexName, Option<Throughput>, Rates),
    /// The offset by which write timestamps run ahead of the clocks. The offset is stored as the
    /// time of this setting's own stamp. Requires feature level 6.
    Shift,
}

/// The name of [`Setting::Shift`].
const SHIFT: &str = "shift";

impl Replication {
    /// Returns the number of microseconds by which the timestamps of new writes run ahead of the
    /// clocks. Timestamps never decrease. So once a wrong clock has pushed them ahead, all regions
    /// continue from that point at the normal rate.
    #[must_use]
    pub fn shift(&self) -> u64 {
        self.settings.get(SHIFT).map_or(0, |it| it.0.time)
    }

    /// Raises the shift. If two regions do so concurrently, the larger shift wins.
    pub fn raise_shift(&mut self, shift: u64) {
        if shift > self.shift() {
            let mut stamp = Stamp::default();
            stamp.time = shift;
            self.settings.insert(SHIFT.into(), (stamp, Setting::Shift));
        }
    }

    /// A view without settings.
    #[must_use]
    pub fn new(view: View) -> Self {
        Self { view, settings: BTreeMap::new(), is_deleted_here: false, dismissed: BTreeSet::new() }
    }

    /// Returns everything except the settings, in the form that the core's membership rules use.
    #[must_use]
    pub fn membership(&self) -> Membership {
        Membership::new(self.view.clone(), self.is_deleted_here, self.dismissed.clone())
    }

    /// Returns a copy with the same settings and the given membership.
    #[must_use]
    pub fn with(&self, Membership { view, is_deleted_here, dismissed, .. }: Membership) -> Self {
        Self { view, settings: self.settings.clone(), is_deleted_here, dismissed }
    }

    /// Merges a peer's view and settings into ours. The settings of a removed peer are ignored.
    pub fn merge(&mut self, other: &Self) {
        for (name, setting) in
            other.settings.iter().filter(|_| self.view.state(other.view.own) != State::Removed)
        {
            if self.settings.get(name).is_none_or(|known| known.0 < setting.0) {
                self.settings.insert(name.clone(), setting.clone());
            }
        }
        self.view.merge(&other.view);
    }
}
