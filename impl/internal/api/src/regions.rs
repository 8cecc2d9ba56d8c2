//! Collects the regions named in the ARNs of a request. This module is not part of the stable
//! interface.
//!
//! One function parses every table and stream name in a request, and records the region here. No
//! operation and no spelling of an ARN can therefore be missed.

use std::cell::{Cell, RefCell};

/// The number of distinct regions to record. Two are enough to tell that a request does not have a
/// single region.
const REGIONS_MAX: usize = 2;

thread_local! {
    static REGIONS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static HAS_PLAIN_NAME: Cell<bool> = const { Cell::new(false) };
}

/// How a request names its resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Named {
    /// The first two distinct regions in the request's ARNs.
    pub regions: Vec<String>,
    /// Whether the request also names a table without an ARN.
    pub has_plain_name: bool,
}

/// Runs a request parser, and returns its result together with the regions and plain names that it
/// encountered.
pub fn noting<T>(parse: impl FnOnce() -> T) -> (T, Named) {
    let take = || Named { regions: REGIONS.take(), has_plain_name: HAS_PLAIN_NAME.take() };
    take();
    (parse(), take())
}

/// Notes the region of an ARN, or `None` for a plain name.
pub(crate) fn note(region: Option<&str>) {
    let Some(region) = region else { return HAS_PLAIN_NAME.set(true) };
    REGIONS.with_borrow_mut(|all| {
        if all.len() < REGIONS_MAX && !all.iter().any(|it| it == region) {
            all.push(region.to_owned());
        }
    });
}

/// Notes the resources in the body of a request about backups, exports or imports, which the server reads itself.
pub(crate) fn note_members(fields: &mut crate::fields::Fields<'_>) {
    const MEMBERS: [&str; 8] = [
        "BackupArn",
        "ExportArn",
        "ImportArn",
        "SourceTableArn",
        "SourceTableName",
        "TableArn",
        "TableName",
        "TargetTableName",
    ];
    let mut created = fields.structure("TableCreationParameters", "").ok().flatten();
    let created = created.as_mut().and_then(|it| it.text("TableName").ok().flatten());
    for text in MEMBERS.iter().filter_map(|it| fields.text(it).ok().flatten()).chain(created) {
        if crate::request::parameters::of_resource(&text).is_none() {
            note(None);
        }
    }
}
