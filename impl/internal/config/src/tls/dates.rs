//! Checks the validity period of a certificate chain. A chain is valid only while each of its
//! certificates is.

use ringleader_auth::expiry::Validity;
use std::time::{Duration, UNIX_EPOCH};
use tokio_rustls::rustls::pki_types::CertificateDer;

/// The longest advance warning before a certificate expires. The warning starts in the last tenth
/// of the certificate's lifetime, but no earlier than this. Renewal tools act before either point.
const WARNING_SECONDS: u64 = 14 * 86_400;

/// Returns the first certificate and its chain of issuers, each with its position in the file.
///
/// A root certificate is left out, because the other end uses its own copy. If the file has several
/// certificates for one issuer, the one that expires last is used.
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

/// Returns when the chain expires, in seconds since 1970.
pub(super) fn expiry(chain: &[CertificateDer<'_>]) -> Option<u64> {
    path(chain).iter().map(|it| it.1.not_after).min()
}

/// Describes the first certificate that has expired or is not valid yet, if there is one.
pub(super) fn out_of_date(chain: &[CertificateDer<'_>], now: u64) -> Option<String> {
    path(chain).into_iter().find_map(|(at, Validity { not_before, not_after, .. })| {
        if now > not_after {
            return Some(format!("{} expired on {}", name(at), date(not_after)));
        }
        (now < not_before)
            .then(|| format!("{} not valid yet, only from {}", name(at), date(not_before)))
    })
}

/// Describes the first certificate that expires soon, if there is one.
pub(super) fn expiring(chain: &[CertificateDer<'_>], now: u64) -> Option<String> {
    path(chain).into_iter().find_map(|(at, Validity { not_before, not_after, .. })| {
        let warning = WARNING_SECONDS.min(not_after.saturating_sub(not_before) / 10);
        (now + warning >= not_after).then(|| format!("{} expires on {}", name(at), date(not_after)))
    })
}
