//! Sorts the errors of `object_store` by what a caller should do about them.
//!
//! The library has variants for only a few statuses, and only on some paths: a listing reports every failure as
//! generic. Its texts always hold the status and S3's error code, so those decide.

use super::bucket::{COLD, Error};
use std::io::ErrorKind;
use std::iter::successors;

/// S3's codes that come with status 400 or 403, although another attempt may succeed.
const PASSING: [&str; 5] = [
    "RequestTimeout",
    "RequestTimeTooSkewed",
    "ExpiredToken",
    "TokenRefreshRequired",
    "KMS.ThrottlingException",
];

/// What says that the bucket does not exist, or is in another region.
const NO_BUCKET: [&str; 5] = [
    "<Code>NoSuchBucket<",
    "<Code>InvalidBucketName<",
    "<Code>AuthorizationHeaderMalformed<",
    "redirect without LOCATION",
    "status code: 404",
];

/// What says that the request is not allowed.
const REFUSED: [&str; 5] = [
    "<Code>AccessDenied<",
    "<Code>KMS.",
    "status code: 400",
    "status code: 401",
    "status code: 403",
];

/// What says that a range lies outside its object.
const BAD_RANGE: [&str; 3] =
    ["<Code>InvalidRange<", "status code: 416", "Wanted range starting at"];

/// What the library says before it quotes an answer that it cannot parse.
const UNPARSED: [&str; 2] = ["invalid list response", "Invalid AssumeRoleWithWebIdentity response"];

/// An error with its innermost cause, such as a refused connection. Pages that need no signature show the text, so it
/// quotes no answer and no password.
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

/// Whether a status 404 is about the bucket, and not about an object.
pub(super) fn lacks_bucket(error: &object_store::Error) -> bool {
    explained(error).contains(NO_BUCKET[0])
}

/// Classes the failure to open or create the folder that stands for a bucket.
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

/// Classes the failure of a request for the object or folder that users know as `shown`.
#[expect(clippy::wildcard_enum_match_arm, reason = "the text decides for the other variants")]
pub(super) fn of_request(shown: String, error: &object_store::Error) -> Error {
    let text = explained(error);
    // The name of the object is part of the text, and may look like anything.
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
