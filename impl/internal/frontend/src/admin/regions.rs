//! `POST /ringleader/regions` with `?action=cut`, `evacuate` or `restore` applies that action to this
//! region.

use super::query::Query;
use clap::ValueEnum as _;
use hyper::StatusCode;
use ringleader_cluster::reply::{self, Refused};
use ringleader_global::{Global, Switch};

pub(super) async fn switch(global: &Global, query: &Query) -> (StatusCode, String) {
    let failed = |status, reason: &str| (status, reply::body(&Refused::new(reason)));
    let action = match query.pairs()[..] {
        [("action", Some(action))] => Switch::from_str(action, false).ok(),
        _ => None,
    };
    let Some(action) = action else {
        return failed(StatusCode::BAD_REQUEST, "action must be cut, evacuate or restore");
    };
    match global.switch(action).await {
        Ok(()) => (StatusCode::OK, reply::body(&global.report().await)),
        Err(error) => failed(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}
