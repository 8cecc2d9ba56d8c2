//! A client with its own router, whose cache starts stale and learns only from refusals.
//!
//! A write takes effect when a replica first applies it. A history is linearizable if no write takes effect
//! twice, and each read returns a value that its key had at some moment during the read.

use super::content::{Command, Content, Value};
use super::properties::TOKENS;
use ringleader_core::group::Request;
use ringleader_core::ids::RequestId;
use ringleader_protocols::host::GroupId;
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::keyspace::{Descriptor, Epoch, Owners};
use std::collections::BTreeSet;

/// An operation of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    /// Writes the item at a token.
    Put(u128, Value),
    /// Reads the item at a token, with strong consistency.
    Get(u128),
}

impl Operation {
    pub(super) const fn token(self) -> Token {
        let (Self::Put(token, _) | Self::Get(token)) = self;
        Token(token)
    }

    pub(super) const fn request(self) -> Request<Command> {
        match self {
            Self::Put(token, value) => Request::Write(Command::Put(Token(token), value)),
            Self::Get(_) => Request::Read,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Client {
    pub(super) owners: Owners,
    /// The client's remaining operations, starting with the current one.
    pub(super) script: Vec<Operation>,
    /// The number from which the ids of the client's requests are derived.
    pub(super) serial: u64,
    /// The node and group from which the client is awaiting an answer.
    pub(super) waits_for: Option<(u8, GroupId)>,
    /// Whether the client has had a timeout. It then avoids the isolated node, which keeps the
    /// model finite.
    pub(super) has_timed_out: bool,
    /// The values that the key of the current read has had since the read was last sent.
    pub(super) possible: BTreeSet<Option<Value>>,
}

impl Client {
    pub(super) fn new(script: &[Operation], serial: u64, owners: Owners) -> Self {
        let (script, possible) = (script.to_vec(), BTreeSet::new());
        Self { owners, script, serial, waits_for: None, has_timed_out: false, possible }
    }

    /// Returns the id of the client's current request.
    pub(super) fn request_id(&self) -> RequestId {
        RequestId(self.serial + self.script.len() as u64)
    }

    /// Returns the group to which the next request goes, or `None` if the client is waiting or has
    /// finished.
    pub(super) fn target(&self) -> Option<GroupId> {
        let operation = self.script.first().filter(|_| self.waits_for.is_none())?;
        Some(self.owners.at(operation.token()).1)
    }

    pub(super) fn on_written(&mut self, token: Token, value: Value) {
        if self.waits_for.is_some() && self.script.first() == Some(&Operation::Get(token.0)) {
            self.possible.insert(Some(value));
        }
    }

    /// Handles an answer that was served from the state of `group`. Returns whether the answer is
    /// legal: either a linearizable result, or a refusal that redirects the router to another
    /// group.
    pub(super) fn on_answer(
        &mut self,
        group: GroupId,
        content: &Content,
        is_written: bool,
    ) -> bool {
        let operation = self.script[0];
        let is_done = is_written && content.owns(operation.token());
        let is_possible = self.possible.contains(&content.items.get(&operation.token()).copied());
        let own = content.descriptor.map(|descriptor| (descriptor, group));
        let mut news = content.children.iter().copied().chain(own);
        let has_learned = is_done || news.all(|(descriptor, group)| self.learn(descriptor, group));
        self.end_attempt(is_done);
        match operation {
            _ if !is_done => has_learned && self.target() != Some(group),
            Operation::Put(..) => true,
            Operation::Get(_) => is_possible,
        }
    }

    /// Tells the router a group's descriptor. Returns whether each token then has the later of its
    /// two owners, as `MAP-1` and `MAP-2` demand.
    fn learn(&mut self, descriptor: Descriptor, group: GroupId) -> bool {
        let before = TOKENS.map(|it| self.owners.at(Token(it)));
        let is_new = self.owners.learn(descriptor, group);
        let after = TOKENS.map(|it| self.owners.at(Token(it)));
        let is_right = |((token, old), new): ((u128, (Epoch, GroupId)), _)| {
            let is_replaced = descriptor.owns(Token(token)) && old.0 < descriptor.epoch;
            let ranges = self.owners.ranges().filter(|it| it.0.contains(Token(token)));
            let expected = if is_replaced { (descriptor.epoch, group) } else { old };
            new == expected && ranges.map(|it| it.1).eq([expected.1])
        };
        is_new == (before != after) && TOKENS.into_iter().zip(before).zip(after).all(is_right)
    }

    /// Handles an attempt that ended without an answer. A write that may have taken effect is not
    /// retried.
    pub(super) fn on_failure(&mut self, is_unknown: bool) {
        self.end_attempt(is_unknown && matches!(self.script[0], Operation::Put(..)));
    }

    fn end_attempt(&mut self, is_last: bool) {
        self.waits_for = None;
        self.possible.clear();
        self.script.drain(..usize::from(is_last));
    }
}
