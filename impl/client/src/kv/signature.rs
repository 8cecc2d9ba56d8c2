//! AWS Signature Version 4 for requests whose query is already in canonical form.

use hyper::Request;
use hyper::header::{AUTHORIZATION, HOST};
use ring::{digest, hmac};
use std::fmt::Write as _;
use std::time::SystemTime;

pub(super) struct Credentials {
    pub(super) access_key: String,
    pub(super) secret_key: String,
    pub(super) session_token: Option<String>,
    pub(super) region: String,
}

fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn hash(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes))
}

/// Formats a time like `20150830T123600Z`, by rearranging an HTTP date like
/// `Sun, 30 Aug 2015 12:36:00 GMT`.
fn basic_format(time: SystemTime) -> Option<String> {
    let text = httpdate::fmt_http_date(time);
    let [_, day, month, year, clock, _] = *text.split(' ').collect::<Vec<_>>() else { return None };
    let month = "JanFebMarAprMayJunJulAugSepOctNovDec".find(month)? / 3 + 1;
    Some(format!("{year}{month:02}{day}T{}Z", clock.replace(':', "")))
}

impl Credentials {
    /// Adds the signature's headers to a request. Returns `None` if a credential is not a valid
    /// header value.
    pub(super) fn sign<B>(
        &self,
        request: &mut Request<B>,
        body: &[u8],
        now: SystemTime,
    ) -> Option<()> {
        let time = basic_format(now)?;
        let mut names = vec![HOST.as_str(), "x-amz-date"];
        request.headers_mut().insert("x-amz-date", time.parse().ok()?);
        if let Some(token) = &self.session_token {
            request.headers_mut().insert("x-amz-security-token", token.parse().ok()?);
            names.push("x-amz-security-token");
        }
        names.extend(Some("x-ringleader-context").filter(|it| request.headers().contains_key(*it)));
        let (path, query) =
            (request.uri().path().replace('%', "%25"), request.uri().query().unwrap_or_default());
        let mut canonical = format!("{}\n{path}\n{query}\n", request.method());
        for name in &names {
            canonical.extend([name, ":", request.headers().get(*name)?.to_str().ok()?, "\n"]);
        }
        let names = names.join(";");
        canonical.extend(["\n", &names, "\n", &hash(body)]);

        let scope = format!("{}/{}/dynamodb/aws4_request", &time[..8], self.region);
        let to_sign = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hash(canonical.as_bytes()));
        let mac = |key: Vec<u8>, text: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
        };
        let key = scope.split('/').fold(format!("AWS4{}", self.secret_key).into_bytes(), mac);
        let header = format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}",
            self.access_key,
            hex(mac(key, &to_sign))
        );
        request.headers_mut().insert(AUTHORIZATION, header.parse().ok()?);
        Some(())
    }
}
