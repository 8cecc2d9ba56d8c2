//! The requests of Contributor Insights, for a server that tracks hot keys.

use crate::ApiError;
use crate::fields::Fields;
use ringleader_item::TableName;

/// `DescribeContributorInsights`, `UpdateContributorInsights` or `ListContributorInsights`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InsightsRequest {
    /// The table. It is optional only for `ListContributorInsights`.
    pub table: Option<TableName>,
    /// A global index of the table.
    pub index: Option<String>,
    /// What to do.
    pub action: InsightsAction,
}

/// What an [`InsightsRequest`] asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InsightsAction {
    /// Report the status.
    Describe,
    /// Enable Contributor Insights.
    Enable {
        /// `ACCESSED_AND_THROTTLED_KEYS` or `THROTTLED_KEYS`.
        mode: Option<String>,
    },
    /// Disable Contributor Insights.
    Disable,
    /// List the tables and indexes that have Contributor Insights enabled.
    List {
        /// Where the previous page ended.
        next_token: Option<String>,
        /// The maximum number of entries in a page.
        max_results: Option<usize>,
    },
}

impl InsightsAction {
    /// Reads the action of an operation, or returns `None` if it is not a Contributor Insights
    /// operation.
    pub(crate) fn read(
        operation: &str,
        enables: bool,
        fields: &mut Fields<'_>,
    ) -> Result<Option<Self>, ApiError> {
        Ok(Some(match operation {
            "DescribeContributorInsights" => Self::Describe,
            "UpdateContributorInsights" if enables => {
                Self::Enable { mode: fields.owned("ContributorInsightsMode")? }
            }
            "UpdateContributorInsights" => Self::Disable,
            "ListContributorInsights" => Self::List {
                next_token: fields.owned("NextToken")?,
                max_results: fields.integer("MaxResults")?.and_then(|it| it.try_into().ok()),
            },
            _ => return Ok(None),
        }))
    }
}
