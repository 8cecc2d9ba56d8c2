//! Decides which web pages may send requests without a signature.

use super::tls::host_of;
use std::net::IpAddr;

/// Returns whether a page with this `Origin` header is in `listed` or is served from a loopback
/// address.
pub fn allows_origin(listed: &[String], origin: &str) -> bool {
    let is_listed = listed.iter().any(|it| it == "*" || it.eq_ignore_ascii_case(origin));
    let authority = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
    is_listed || authority.is_some_and(|it| is_loopback(host_of(it)))
}

pub fn is_loopback(host: &str) -> bool {
    let last_label = host.rsplit('.').next().unwrap_or_default();
    last_label.eq_ignore_ascii_case("localhost")
        || host.parse::<IpAddr>().is_ok_and(|it| it.to_canonical().is_loopback())
}
