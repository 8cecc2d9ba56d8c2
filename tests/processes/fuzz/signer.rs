//! Signs the fuzzer's requests.

use crate::fuzz::mutation::Envelope;
use ringleader_sigv4::Signer;
use std::time::UNIX_EPOCH;

/// The server's credentials file.
pub(crate) const CREDENTIALS: &str =
    "[fuzz]\naws_access_key_id = fuzz\naws_secret_access_key = no/secret\n";

/// Signs the current content of the envelope. Any later change invalidates the signature. An envelope whose target
/// is no valid header stays unsigned.
pub(crate) fn sign(envelope: &mut Envelope) {
    let request = hyper::Request::post("/").header("host", "fuzz");
    let Ok(request) = request.header("x-amz-target", &envelope.target[..]).body(()) else { return };
    let [access_key, secret_key, region] = ["fuzz", "no/secret", "local"].map(str::to_owned);
    let signer = Signer { access_key, secret_key, session_token: None, region };
    let (mut head, ()) = request.into_parts();
    signer.sign(&mut head, &envelope.body, UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
    for name in ["x-amz-date", "authorization"] {
        envelope
            .headers
            .extend([name.as_bytes(), b": ", head.headers[name].as_bytes(), b"\r\n"].concat());
    }
}
