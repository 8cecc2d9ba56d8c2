//! The list of operator routes, and the authorization of requests to them. A route that is not
//! listed here is not served.

use super::ACCESS;
use super::backups;
use super::query::Query;
use crate::connections::Activity;
use crate::response::{HttpResponse, error_code, plain};
use crate::signing::NOT_REACHED;
use crate::state::{Ends, Server};
use hyper::header::{HOST, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ringleader_access::need::Need;
use ringleader_access::{Caller, Command};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_cluster::reply::{self, Outcome, Refused};

/// The method and path of each route, and the policy action that it requires. A route without an
/// action is open to any client.
const ROUTES: &[(&str, &str, Option<&str>)] = &[
    ("GET", "/livez", None),
    ("GET", "/readyz", None),
    ("GET", "/metrics", None),
    ("GET", "/ringleader/clock", None),
    ("GET", "/ringleader/cluster", None),
    ("GET", "/ringleader/health", None),
    ("GET", "/ringleader/kv", None),
    ("GET", "/ringleader/partitions", None),
    ("GET", "/ringleader/regions", None),
    ("GET", "/ringleader/safe-to-stop", None),
    ("GET", "/ringleader/settings", None),
    ("GET", "/ringleader/status", None),
    ("GET", "/ringleader/backups", Some("DescribeClusterBackups")),
    ("POST", "/ringleader/backups/create", Some("CreateClusterBackup")),
    ("POST", "/ringleader/backups/kv/create", Some("CreateClusterBackup")),
    ("POST", "/ringleader/backups/restore", Some("RestoreClusterBackup")),
    ("POST", "/ringleader/backups/kv/restore", Some("RestoreClusterBackup")),
    ("GET", "/ringleader/capacity", Some("ReadHotKeys")),
    ("GET", "/ringleader/check", Some("CheckCluster")),
    ("POST", "/ringleader/check", Some("CheckCluster")),
    ("POST", "/ringleader/clock", Some("ChangeSettings")),
    ("POST", "/ringleader/drain", Some("DrainNode")),
    ("GET", "/ringleader/flight", Some("ReadFlightRecording")),
    ("GET", "/ringleader/recover", Some("RecoverCluster")),
    ("POST", "/ringleader/recover", Some("RecoverCluster")),
    ("POST", "/ringleader/regions", Some("ChangeRegion")),
    ("POST", "/ringleader/settings", Some("ChangeSettings")),
];

/// The maximum number of query parameters in the audit record of a denied request.
const DENIED_PARAMETERS_MAX: usize = 16;

/// The size limit for an access command. A policy of 20 KiB fits, however it is escaped.
const COMMAND_BYTES_MAX: usize = 256 << 10;

impl Server {
    /// Answers a request for an operator route. Returns `None` for any other request.
    pub(crate) async fn answer_admin(
        &self,
        (request, body): (&Parts, &[u8]),
        caller: &Caller,
        (ends, activity): (Ends, &Activity),
    ) -> Option<HttpResponse> {
        let (method, path) = (&request.method, request.uri.path());
        let response = if (method, path) == (&Method::POST, ACCESS) {
            self.answer_access((request, body), caller, ends).await
        } else if let Some(&(.., action)) = ROUTES.iter().find(|it| method == it.0 && path == it.1)
        {
            let is_public = path == "/ringleader/capacity";
            if action.is_some() && !is_public {
                self.settings.await_known().await;
            }
            let authorized = match action {
                Some(action) => self
                    .authorize((request, body), caller, ends, (action, action))
                    .await
                    .map_err(|it| it.message().to_owned()),
                None => Err("this route has no action".to_owned()),
            };
            let query =
                Query::parse(request.uri.query().filter(|_| action.is_some()).unwrap_or_default());
            let query = match backups::Route::of(method, path) {
                Some(route) => query.and_then(|it| it.only(route.parameters())),
                None => query,
            };
            let count = if authorized.is_ok() { usize::MAX } else { DENIED_PARAMETERS_MAX };
            for (name, value) in query.iter().flat_map(|it| it.recorded(count)) {
                caller.note_parameter(name, value);
            }
            match authorized {
                // A node that has just started cannot tell yet whether the request needs a signature.
                Err(reason) if reason.ends_with(NOT_REACHED) && !is_public => {
                    let document = reply::body(&Refused::new(reason));
                    plain(StatusCode::SERVICE_UNAVAILABLE, "application/json", document)
                }
                Ok(()) if let Err(reason) = &query => {
                    let document =
                        reply::body(&Refused::with_outcome(Outcome::NotUnderstood, reason));
                    plain(StatusCode::BAD_REQUEST, "application/json", document)
                }
                Ok(()) | Err(_) => {
                    self.answer_route((request, &query.unwrap_or_default()), authorized, activity)
                        .await?
                }
            }
        } else {
            return super::page::file(path).filter(|_| method == Method::GET);
        };
        caller.finish_with(error_code(response.status()).as_deref()).await;
        Some(response)
    }

    async fn answer_access(
        &self,
        (request, body): (&Parts, &[u8]),
        caller: &Caller,
        ends: Ends,
    ) -> HttpResponse {
        let running = async {
            let command =
                serde_json::from_slice::<Command>(&body[..body.len().min(COMMAND_BYTES_MAX)]);
            let names = command.as_ref().map_or(("ChangeAccess", "ChangeAccess"), Command::names);
            let authorized = self.authorize((request, body), caller, ends, names).await;
            if let Ok(command) = &command {
                caller.note_command(command);
            }
            authorized?;
            let command = command.map_err(|it| {
                ApiError::new(ErrorKind::Validation, format!("invalid command: {it}"))
            })?;
            if let Ok(names) = self.global.other_regions().await {
                self.access.other_regions.replace(names);
            }
            caller.run(&command, self.verifier()?.as_ref().map(|it| &it.issuer)).await
        };
        let (status, document) = match running.await {
            Ok(answer) => (StatusCode::OK, reply::body(&answer)),
            Err(error) => {
                let status = match error.status() {
                    500.. => StatusCode::SERVICE_UNAVAILABLE,
                    _ if error.kind() == ErrorKind::Validation => StatusCode::BAD_REQUEST,
                    _ => StatusCode::FORBIDDEN,
                };
                (status, reply::body(&Refused::new(error.message())))
            }
        };
        plain(status, "application/json", document)
    }

    async fn authorize(
        &self,
        (request, body): (&Parts, &[u8]),
        caller: &Caller,
        ends: Ends,
        (event, action): (&'static str, &'static str),
    ) -> Result<(), ApiError> {
        // Do not audit failed authentications for the capacity report. The cluster page polls it
        // every few seconds, and an unauthorized client merely gets the report without the keys.
        let is_report = action == "ReadHotKeys";
        let key = self.authenticate((request, body), ends, action).inspect_err(|error| {
            if !is_report {
                self.note_refusal(caller, request, action, error);
            }
        })?;
        if is_report && key.is_none() {
            return Ok(());
        }
        caller.from.signed_by(key);
        caller.operation.set(event);
        caller.authorize(&[Need::on_cluster(action)]).await
    }

    /// Authenticates an administrative request. Returns the access key that signed it, or `None` if
    /// no signature is required.
    fn authenticate(
        &self,
        (request, body): (&Parts, &[u8]),
        ends: Ends,
        action: &str,
    ) -> Result<Option<String>, ApiError> {
        let denied = |message: &str| Err(ApiError::new(ErrorKind::AccessDenied, message));
        if !ends.is_local() {
            return denied("this route serves only clients on the node's own machine");
        }
        // Allow a recovery even if the node does not know yet whether signatures are required. A
        // node that has lost all its peers may never learn that, and the recovery proceeds only if
        // no peer answers.
        let is_way_out =
            |error: &ApiError| action == "RecoverCluster" && error.message() == NOT_REACHED;
        let key = match self.verifier() {
            Err(error) if !is_way_out(&error) => Err(error),
            Ok(_) | Err(_) => self.shared.claim(request),
        };
        let key = key.and_then(|it| it.map(|claim| claim.verify(body)).transpose());
        let key = key.map_err(|it| {
            ApiError::new(it.kind(), format!("this route needs a signature: {it}"))
        })?;
        let host = request.headers.get(HOST).and_then(|it| it.to_str().ok());
        if request.headers.contains_key(ORIGIN) {
            return denied("this route serves no web page");
        }
        if key.is_none() && host.is_some_and(|it| !self.shared.origins.is_own_host(it)) {
            return denied("this route needs an IP address or localhost as its host");
        }
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_access::policy::Action;

    #[test]
    fn every_route_that_changes_something_has_an_action_name() {
        for (method, path, action) in ROUTES {
            let is_named = |it| Action::named(it).is_some_and(Action::is_administrative);
            assert!(action.map_or(*method == "GET", is_named), "{path}");
        }
    }
}
