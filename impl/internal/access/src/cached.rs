//! A cached value that is refreshed while it is in use. Its age is measured from the start of the
//! read that produced it, and determines whether the value may be used:
//!
//! | age | the value is used |
//! |---|---|
//! | below 1 s | at once |
//! | below 2 s | at once, while a refresh runs in the background |
//! | below the grace period | only if a refresh has just failed, or has been running for a second |
//! | older | never |

use futures_util::FutureExt as _;
use futures_util::future::Shared;
use ringleader_api::ApiError;
use ringleader_node::LocalBoxFuture;
use ringleader_system::task::spawn;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const PERIOD: Duration = Duration::from_secs(1);

/// The age up to which a value is used as long as its source is reachable.
pub(super) const AGE_MAX: Duration = PERIOD.saturating_mul(2);

type Read<T> = LocalBoxFuture<Result<T, ApiError>>;

pub(super) struct Cached<T> {
    read: Box<dyn Fn() -> Read<T>>,
    grace: Duration,
    value: RefCell<Option<(Instant, T)>>,
    /// The read in progress, which all requests share, and when it began.
    reading: RefCell<Option<(Instant, Shared<Read<T>>)>>,
    failed: Cell<Option<Instant>>,
}

impl<T: Clone + 'static> Cached<T> {
    pub(super) fn new(grace: Duration, read: impl Fn() -> Read<T> + 'static) -> Rc<Self> {
        Rc::new(Self {
            read: Box::new(read),
            grace,
            value: None.into(),
            reading: None.into(),
            failed: None.into(),
        })
    }

    fn younger_than(&self, age: Duration, now: Instant) -> Option<T> {
        self.value.borrow().as_ref().filter(|it| now - it.0 < age).map(|it| it.1.clone())
    }

    /// Returns the cached value, regardless of its age.
    pub(super) fn latest(&self) -> Option<T> {
        self.younger_than(Duration::MAX, Instant::now())
    }

    /// Returns the cached value if it may be used without waiting. Starts a refresh if one is due.
    pub(super) fn peek(self: &Rc<Self>, now: Instant) -> Option<T> {
        self.younger_than(PERIOD, now).or_else(|| {
            let has_failed_within = |time| self.failed.get().is_some_and(|it| now - it < time);
            let is_failing = has_failed_within(PERIOD)
                || now - self.begin().0 >= PERIOD
                || has_failed_within(3 * PERIOD);
            self.younger_than(if is_failing { self.grace } else { AGE_MAX }, now)
        })
    }

    /// Returns a value whose read began at `since` or later. If the read fails or is slow, falls
    /// back to a cached value that is within the grace period and that `may_be_old` accepts.
    pub(super) async fn read_since(
        self: &Rc<Self>,
        since: Instant,
        may_be_old: fn(&T) -> bool,
    ) -> Result<T, ApiError> {
        let old = || self.younger_than(self.grace, Instant::now()).filter(may_be_old);
        loop {
            if let Some((_, value)) = self.value.borrow().as_ref().filter(|it| it.0 >= since) {
                return Ok(value.clone());
            }
            let (begun, reading) = self.begin();
            if timeout_at(begun + PERIOD, reading.clone()).await.is_err()
                && let Some(value) = old()
            {
                return Ok(value);
            }
            if let Err(error) = reading.await {
                return old().ok_or_else(|| self.explain(error));
            }
        }
    }

    /// Adds to the error of a failed read that the cached value has outlived its grace period, if
    /// it has.
    fn explain(&self, error: ApiError) -> ApiError {
        let has_lapsed =
            self.value.borrow().as_ref().is_some_and(|it| it.0.elapsed() >= self.grace);
        if !has_lapsed || error.status() < 500 {
            return error;
        }
        let cause = error.message().trim_end_matches('.');
        super::unavailable(format!(
            "{cause}. The keys and policies that this server last read are older than its setting access_grace"
        ))
    }

    /// Starts a read, or joins the read in progress, and returns it with its start time. A read
    /// that does not have to wait is already complete when this function returns.
    fn begin(self: &Rc<Self>) -> (Instant, Shared<Read<T>>) {
        if let Some(reading) = self.reading.borrow().clone() {
            return reading;
        }
        let (cached, begun, read) = (Rc::downgrade(self), Instant::now(), (self.read)());
        let keep = move |result: &Result<T, ApiError>| {
            let Some(cached) = cached.upgrade() else { return };
            cached.reading.take();
            cached.failed.set(result.is_err().then(Instant::now));
            if let Ok(value) = result {
                cached.value.replace(Some((begun, value.clone())));
            }
        };
        let reading = read.inspect(keep).boxed_local().shared();
        if reading.clone().now_or_never().is_none() {
            self.reading.replace(Some((begun, reading.clone())));
            spawn(reading.clone().map(drop));
        }
        (begun, reading)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::LocalSet;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn an_old_value_serves_only_during_an_outage_and_only_for_the_grace_period() {
        let source = Rc::new(Cell::new(Some(1)));
        let read = Rc::clone(&source);
        let cached = Cached::new(10 * PERIOD, move || {
            let value = read.get().ok_or_else(ApiError::outcome_unknown);
            Box::pin(sleep(PERIOD / 10).map(|()| value))
        });
        let after = async |seconds: f32, value| {
            source.set(value);
            sleep(PERIOD.mul_f32(seconds)).await;
            match cached.peek(Instant::now()) {
                None => cached.read_since(Instant::now(), |_| true).await.ok(),
                value => value,
            }
        };
        let steps = async {
            assert_eq!(after(0.0, Some(1)).await, Some(1));
            assert_eq!(after(1.5, Some(2)).await, Some(1));
            assert_eq!(after(0.2, Some(3)).await, Some(2));
            assert_eq!(after(2.0, Some(3)).await, Some(3));
            assert_eq!(after(9.0, None).await, Some(3));
            assert_eq!(after(0.9, None).await, None);
            assert_eq!(after(0.0, Some(4)).await, Some(4));
        };
        LocalSet::new().run_until(steps).await;
    }

    #[tokio::test(start_paused = true)]
    async fn by_default_an_outage_prolongs_no_right() {
        let grace = Duration::from_secs(ringleader_config::defaults::access_grace());
        let is_cut_off = Cell::new(false);
        let cached = Cached::new(grace, move || {
            let read = (!is_cut_off.replace(true)).ok_or_else(ApiError::outcome_unknown);
            Box::pin(std::future::ready(read))
        });
        cached.read_since(Instant::now(), |()| true).await.unwrap();
        sleep(AGE_MAX).await;
        assert_eq!(cached.peek(Instant::now()), None);
        let refusal = cached.read_since(Instant::now(), |()| true).await.unwrap_err();
        assert!(refusal.status() == 503 && refusal.message().contains("access_grace"), "{refusal}");
    }
}
