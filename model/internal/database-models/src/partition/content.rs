//! The replicated state of a partition, reduced to one value per token.
//!
//! This module calls the core's rules at the same points as `ringleader-table`. It checks ownership
//! when it applies a write and on each read. When it applies a split, it splits the descriptor and
//! checks the membership fence.

use ringleader_core::group::Membership;
use ringleader_protocols::host::{GroupId, InitialConfig};
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::keyspace::{Descriptor, Epoch};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::Arc;

/// The value of an item. No two writes of a run have the same one.
pub type Value = u8;

/// A command in a partition's log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Command {
    /// Writes an item.
    Put(Token, Value),
    /// Splits the partition after a token, provided that the partition is still in this epoch.
    Split(Epoch, Token, Arc<InitialConfig>),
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
    /// The range and epoch of the partition. `None` in a replica that was created empty.
    pub descriptor: Option<Descriptor>,
    /// The replica's items.
    pub items: BTreeMap<Token, Value>,
    /// The right halves that the partition has split off, oldest first.
    pub(super) children: Vec<(Descriptor, GroupId)>,
}

/// The effect of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Applied {
    /// The entry wrote an item.
    Written(Token, Value),
    /// The entry split the partition. The fields are the new child's initial configuration and
    /// content.
    Forked(Arc<InitialConfig>, Content),
    /// The entry had no effect.
    Refused,
}

impl Content {
    /// Returns whether the replica serves the item at this token.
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
            Command::Split(epoch, last, initial_config)
                if initial_config.is_allowed_under(members) =>
            {
                let halves = self.descriptor.map(|descriptor| descriptor.split(*epoch, *last));
                let Some(Ok((left, right))) = halves else { return Applied::Refused };
                let items = self.items.extract_if(.., |token, _| right.owns(*token)).collect();
                self.descriptor = Some(left);
                self.children.push((right, initial_config.group));
                let child = Self { descriptor: Some(right), items, children: Vec::new() };
                Applied::Forked(Arc::clone(initial_config), child)
            }
            Command::Put(..) | Command::Split(..) | Command::Snapshot(_) => Applied::Refused,
        }
    }
}
