//! The id that tells a cluster from an earlier one with the same name and founders.
//!
//! Members compare ids in the same handshake as the nodes of the database. A member begins with a *provisional* id, which
//! follows from its settings, and which earlier releases keep for ever. The first leader that may do so draws the
//! *final* id, and commits it to the log. Members also learn that id from each other. Both ends of a connection call
//! [`Lineage::meet`], and either can refuse.
//!
//! | Bytes | Content of every id but the hash of the settings itself |
//! |---|---|
//! | 0 to 4 | A part of the hash of the settings |
//! | 5 | How the cluster began: as a new one, under an earlier release, or from a backup |
//! | 6 to 9 | The checksum of the backup, or 0 |
//! | 10 to 15 | Random bits, or 0 in the provisional id of a cluster that is founded from a backup |
//!
//! Invariants:
//! * `LINEAGE-1` members with different final ids never connect.
//! * `LINEAGE-2` a directory that an earlier release has used never joins a cluster that was founded anew.
//! * `LINEAGE-3` founders connect only if all of them, or none, were initialized from the same backup.

type Id = [u8; 16];

const NEW: u8 = 1;
const UPGRADED: u8 = 2;
const RESTORED: u8 = 3;

/// Where the random bits begin.
const RANDOM: usize = 10;

/// How a member's directory began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// An earlier release has used it.
    Earlier,
    /// It is a founder's, and began empty.
    Founder,
    /// It began empty, and its member has met one that an earlier release runs or has run.
    Mixed,
    /// It is that of a member which joins, and began empty.
    Joiner,
    /// It is a founder's, and began with the backup that has this checksum.
    Backup(u32),
}

impl Origin {
    /// The store's record of an origin.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        match self {
            Self::Earlier => vec![0],
            Self::Founder => vec![1],
            Self::Mixed => vec![2],
            Self::Joiner => vec![3],
            Self::Backup(checksum) => [&[4][..], &checksum.to_le_bytes()].concat(),
        }
    }

    /// The inverse of [`Origin::encode`].
    #[must_use]
    pub fn decode(record: &[u8]) -> Option<Self> {
        Some(match record {
            [0] => Self::Earlier,
            [1] => Self::Founder,
            [2] => Self::Mixed,
            [3] => Self::Joiner,
            [4, checksum @ ..] => Self::Backup(u32::from_le_bytes(checksum.try_into().ok()?)),
            _ => return None,
        })
    }

    /// Whether such a leader may draw the final id before it has heard from every member. Otherwise a member that is down
    /// might run an earlier release, and would be locked out.
    #[must_use]
    pub fn founds_at_once(self) -> bool {
        matches!(self, Self::Founder | Self::Backup(_))
    }
}

/// The ids that one member may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// The hash of the cluster's name, its founders and its kind of state.
    pub settings: Id,
    /// How the member's directory began.
    pub origin: Origin,
}

impl Lineage {
    /// The id of this member until it learns the final one.
    #[must_use]
    pub fn provisional(self) -> Id {
        if let Origin::Backup(checksum) = self.origin {
            self.id(RESTORED, checksum)
        } else {
            self.settings
        }
    }

    /// The final id that this member proposes as the leader.
    #[must_use]
    pub fn draw(self, random: u64) -> Id {
        let mut id = match self.origin {
            Origin::Founder => self.id(NEW, 0),
            Origin::Backup(checksum) => self.id(RESTORED, checksum),
            Origin::Earlier | Origin::Mixed | Origin::Joiner => self.id(UPGRADED, 0),
        };
        id[RANDOM..].copy_from_slice(&(random | 1).to_le_bytes()[..size_of::<Id>() - RANDOM]);
        id
    }

    /// Whether an id of this member is the final one.
    #[must_use]
    pub fn is_final(self, id: Id) -> bool {
        id != self.settings && id[RANDOM..].iter().any(|&byte| byte != 0)
    }

    /// The id that this member has after it has met another, or `None` if that one belongs to another cluster.
    #[must_use]
    pub fn meet(self, own: Id, theirs: Id) -> Option<Id> {
        // A member that still has the hash of its settings decides for itself.
        if theirs == own || theirs == self.settings {
            return Some(own);
        }
        if own == self.settings {
            let may_join = match self.origin {
                Origin::Earlier => theirs[5] == UPGRADED,
                Origin::Founder | Origin::Mixed => theirs[5] != RESTORED,
                Origin::Joiner | Origin::Backup(_) => true,
            };
            return (may_join && theirs[..5] == self.id(0, 0)[..5]).then_some(theirs);
        }
        match (self.is_final(own), self.is_final(theirs)) {
            _ if own[..RANDOM] != theirs[..RANDOM] => None,
            (true, true) => None,
            (true, false) => Some(own),
            (false, _) => Some(theirs),
        }
    }

    /// An id without its random bits. Its first byte is inverted, so that no hash of the same name and founders looks like
    /// it. The last byte of that hash tells the two kinds of state apart.
    fn id(self, beginning: u8, checksum: u32) -> Id {
        let mut id = Id::default();
        id[..4].copy_from_slice(&self.settings[..4]);
        (id[0], id[4], id[5]) = (!id[0], self.settings[15], beginning);
        id[6..RANDOM].copy_from_slice(&checksum.to_le_bytes());
        id
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Origin::{Backup, Earlier, Founder, Joiner, Mixed};

    const ORIGINS: [Origin; 6] = [Earlier, Founder, Mixed, Joiner, Backup(1), Backup(2)];

    fn of(origin: Origin) -> Lineage {
        Lineage { settings: [7; 16], origin }
    }

    fn connect((one, own): (Lineage, Id), (other, theirs): (Lineage, Id)) -> bool {
        one.meet(own, theirs).and(other.meet(theirs, own)).is_some()
    }

    #[test]
    fn members_with_different_final_ids_never_connect() {
        for (one, other) in
            ORIGINS.into_iter().flat_map(|it| ORIGINS.map(|other| (of(it), of(other))))
        {
            assert!(one.is_final(one.draw(0)) && !one.is_final(one.provisional()));
            assert!(!connect((one, one.draw(2)), (other, other.draw(4))));
            assert!(connect((one, one.draw(2)), (other, one.draw(2))));
            assert_eq!(Origin::decode(&one.origin.encode()), Some(one.origin));
        }
    }

    #[test]
    fn a_member_takes_only_an_id_that_suits_its_directory() {
        for (leader, followers) in [
            (Founder, &[Founder, Mixed, Joiner][..]),
            (Earlier, &[Earlier, Founder, Mixed, Joiner]),
            (Backup(1), &[Joiner, Backup(1)]),
        ] {
            let (leader, id) = (of(leader), of(leader).draw(2));
            for follower in ORIGINS.map(of) {
                let own = follower.provisional();
                let joins = followers.contains(&follower.origin);
                assert_eq!(connect((leader, id), (follower, own)), joins, "{follower:?}");
                assert_eq!(follower.meet(own, id), joins.then_some(id));
            }
        }
        let restored = (of(Backup(1)), of(Backup(1)).provisional());
        for other in [Earlier, Founder, Backup(2)].map(of) {
            assert!(!connect(restored, (other, other.provisional())));
        }
    }

    #[test]
    fn other_settings_are_another_cluster() {
        for at in [0, 15] {
            let mut other = of(Founder);
            other.settings[at] ^= 1;
            for id in [other.provisional(), other.draw(2)] {
                assert_eq!(of(Joiner).meet([7; 16], id), None);
            }
        }
    }
}
