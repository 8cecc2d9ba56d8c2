//! The replicated list of members and their addresses.
//!
//! A cluster begins in the form of the first version: each member is a voter, and its id is its slot in Raft. The first
//! learner, id above 63, amendment or recovery converts that to a [`MemberTable`], for good.

use super::encoding::{Reader, Writer};
use ringleader_core::host::member_table::{Edit, EditRefusal, MemberTable, Standing};
use ringleader_core::host::{Member, NodeId, PeerId};
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_core::quorum::ReplicaSet;
use ringleader_wire::codec;
use std::collections::BTreeMap;

/// Why a request of the first version is refused after the conversion. The caller sends an [`Edit`] instead.
pub const NEEDS_TABLE: &str = "the cluster has a member table";
/// Why a new member is refused until slots have been released.
pub const NO_FREE_SLOT: &str = "no slot is free";
/// Why an edit is refused that has come too early or too late. The caller tries again.
pub const OUTDATED: &str = "the members have changed meanwhile";

const USED_ID: &str = "another member has or had this id; choose an unused one";
const UNKNOWN_ID: &str = "no member has or had this id";
const LAST_VOTER: &str = "no member would be left to vote";
const TOO_LATE: &str = "this member no longer votes, so it is too late to cancel the change";

/// The table grows by a few bytes with each former member, so this suffices for 400,000 of them.
const TABLE_BYTES_MAX: usize = super::BYTES_MAX;

/// The members of a cluster, as of the last applied entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Members {
    /// The slots that vote.
    pub voters: ReplicaSet,
    /// Before the conversion: the ids whose removal was requested.
    pub retired: ReplicaSet,
    /// Before the conversion: the addresses of the members that are no founders.
    pub addresses: BTreeMap<ReplicaId, String>,
    /// After the conversion: the table, and the addresses of its members that are no founders.
    table: Option<(MemberTable, BTreeMap<NodeId, String>)>,
}

/// An edit of the member table, with what else it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableEdit<'a> {
    /// The founders, for the conversion.
    pub founders: ReplicaSet,
    /// The edit.
    pub edit: Edit,
    /// The address of a member that is admitted. It may be empty if that member is listed already.
    pub address: &'a str,
}

impl<'a> TableEdit<'a> {
    pub(super) fn encode(self, out: &mut Writer) -> &mut Writer {
        let edit =
            codec::encode(&(self.founders, self.edit), TABLE_BYTES_MAX).expect("an edit is short");
        out.bytes(&edit).rest(self.address.as_bytes())
    }

    pub(super) fn decode(mut body: Reader<'a>) -> Option<Self> {
        let (founders, edit) = codec::decode(body.bytes()?, TABLE_BYTES_MAX).ok()?;
        Some(Self { founders, edit, address: str::from_utf8(body.0).ok()? })
    }
}

/// A change of a listed member that the second version lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Amendment<'a> {
    /// The member is to be a learner.
    Demote,
    /// The member, which still votes, is to stay a voter.
    Reinstate,
    /// The member, which does not vote, is at this address.
    Move(&'a str),
}

impl<'a> Amendment<'a> {
    pub(super) fn encode(self, out: &mut Writer) -> &mut Writer {
        match self {
            Self::Demote => out.u8(0),
            Self::Reinstate => out.u8(1),
            Self::Move(address) => out.u8(2).rest(address.as_bytes()),
        }
    }

    pub(super) fn decode(mut body: Reader<'a>) -> Option<Self> {
        match body.u8()? {
            0 => Some(Self::Demote),
            1 => Some(Self::Reinstate),
            2 => str::from_utf8(body.0).ok().map(Self::Move),
            _ => None,
        }
    }
}

/// The response to a refused edit. The sessions of no version store it, so its wording may change.
fn explain(refusal: EditRefusal) -> &'static str {
    match refusal {
        EditRefusal::UsedId => USED_ID,
        EditRefusal::UnknownId => UNKNOWN_ID,
        EditRefusal::Votes => {
            "this member votes or is being promoted, and cannot become a learner by being added; demote it"
        }
        EditRefusal::NoFreeSlot => NO_FREE_SLOT,
        EditRefusal::LastVoter => LAST_VOTER,
        EditRefusal::Outdated => OUTDATED,
    }
}

impl Members {
    /// The member table, once there is one.
    #[must_use]
    pub fn table(&self) -> Option<&MemberTable> {
        self.table.as_ref().map(|(table, _)| table)
    }

    /// The members that are listed, in either form.
    #[must_use]
    pub fn listed(&self) -> Vec<(Member, Standing)> {
        match self.table() {
            Some(table) => table.members().collect(),
            None => self.converted(ReplicaSet::default(), LogIndex::ZERO).members().collect(),
        }
    }

    /// A member that is listed.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<(Member, Standing)> {
        self.listed().into_iter().find(|(member, _)| member.node == node)
    }

    /// Whether a member with this id has left.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        let is_gone = |slot| self.retired.contains(slot) && !self.voters.contains(slot);
        self.table().map_or_else(|| node.configured().is_some_and(is_gone), |it| it.has_left(node))
    }

    /// The members that are to receive the log and do not vote, whether or not they are meant to vote later.
    #[must_use]
    pub fn learners(&self) -> Vec<PeerId> {
        let all = self.table().into_iter().flat_map(MemberTable::members);
        let staying = all.filter(|it| it.1 != Standing::Leaving).map(|(member, _)| member.seat());
        staying.filter(|it| !self.voters.contains(it.slot)).collect()
    }

    /// The addresses of the members that are no founders.
    #[must_use]
    pub fn added(&self) -> BTreeMap<NodeId, String> {
        let first = || self.addresses.iter().map(|(&id, it)| (id.into(), it.clone())).collect();
        self.table.as_ref().map_or_else(first, |(_, addresses)| addresses.clone())
    }

    pub(super) fn register(&mut self, id: ReplicaId, address: &str) -> Result<(), &'static str> {
        let Self { voters, retired, addresses, table: None } = self else {
            return Err(NEEDS_TABLE);
        };
        let is_other = addresses.get(&id).map_or(voters.contains(id), |known| known != address);
        if is_other || retired.contains(id) {
            return Err(USED_ID);
        }
        addresses.insert(id, address.to_owned());
        Ok(())
    }

    pub(super) fn retire(&mut self, id: ReplicaId) -> Result<(), &'static str> {
        let Self { voters, retired, addresses, table: None } = self else {
            return Err(NEEDS_TABLE);
        };
        if !(voters.contains(id) || retired.contains(id) || addresses.contains_key(&id)) {
            return Err(UNKNOWN_ID);
        }
        if voters.without(id).iter().all(|other| retired.contains(other)) {
            return Err("no member would be left");
        }
        *retired = retired.with(id);
        Ok(())
    }

    fn converted(&self, founders: ReplicaSet, index: LogIndex) -> MemberTable {
        let all =
            self.voters.iter().chain(self.retired.iter()).chain(self.addresses.keys().copied());
        let slots = (founders, Member::FIRST_LOG_SLOT);
        MemberTable::new(slots, (all.collect(), self.retired), (self.voters, index))
    }

    /// Applies the entry `index`. An edit that is refused converts nothing, unless it needs slots to be released.
    pub(super) fn edit(
        &mut self,
        index: LogIndex,
        request: TableEdit<'_>,
    ) -> Result<(), &'static str> {
        let TableEdit { founders, edit, address } = request;
        let first = || (self.converted(founders, index), self.added());
        let (mut table, mut addresses) = self.table.clone().unwrap_or_else(first);
        if let Edit::Admit { node, .. } = edit {
            let is_listed = table.member(node).is_some();
            if address.is_empty() && !is_listed {
                return Err(if table.has_left(node) { USED_ID } else { UNKNOWN_ID });
            }
            if !is_listed {
                addresses.insert(node, address.to_owned());
            } else if !address.is_empty() && addresses.get(&node).is_none_or(|it| it != address) {
                return Err(USED_ID);
            }
        }
        let result = table.apply(index, edit, self.voters).map_err(explain);
        if matches!(result, Ok(()) | Err(NO_FREE_SLOT)) {
            addresses.retain(|&node, _| table.member(node).is_some());
            *self =
                Self { voters: self.voters, table: Some((table, addresses)), ..Self::default() };
        }
        result
    }

    /// Applies the entry `index`. An amendment that is refused converts nothing.
    pub(super) fn amend(
        &mut self,
        (index, founders): (LogIndex, ReplicaSet),
        node: NodeId,
        amendment: Amendment<'_>,
    ) -> Result<(), &'static str> {
        let first = || (self.converted(founders, index), self.added());
        let (mut table, mut addresses) = self.table.clone().unwrap_or_else(first);
        match amendment {
            Amendment::Demote => table.demote(node, self.voters).map_err(|it| {
                if it == EditRefusal::UsedId {
                    "this member is leaving or has left"
                } else {
                    explain(it)
                }
            })?,
            Amendment::Reinstate => table.reinstate(node, self.voters).map_err(|_| TOO_LATE)?,
            Amendment::Move(address) => {
                let (member, standing) = table.member(node).ok_or(USED_ID)?;
                if standing == Standing::Leaving || self.voters.contains(member.slot) {
                    return Err(USED_ID);
                }
                address.clone_into(addresses.get_mut(&node).ok_or(USED_ID)?);
                table.raise_version();
            }
        }
        addresses.retain(|&node, _| table.member(node).is_some());
        *self = Self { voters: self.voters, table: Some((table, addresses)), ..Self::default() };
        Ok(())
    }

    /// Their encoding in the first version, which leaves out the table.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.set(self.voters).set(self.retired);
        for (id, address) in &self.addresses {
            out.u8(id.0).bytes(address.as_bytes());
        }
        out.0
    }

    /// The inverse of [`Members::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut bytes = Reader(bytes);
        let (voters, retired) = (bytes.set()?, bytes.set()?);
        let mut addresses = BTreeMap::new();
        while !bytes.0.is_empty() {
            addresses.insert(bytes.id()?, str::from_utf8(bytes.bytes()?).ok()?.to_owned());
        }
        Some(Self { voters, retired, addresses, table: None })
    }

    /// Their encoding in the second version.
    #[expect(clippy::missing_panics_doc, reason = "the encoding has no limit")]
    #[must_use]
    pub fn encode_with_table(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.bytes(&self.encode())
            .rest(&codec::encode(&self.table, usize::MAX).expect("it has no limit"));
        out.0
    }

    /// The inverse of [`Members::encode_with_table`].
    #[must_use]
    pub fn decode_with_table(bytes: &[u8]) -> Option<Self> {
        let mut bytes = Reader(bytes);
        let first = Self::decode(bytes.bytes()?)?;
        Some(Self { table: codec::decode(bytes.0, TABLE_BYTES_MAX).ok()?, ..first })
    }
}
