//! The simulated object store that all nodes share. It has one bucket for the archive, and one for
//! exports and imports.

use super::encryption::has_same_content;
use super::plan::Fault;
use super::record::Record;
use super::world::sleep_ms;
use crate::random::Random;
use bytes::Bytes;
use ringleader::simulated::{Bucket, BucketError, Opener, Reply};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

/// The names of the two buckets.
pub(super) const ARCHIVE: &str = "archive";
pub(super) const EXPORTS: &str = "exports";

/// The names of the events that count the store's wrong answers.
const EMPTY_REPLY: &str = "bucket: an empty reply";
const SHORT_LISTING: &str = "bucket: a short listing";

/// The longest delay of a request or a response while the store is slow. `LATE_MS_MAX` is the
/// longest delay of a put that takes effect late.
const SLOW_MS_MAX: u64 = 700;
const LATE_MS_MAX: u64 = 5_000;

pub(super) struct ObjectStore {
    record: Rc<Record>,
    random: RefCell<Random>,
    usual_ms: u64,
    /// The objects, keyed by `BUCKET/NAME`.
    objects: RefCell<BTreeMap<String, Bytes>>,
    /// The puts in flight, each with the time at which it takes effect. A put takes effect even if
    /// the process that sent it has died.
    puts: RefCell<Vec<(u64, String, Bytes)>>,
    /// Every fault injected so far, with the time at which it ends.
    faults: RefCell<Vec<(Fault, u64)>>,
    /// The percentage of requests that steady failpoints refuse, and the time until which they do.
    refusals: Cell<Option<(u64, u64)>>,
    /// A substring of the names of the objects that may not be read, and the error code for such a
    /// read.
    denied: Cell<Option<(&'static str, &'static str)>>,
}

/// One bucket of the store.
struct View {
    store: Rc<ObjectStore>,
    prefix: String,
}

impl ObjectStore {
    pub(super) fn new(record: Rc<Record>, random: Random, usual_ms: u64) -> Rc<Self> {
        let (objects, puts, faults, refusals, denied) = Default::default();
        Rc::new(Self {
            record,
            random: RefCell::new(random),
            usual_ms,
            objects,
            puts,
            faults,
            refusals,
            denied,
        })
    }

    pub(super) fn opener(self: &Rc<Self>) -> Opener {
        let store = Rc::clone(self);
        Rc::new(move |location| {
            let prefix = format!("{}/", location.trim_start_matches("s3://"));
            Rc::new(View { store: Rc::clone(&store), prefix })
        })
    }

    pub(super) fn inject(&self, fault: Fault, duration_ms: u64) {
        self.faults.borrow_mut().push((fault, self.record.now_ms() + duration_ms));
    }

    /// Returns whether the store has had any fault at or after the virtual time `at_ms`.
    pub(super) fn has_had_fault_since(&self, at_ms: u64) -> bool {
        self.faults.borrow().iter().any(|it| it.1 >= at_ms)
            || self.refusals.get().is_some_and(|it| it.1 >= at_ms)
    }

    /// Returns a copy of the store with its current objects and no faults.
    pub(super) fn frozen(&self) -> Rc<Self> {
        let copy = Self::new(Rc::clone(&self.record), Random::new(0), 0);
        copy.objects.replace(self.objects.borrow().clone());
        copy
    }

    /// Refuses a share of the requests for a while.
    pub(super) fn refuse_some(&self, percent: u64, duration_ms: u64) {
        if percent > 0 {
            self.refusals.set(Some((percent, self.record.now_ms() + duration_ms)));
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<Bytes> {
        self.objects.borrow().get(name).cloned()
    }

    /// Removes and returns the objects whose names begin with `prefix`.
    #[cfg(test)]
    pub(super) fn take(&self, prefix: &str) -> Vec<(String, Bytes)> {
        self.objects.borrow_mut().extract_if(.., |name, _| name.starts_with(prefix)).collect()
    }

    #[cfg(test)]
    pub(super) fn give_back(&self, objects: Vec<(String, Bytes)>) {
        self.objects.borrow_mut().extend(objects);
    }

    /// Makes the store refuse reads of objects whose names contain `part`, with the S3 error
    /// `code`.
    #[cfg(test)]
    pub(super) fn deny_reading(&self, part: &'static str, code: &'static str) {
        self.denied.set(Some((part, code)));
    }

    /// Returns the names and sizes of the objects whose names begin with `prefix`.
    pub(super) fn list(&self, prefix: &str) -> Vec<(String, u64)> {
        let objects = self.objects.borrow();
        let found = objects.range(prefix.to_owned()..).take_while(|it| it.0.starts_with(prefix));
        found.map(|(name, content)| (name.clone(), content.len() as u64)).collect()
    }

    /// Lists objects for a node. Unlike with `list`, a fault may truncate the result.
    fn list_for_a_node(&self, prefix: &str) -> Vec<(String, u64)> {
        let mut names = self.list(prefix);
        if !names.is_empty() && self.is_struck(Fault::ShortListings, 50) {
            self.record.count(SHORT_LISTING);
            names.truncate(self.random.borrow_mut().index(names.len()));
        }
        names
    }

    fn suffers(&self, fault: Fault) -> bool {
        self.faults.borrow().iter().any(|it| it.0 == fault && self.record.now_ms() < it.1)
    }

    /// Decides at random whether `fault`, which hits `percent` of the requests while it is active,
    /// hits this request.
    fn is_struck(&self, fault: Fault, percent: u64) -> bool {
        self.suffers(fault) && self.random.borrow_mut().below(100) < percent
    }

    fn refuses(&self) -> bool {
        let steady = self.refusals.get().filter(|it| self.record.now_ms() < it.1);
        self.suffers(Fault::BucketOutage)
            || self.is_struck(Fault::RefusingBucket, 70)
            || steady.is_some_and(|it| self.random.borrow_mut().below(100) < it.0)
    }

    fn delay_ms(&self) -> u64 {
        let most_ms = if self.suffers(Fault::SlowBucket) { SLOW_MS_MAX } else { self.usual_ms };
        self.random.borrow_mut().between(0, most_ms)
    }

    /// Applies the puts that are due. A put can take effect arbitrarily late, so this also checks
    /// that all puts of one archive file have the same content.
    fn land_puts(&self) {
        let now_ms = self.record.now_ms();
        for (_, name, content) in self.puts.borrow_mut().extract_if(.., |it| it.0 <= now_ms) {
            let old = self.objects.borrow_mut().insert(name.clone(), content.clone());
            if name.starts_with(ARCHIVE)
                && old.is_some_and(|old| !has_same_content(self, &name, &old, &content))
            {
                self.record.fail("ARCHIVE", format!("{name} is replaced with other content"));
            }
        }
    }

    async fn put(self: Rc<Self>, name: String, content: Bytes) -> Result<(), BucketError> {
        let is_refused = self.refuses() || self.suffers(Fault::FullBucket);
        let is_doubtful = self.is_struck(Fault::DoubtfulPuts, 33);
        let (machine, delay_ms) = (self.record.running.get(), self.delay_ms());
        if !is_refused {
            let mut random = self.random.borrow_mut();
            let is_late = is_doubtful && random.below(2) == 0;
            let lands_ms = if is_late { random.below(LATE_MS_MAX) } else { delay_ms };
            self.puts.borrow_mut().push((self.record.now_ms() + lands_ms, name.clone(), content));
            self.record.add("bucket: a failed put takes effect", is_doubtful.into());
            self.record.event(machine, "bucket: put");
            self.record.log(machine, || format!("puts {name}, which lands in {lands_ms} ms"));
        }
        sleep_ms(delay_ms + self.delay_ms()).await;
        self.land_puts();
        if is_refused || is_doubtful {
            return Err(BucketError::Unavailable(format!("the put of {name} has failed")));
        }
        Ok(())
    }
}

impl View {
    /// Serves any request other than a put, with delays and faults. `serve` gets the object's name
    /// with the bucket's prefix.
    fn request<T: 'static>(
        &self,
        name: &str,
        serve: impl FnOnce(&ObjectStore, String) -> Result<T, BucketError> + 'static,
    ) -> Reply<T> {
        let (store, name) = (Rc::clone(&self.store), self.prefix.clone() + name);
        Box::pin(async move {
            sleep_ms(store.delay_ms()).await;
            if store.refuses() {
                return Err(BucketError::Unavailable(format!("{name} cannot be reached")));
            }
            store.land_puts();
            let result = serve(&store, name);
            sleep_ms(store.delay_ms()).await;
            result
        })
    }
}

impl Bucket for View {
    fn create(&self) -> Reply<()> {
        Box::pin(async { Ok(()) })
    }

    fn put(&self, name: &str, content: Bytes) -> Reply<()> {
        Box::pin(Rc::clone(&self.store).put(self.prefix.clone() + name, content))
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes> {
        self.request(name, |store, name| {
            let content = store.get(&name).ok_or_else(|| BucketError::Missing(name.clone()))?;
            if let Some((_, code)) = store.denied.get().filter(|it| name.contains(it.0)) {
                return Err(BucketError::Refused(format!("{name}: {code}")));
            }
            if store.is_struck(Fault::EmptyReplies, 30) {
                store.record.count(EMPTY_REPLY);
                return Ok(Bytes::new());
            }
            let at = |offset| usize::try_from(offset).expect("a range lies within its object");
            Ok(content.slice(range.map_or(0..content.len(), |it| at(it.start)..at(it.end))))
        })
    }

    fn list(&self, prefix: &str) -> Reply<Vec<(String, u64)>> {
        let start = self.prefix.len();
        self.request(prefix, move |store, prefix| {
            Ok(store
                .list_for_a_node(&prefix)
                .iter()
                .map(|it| (it.0[start..].to_owned(), it.1))
                .collect())
        })
    }

    fn folders(&self, folder: &str) -> Reply<Vec<String>> {
        self.request(&format!("{folder}/"), |store, prefix| {
            let below = store.list_for_a_node(&prefix).into_iter();
            let all = below.filter_map(|it| Some(it.0[prefix.len()..].split_once('/')?.0.into()));
            Ok(all.collect::<BTreeSet<_>>().into_iter().collect())
        })
    }

    fn delete(&self, name: &str) -> Reply<()> {
        self.request(name, |store, name| {
            store.record.count("bucket: deletion");
            store.objects.borrow_mut().remove(&name);
            Ok(())
        })
    }
}
