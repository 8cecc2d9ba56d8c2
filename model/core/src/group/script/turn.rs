//! The record of a replica's steps, which a driver hands to a checker that follows the replicas
//! step by step.

use crate::group::{Durable, Group, Message};
use crate::ids::{ReplicaId, Tick};
use crate::machine::{Effect, Input};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// One event at one replica, together with its immediate consequences at that replica.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Turn<C: Clone + Debug + Eq + Ord + Hash> {
    /// The event that started the turn.
    pub cause: Cause<C>,
    /// The replica's state after the event.
    pub replica: Group<C>,
    /// The reading of the replica's clock.
    pub now: Tick,
    /// The effects that the replica emitted.
    pub effects: Vec<Effect<Group<C>>>,
    /// The messages that were handed to the network, with their receivers.
    pub sent: Vec<(ReplicaId, Message<C>)>,
}

/// The event that starts a [`Turn`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Cause<C: Clone + Debug + Eq + Ord + Hash> {
    /// The replica starts from this disk, for the first time or after a crash.
    Start(Durable<C>),
    /// This number of the replica's pending writes become durable.
    Sync(usize),
    /// The replica receives any other input.
    Input(Input<Group<C>>),
    /// The replica's clock advances.
    Time,
}

impl<C: Clone + Debug + Eq + Ord + Hash> Turn<C> {
    /// A turn without effects and messages.
    #[must_use]
    pub fn new(cause: Cause<C>, replica: &Group<C>, now: Tick) -> Self {
        Self { cause, replica: replica.clone(), now, effects: Vec::new(), sent: Vec::new() }
    }
}
