//! The replicated list of members and their addresses.
//!
//! A cluster starts with the member list of the first format version, in which each member is a
//! voter and its id is its slot in Raft. The list is permanently converted to a [`MemberTable`] the
//! first time that the cluster needs one: for a learner, an id above 63, an amendment or a
//! recovery. The comments below call this *the conversion*.

use super::encoding::{Reader, Writer};
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::member_table::{Edit, EditRefusal, MemberTable, Standing};
use ringleader_protocols::host::{Member, NodeId, PeerId};
use ringleader_wire::codec;
use std::collections::BTreeMap;

/// The reason for refusing a first-version request once the cluster has a member table. The caller
/// then sends an [`Edit`] instead.
pub const NEEDS_TABLE: &str = "the cluster has a member table";
/// The reason for refusing a new member while all slots are taken. Slots must be released first.
pub const NO_FREE_SLOT: &str = "no slot is free";
/// The reason for refusing an edit that arrived too early or too late. The caller tries again.
pub const OUTDATED: &str = "the members have changed meanwhile";

const USED_ID: &str = "another member has or had this id; choose an unused one";
const UNKNOWN_ID: &str = "no member has or had this id";
const LAST_VOTER: &str = "no member would be left to vote";
const TOO_LATE: &str = "this member no longer votes, so it is too late to cancel the change";

/// The size limit of the encoded member table. The table grows by a few bytes with each former
/// member, so this is enough for 400,000 of them.
const TABLE_BYTES_MAX: usize = super::BYTES_MAX;

/// The members of a cluster, as of the last applied entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Members {
    /// The slots that vote.
    pub voters: ReplicaSet,
    /// The ids whose removal was requested. Used only until the cluster has a member table.
    pub retired: ReplicaSet,
    /// The addresses of the members other than the founders. Used only until the cluster has a
    /// member table.
    pub addresses: BTreeMap<ReplicaId, String>,
    /// The member table, once the cluster has one, and the addresses of its members other than the
    /// founders.
    table: Option<(MemberTable, BTreeMap<NodeId, String>)>,
}

/// An edit of the member table, together with the data needed to apply it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableEdit<'a> {
    /// The founders, which are needed if this edit creates the member table.
    pub founders: ReplicaSet,
    /// The edit.
    pub edit: Edit,
    /// The address of the member that the edit admits. It may be empty if that member is already
    /// listed.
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

/// A change to a listed member that the second format version cannot express.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Amendment<'a> {
    /// Make the member a learner.
    Demote,
    /// Keep the member as a voter. It must still be voting.
    Reinstate,
    /// Change the member's address. It must not be voting.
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

/// Returns the message for a refused edit. No version stores these messages in its session table,
/// so the wording may change.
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
    /// Returns the members of a new group that starts with this table.
    #[must_use]
    pub fn of(table: MemberTable) -> Self {
        let voters = table.peer_list().membership().voters;
        Self { voters, table: Some((table, BTreeMap::new())), ..Self::default() }
    }

    /// Returns the member table, if the cluster has one.
    #[must_use]
    pub fn table(&self) -> Option<&MemberTable> {
        self.table.as_ref().map(|(table, _)| table)
    }

    /// Returns the listed members, whether or not the cluster has a member table.
    #[must_use]
    pub fn listed(&self) -> Vec<(Member, Standing)> {
        match self.table() {
            Some(table) => table.members().collect(),
            None => self.converted(ReplicaSet::default(), LogIndex::ZERO).members().collect(),
        }
    }

    /// Looks up a listed member by its id.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<(Member, Standing)> {
        self.listed().into_iter().find(|(member, _)| member.node == node)
    }

    /// Returns whether the member with this id has left the cluster.
    #[must_use]
    pub fn has_left(&self, node: NodeId) -> bool {
        let is_gone = |slot| self.retired.contains(slot) && !self.voters.contains(slot);
        self.table().map_or_else(|| node.configured().is_some_and(is_gone), |it| it.has_left(node))
    }

    /// Returns the members that receive the log but do not vote, whether or not they are meant to
    /// vote later.
    #[must_use]
    pub fn learners(&self) -> Vec<PeerId> {
        let all = self.table().into_iter().flat_map(MemberTable::members);
        let staying =
            all.filter(|it| it.1 != Standing::Leaving).map(|(member, _)| member.peer_id());
        staying.filter(|it| !self.voters.contains(it.slot)).collect()
    }

    /// Returns the addresses of the members other than the founders.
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

    /// Applies the edit in the entry `index`, creating the member table if there is none. A refused
    /// edit does not create the table, unless it was refused because slots must be released first.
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

    /// Applies the amendment in the entry `index`, creating the member table if there is none. A
    /// refused amendment does not create the table.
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

    /// Encodes the members in the first format version, which leaves out the member table.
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

    /// Encodes the members in the second format version, which includes the member table.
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
