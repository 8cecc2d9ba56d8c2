//! The cluster id, which distinguishes a cluster from an earlier one with the same name and
//! founders.
//!
//! Members compare ids in the same handshake that the database's nodes use. A member starts with a
//! *provisional* id that is derived from its settings (earlier releases keep that id forever). The
//! first leader that is allowed to do so generates a random *final* id and commits it to the log.
//! Members also learn the final id from each other. Both ends of a connection call
//! [`Lineage::meet`], and either end can refuse the connection.
//!
//! The provisional id is normally just the hash of the settings. Every other id has this layout:
//!
//! | Bytes | Content |
//! |---|---|
//! | 0 to 4 | A part of the hash of the settings |
//! | 5 | How the cluster began: as a new one, under an earlier release, or from a backup |
//! | 6 to 9 | The checksum of the backup, or 0 |
//! | 10 to 15 | Random bits, or 0 in the provisional id of a cluster that is created from a backup |
//!
//! Invariants:
//! * `LINEAGE-1` members with different final ids never connect.
//! * `LINEAGE-2` a directory that an earlier release has used never joins a cluster that was founded anew.
//! * `LINEAGE-3` founders connect only if all of them, or none, were initialized from the same backup.

type Id = [u8; 16];

const NEW: u8 = 1;
const UPGRADED: u8 = 2;
const RESTORED: u8 = 3;

/// The offset of the random bytes in an id.
const RANDOM: usize = 10;

/// How a member's data directory was initialized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// An earlier release has used the directory.
    Earlier,
    /// The directory belongs to a founder, and started empty.
    Founder,
    /// The directory started empty, and its member has met a peer that has run an earlier
    /// release.
    Mixed,
    /// The directory belongs to a member that joins an existing cluster, and started empty.
    Joiner,
    /// The directory belongs to a founder, and was initialized from the backup with this checksum.
    Backup(u32),
}

impl Origin {
    /// Encodes the origin as a record for the store.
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

    /// Returns whether a leader with this origin takes its cluster for a new one.
    #[must_use]
    pub fn is_of_new_cluster(self) -> bool {
        matches!(self, Self::Founder | Self::Backup(_))
    }
}

/// The inputs from which a member derives its provisional and final cluster ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// The hash of the cluster's name, its founders and its kind of state.
    pub settings: Id,
    /// How the member's data directory was initialized.
    pub origin: Origin,
}

impl Lineage {
    /// Returns the id that this member uses until it learns the final id.
    #[must_use]
    pub fn provisional(self) -> Id {
        if let Origin::Backup(checksum) = self.origin {
            self.id(RESTORED, checksum)
        } else {
            self.settings
        }
    }

    /// Generates the final id that this member proposes when it is the leader.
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

    /// Returns whether `id` is a final id rather than a provisional one.
    #[must_use]
    pub fn is_final(self, id: Id) -> bool {
        id != self.settings && id[RANDOM..].iter().any(|&byte| byte != 0)
    }

    /// Compares this member's id with a peer's during the handshake. Returns the id that this
    /// member should use from now on, or `None` if the peer belongs to another cluster.
    #[must_use]
    pub fn meet(self, own: Id, theirs: Id) -> Option<Id> {
        // If the peer's id is still the hash of the settings, the peer's own call of `meet` decides
        // whether it may join.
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

    /// Builds an id without its random bits. The first byte is inverted, so that the id cannot be
    /// mistaken for a hash of the same name and founders. The last byte of the hash is included
    /// because it distinguishes the two kinds of state.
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
