//! The routes for operators and their tools.
//!
//! Health, status, partitions and metrics are open to every client, because they show table names
//! but no items.
//!
//! The flight recording, backups, drains and recoveries are *administrative* routes. They
//! are served only to clients on the node's own machine, and never to a web page. If `credentials`
//! is set, the request must also be signed with a key that is allowed the route's action.

mod backups;
mod capacity;
mod check;
mod clock;
mod drain;
mod flight;
mod health;
mod metrics;
mod page;
mod partitions;
mod query;
mod recover;
mod regions;
mod routes;
mod settings;
mod status;

use super::connections::Activity;
use super::response::{HttpResponse, line, plain};
use super::state::Server;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use query::Query;
use ringleader_cluster::reply;
use ringleader_cluster::service::Service;
use ringleader_protocols::host::GroupId;

/// The route of `ringleader access`, the only one with a body.
pub(super) const ACCESS: &str = "/ringleader/access";

impl Server {
    /// Returns whether `/readyz` with this query should fail because the region is evacuated. A
    /// load balancer must then send clients elsewhere. Replication and rollouts continue, and their
    /// probes pass `exclude=evacuation`.
    fn is_evacuated_for(&self, query: Option<&str>) -> bool {
        self.global.is_evacuated() && query != Some("exclude=evacuation")
    }

    async fn answer_route(
        &self,
        (request, query): (&Parts, &Query),
        authorized: Result<(), String>,
        activity: &Activity,
    ) -> Option<HttpResponse> {
        let service = &self.service;
        Some(match (&request.method, request.uri.path()) {
            (&Method::GET, "/ringleader/status") => plain(
                StatusCode::OK,
                "application/json",
                status::of(&self.service, self.has_credentials()),
            ),
            (&Method::GET, "/readyz") if self.settings.lacks_credentials() => {
                line((StatusCode::SERVICE_UNAVAILABLE, super::signing::NO_CREDENTIALS))
            }
            (&Method::GET, "/readyz") if self.is_evacuated_for(request.uri.query()) => {
                line((StatusCode::SERVICE_UNAVAILABLE, "this region is evacuated"))
            }
            (&Method::GET, "/ringleader/settings") => plain(
                StatusCode::OK,
                "application/json",
                reply::body(&self.settings.document().await),
            ),
            (&Method::POST, "/ringleader/settings") => {
                let (status, text) = settings::answer(&self.settings, query, authorized).await;
                plain(status, "application/json", text)
            }
            (&Method::GET, "/ringleader/kv") => {
                plain(StatusCode::OK, "application/json", reply::body(&self.kv.status()?))
            }
            (&Method::GET, "/metrics") => {
                plain(StatusCode::OK, "text/plain; version=0.0.4", self.metrics_text())
            }
            (method, path) if let Some(route) = backups::Route::of(method, path) => {
                Box::pin(self.answer_backups(route, query, authorized, activity)).await
            }
            (_, "/ringleader/regions") => {
                regions::answer(&self.global, (&request.method, query), authorized).await
            }
            (&Method::GET, "/livez") => line(health::of_life(service)),
            (&Method::GET, "/ringleader/capacity") => {
                let shows_keys = authorized.is_ok();
                plain(
                    StatusCode::OK,
                    "application/json",
                    capacity::document(self.admission.as_ref(), shows_keys).await,
                )
            }
            (&Method::GET, "/readyz") => health::of_readiness(&self.health).await,
            (&Method::GET, "/ringleader/health") => {
                let document = self.health.survey().await.document();
                plain(StatusCode::OK, "application/json", reply::body(&document))
            }
            (&Method::GET, "/ringleader/safe-to-stop") => {
                health::safe_to_stop(service, &self.health, request.uri.query()).await
            }
            (&Method::GET, "/ringleader/flight") => match authorized {
                Ok(()) => flight::answer(service, query).await,
                Err(reason) => line((StatusCode::FORBIDDEN, &reason)),
            },
            (&Method::GET | &Method::POST, "/ringleader/recover") => {
                activity.set_busy(authorized.is_ok());
                let (status, text) = Box::pin(recover::answer(
                    &service.registry,
                    (&request.method, query),
                    authorized,
                ))
                .await;
                activity.set_busy(false);
                plain(status, "application/json", text)
            }
            (&Method::GET | &Method::POST, "/ringleader/check") => {
                let (status, text) =
                    Box::pin(check::answer(service, (&request.method, query), authorized)).await;
                plain(status, "application/json", text)
            }
            (method @ (&Method::GET | &Method::POST), "/ringleader/clock") => {
                let (status, text) = Box::pin(clock::answer(service, method, authorized)).await;
                plain(status, "application/json", text)
            }
            (&Method::POST, "/ringleader/drain") => {
                let (status, text) = drain::answer(&service.registry, query, authorized).await;
                plain(status, "application/json", text)
            }
            (&Method::GET, path @ ("/ringleader/partitions" | "/ringleader/cluster")) => {
                let (status, text) =
                    partitions::answer(&service.registry, path.ends_with("cluster")).await;
                plain(status, "application/json", text)
            }
            _ => return None,
        })
    }
}

fn homes(service: &Service) -> impl Iterator<Item = GroupId> {
    service.router.homes()
}
