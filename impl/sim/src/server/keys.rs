//! The settings and files of a cluster that checks signatures.

use std::path::Path;

/// The access key in the credentials file, and its secret.
pub(super) const ROOT: (&str, &str) = ("ROOT", "secret");

/// The time within which a changed right must take effect, even on a server that is cut off.
pub(super) const GRACE_MS: u64 = 2_000;

/// The value of `audit_bytes` in [`SETTINGS`].
pub(super) const AUDIT_BYTES: u64 = 524_288;

pub(super) const SETTINGS: &str = "credentials = \"/credentials\"\npeer_secret_file = \"/peer.secret\"\naccess_secret_file = \"/access.secret\"\naudit_bytes = 524288";

/// Returns the content of the credentials file or of a secret file. These files are not on the
/// simulated disk, so no fault affects them.
pub(super) fn file(path: &Path) -> Option<Vec<u8>> {
    match path.to_str()? {
        "/credentials" => Some(
            format!("[root]\naws_access_key_id={}\naws_secret_access_key={}\n", ROOT.0, ROOT.1)
                .into(),
        ),
        "/access.secret" => Some(vec![b's'; 32]),
        "/peer.secret" => Some(vec![b'p'; 32]),
        "/regions.secret" => Some(vec![b'r'; 32]),
        _ => None,
    }
}
