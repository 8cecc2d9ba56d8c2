//! `/ringleader/clock`: `GET` shows the nodes' clocks, and `POST` makes the cluster accept this
//! machine's time.

use hyper::StatusCode;
use ringleader_cluster::clock;
use ringleader_cluster::reply::{self, Refused};
use ringleader_cluster::service::Service;

pub(super) async fn report(service: &Service) -> String {
    reply::body(&clock::document(&service.node).await)
}

pub(super) async fn accept(service: &Service) -> (StatusCode, String) {
    match clock::accept(&service.node).await {
        Ok(missed) => {
            let mut document = clock::document(&service.node).await;
            document.not_accepted_by = Some(missed.iter().map(|it| it.0).collect());
            (StatusCode::OK, reply::body(&document))
        }
        Err(reason) => (StatusCode::CONFLICT, reply::body(&Refused::new(reason))),
    }
}
