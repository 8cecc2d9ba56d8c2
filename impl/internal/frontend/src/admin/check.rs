//! `POST /ringleader/check` starts a check, which `?table=NAME` limits to one table. `GET` returns
//! the check's progress.

use super::query::Query;
use hyper::{Method, StatusCode};
use ringleader_check as check;
use ringleader_cluster::reply::{self, Refused};
use ringleader_cluster::service::Service;
use ringleader_item::TableName;

pub(super) async fn answer(
    service: &Service,
    (method, query): (&Method, &Query),
) -> (StatusCode, String) {
    let answering = async {
        let progress = if method == Method::GET {
            check::progress(service).await
        } else {
            let refusal = || {
                (
                    StatusCode::BAD_REQUEST,
                    "the only query is table=NAME, with the name of a table".to_owned(),
                )
            };
            let table = match query.pairs()[..] {
                [] => None,
                [("table", Some(name))] => Some(TableName::new(name).map_err(|_| refusal())?),
                _ => return Err(refusal()),
            };
            check::begin(service, table).await
        };
        progress.map_err(|it| {
            let status = if it.status() < 500 {
                StatusCode::BAD_REQUEST
            } else {
                StatusCode::SERVICE_UNAVAILABLE
            };
            (status, it.message().to_owned())
        })
    };
    match answering.await {
        Ok(progress) => (StatusCode::OK, reply::body(&progress)),
        Err((status, reason)) => (status, reply::body(&Refused::new(reason))),
    }
}
