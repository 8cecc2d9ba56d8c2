//! Checks that the core's quorums satisfy the axioms of `raft.proof`, for every size that a group can have.
//!
//! A group of 64 voters has too many subsets to try. However, whether a set is a quorum depends
//! only on how many voters it contains. If any two quorums are disjoint, then so are the minimal
//! quorum of the lowest ids and the minimal quorum of the highest ids. It is therefore enough to
//! evaluate the axioms for those extreme quorums.

use super::PROTOCOL;
use super::logs::{Logs, mask};
use crate::report::{Finding, Row, Verdict};
use ringleader_core::quorum::{Quorum, ReplicaSet};
use ringleader_proof::Structure;

pub(crate) fn check(part: &str) -> Row {
    let detail =
        format!("the quorums of 1 to {} voters satisfy the axioms of raft.proof", ReplicaSet::IDS);
    let finding = (1..=ReplicaSet::IDS).find_map(|voters| {
        let error = PROTOCOL.check_axioms(&Extremes::of(voters)).err()?;
        let sizes: String = (voters.max(2) - 1..=voters).map(describe_sizes).collect();
        Some(Finding::failed(Verdict::Violated, format!("{error}\n{sizes}")))
    });
    Row::of(part, finding.unwrap_or_default(), detail)
}

fn describe_sizes(voters: u8) -> String {
    let [election, commit] = [Quorum::Election, Quorum::Commit].map(|it| it.size(voters.into()));
    format!("  a group of {voters} elects with {election}, and commits with {commit}\n")
}

/// A structure whose only sets are two adjacent configurations and their extreme quorums.
struct Extremes {
    logs: Logs,
    /// The bit mask of each element of the sort `nodeset`.
    sets: Vec<u64>,
}

impl Extremes {
    /// Builds the sets for a group with this number of voters, and for that group without its last
    /// voter.
    fn of(voters: u8) -> Self {
        let mut sets = Vec::new();
        for count in [voters, voters - 1].into_iter().filter(|&count| count > 0) {
            let all = ReplicaSet::first(count);
            sets.push(mask(all));
            for quorum in [Quorum::Election, Quorum::Commit] {
                let size = quorum.size(count.into());
                sets.push(mask(all.iter().take(size).collect()));
                sets.push(mask(all.iter().skip(usize::from(count).saturating_sub(size)).collect()));
            }
        }
        sets.sort_unstable();
        sets.dedup();
        Self { logs: Logs::new(voters, ReplicaSet::first(voters)), sets }
    }

    fn set(&self, element: u64) -> u64 {
        self.sets[usize::try_from(element).expect("it is a position in a vector")]
    }
}

impl Structure for Extremes {
    fn size(&self, sort: &str) -> u64 {
        if sort == "nodeset" { self.sets.len() as u64 } else { self.logs.size(sort) }
    }

    fn constant(&self, name: &str, arguments: &[u64]) -> u64 {
        match (name, arguments) {
            ("member", &[node, set]) => self.logs.constant(name, &[node, self.set(set)]),
            ("election_quorum" | "commit_quorum" | "adjacent", &[one, other]) => {
                self.logs.constant(name, &[self.set(one), self.set(other)])
            }
            // The only log is the empty one, and its voters are the whole group. That set has the
            // largest mask, so it is the last element.
            ("voters", [_]) => self.size("nodeset") - 1,
            _ => self.logs.constant(name, arguments),
        }
    }

    fn describe(&self, sort: &str, value: u64) -> String {
        self.logs.describe(sort, if sort == "nodeset" { self.set(value) } else { value })
    }
}
