//! The dates of a chain of certificates. A chain is valid only while each of its certificates is.

use crate::auth::expiry::Validity;
use std::time::{Duration, UNIX_EPOCH};
use tokio_rustls::rustls::pki_types::CertificateDer;

/// A certificate expires soon in the last tenth of its life, or in these last seconds if they are fewer. Tools that renew
/// certificates act earlier than that.
const WARNING_SECONDS: u64 = 14 * 86_400;

/// The first certificate and its issuers, each with its place in the file. A root is left out, because the other end uses
/// its own copy. Of several certificates for one issuer, the one that lasts longest counts.
fn path<'a>(chain: &'a [CertificateDer<'_>]) -> Vec<(usize, Validity<'a>)> {
    let all = || chain.iter().enumerate().filter_map(|(at, it)| Some((at, Validity::of(it)?)));
    let issuer_of = |(_, signed): &(usize, Validity<'a>)| {
        let issuers = all().filter(|it| it.0 > 0 && it.1.subject == signed.issuer);
        issuers.max_by_key(|it| it.1.not_after).filter(|it| it.1.issuer != it.1.subject)
    };
    std::iter::successors(all().find(|it| it.0 == 0), issuer_of).take(chain.len()).collect()
}

fn name(at: usize) -> String {
    if at == 0 { "certificate".to_owned() } else { format!("intermediate certificate {}", at + 1) }
}

fn date(seconds: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(seconds))
}

/// When the chain expires, in seconds since 1970.
pub(super) fn expiry(chain: &[CertificateDer<'_>]) -> Option<u64> {
    path(chain).iter().map(|it| it.1.not_after).min()
}

/// Says which certificate has expired or is not valid yet, if one has.
pub(super) fn out_of_date(chain: &[CertificateDer<'_>], now: u64) -> Option<String> {
    path(chain).into_iter().find_map(|(at, Validity { not_before, not_after, .. })| {
        if now > not_after {
            return Some(format!("{} expired on {}", name(at), date(not_after)));
        }
        (now < not_before)
            .then(|| format!("{} not valid yet, only from {}", name(at), date(not_before)))
    })
}

/// Says which certificate expires soon, if one does.
pub(super) fn expiring(chain: &[CertificateDer<'_>], now: u64) -> Option<String> {
    path(chain).into_iter().find_map(|(at, Validity { not_before, not_after, .. })| {
        let warning = WARNING_SECONDS.min(not_after.saturating_sub(not_before) / 10);
        (now + warning >= not_after).then(|| format!("{} expires on {}", name(at), date(not_after)))
    })
}
