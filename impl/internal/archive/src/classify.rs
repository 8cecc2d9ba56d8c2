//! Classifies the errors of `object_store` by how a caller should react to them.
//!
//! The library has error variants for only a few HTTP statuses, and only for some operations. For
//! example, a listing reports every failure as generic. The library's messages always contain the
//! status and S3's error code, so the classification is based on the message.

use super::bucket::{COLD, Error};
use std::io::ErrorKind;
use std::iter::successors;

/// The S3 error codes that are transient, although they come with status 400 or 403.
const PASSING: [&str; 5] = [
    "RequestTimeout",
    "RequestTimeTooSkewed",
    "ExpiredToken",
    "TokenRefreshRequired",
    "KMS.ThrottlingException",
];

/// Message fragments that mean that the bucket does not exist or is in another region.
const NO_BUCKET: [&str; 5] = [
    "<Code>NoSuchBucket<",
    "<Code>InvalidBucketName<",
    "<Code>AuthorizationHeaderMalformed<",
    "redirect without LOCATION",
    "status code: 404",
];

/// Message fragments that mean that the request is not allowed.
const REFUSED: [&str; 5] = [
    "<Code>AccessDenied<",
    "<Code>KMS.",
    "status code: 400",
    "status code: 401",
    "status code: 403",
];

/// Message fragments that mean that a range lies outside its object.
const BAD_RANGE: [&str; 3] =
    ["<Code>InvalidRange<", "status code: 416", "Wanted range starting at"];

/// The phrases after which the library quotes a response that it cannot parse.
const UNPARSED: [&str; 2] = ["invalid list response", "Invalid AssumeRoleWithWebIdentity response"];

/// Formats an error together with its innermost cause, such as a refused connection. The text
/// appears on status pages that need no authentication, so quoted responses and passwords are
/// removed.
pub(super) fn explained(error: &dyn std::error::Error) -> String {
    let (text, cause) = (error.to_string(), successors(error.source(), |it| it.source()).last());
    let cause = cause.map(ToString::to_string).filter(|it| !text.contains(it));
    let mut text = cause.map_or(text.clone(), |cause| format!("{text}: {cause}"));
    if let Some(end) = UNPARSED.iter().find_map(|it| Some(text.find(it)? + it.len())) {
        text.truncate(end);
    }
    text.split(' ').map(without_user).collect::<Vec<_>>().join(" ")
}

/// Removes the user and the password from a word that is a URL.
fn without_user(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else { return word.to_owned() };
    let authority = rest.split('/').next().unwrap_or_default();
    format!("{scheme}://{}", &rest[authority.rfind('@').map_or(0, |at| at + 1)..])
}

/// Returns whether a status 404 refers to the bucket rather than to an object.
pub(super) fn lacks_bucket(error: &object_store::Error) -> bool {
    explained(error).contains(NO_BUCKET[0])
}

/// Classifies a failure to open or create a folder that serves as a bucket.
#[expect(clippy::wildcard_enum_match_arm, reason = "any other kind may pass")]
pub(super) fn of_folder(shown: &str, error: &std::io::Error) -> Error {
    let cause = format!("{shown}: {error}");
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::AlreadyExists => {
            Error::Misconfigured(cause)
        }
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Error::Refused(cause),
        _ => Error::Unavailable(cause),
    }
}

/// Classifies a failed request. `shown` is the name of the object or folder, as it is shown to
/// users.
#[expect(clippy::wildcard_enum_match_arm, reason = "the text decides for the other variants")]
pub(super) fn of_request(shown: String, error: &object_store::Error) -> Error {
    let text = explained(error);
    // The message includes the object's name, so ignore fragments that also occur in that name.
    let has = |marks: &[&str]| marks.iter().any(|it| text.contains(it) && !shown.contains(it));
    let mut causes = successors(Some(error as &dyn std::error::Error), |it| it.source());
    let io_kind =
        causes.find_map(|it| it.downcast_ref::<std::io::Error>()).map(std::io::Error::kind);
    let cause = format!("{shown}: {text}");
    match error {
        object_store::Error::NotFound { .. } if !lacks_bucket(error) => Error::Missing(shown),
        object_store::Error::InvalidPath { .. } => Error::Unreadable(cause),
        _ if has(&PASSING) => Error::Unavailable(cause),
        _ if has(&[COLD]) => Error::Refused(format!(
            "{shown} is in cold storage ({COLD}); restore the object in S3 first"
        )),
        _ if has(&NO_BUCKET)
            || has(&["canonicalize filesystem root"]) && io_kind == Some(ErrorKind::NotFound) =>
        {
            Error::Misconfigured(cause)
        }
        _ if has(&BAD_RANGE) => Error::Unreadable(format!("{shown} is shorter than it was")),
        _ if has(&REFUSED) || has(&["Permission denied", "Read-only file system"]) => {
            Error::Refused(cause)
        }
        _ => Error::Unavailable(cause),
    }
}
