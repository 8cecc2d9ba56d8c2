//! Signs requests as an SDK does, with Signature Version 4 over the host, date and target. This
//! code is independent of the server's implementation in `auth::signature`.

use crate::fuzz::mutation::Envelope;
use ring::digest::{SHA256, digest};
use ring::hmac;
use std::fmt::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};

/// The server's credentials file.
pub(crate) const CREDENTIALS: &str =
    "[fuzz]\naws_access_key_id = fuzz\naws_secret_access_key = no/secret\n";

const SCOPE: &str = "local/dynamodb/aws4_request";
const SIGNED: &str = "host;x-amz-date;x-amz-target";

/// Signs the current content of the envelope. Any later change invalidates the signature.
pub(crate) fn sign(envelope: &mut Envelope) {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
    let sent_at = basic_format(since.as_secs());
    let date = &sent_at[..8];
    let target = String::from_utf8_lossy(&envelope.target);
    let canonical = format!(
        "POST\n/\n\nhost:fuzz\nx-amz-date:{sent_at}\nx-amz-target:{target}\n\n{SIGNED}\n{}",
        hex(digest(&SHA256, &envelope.body).as_ref())
    );
    let hash = hex(digest(&SHA256, canonical.as_bytes()).as_ref());
    let to_sign = format!("AWS4-HMAC-SHA256\n{sent_at}\n{date}/{SCOPE}\n{hash}");
    let parts = std::iter::once(date).chain(SCOPE.split('/'));
    let key = parts.fold(b"AWS4no/secret".to_vec(), |key, part| authenticated(&key, part));
    let signature = hex(&authenticated(&key, &to_sign));
    let headers = format!(
        "x-amz-date: {sent_at}\r\nauthorization: AWS4-HMAC-SHA256 Credential=fuzz/{date}/{SCOPE}, \
         SignedHeaders={SIGNED}, Signature={signature}\r\n"
    );
    envelope.headers.extend_from_slice(headers.as_bytes());
}

fn authenticated(key: &[u8], message: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message.as_bytes()).as_ref().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("a String takes every text");
        text
    })
}

/// A time like `20150830T123600Z`.
fn basic_format(unix: u64) -> String {
    let time = chrono::DateTime::from_timestamp(unix.cast_signed(), 0).expect("a time of this era");
    time.format("%Y%m%dT%H%M%SZ").to_string()
}

#[test]
fn days_are_those_of_the_calendar() {
    for (unix, expected) in [
        (0, "19700101T000000Z"),
        (1_440_938_160, "20150830T123600Z"),
        (1_709_164_800, "20240229T000000Z"),
        (1_735_689_599, "20241231T235959Z"),
    ] {
        assert_eq!(basic_format(unix), expected);
    }
}
