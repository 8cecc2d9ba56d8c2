//! A place for named objects: a folder, a prefix in an S3 bucket, or a simulator's substitute.

use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use ringleader_node::LocalBoxFuture;
use ringleader_platform::config::archive::{Location, S3};
use ringleader_platform::system::with_variable;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// Why an object cannot be used. Each text names the object.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// It does not exist.
    #[error("{0} is missing")]
    Missing(String),
    /// Its content is damaged, or of an unknown format.
    #[error("{0}")]
    Unreadable(String),
    /// The store has answered, and does not allow the request: a right is lacking, or the object is in cold storage.
    #[error("{0}")]
    Refused(String),
    /// The settings name a bucket or an archive that is not there, or they lack a key.
    #[error("{0}")]
    Misconfigured(String),
}

/// The code with which S3 refuses to read an object of an archival storage class.
pub(super) const COLD: &str = "InvalidObjectState";

/// The words with which an error names a missing master key.
pub(super) const ENCRYPTED: &str = "encrypted with the master key";

impl Error {
    /// Whether the object itself is lost. No other error is a reason to give anything up.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Unreadable(_))
    }

    /// Whether the object is encrypted with a master key that this process lacks.
    pub fn lacks_key(&self) -> bool {
        matches!(self, Self::Misconfigured(cause) if cause.contains(ENCRYPTED))
    }

    /// Whether the object exists, and must be restored from cold storage before it can be read.
    pub fn is_cold(&self) -> bool {
        matches!(self, Self::Refused(cause) if cause.contains(COLD))
    }
}

/// An empty reply is believed only when it has come so many times, and the pause grows by this much each time.
const EMPTY_REPLIES_MAX: u32 = 12;
pub(super) const REREAD_DELAY: Duration = Duration::from_millis(10);

/// Reads what should not be empty. A faulty proxy or store can answer with success and no content.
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

/// The names in one page of a listing of S3.
pub(crate) const PAGE_NAMES: usize = 1_000;

/// Objects whose names are paths with `/` between their parts.
pub trait Bucket {
    /// Creates the bucket if it is a folder. No other call does, so a folder that has vanished stays absent.
    fn create(&self) -> Reply<()>;

    /// Stores an object durably, and whole or not at all.
    fn put(&self, name: &str, content: Bytes) -> Reply<()>;

    /// An object, or a range that lies within it.
    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes>;

    /// The names that begin with a text, in order, and the sizes of their objects.
    fn list(&self, prefix: &str) -> Reply<Vec<(String, u64)>>;

    /// Lists as [`Bucket::list`] does, and adds a text that changes when an object is replaced. The text is empty if the
    /// bucket has no such thing.
    fn list_versions(&self, prefix: &str) -> Reply<Vec<(String, u64, String)>> {
        let listing = self.list(prefix);
        Box::pin(async move {
            Ok(listing.await?.into_iter().map(|(name, size)| (name, size, String::new())).collect())
        })
    }

    /// The names at any depth below a folder, without the folder's own. They come in pages, so that memory need not hold
    /// them all. Only those that lie strictly between two texts are listed, and objects may be deleted meanwhile.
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

    /// Whether [`Bucket::names`] ascends, with `PAGE_NAMES` names in each page but the last.
    fn has_ordered_pages(&self) -> bool {
        false
    }

    /// The folders directly below one, in order and each by its last part.
    fn folders(&self, folder: &str) -> Reply<Vec<String>>;

    /// Deletes an object, if it exists.
    fn delete(&self, name: &str) -> Reply<()>;
}

pub type Objects = Rc<dyn Bucket>;

/// Returns the bucket of a location, given as in the configuration.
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

/// Prepares the use of a location, without reaching it yet.
pub fn open(location: &Location, s3: &S3) -> Result<Objects, String> {
    match with_variable(&SUBSTITUTE, |it| it.0.borrow().clone()) {
        Some(opener) => Ok(opener(&location.to_string())),
        None => super::object_store::open(location, s3).map_err(|it| format!("{location}: {it}")),
    }
}

/// Refuses the beginning of a name that could leave its bucket, or that no folder can hold.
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
