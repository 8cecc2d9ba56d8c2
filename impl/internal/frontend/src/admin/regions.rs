//! `GET /ringleader/regions` reports the replication to the other regions. `POST` with
//! `?action=cut`, `evacuate` or `restore` applies that action to this region.

use super::query::Query;
use crate::response::{HttpResponse, plain};
use clap::ValueEnum as _;
use hyper::{Method, StatusCode};
use ringleader_cluster::reply::{self, Refused};
use ringleader_global::{Global, Switch};

pub(super) async fn answer(
    global: &Global,
    (method, query): (&Method, &Query),
    authorized: Result<(), String>,
) -> HttpResponse {
    let answering = async {
        if method == Method::POST {
            authorized.map_err(|it| (StatusCode::FORBIDDEN, it))?;
            let action = match query.pairs()[..] {
                [("action", Some(action))] => Switch::from_str(action, false).ok(),
                _ => None,
            };
            let action = action.ok_or((
                StatusCode::BAD_REQUEST,
                "action must be cut, evacuate or restore".to_owned(),
            ))?;
            global
                .switch(action)
                .await
                .map_err(|it| (StatusCode::SERVICE_UNAVAILABLE, it.to_string()))?;
        }
        Ok((StatusCode::OK, reply::body(&global.report().await)))
    };
    let (status, document) = answering.await.unwrap_or_else(|(status, reason): (_, String)| {
        (status, reply::body(&Refused::new(reason)))
    });
    plain(status, "application/json", document)
}
