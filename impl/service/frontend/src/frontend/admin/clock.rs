//! `/ringleader/clock`: `GET` shows the nodes' clocks, and `POST` makes the cluster accept this
//! machine's time.

use hyper::{Method, StatusCode};
use ringleader_cluster::service::Service;
use ringleader_platform::clock;
use serde_json::json;

pub(super) async fn answer(
    service: &Service,
    method: &Method,
    authorized: Result<(), String>,
) -> (StatusCode, String) {
    let failed =
        |status, reason: String| (status, json!({ "version": 1, "reason": reason }).to_string());
    if method == Method::GET {
        return (StatusCode::OK, clock::document(&service.node).await.to_string());
    }
    if let Err(reason) = authorized {
        return failed(StatusCode::FORBIDDEN, reason);
    }
    match clock::accept(&service.node).await {
        Ok(missed) => {
            let mut document = clock::document(&service.node).await;
            document["not_accepted_by"] = missed.iter().map(|it| it.0).collect();
            (StatusCode::OK, document.to_string())
        }
        Err(reason) => failed(StatusCode::CONFLICT, reason),
    }
}
