//! Decides which web pages may use the node (CORS).
//!
//! On a node without credentials, anyone who can connect can make requests, and a browser will
//! connect on behalf of any page that it shows. Such a node therefore serves only pages from this
//! machine and from the origins in `allowed_origins`. On a node with credentials, the signature
//! decides, and any page may call the API.

use ringleader_config::Config;
use ringleader_config::tls::host_of;
use ringleader_config::web::is_loopback;
use std::net::IpAddr;

pub(crate) struct Origins {
    /// The setting `allowed_origins`.
    listed: Vec<String>,
    /// The host of `api_address`.
    own_host: String,
    /// The setting `insecure`, with which clients may know the node by any name.
    has_any_name: bool,
}

impl Origins {
    pub(crate) fn of(config: &Config) -> Self {
        Self {
            listed: config.allowed_origins.clone(),
            own_host: config.api_address.host(),
            has_any_name: config.insecure,
        }
    }

    /// Returns whether a page with this `Origin` header may use the node without a signature.
    pub(super) fn allows(&self, origin: &str) -> bool {
        ringleader_config::web::allows_origin(&self.listed, origin)
    }

    /// Returns whether a request with this `Host` header may read from the node without a signature.
    pub(super) fn allows_host(&self, host: &str) -> bool {
        let is_listed = |scheme| self.allows(&format!("{scheme}://{host}"));
        self.has_any_name || self.is_own_host(host) || ["http", "https"].into_iter().any(is_listed)
    }

    /// Returns whether the name in this `Host` header is one that no attacker can have pointed at
    /// the node.
    ///
    /// This guards against DNS rebinding. A browser treats a page whose name resolves to the node
    /// as same-origin, and sends its `GET` requests without an `Origin` header.
    pub(crate) fn is_own_host(&self, host: &str) -> bool {
        let host = host_of(host);
        host.parse::<IpAddr>().is_ok()
            || !host.contains('.')
            || is_loopback(host)
            // Public DNS has no such names. Containers know their machine as `host.docker.internal`.
            || host.rsplit('.').next() == Some("internal")
            || host.eq_ignore_ascii_case(&self.own_host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origins(listed: &[&str]) -> Origins {
        let listed = listed.iter().map(|&it| it.to_owned()).collect();
        Origins { listed, own_host: "db.example".to_owned(), has_any_name: false }
    }

    #[test]
    fn loopback_and_listed_origins_are_allowed() {
        let origins = origins(&["https://app.example"]);
        for origin in [
            "http://localhost:3000",
            "https://app.localhost",
            "http://127.0.0.1",
            "http://[::1]",
            "http://[::1]:8080",
            "https://APP.example",
        ] {
            assert!(origins.allows(origin), "{origin}");
        }
        for origin in [
            "null",
            "http://app.example",
            "https://app.example:8443",
            "http://localhost.example",
            "http://127.0.0.1.example",
            "http://notlocalhost",
        ] {
            assert!(!origins.allows(origin), "{origin}");
            assert!(self::origins(&["*"]).allows(origin));
        }
    }

    #[test]
    fn a_public_name_is_not_the_nodes_own() {
        let origins = origins(&[]);
        for host in ["127.0.0.1:8000", "[::1]:8000", "localhost", "node-1:8000", "db.example:1"] {
            assert!(origins.is_own_host(host), "{host}");
        }
        assert!(!origins.allows_host("page.example:8000"));
        assert!(self::origins(&["http://page.example:8000"]).allows_host("page.example:8000"));
    }
}
