//! `GET /ringleader/regions` reports the other regions. `POST` with `?action=cut`, `evacuate` or `restore` switches
//! this one.

use crate::frontend::response::{HttpResponse, plain};
use crate::global::{Global, Switch};
use clap::ValueEnum as _;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use serde_json::json;

pub(super) async fn answer(
    global: &Global,
    request: &Parts,
    authorized: Result<(), String>,
) -> HttpResponse {
    let answering = async {
        if request.method == Method::POST {
            authorized.map_err(|it| (StatusCode::FORBIDDEN, it))?;
            let action = request
                .uri
                .query()
                .and_then(|it| Switch::from_str(it.strip_prefix("action=")?, false).ok());
            let action = action.ok_or((
                StatusCode::BAD_REQUEST,
                "action must be cut, evacuate or restore".to_owned(),
            ))?;
            global
                .switch(action)
                .await
                .map_err(|it| (StatusCode::SERVICE_UNAVAILABLE, it.to_string()))?;
        }
        Ok((StatusCode::OK, global.report().await))
    };
    let (status, document) = answering.await.unwrap_or_else(|(status, reason): (_, String)| {
        (status, json!({ "version": 1, "reason": reason }))
    });
    plain(status, "application/json", document.to_string())
}
