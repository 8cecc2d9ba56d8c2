//! The cluster metadata that the third format version adds to the replicated state: the cluster id,
//! the offset of application indexes, and application versions.
//!
//! Invariant:
//! * `VERSION-1` a command that requires a version of the application is applied only if every member has announced that
//!   version, or an earlier command has required it. No member with a lower version ever applies that command.

use crate::embed::encoding::{Reader, Writer};
use crate::embed::members::Members;
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::member_table::Standing;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Facts {
    /// The cluster's final id.
    pub(super) cluster: Option<[u8; 16]>,
    /// The difference between the application index and the log index of the last applied entry.
    pub(super) extra_indexes: u64,
    /// The highest version of the application that an applied command has required.
    pub(super) required: u64,
    /// The application version that each member last announced.
    versions: BTreeMap<NodeId, u64>,
}

impl Facts {
    pub(super) fn version_of(&self, node: NodeId) -> u64 {
        self.versions.get(&node).copied().unwrap_or_default()
    }

    pub(super) fn announce(&mut self, members: &Members, node: NodeId, version: u64) {
        self.versions.insert(node, version);
        self.versions.retain(|&node, _| !members.has_left(node));
    }

    /// Checks whether commands that need version `required` may be applied, and records that
    /// version if so. The error names a member whose version is too low.
    ///
    /// A version that has been required once is not checked again. A member that is added or
    /// downgraded later therefore does not block the cluster, but stops itself.
    pub(super) fn require(&mut self, members: &Members, required: u64) -> Result<(), String> {
        if required <= self.required {
            return Ok(());
        }
        for (member, standing) in members.listed() {
            let version = self.version_of(member.node);
            let stays = standing != Standing::Leaving || members.voters.contains(member.slot);
            if stays && version < required {
                return Err(format!(
                    "it needs version {required} of the application, and member {} has version {version}",
                    member.node
                ));
            }
        }
        self.required = required;
        Ok(())
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        out.bytes(self.cluster.as_ref().map_or(&[], |id| id));
        out.u64(self.extra_indexes).u64(self.required).u64(self.versions.len() as u64);
        for (node, version) in &self.versions {
            out.u64(node.0).u64(*version);
        }
    }

    pub(super) fn decode(bytes: &mut Reader<'_>) -> Option<Self> {
        let cluster = bytes.bytes()?.try_into().ok();
        let (extra_indexes, required, mut versions) = (bytes.u64()?, bytes.u64()?, BTreeMap::new());
        for _ in 0..bytes.u64()? {
            versions.insert(NodeId(bytes.u64()?), bytes.u64()?);
        }
        Some(Self { cluster, extra_indexes, required, versions })
    }
}
