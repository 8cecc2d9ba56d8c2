//! `GET /ringleader/backups`: the archived tables and the jobs. It is administrative, because errors name files.

use crate::backup::Backups;
use crate::frontend::response::{HttpResponse, plain};
use hyper::StatusCode;
use serde_json::json;

pub(super) async fn answer(backups: &Backups, authorized: Result<(), String>) -> HttpResponse {
    let failed = |status, reason: &str| {
        plain(status, "application/json", json!({ "version": 1, "reason": reason }).to_string())
    };
    if let Err(reason) = authorized {
        return failed(StatusCode::FORBIDDEN, &reason);
    }
    match Box::pin(backups.report()).await {
        Ok(report) => plain(StatusCode::OK, "application/json", report),
        Err(error) => failed(StatusCode::SERVICE_UNAVAILABLE, error.message()),
    }
}
