//! `GET /ringleader/capacity`: consumed and throttled capacity of all tables, and their hottest keys.

use crate::admission::report::Report;
use crate::service::Service;

/// Keys are data, so only a client that may use the administrative routes sees them.
pub(super) async fn document(service: &Service, shows_keys: bool) -> String {
    let report = match &service.admission {
        Some(admission) => admission.report(None, shows_keys).await,
        None => Report::off(),
    };
    serde_json::to_string(&report).expect("numbers and text are JSON")
}
