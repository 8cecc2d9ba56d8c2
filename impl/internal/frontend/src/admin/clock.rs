//! `/ringleader/clock`: `GET` shows the nodes' clocks, and `POST` makes the cluster accept this
//! machine's time.

use hyper::{Method, StatusCode};
use ringleader_cluster::clock;
use ringleader_cluster::reply::{self, Refused};
use ringleader_cluster::service::Service;

pub(super) async fn answer(
    service: &Service,
    method: &Method,
    authorized: Result<(), String>,
) -> (StatusCode, String) {
    let failed = |status, reason: String| (status, reply::body(&Refused::new(reason)));
    if method == Method::GET {
        return (StatusCode::OK, reply::body(&clock::document(&service.node).await));
    }
    if let Err(reason) = authorized {
        return failed(StatusCode::FORBIDDEN, reason);
    }
    match clock::accept(&service.node).await {
        Ok(missed) => {
            let mut document = clock::document(&service.node).await;
            document.not_accepted_by = Some(missed.iter().map(|it| it.0).collect());
            (StatusCode::OK, reply::body(&document))
        }
        Err(reason) => failed(StatusCode::CONFLICT, reason),
    }
}
