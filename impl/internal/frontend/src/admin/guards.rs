//! The guards of the probes, the reports and the administrative routes. [`Route`] says what each
//! demands.

use super::query::Query;
use super::status;
use crate::connections::Activity;
use crate::response::{HttpResponse, error_code, line, plain};
use crate::routes::{Admin, Probe, Report, Route};
use crate::signing::NOT_REACHED;
use crate::state::{Ends, Server};
use hyper::StatusCode;
use hyper::header::{HOST, HeaderValue, ORIGIN, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use ringleader_access::need::Need;
use ringleader_access::{Caller, Command};
use ringleader_api::{ApiError, ErrorKind};
use ringleader_auth::password;
use ringleader_cluster::reply::{self, Outcome, Refused};

/// The maximum number of query parameters in the audit record of a denied request.
const DENIED_PARAMETERS_MAX: usize = 16;

/// The size limit for an access command. A policy of 20 KiB fits, however it is escaped.
const COMMAND_BYTES_MAX: usize = 256 << 10;

/// The action that allows a user to read the reports.
const DESCRIBE: &str = "DescribeCluster";

/// The header that makes a browser ask for an access key and its monitoring password.
const CHALLENGE: &str = "Basic realm=\"ringleader\"";

/// One request, apart from its route.
#[derive(Clone, Copy)]
pub(crate) struct Visit<'a> {
    pub(crate) request: &'a Parts,
    /// Empty unless the route takes a body.
    pub(crate) body: &'a [u8],
    pub(crate) caller: &'a Caller,
    pub(crate) ends: Ends,
    pub(crate) activity: &'a Activity,
}

fn denied(message: &str) -> ApiError {
    ApiError::new(ErrorKind::AccessDenied, message)
}

fn refusal(error: &ApiError) -> HttpResponse {
    let status = match error.status() {
        500.. => StatusCode::SERVICE_UNAVAILABLE,
        _ if error.kind() == ErrorKind::Validation => StatusCode::BAD_REQUEST,
        _ => StatusCode::FORBIDDEN,
    };
    let document = reply::body(&Refused::with_outcome(Outcome::Refused, error.message()));
    plain(status, "application/json", document)
}

impl Server {
    /// Applies the guard of a route, and then calls its handler. Returns `None` for the routes that
    /// are guarded while their bodies are read.
    pub(crate) async fn answer_guarded(
        &self,
        route: Route,
        visit: Visit<'_>,
    ) -> Option<HttpResponse> {
        let response = match route {
            Route::Probe(probe) => self.guard_probe(probe, visit).await,
            Route::Report(report) => self.guard_report(report, visit).await?,
            Route::Admin(action, admin) => self.guard_admin(action, admin, visit).await,
            Route::Access => self.guard_access(visit).await.unwrap_or_else(|it| refusal(&it)),
            Route::PeerAddress => self.guard_peer_address(visit.request),
            Route::Api | Route::Kv | Route::Replication => return None,
        };
        visit.caller.finish_with(error_code(response.status()).as_deref()).await;
        Some(response)
    }

    async fn guard_probe(&self, probe: Probe, visit: Visit<'_>) -> HttpResponse {
        let response = self.answer_probe(probe, visit.request).await;
        if response.status() == StatusCode::OK || self.authorize_reader(visit).await.is_ok() {
            return response;
        }
        line((response.status(), "unavailable"))
    }

    async fn guard_report(&self, report: Report, visit: Visit<'_>) -> Option<HttpResponse> {
        let Visit { request, caller, .. } = visit;
        if let Err(error) = self.authorize_reader(visit).await {
            let mut response = refusal(&error);
            if error.status() < 500 && error.kind() != ErrorKind::AccessDenied {
                *response.status_mut() = StatusCode::UNAUTHORIZED;
                response
                    .headers_mut()
                    .insert(WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
            }
            return Some(response);
        }
        // Hot keys are the users' data, so they are guarded like an administrative route.
        let shows_keys = report == Report::Capacity
            && password::read_basic(&request.headers).is_none()
            && self.check_administrator(visit).is_ok()
            && if self.has_credentials() {
                caller.operation.set("ReadHotKeys");
                caller.authorize(&[Need::on_cluster("ReadHotKeys")]).await.is_ok()
            } else {
                self.verifier().is_ok()
            };
        Box::pin(self.answer_report(report, request, shows_keys)).await
    }

    /// Checks that a client may read the reports.
    async fn authorize_reader(
        &self,
        Visit { request, caller, .. }: Visit<'_>,
    ) -> Result<(), ApiError> {
        let key = match self.verifier() {
            Ok(None) => return Ok(()),
            // The reports are needed most while a node cannot reach its cluster. As far as this node
            // knows, the cluster requires no signatures.
            Err(error) if error.message() == NOT_REACHED => return Ok(()),
            Err(error) => return Err(denied(error.message())),
            Ok(Some(verifier)) => match password::read_basic(&request.headers) {
                Some((key, shown)) => verifier.verify_password(&key, &shown).map(|()| Some(key)),
                None => self.signer(request, b""),
            },
        };
        let key = key.map_err(|error| {
            // Browsers and commands first ask without a key, which is not worth a record.
            if error.kind() != ErrorKind::MissingAuthenticationToken {
                self.note_refusal(caller, request, DESCRIBE, &error);
            }
            let needs = "this route needs a signature, or the password from `ringleader password`";
            ApiError::new(error.kind(), format!("{needs}: {error}"))
        })?;
        caller.from.signed_by(key);
        caller.operation.set(DESCRIBE);
        caller.authorize(&[Need::on_cluster(DESCRIBE)]).await
    }

    fn guard_peer_address(&self, request: &Parts) -> HttpResponse {
        let shown = password::read_bearer(&request.headers);
        if !shown.is_some_and(|it| self.service.node.cluster().is_lookup_password(it)) {
            return refusal(&denied("this route serves only processes that have the peer secret"));
        }
        let document = serde_json::json!({ "peer_address": status::peer_address(&self.service) });
        plain(StatusCode::OK, "application/json", document.to_string())
    }

    async fn guard_admin(
        &self,
        action: &'static str,
        admin: Admin,
        visit: Visit<'_>,
    ) -> HttpResponse {
        self.settings.await_known().await;
        let authorized = self.authorize_administrator(visit, (action, action)).await;
        let mut query = Query::parse(visit.request.uri.query().unwrap_or_default());
        if let Admin::Backups(route) = admin {
            query = query.and_then(|it| it.only(route.parameters()));
        }
        let count = if authorized.is_ok() { usize::MAX } else { DENIED_PARAMETERS_MAX };
        for (name, value) in query.iter().flat_map(|it| it.recorded(count)) {
            visit.caller.note_parameter(name, value);
        }
        match (authorized, query) {
            (Err(error), _) => refusal(&error),
            (Ok(()), Err(reason)) => {
                let document = reply::body(&Refused::with_outcome(Outcome::NotUnderstood, reason));
                plain(StatusCode::BAD_REQUEST, "application/json", document)
            }
            (Ok(()), Ok(query)) => {
                let request = (&visit.request.method, &query);
                Box::pin(self.answer_admin(admin, request, visit.activity)).await
            }
        }
    }

    async fn guard_access(&self, visit: Visit<'_>) -> Result<HttpResponse, ApiError> {
        let Visit { body, caller, .. } = visit;
        let command = serde_json::from_slice::<Command>(&body[..body.len().min(COMMAND_BYTES_MAX)]);
        let names = command.as_ref().map_or(("ChangeAccess", "ChangeAccess"), Command::names);
        let authorized = self.authorize_administrator(visit, names).await;
        if let Ok(command) = &command {
            caller.note_command(command);
        }
        authorized?;
        let command = command
            .map_err(|it| ApiError::new(ErrorKind::Validation, format!("invalid command: {it}")))?;
        Box::pin(self.answer_access(&command, caller)).await
    }

    async fn authorize_administrator(
        &self,
        visit: Visit<'_>,
        (event, action): (&'static str, &'static str),
    ) -> Result<(), ApiError> {
        let Visit { request, caller, .. } = visit;
        let key = self.check_administrator(visit).and_then(|()| self.authenticate(visit, action));
        let key = key.inspect_err(|error| self.note_refusal(caller, request, action, error))?;
        caller.from.signed_by(key);
        caller.operation.set(event);
        caller.authorize(&[Need::on_cluster(action)]).await
    }

    /// Checks that a request comes from this machine, and not from a web page.
    fn check_administrator(&self, Visit { request, ends, .. }: Visit<'_>) -> Result<(), ApiError> {
        let host = request.headers.get(HOST).and_then(|it| it.to_str().ok());
        Err(denied(if !ends.is_local() {
            "this route serves only clients on the node's own machine"
        } else if request.headers.contains_key(ORIGIN) {
            "this route serves no web page"
        } else if !self.has_credentials()
            && host.is_some_and(|it| !self.shared.origins.is_own_host(it))
        {
            "this route needs an IP address or localhost as its host"
        } else {
            return Ok(());
        }))
    }

    /// Authenticates an administrative request. Returns the access key that signed it, or `None` if
    /// no signature is required.
    fn authenticate(&self, visit: Visit<'_>, action: &str) -> Result<Option<String>, ApiError> {
        let key = match self.verifier() {
            Ok(_) => self.signer(visit.request, visit.body),
            Err(error) if error.message() != NOT_REACHED => Err(denied(error.message())),
            // Allow a recovery even if the node does not know yet whether signatures are required.
            // A node that has lost all its peers may never learn that, and the recovery proceeds
            // only if no peer answers.
            Err(_) if action == "RecoverCluster" => Ok(None),
            Err(error) => Err(error),
        };
        key.map_err(|it| ApiError::new(it.kind(), format!("this route needs a signature: {it}")))
    }

    /// Verifies the signature of a request, and returns its access key. Returns `None` if the server
    /// has no credentials.
    fn signer(&self, request: &Parts, body: &[u8]) -> Result<Option<String>, ApiError> {
        self.shared.claim(request)?.map(|claim| claim.verify(body)).transpose()
    }
}
