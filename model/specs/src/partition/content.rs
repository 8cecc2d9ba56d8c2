//! The replicated state of a partition, reduced to one value per token.
//!
//! It calls the core's rules where `ringleader-table` does: ownership at apply and at each read, and the
//! descriptor's split and the membership fence when a split is applied.

use ringleader_core::group::Membership;
use ringleader_core::host::{Birth, GroupId};
use ringleader_core::keyspace::range::Token;
use ringleader_core::keyspace::{Descriptor, Epoch};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::Arc;

/// The value of an item. No two writes of a run have the same one.
pub type Value = u8;

/// What an entry of a partition's log holds.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Command {
    /// Writes an item.
    Put(Token, Value),
    /// Splits the partition after a token, if it is still in this epoch.
    Split(Epoch, Token, Arc<Birth>),
    /// The only part of a snapshot.
    Snapshot(Arc<Content>),
}

impl Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Put(token, value) => write!(f, "put({}={value})", token.0),
            Self::Split(_, last, _) => write!(f, "split({})", last.0),
            Self::Snapshot(_) => f.write_str("snapshot"),
        }
    }
}

/// The state of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Content {
    /// `None` in a replica that was created empty.
    pub descriptor: Option<Descriptor>,
    /// The items that it has.
    pub items: BTreeMap<Token, Value>,
    /// The right halves that it has given away, oldest first.
    pub(super) children: Vec<(Descriptor, GroupId)>,
}

/// What an entry has done.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Applied {
    /// It has written an item.
    Written(Token, Value),
    /// It has split the partition. This is the right half.
    Forked(Arc<Birth>, Content),
    /// It has had no effect.
    Refused,
}

impl Content {
    /// Whether the replica serves the item of this token.
    #[must_use]
    pub fn owns(&self, token: Token) -> bool {
        self.descriptor.is_some_and(|descriptor| descriptor.owns(token))
    }

    pub(super) fn last_child(&self) -> Option<GroupId> {
        self.children.last().map(|(_, group)| *group)
    }

    /// Applies a command under the configuration that is in effect at its index.
    pub(super) fn apply(&mut self, command: &Command, members: Membership) -> Applied {
        match command {
            Command::Put(token, value) if self.owns(*token) => {
                self.items.insert(*token, *value);
                Applied::Written(*token, *value)
            }
            Command::Split(epoch, last, birth) if birth.is_allowed_under(members) => {
                let halves = self.descriptor.map(|descriptor| descriptor.split(*epoch, *last));
                let Some(Ok((left, right))) = halves else { return Applied::Refused };
                let items = self.items.extract_if(.., |token, _| right.owns(*token)).collect();
                self.descriptor = Some(left);
                self.children.push((right, birth.group));
                let child = Self { descriptor: Some(right), items, children: Vec::new() };
                Applied::Forked(Arc::clone(birth), child)
            }
            Command::Put(..) | Command::Split(..) | Command::Snapshot(_) => Applied::Refused,
        }
    }
}
