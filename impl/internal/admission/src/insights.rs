//! Contributor Insights: its status per table and index, and the hottest keys.
//!
//! The status is stored as a tag with the prefix `aws:`, which users can neither set nor see.

use super::Admission;
use super::report::TrafficReport;
use super::scaling::check_tags;
use ringleader_api::insights::{InsightsAction, InsightsRequest};
use ringleader_api::{ApiAnswer, ApiError, ErrorKind, Request};
use ringleader_cluster::clock::unix_ms;
use ringleader_item::{IndexName, TableDefinition, TableName, TagTable, UntagTable};
use serde_json::{Value, json};
use std::rc::Rc;

/// The prefix of the tag's key, which is followed by the name of the index, if any. The tag's value
/// is the mode and the time of the change.
const TAG_PREFIX: &str = "aws:insights:";
const ALL_KEYS: &str = "ACCESSED_AND_THROTTLED_KEYS";

/// Returns the mode of a table or index and the time at which it was set, in milliseconds
/// since 1970. Returns `None` if Contributor Insights is disabled.
fn status<'t>(table: &'t TableDefinition, index: Option<&str>) -> Option<(&'t str, u64)> {
    let value = table.tags.get(&format!("{TAG_PREFIX}{}", index.unwrap_or_default()))?;
    let (mode, since) = value.split_once(' ')?;
    Some((mode, since.parse().ok()?))
}

fn summary(table: &TableName, index: Option<&str>, status: &str, mode: Option<&str>) -> Value {
    let mut summary = json!({ "TableName": table.as_str(), "ContributorInsightsStatus": status });
    for (member, value) in [("IndexName", index), ("ContributorInsightsMode", mode)] {
        if let Some(value) = value {
            summary[member] = value.into();
        }
    }
    summary
}

impl Admission {
    /// Executes a request on tags: checks scaling policies, and hides the tags of this module.
    pub(super) async fn on_tags(&self, mut request: Request) -> Result<ApiAnswer, ApiError> {
        if let Request::TagResource(tag) = &request {
            check_tags(&tag.tags)?;
            return self.change_tags(&tag.table.clone(), request).await;
        } else if let Request::UntagResource(untag) = &mut request {
            untag.keys.retain(|key| !key.starts_with(TAG_PREFIX));
            return self.change_tags(&untag.table.clone(), request).await;
        }
        let mut answer = self.service.execute(request).await?;
        if let ApiAnswer::ListTagsOfResource(tags) = &mut answer {
            tags.retain(|key, _| !key.starts_with(TAG_PREFIX));
        }
        Ok(answer)
    }

    /// Answers one of the three operations of Contributor Insights.
    pub async fn insights(self: &Rc<Self>, request: &InsightsRequest) -> Result<Vec<u8>, ApiError> {
        let (Some(name), false) =
            (&request.table, matches!(request.action, InsightsAction::List { .. }))
        else {
            return Ok(list(self, request).await?.to_string().into_bytes());
        };
        let table = self.definition(name, true).await.map_err(ApiError::of_table)?;
        let (definition, index) = (&table.description().definition, request.index.as_deref());
        if let Some(index) = index
            && definition.global_indexes.iter().all(|it| it.name.as_str() != index)
        {
            let message =
                format!("Requested resource not found: Index: {index} not found for table: {name}");
            return Err(ApiError::new(ErrorKind::ResourceNotFound, message));
        }
        let (table, key) = (name.clone(), format!("{TAG_PREFIX}{}", index.unwrap_or_default()));
        let answer = match &request.action {
            InsightsAction::Enable { mode } => {
                let mode = mode.as_deref().unwrap_or(ALL_KEYS);
                let tags = [(key, format!("{mode} {}", unix_ms()))].into();
                self.change_tags(name, Request::TagResource(TagTable { table, tags })).await?;
                summary(name, index, "ENABLING", Some(mode))
            }
            InsightsAction::Disable => {
                let untag = UntagTable { table, keys: vec![key] };
                self.change_tags(name, Request::UntagResource(untag)).await?;
                summary(name, index, "DISABLING", None)
            }
            InsightsAction::Describe | InsightsAction::List { .. } | _ => {
                self.describe(definition, index).await
            }
        };
        Ok(answer.to_string().into_bytes())
    }

    async fn describe(self: &Rc<Self>, table: &TableDefinition, index: Option<&str>) -> Value {
        let Some((mode, since)) = status(table, index) else {
            return summary(&table.name, index, "DISABLED", None);
        };
        let mut answer = summary(&table.name, index, "ENABLED", Some(mode));
        let subject =
            index.map_or_else(|| table.name.to_string(), |it| format!("{}-{it}", table.name));
        let kinds = ["PKC", "PKT"].into_iter().filter(|kind| mode == ALL_KEYS || *kind == "PKT");
        let rules =
            kinds.map(|kind| format!("DynamoDBContributorInsights-{kind}-{subject}-{since}"));
        answer["ContributorInsightsRuleList"] = rules.collect();
        answer["LastUpdateDateTime"] = (since / 1_000).into();
        // AWS delivers the hottest keys through CloudWatch. Ringleader returns them as two extra
        // members of the response.
        let report = self.report(Some(table.name.as_str()), true).await;
        let keys = |traffic: &TrafficReport| -> Value {
            let shown = traffic
                .hottest_keys
                .iter()
                .filter(|it| mode == ALL_KEYS || it.throttled_operations > 0);
            shown.map(|it| json!({ "Key": it.key, "Share": it.share, "Throttled": it.throttled_operations })).collect()
        };
        if let Some(source) = report.tables.iter().find(|it| it.index.as_deref() == index) {
            answer["HottestReadKeys"] = keys(&source.read);
            answer["HottestWriteKeys"] = keys(&source.write);
        }
        answer
    }
}

/// Disables Contributor Insights for a deleted index, so that a later index of the same name does
/// not inherit the status.
pub(super) async fn forget_index(admission: &Admission, table: &TableName, index: &IndexName) {
    let Ok(details) = admission.definition(table, true).await else { return };
    if status(&details.description().definition, Some(index.as_str())).is_some() {
        let untag = UntagTable { table: table.clone(), keys: vec![format!("{TAG_PREFIX}{index}")] };
        if let Err(error) = admission.change_tags(table, Request::UntagResource(untag)).await {
            tracing::warn!(%table, %index, %error, "Contributor Insights stays enabled");
        }
    }
}

/// Lists the tables and indexes for which Contributor Insights is enabled. The pagination token is
/// the number of entries before the page.
async fn list(admission: &Admission, request: &InsightsRequest) -> Result<Value, ApiError> {
    let (mut skipped, mut limit) = (0, usize::MAX);
    if let InsightsAction::List { next_token, max_results } = &request.action {
        let invalid = |_| ApiError::new(ErrorKind::Validation, "The NextToken is invalid");
        skipped = next_token.as_deref().map_or(Ok(0), str::parse).map_err(invalid)?;
        limit = max_results.filter(|it| *it > 0).unwrap_or(limit);
    }
    let names = match &request.table {
        Some(name) => vec![name.clone()],
        None => admission.service.table_names().await?,
    };
    let mut all = Vec::new();
    for name in names {
        let table = match admission.definition(&name, true).await {
            Err(error)
                if request.table.is_none() && error.kind() == ErrorKind::ResourceNotFound =>
            {
                continue;
            }
            table => table.map_err(ApiError::of_table)?,
        };
        let definition = &table.description().definition;
        let indexes = definition.global_indexes.iter().map(|it| Some(it.name.as_str()));
        for index in [None].into_iter().chain(indexes) {
            let mode = status(definition, index).map(|(mode, _)| mode);
            all.extend(mode.map(|mode| summary(&name, index, "ENABLED", Some(mode))));
        }
    }
    let end = usize::saturating_add(skipped, limit);
    let mut answer = json!({ "ContributorInsightsSummaries": all.get(skipped..end.min(all.len())).unwrap_or_default() });
    if end < all.len() {
        answer["NextToken"] = end.to_string().into();
    }
    Ok(answer)
}
