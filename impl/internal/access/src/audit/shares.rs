//! Limits each client's share of the audit log, so that no client can erase the others' records or
//! fill the log.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_hours(1);

/// In each period, the denials of all clients without a valid key may fill `1 / DENIALS_ONE_IN` of
/// the log. The denials of all users together have a second share of the same size.
const DENIALS_ONE_IN: u64 = 16;

/// In each period, the denials of one user may fill `1 / USER_ONE_IN` of the log.
const USER_ONE_IN: u64 = 64;

/// The sender of the request that a record describes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Author {
    /// Any client without a valid key.
    Stranger,
    Root,
    User(String),
}

/// The denials of one author.
#[derive(Default)]
struct Denials {
    /// The bytes of the author's denials that were recorded in this period.
    bytes: u64,
    is_exhausted: bool,
    /// The number of consecutive periods in which the author has exhausted its share. Each one
    /// halves the share, so an endless flood takes at most two full shares in total, plus one
    /// record per period.
    halvings: u32,
}

/// Tracks how much of the log each author has used. The size of both maps is bounded by the number
/// of users.
pub(super) struct Shares {
    log_bytes: u64,
    since: Instant,
    denials: BTreeMap<Author, Denials>,
    /// The bytes of users' denials in this period.
    denied_bytes: u64,
    /// The bytes of each author's records other than denials, since the log was last less than a
    /// quarter full.
    written: BTreeMap<Author, u64>,
}

impl Shares {
    pub(super) fn new(log_bytes: u64) -> Self {
        Self {
            log_bytes,
            since: Instant::now(),
            denials: BTreeMap::new(),
            denied_bytes: 0,
            written: BTreeMap::new(),
        }
    }

    /// Returns whether another denial of `author` may be recorded.
    pub(super) fn admits_denial(&mut self, author: &Author) -> bool {
        if self.since.elapsed() >= PERIOD {
            (self.since, self.denied_bytes) = (Instant::now(), 0);
            self.denials.retain(|_, it| it.is_exhausted);
            self.denials
                .values_mut()
                .for_each(|it| *it = Denials { halvings: it.halvings + 1, ..Denials::default() });
        }
        let is_stranger = *author == Author::Stranger;
        let own = self.denials.entry(author.clone()).or_default();
        let share = self.log_bytes / if is_stranger { DENIALS_ONE_IN } else { USER_ONE_IN };
        let has_room = is_stranger || self.denied_bytes < self.log_bytes / DENIALS_ONE_IN;
        let admits = own.bytes == 0 || has_room && own.bytes < share.unbounded_shr(own.halvings);
        own.is_exhausted |= !admits;
        admits
    }

    pub(super) fn count_denial(&mut self, author: Author, bytes: u64) {
        self.denied_bytes += if author == Author::Stranger { 0 } else { bytes };
        self.denials.entry(author).or_default().bytes += bytes;
    }

    /// Counts a record that is not a denial. `stored_bytes` is the current size of the log.
    pub(super) fn count(&mut self, author: Author, bytes: u64, stored_bytes: u64) {
        if stored_bytes < self.log_bytes / 4 {
            self.written.clear();
        } else {
            *self.written.entry(author).or_default() += bytes;
        }
    }

    /// Returns the users who have written more than their share.
    pub(super) fn heavy_users(&self) -> Vec<String> {
        let heavy = self.written.iter().filter(|it| *it.1 > self.log_bytes / 8);
        heavy
            .filter_map(|it| if let Author::User(name) = it.0 { Some(name.clone()) } else { None })
            .collect()
    }

    /// Restores the list that [`Self::heavy_users`] returned before a restart.
    pub(super) fn recall(&mut self, heavy_users: &[String]) {
        self.written
            .extend(heavy_users.iter().map(|it| (Author::User(it.clone()), self.log_bytes)));
    }

    /// Returns whether a user must leave the rest of the log to others. This is so if the log is
    /// more than three quarters full and the user has written more than an eighth of it.
    pub(super) fn is_greedy(&self, author: &Author, stored_bytes: u64) -> bool {
        let is_heavy = || self.written.get(author).is_some_and(|it| *it > self.log_bytes / 8);
        stored_bytes > self.log_bytes / 4 * 3 && *author != Author::Root && is_heavy()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: u64 = 64 << 20;

    /// Records denials of `author` until its share is used up, and returns the bytes recorded.
    fn flood(shares: &mut Shares, author: &Author) -> u64 {
        let mut bytes = 0;
        while shares.admits_denial(author) {
            shares.count_denial(author.clone(), 1_000);
            bytes += 1_000;
        }
        bytes
    }

    #[tokio::test(start_paused = true)]
    async fn denials_that_never_end_take_a_bounded_part_and_leave_room_for_others() {
        let (mut shares, user, mut bytes) = (Shares::new(LOG), Author::User("flood".into()), 0);
        for _ in 0..1_000 {
            bytes += flood(&mut shares, &user);
            assert!(
                shares.admits_denial(&Author::User("other".into()))
                    && shares.admits_denial(&Author::Stranger)
            );
            tokio::time::advance(PERIOD).await;
        }
        assert!((LOG / USER_ONE_IN..LOG / 16).contains(&bytes), "{bytes}");
    }

    #[tokio::test]
    async fn only_the_user_that_fills_the_log_is_greedy() {
        let (mut shares, [heavy, light]) =
            (Shares::new(LOG), ["heavy", "light"].map(|it| Author::User(it.into())));
        shares.count(heavy.clone(), LOG / 2, LOG / 4);
        shares.count(light.clone(), 1_000, LOG / 2);
        assert!(!shares.is_greedy(&heavy, LOG / 4 * 3));
        assert!(shares.is_greedy(&heavy, LOG / 5 * 4) && !shares.is_greedy(&light, LOG / 5 * 4));
    }
}
