//! The routes for operators and their tools.
//!
//! Health, status, partitions and metrics are open to every client: they name tables and show no item. The flight
//! recording, backups, drains and changes of members are administrative: they are served to clients on the node's own
//! machine, never to a web page, and with `credentials` only if they are signed.

mod backups;
mod capacity;
mod drain;
mod flight;
mod health;
mod members;
mod page;
mod partitions;
mod recover;
mod settings;
mod status;
mod table_metrics;

use super::connections::Activity;
use super::response::{HttpResponse, line, plain};
use super::state::{Ends, Server};
use crate::service::Service;
use hyper::header::{HOST, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ringleader_core::host::GroupId;

impl Server {
    /// Answers a request for one of these routes; `None` for any other.
    pub(super) async fn answer_admin(
        &self,
        request: &Parts,
        (ends, activity): (Ends, &Activity),
    ) -> Option<HttpResponse> {
        let service = &self.service;
        Some(match (&request.method, request.uri.path()) {
            (&Method::GET, "/ringleader/status") => plain(
                StatusCode::OK,
                "application/json",
                status::of(&self.service, self.has_credentials()),
            ),
            (&Method::GET, "/readyz") if self.settings.lacks_credentials() => {
                line((StatusCode::SERVICE_UNAVAILABLE, super::access::NO_CREDENTIALS))
            }
            (&Method::GET, "/ringleader/settings") => plain(
                StatusCode::OK,
                "application/json",
                self.settings.document().await.to_string(),
            ),
            (&Method::POST, "/ringleader/settings") => {
                let authorized = self.authorize(request, ends);
                let (status, text) =
                    settings::answer(&self.settings, request.uri.query(), authorized).await;
                plain(status, "application/json", text)
            }
            (&Method::GET, "/ringleader/kv") => {
                plain(StatusCode::OK, "application/json", self.kv.status()?.to_string())
            }
            (&Method::GET, "/metrics") => {
                let mut text = self
                    .metrics
                    .text(&service.home_statuses(), health::has_halted_partition(service))
                    + &service.router.metrics();
                text += &self.health.metrics(self.settings.lacks_credentials());
                text += &self.backups.metrics();
                text += &self.keys.metrics();
                text += &table_metrics::text(&service.node);
                text += &self.metrics.usage(&service.node);
                text.extend(self.service.node.store().map(|it| {
                    crate::store::metrics::text(&it.stats(), service.node.disk_report())
                }));
                let capacity = self.admission.as_ref().map(|it| it.metrics());
                let text = text + &capacity.unwrap_or_default();
                plain(StatusCode::OK, "text/plain; version=0.0.4", text)
            }
            (method, path) if let Some(route) = backups::Route::of(method, path) => {
                Box::pin(self.answer_backups(route, request, (ends, activity))).await
            }
            (&Method::GET, "/livez") => line(health::of_life(service)),
            (&Method::GET, "/ringleader/capacity") => {
                let shows_keys = self.authorize(request, ends).is_ok();
                plain(
                    StatusCode::OK,
                    "application/json",
                    capacity::document(self.admission.as_ref(), shows_keys).await,
                )
            }
            (&Method::GET, "/readyz") => health::of_readiness(&self.health).await,
            (&Method::GET, "/ringleader/health") => {
                let document = self.health.survey().await.document();
                plain(StatusCode::OK, "application/json", document.to_string())
            }
            (&Method::GET, "/ringleader/safe-to-stop") => {
                health::safe_to_stop(service, &self.health, request.uri.query()).await
            }
            (&Method::GET, "/ringleader/flight") => match self.authorize(request, ends) {
                Ok(()) => flight::answer(service, request.uri.query()).await,
                Err(reason) => line((StatusCode::FORBIDDEN, &reason)),
            },
            (&Method::POST, "/ringleader/members") => {
                let authorized = self.authorize(request, ends);
                activity.set_busy(authorized.is_ok());
                let (status, text) =
                    members::answer(service, request.uri.query(), authorized).await;
                activity.set_busy(false);
                plain(status, "application/json", text)
            }
            (&Method::GET | &Method::POST, "/ringleader/recover") => {
                let authorized = self.authorize(request, ends);
                activity.set_busy(authorized.is_ok());
                let (status, text) =
                    Box::pin(recover::answer(&service.registry, request, authorized)).await;
                activity.set_busy(false);
                plain(status, "application/json", text)
            }
            (&Method::POST, "/ringleader/drain") => {
                let authorized = self.authorize(request, ends);
                let (status, text) =
                    drain::answer(&service.registry, request.uri.query(), authorized).await;
                plain(status, "application/json", text)
            }
            (&Method::GET, path @ ("/ringleader/partitions" | "/ringleader/cluster")) => {
                let (status, text) =
                    partitions::answer(&service.registry, path.ends_with("cluster")).await;
                plain(status, "application/json", text)
            }
            (&Method::GET, path) => return page::file(path),
            _ => return None,
        })
    }

    /// Whether an administrative request may be served, and why not.
    fn authorize(&self, request: &Parts, ends: Ends) -> Result<(), String> {
        if !ends.is_local() {
            return Err("this route serves only clients on the node's own machine".to_owned());
        }
        let signed =
            self.claim(request).and_then(|it| it.map(|claim| claim.verify(b"")).transpose());
        let signed = signed.map_err(|error| format!("this route needs a signature: {error}"))?;
        let host = request.headers.get(HOST).and_then(|it| it.to_str().ok());
        if request.headers.contains_key(ORIGIN) {
            return Err("this route serves no web page".to_owned());
        }
        if signed.is_none() && host.is_some_and(|it| !self.origins.is_own_host(it)) {
            return Err("this route needs an IP address or localhost as its host".to_owned());
        }
        Ok(())
    }
}

fn homes(service: &Service) -> impl Iterator<Item = GroupId> {
    service.router.homes()
}
