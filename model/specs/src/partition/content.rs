//! The replicated state of a partition, reduced to one value per token.
//!
//! It calls the core's rules where `ringleader-table` does: ownership at apply and at each read, and the
//! descriptor's split and the membership fence when a split is applied.

use ringleader_core::group::Membership;
use ringleader_core::host::{Birth, GroupId};
use ringleader_core::keyspace::range::Token;
use ringleader_core::keyspace::{Descriptor, Epoch};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) type Value = u8;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Command {
    Put(Token, Value),
    Split(Epoch, Token, Arc<Birth>),
    /// The only part of a snapshot.
    Snapshot(Arc<Content>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Content {
    /// `None` in a replica that was created empty.
    pub(super) descriptor: Option<Descriptor>,
    pub(super) items: BTreeMap<Token, Value>,
    /// The right halves that it has given away, oldest first.
    pub(super) children: Vec<(Descriptor, GroupId)>,
}

pub(super) enum Applied {
    Written(Token, Value),
    Forked(Arc<Birth>, Content),
    Refused,
}

impl Content {
    pub(super) fn owns(&self, token: Token) -> bool {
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
