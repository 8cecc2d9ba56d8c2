//! `POST /ringleader/settings?NAME=VALUE&...`: changes settings of the cluster.

use super::query::Query;
use hyper::StatusCode;
use ringleader_cluster::reply::{self, Refused};
use ringleader_cluster::settings::{ChangeError, ClusterSettings};

pub(super) async fn answer(settings: &ClusterSettings, query: &Query) -> (StatusCode, String) {
    let failed = |status, reason: String| (status, reply::body(&Refused::new(reason)));
    let change = |(name, value): (&str, Option<&str>)| {
        value.map_or_else(|| name.to_owned(), |it| format!("{name}={it}"))
    };
    let changes: Vec<_> = query.pairs().into_iter().map(change).collect();
    if changes.is_empty() {
        return failed(StatusCode::BAD_REQUEST, "the query has no NAME=VALUE".to_owned());
    }
    match Box::pin(settings.change(&changes)).await {
        Ok(()) => (StatusCode::OK, reply::body(&settings.document().await)),
        Err(ChangeError::Refused(reason)) => failed(StatusCode::BAD_REQUEST, reason),
        Err(error) => failed(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    }
}
