//! Describes the surveyed replicas to the planner in [`ringleader_protocols::recovery`].

use super::messages::Replica;
use super::survey::Survey;
use crate::router::place;
use ringleader_item::{IndexName, TableId, TableName};
use ringleader_protocols::host::GroupId;
use ringleader_protocols::recovery::{self, RangeReport, RangeReports};
use ringleader_table::partition::PartitionInfo;
use std::collections::BTreeMap;

/// The replica from which each group continues.
pub(super) type Chosen<'s> = BTreeMap<GroupId, &'s Replica>;

/// The maximum length of the part of a table's name that is kept when the table is set aside. This
/// leaves room for the suffix.
const KEPT_NAME_MAX: usize = 220;

const SET_ASIDE: &str = ".recovered-";

impl Survey {
    pub(super) fn home_of(&self, table: &TableName) -> GroupId {
        GroupId(place(table, self.groups.range(..GroupId::CONTROL).count()) as u64)
    }

    /// Returns the name under which a table is set aside. The new name maps to the same home group
    /// as the old one, because that group may hold the items.
    pub(super) fn set_aside_name(&self, info: &PartitionInfo) -> TableName {
        let kept: String = info.name.as_str().chars().take(KEPT_NAME_MAX).collect();
        let first = kept + &suffix(info.placement.source.table);
        let others = (2..=u16::MAX).map(|number| format!("{first}-{number}"));
        let mut names = [first.clone()].into_iter().chain(others).flat_map(TableName::new);
        names
            .find(|it| self.home_of(it) == self.home_of(&info.name))
            .expect("there are few home groups")
    }

    pub(super) fn range_reports_of<'s>(
        &self,
        chosen: &Chosen<'s>,
        is_rewound: impl Fn(GroupId) -> bool,
    ) -> RangeReports<'s> {
        let holding = |(&group, replica): (&GroupId, &&'s Replica)| {
            let mut holding = RangeReport::default();
            (holding.parts, holding.is_rewound) = (self.parts_of(replica), is_rewound(group));
            holding.creations.clone_from(&replica.creations);
            (group, holding)
        };
        chosen.iter().map(holding).collect()
    }

    pub(super) fn parts_of<'s>(&self, replica: &'s Replica) -> Vec<recovery::Part<'s>> {
        let parts = replica.parts.iter().map(|surveyed| {
            let (PartitionInfo { name, placement, .. }, mut part) =
                (&surveyed.info, recovery::Part::default());
            part.source =
                (placement.source.table.0, placement.source.index.as_ref().map(IndexName::as_str));
            (part.name, part.home) = (name.as_str(), self.home_of(name));
            part.generation = surveyed.schema.as_ref().and_then(|it| it.options.generation);
            (part.is_defined, part.is_deleted) =
                (surveyed.created_unix_ms.is_some(), surveyed.info.is_deleted);
            part.is_set_aside = name.as_str().contains(&suffix(placement.source.table));
            part.owned = placement.owned;
            part.children = placement.children.iter().map(|it| (it.group, it.descriptor)).collect();
            (part.version, part.confirmed) = (surveyed.version, surveyed.confirmed);
            (part.index_serial, part.next_sequence) =
                (surveyed.index_serial, surveyed.next_sequence);
            part
        });
        parts.collect()
    }
}

/// Returns the suffix that marks the name of a table that is set aside. A client cannot pick such a
/// name by itself, because the suffix contains part of the table's random id.
fn suffix(table: TableId) -> String {
    format!("{SET_ASIDE}{:08x}", table.0 >> 96)
}

/// Returns the name that a table had before it was set aside, if its name is of that form.
pub fn former_name(name: &str) -> Option<&str> {
    name.rsplit_once(SET_ASIDE).map(|it| it.0)
}
