//! Every way into a node or a router, and the guard of each.
//!
//! | Port | Protocol | Guard |
//! |---|---|---|
//! | `api_address` | HTTP | The variant of each route in [`ROUTES`] |
//! | `api_address` | The [`native`](crate::native) protocol | As for [`Route::Api`], once for each connection |
//! | `peer_address` | The protocol between nodes | The peer secret or a certificate, in the handshake |
//!
//! The server dispatches from [`ROUTES`], so a route that is not listed is not served. A handler is
//! named only inside the variant of its guard, and is called only after that guard has passed.

use crate::admin::backups::Route as Backups;
use hyper::Method;

/// The route on which a process that is given only an API address asks for the peer address.
pub const PEER_ADDRESS: &str = "/ringleader/peer-address";

/// A guard, with the handler behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// Tells anyone whether the server is up. Only a client that may read reports learns why not.
    Probe(Probe),
    /// The `DynamoDB` API. With `credentials` it needs a signature, and the rights for the call.
    Api,
    /// Dynamo mode, which is guarded like the API.
    Kv,
    /// Shows the cluster, but no items. With `credentials` it needs a signature or a monitoring
    /// password, and the action `DescribeCluster`.
    Report(Report),
    /// Serves only the server's own machine, and no web page. With `credentials` it also needs a
    /// signature, and this action.
    Admin(&'static str, Admin),
    /// `ringleader access`, which is guarded like `Admin`. The command decides the action.
    Access,
    /// Needs a signature with the secret of the regions.
    Replication,
    /// Needs the lookup password, which is derived from the peer secret.
    PeerAddress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    Root,
    Live,
    Ready,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Report {
    Capacity,
    Clock,
    Cluster,
    Health,
    Kv,
    Metrics,
    Page,
    Partitions,
    Regions,
    SafeToStop,
    Settings,
    Status,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admin {
    AcceptClock,
    Backups(Backups),
    ChangeSettings,
    Check,
    Drain,
    Flight,
    Recover,
    SwitchRegion,
}

const fn backups(action: &'static str, route: Backups) -> Route {
    Route::Admin(action, Admin::Backups(route))
}

/// The method and the path of each route. `*` stands for any method, or for the rest of a path.
#[rustfmt::skip]
pub(crate) const ROUTES: &[(&str, &str, Route)] = &[
    ("POST", "/", Route::Api),
    ("*", "/kv", Route::Kv),
    ("*", "/kv/*", Route::Kv),
    ("POST", ringleader_global::ROUTE, Route::Replication),
    ("GET", PEER_ADDRESS, Route::PeerAddress),

    ("GET", "/", Route::Probe(Probe::Root)),
    ("GET", "/livez", Route::Probe(Probe::Live)),
    ("GET", "/readyz", Route::Probe(Probe::Ready)),

    ("GET", "/metrics", Route::Report(Report::Metrics)),
    ("GET", "/ringleader/capacity", Route::Report(Report::Capacity)),
    ("GET", "/ringleader/clock", Route::Report(Report::Clock)),
    ("GET", "/ringleader/cluster", Route::Report(Report::Cluster)),
    ("GET", "/ringleader/health", Route::Report(Report::Health)),
    ("GET", "/ringleader/kv", Route::Report(Report::Kv)),
    ("GET", "/ringleader/partitions", Route::Report(Report::Partitions)),
    ("GET", "/ringleader/regions", Route::Report(Report::Regions)),
    ("GET", "/ringleader/safe-to-stop", Route::Report(Report::SafeToStop)),
    ("GET", "/ringleader/settings", Route::Report(Report::Settings)),
    ("GET", "/ringleader/status", Route::Report(Report::Status)),
    ("GET", "/ringleader", Route::Report(Report::Page)),
    ("GET", "/ringleader/", Route::Report(Report::Page)),
    ("GET", "/ringleader/capacity.js", Route::Report(Report::Page)),
    ("GET", "/ringleader/health.js", Route::Report(Report::Page)),
    ("GET", "/ringleader/page.css", Route::Report(Report::Page)),
    ("GET", "/ringleader/page.js", Route::Report(Report::Page)),
    ("GET", "/ringleader/regions.js", Route::Report(Report::Page)),

    ("POST", "/ringleader/access", Route::Access),
    ("GET", "/ringleader/backups", backups("DescribeClusterBackups", Backups::Report)),
    ("POST", "/ringleader/backups/create", backups("CreateClusterBackup", Backups::Create)),
    ("POST", "/ringleader/backups/kv/create", backups("CreateClusterBackup", Backups::CreateKv)),
    ("POST", "/ringleader/backups/restore", backups("RestoreClusterBackup", Backups::Restore)),
    ("POST", "/ringleader/backups/kv/restore", backups("RestoreClusterBackup", Backups::RestoreKv)),
    ("GET", "/ringleader/check", Route::Admin("CheckCluster", Admin::Check)),
    ("POST", "/ringleader/check", Route::Admin("CheckCluster", Admin::Check)),
    ("POST", "/ringleader/clock", Route::Admin("ChangeSettings", Admin::AcceptClock)),
    ("POST", "/ringleader/drain", Route::Admin("DrainNode", Admin::Drain)),
    ("GET", "/ringleader/flight", Route::Admin("ReadFlightRecording", Admin::Flight)),
    ("GET", "/ringleader/recover", Route::Admin("RecoverCluster", Admin::Recover)),
    ("POST", "/ringleader/recover", Route::Admin("RecoverCluster", Admin::Recover)),
    ("POST", "/ringleader/regions", Route::Admin("ChangeRegion", Admin::SwitchRegion)),
    ("POST", "/ringleader/settings", Route::Admin("ChangeSettings", Admin::ChangeSettings)),
];

impl Route {
    pub(crate) fn of(method: &Method, path: &str) -> Option<Self> {
        let fits = |pattern: &str, text: &str| {
            pattern.strip_suffix('*').map_or(pattern == text, |start| text.starts_with(start))
        };
        ROUTES.iter().find(|it| fits(it.0, method.as_str()) && fits(it.1, path)).map(|it| it.2)
    }
}
