//! The actions that a policy can name.

use std::fmt;
use std::ops::Not;

/// What an action works on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Item,
    Table,
    Stream,
    /// A resource that has no policy of its own.
    Account,
    /// An action that is specific to Ringleader, and has the prefix `ringleader:`.
    Own,
}

/// All actions, sorted by name. A few belong to operations that the server refuses. They are
/// included because common policies list them.
const ALL: &[(&str, Kind)] = &[
    ("BatchGetItem", Kind::Item),
    ("BatchWriteItem", Kind::Item),
    ("ChangeAccess", Kind::Own),
    // No route needs this action, but a stored policy may name it.
    ("ChangeMembers", Kind::Own),
    ("ChangeRegion", Kind::Own),
    ("ChangeSettings", Kind::Own),
    ("CheckCluster", Kind::Own),
    ("ConditionCheckItem", Kind::Item),
    ("CreateBackup", Kind::Table),
    ("CreateClusterBackup", Kind::Own),
    ("CreateGlobalTable", Kind::Account),
    ("CreateTable", Kind::Account),
    ("CreateTableReplica", Kind::Table),
    ("DeleteBackup", Kind::Account),
    ("DeleteItem", Kind::Item),
    ("DeleteResourcePolicy", Kind::Table),
    ("DeleteTable", Kind::Table),
    ("DeleteTableReplica", Kind::Table),
    ("DescribeAccess", Kind::Own),
    ("DescribeBackup", Kind::Account),
    ("DescribeCluster", Kind::Own),
    ("DescribeClusterBackups", Kind::Own),
    ("DescribeContinuousBackups", Kind::Table),
    ("DescribeContributorInsights", Kind::Table),
    ("DescribeEndpoints", Kind::Account),
    ("DescribeExport", Kind::Account),
    ("DescribeGlobalTable", Kind::Account),
    ("DescribeGlobalTableSettings", Kind::Account),
    ("DescribeImport", Kind::Account),
    ("DescribeKinesisStreamingDestination", Kind::Table),
    ("DescribeLimits", Kind::Account),
    ("DescribeReservedCapacity", Kind::Account),
    ("DescribeReservedCapacityOfferings", Kind::Account),
    ("DescribeStream", Kind::Stream),
    ("DescribeTable", Kind::Table),
    ("DescribeTableReplicaAutoScaling", Kind::Table),
    ("DescribeTimeToLive", Kind::Table),
    ("DisableKinesisStreamingDestination", Kind::Table),
    ("DrainNode", Kind::Own),
    ("EnableKinesisStreamingDestination", Kind::Table),
    ("ExportTableToPointInTime", Kind::Table),
    ("GetItem", Kind::Item),
    ("GetRecords", Kind::Stream),
    ("GetResourcePolicy", Kind::Table),
    ("GetShardIterator", Kind::Stream),
    ("ImportTable", Kind::Account),
    ("ListBackups", Kind::Account),
    ("ListContributorInsights", Kind::Account),
    ("ListExports", Kind::Account),
    ("ListGlobalTables", Kind::Account),
    ("ListImports", Kind::Account),
    ("ListStreams", Kind::Account),
    ("ListTables", Kind::Account),
    ("ListTagsOfResource", Kind::Table),
    ("PartiQLDelete", Kind::Item),
    ("PartiQLInsert", Kind::Item),
    ("PartiQLSelect", Kind::Item),
    ("PartiQLUpdate", Kind::Item),
    ("PurchaseReservedCapacityOfferings", Kind::Account),
    ("PutItem", Kind::Item),
    ("PutResourcePolicy", Kind::Table),
    ("Query", Kind::Item),
    ("ReadBucket", Kind::Own),
    ("ReadFlightRecording", Kind::Own),
    ("ReadHotKeys", Kind::Own),
    ("RecoverCluster", Kind::Own),
    ("RestoreClusterBackup", Kind::Own),
    ("RestoreTableFromBackup", Kind::Account),
    ("RestoreTableToPointInTime", Kind::Table),
    ("Scan", Kind::Item),
    ("TagResource", Kind::Table),
    ("UntagResource", Kind::Table),
    ("UpdateContinuousBackups", Kind::Table),
    ("UpdateContributorInsights", Kind::Table),
    ("UpdateGlobalTable", Kind::Account),
    ("UpdateGlobalTableSettings", Kind::Account),
    ("UpdateItem", Kind::Item),
    ("UpdateKinesisStreamingDestination", Kind::Table),
    ("UpdateTable", Kind::Table),
    ("UpdateTableReplicaAutoScaling", Kind::Table),
    ("UpdateTimeToLive", Kind::Table),
    ("WriteBucket", Kind::Own),
];

const _: () = assert!(ALL.len() <= u128::BITS as usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action(usize);

impl Action {
    /// Looks up an action by its name, which is given without a prefix.
    pub fn named(name: &str) -> Option<Self> {
        ALL.binary_search_by_key(&name, |it| it.0).ok().map(Self)
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (0..ALL.len()).map(Self)
    }

    pub(crate) fn name(self) -> &'static str {
        ALL[self.0].0
    }

    pub(super) fn kind(self) -> Kind {
        ALL[self.0].1
    }

    pub fn is_administrative(self) -> bool {
        self.kind() == Kind::Own
    }

    /// Returns whether `CloudTrail` counts the action as data access.
    pub(crate) fn is_data_access(self) -> bool {
        self.kind() == Kind::Item || matches!(self.name(), "GetRecords" | "GetShardIterator")
    }

    pub(crate) fn is_read_only(self) -> bool {
        const STARTS: [&str; 9] = [
            "BatchGet",
            "ConditionCheck",
            "Describe",
            "Get",
            "List",
            "PartiQLSelect",
            "Query",
            "Read",
            "Scan",
        ];
        STARTS.iter().any(|it| self.name().starts_with(it))
    }

    pub(crate) fn is_about_resource_policy(self) -> bool {
        self.name().ends_with("ResourcePolicy")
    }

    /// Returns whether the action can reveal items, change them, or give access to them. That
    /// includes Contributor Insights, which shows hot keys.
    pub(crate) fn reaches_items(self) -> bool {
        match self.name() {
            "DescribeContributorInsights" => true,
            "CreateTable" | "GetResourcePolicy" | "GetShardIterator" => false,
            name => !name.starts_with("Describe") && !name.starts_with("List"),
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let service = if self.is_administrative() { "ringleader" } else { "dynamodb" };
        write!(f, "{service}:{}", self.name())
    }
}

/// A set of actions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Actions(u128);

impl Actions {
    pub(super) fn insert(&mut self, action: Action) {
        self.0 |= 1 << action.0;
    }

    pub(super) fn contains(self, action: Action) -> bool {
        self.0 & (1 << action.0) != 0
    }
}

impl Not for Actions {
    type Output = Self;

    fn not(self) -> Self {
        Self(!self.0)
    }
}

/// Returns whether an action in a policy belongs to another AWS service, or is one that `DynamoDB`
/// uses to support such a service or to manage itself.
pub(super) fn is_foreign(text: &str) -> bool {
    const OF_DYNAMODB: [&str; 5] = [
        "GetAbacStatus",
        "RestoreTableFromAwsBackup",
        "StartAwsBackupJob",
        "UpdateAbacStatus",
        "UpdateGlobalTableVersion",
    ];
    let Some((service, name)) = text.split_once(':') else { return false };
    let is_word = |word: &str, more: &[u8]| {
        !word.is_empty() && word.bytes().all(|it| it.is_ascii_alphanumeric() || more.contains(&it))
    };
    match service.to_lowercase().as_str() {
        "dynamodb" => OF_DYNAMODB.iter().any(|it| it.eq_ignore_ascii_case(name)),
        "ringleader" => false,
        _ => is_word(service, b"-") && is_word(name, b"*?"),
    }
}
