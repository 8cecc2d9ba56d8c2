//! The interface to a store of named objects: a folder, a prefix in an S3 bucket, or the
//! simulator's substitute for either.

use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use ringleader_config::archive::{Location, S3};
use ringleader_node::LocalBoxFuture;
use ringleader_system::with_variable;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// The reason why an object cannot be used. Each message names the object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A transient failure. Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The object does not exist.
    #[error("{0} is missing")]
    Missing(String),
    /// The object's content is damaged or has an unknown format.
    #[error("{0}")]
    Unreadable(String),
    /// The store refused the request, because a permission is missing or the object is in cold
    /// storage.
    #[error("{0}")]
    Refused(String),
    /// The settings name a bucket or an archive that does not exist, or they lack a required key.
    #[error("{0}")]
    Misconfigured(String),
}

/// The code with which S3 refuses to read an object of an archival storage class.
pub(super) const COLD: &str = "InvalidObjectState";

/// The phrase that identifies an error message about a missing master key.
pub(super) const ENCRYPTED: &str = "encrypted with the master key";

impl Error {
    /// Returns whether the object itself is lost or damaged. Only such an error justifies giving up
    /// on any data.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Unreadable(_))
    }

    /// Returns whether the object is encrypted with a master key that this process lacks.
    pub fn lacks_key(&self) -> bool {
        matches!(self, Self::Misconfigured(cause) if cause.contains(ENCRYPTED))
    }

    /// Returns whether the object exists but must be restored from cold storage before it can be
    /// read.
    pub fn is_cold(&self) -> bool {
        matches!(self, Self::Refused(cause) if cause.contains(COLD))
    }
}

/// An empty reply is accepted only after this many attempts. The pause between attempts grows by
/// `REREAD_DELAY` each time.
const EMPTY_REPLIES_MAX: u32 = 12;
pub(super) const REREAD_DELAY: Duration = Duration::from_millis(10);

/// Reads an object that should not be empty, and retries if the reply is empty. A faulty proxy or
/// store can report success without sending any content.
pub(crate) async fn get_nonempty(
    objects: &Objects,
    name: &str,
    range: Option<Range<u64>>,
) -> Result<Bytes, Error> {
    for attempt in 1..EMPTY_REPLIES_MAX {
        let content = objects.get(name, range.clone()).await?;
        if !content.is_empty() {
            return Ok(content);
        }
        sleep(REREAD_DELAY * attempt).await;
    }
    objects.get(name, range).await
}

/// The result of a call to a bucket.
pub type Reply<T> = LocalBoxFuture<Result<T, Error>>;

/// The result of [`Bucket::names`].
pub(crate) type Pages = LocalBoxStream<'static, Result<Vec<String>, Error>>;

/// The number of names in one page of an S3 listing.
pub(crate) const PAGE_NAMES: usize = 1_000;

/// A store of objects, whose names are paths with `/` as the separator.
pub trait Bucket {
    /// Creates the bucket if it is a folder. No other method creates the folder, so one that has
    /// vanished is not silently recreated.
    fn create(&self) -> Reply<()>;

    /// Stores an object durably and atomically.
    fn put(&self, name: &str, content: Bytes) -> Reply<()>;

    /// Reads an object, or a range of bytes that lies within it.
    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes>;

    /// Lists the names that begin with `prefix`, in order, with the sizes of their objects.
    fn list(&self, prefix: &str) -> Reply<Vec<(String, u64)>>;

    /// Lists objects like [`Bucket::list`], and adds to each a version string that changes when the
    /// object is replaced. The string is empty if the bucket has no versions. In a folder, this also
    /// lists the files that look like unfinished uploads.
    fn list_versions(&self, prefix: &str) -> Reply<Vec<(String, u64, String)>> {
        let listing = self.list(prefix);
        Box::pin(async move {
            Ok(listing.await?.into_iter().map(|(name, size)| (name, size, String::new())).collect())
        })
    }

    /// Lists the names at any depth below `folder`, relative to that folder. Only names strictly
    /// between the bounds of `between` are listed. The names come in pages, so that they need not
    /// all fit in memory. Objects may be deleted during the listing.
    fn names(&self, folder: &str, between: Range<String>) -> Pages {
        let prefix = format!("{folder}/");
        let listing = self.list(&prefix);
        let page = async move {
            let names = listing
                .await?
                .into_iter()
                .filter_map(|it| Some(it.0.strip_prefix(&prefix)?.to_owned()));
            Ok(names.filter(|it| between.start < *it && *it < between.end).collect())
        };
        stream::once(page).boxed_local()
    }

    /// Returns whether [`Bucket::names`] lists in ascending order, with `PAGE_NAMES` names in every
    /// page but the last.
    fn has_ordered_pages(&self) -> bool {
        false
    }

    /// Lists the immediate subfolders of `folder`, in order. Each is given by the last part of its
    /// path.
    fn folders(&self, folder: &str) -> Reply<Vec<String>>;

    /// Deletes an object, if it exists.
    fn delete(&self, name: &str) -> Reply<()>;
}

pub type Objects = Rc<dyn Bucket>;

/// A function that returns the bucket for a location, which is written as in the configuration.
pub type Opener = Rc<dyn Fn(&str) -> Rc<dyn Bucket>>;

#[derive(Default)]
struct Substitute(RefCell<Option<Opener>>);

thread_local! {
    static SUBSTITUTE: Substitute = Substitute::default();
}

/// Replaces all buckets of the current simulated process.
pub fn substitute_buckets(opener: Opener) {
    with_variable(&SUBSTITUTE, |it| it.0.replace(Some(opener)));
}

/// Returns the bucket for a location, without accessing it yet.
pub fn open(location: &Location, s3: &S3) -> Result<Objects, String> {
    match with_variable(&SUBSTITUTE, |it| it.0.borrow().clone()) {
        Some(opener) => Ok(opener(&location.to_string())),
        None => super::object_store::open(location, s3).map_err(|it| format!("{location}: {it}")),
    }
}

/// Refuses a prefix that could escape its bucket, or that is not a valid path in a folder.
pub fn check_prefix(prefix: &str) -> Result<(), &'static str> {
    let is_bad = |part: &str| matches!(part, "" | "." | "..") || part.len() > 255;
    if prefix.split_terminator('/').any(is_bad) || prefix.contains(char::is_control) {
        return Err(
            "a prefix has no control character, and no part that is empty, \".\", \"..\" or \
            longer than 255 bytes",
        );
    }
    Ok(())
}
