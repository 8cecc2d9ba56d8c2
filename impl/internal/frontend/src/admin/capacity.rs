//! `GET /ringleader/capacity`: consumed and throttled capacity of all tables, and their hottest keys.

use ringleader_admission::Admission;
use ringleader_admission::report::Report;
use std::rc::Rc;

/// Returns the capacity report as JSON. Keys are user data, so `shows_keys` is set only for a
/// client that may use the administrative routes.
pub(super) async fn document(admission: Option<&Rc<Admission>>, shows_keys: bool) -> String {
    let report = match admission {
        Some(admission) => admission.report(None, shows_keys).await,
        None => Report::off(),
    };
    serde_json::to_string(&report).expect("numbers and text are JSON")
}
