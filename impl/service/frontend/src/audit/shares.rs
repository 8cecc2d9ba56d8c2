//! Each client's share of the audit log, so that none can erase or fill the log for the others.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_hours(1);

/// In each period, the denials of all clients without a valid key may fill this part of the log. So may those of all
/// users together.
const DENIALS_ONE_IN: u64 = 16;

/// The part for the denials of one user.
const USER_ONE_IN: u64 = 64;

/// Who a record is about.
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
    /// Their bytes in this period.
    bytes: u64,
    is_exhausted: bool,
    /// The periods in a row in which the author has exhausted its share. Each halves the share, so that a flood which
    /// never ends takes no more than two shares, and one record in each period.
    halvings: u32,
}

/// The number of users bounds both maps.
pub(super) struct Shares {
    log_bytes: u64,
    since: Instant,
    denials: BTreeMap<Author, Denials>,
    /// The bytes of users' denials in this period.
    denied_bytes: u64,
    /// The bytes of each author's other records since the log last had much room.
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

    /// Returns whether another denial of an author is recorded.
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

    /// Counts any other record, which is added to a log of `stored_bytes`.
    pub(super) fn count(&mut self, author: Author, bytes: u64, stored_bytes: u64) {
        if stored_bytes < self.log_bytes / 4 {
            self.written.clear();
        } else {
            *self.written.entry(author).or_default() += bytes;
        }
    }

    /// The users that have written more than their share.
    pub(super) fn heavy_users(&self) -> Vec<String> {
        let heavy = self.written.iter().filter(|it| *it.1 > self.log_bytes / 8);
        heavy
            .filter_map(|it| if let Author::User(name) = it.0 { Some(name.clone()) } else { None })
            .collect()
    }

    /// Takes over what [`Self::heavy_users`] has returned before a restart.
    pub(super) fn recall(&mut self, heavy_users: &[String]) {
        self.written
            .extend(heavy_users.iter().map(|it| (Author::User(it.clone()), self.log_bytes)));
    }

    /// Whether a user has done so much to fill the log that it must leave the rest to the others.
    pub(super) fn is_greedy(&self, author: &Author, stored_bytes: u64) -> bool {
        let is_heavy = || self.written.get(author).is_some_and(|it| *it > self.log_bytes / 8);
        stored_bytes > self.log_bytes / 4 * 3 && *author != Author::Root && is_heavy()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: u64 = 64 << 20;

    /// The bytes that an author gets recorded until its share ends.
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
