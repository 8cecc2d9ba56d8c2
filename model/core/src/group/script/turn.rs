//! What a driver reports to a check that follows its replicas.

use crate::group::{Durable, Group, Message};
use crate::ids::{ReplicaId, Tick};
use crate::machine::{Effect, Input};
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;

/// One event at one replica, and all that follows from it there without delay.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Turn<C: Clone + Debug + Eq + Ord + Hash> {
    /// What has happened.
    pub cause: Cause<C>,
    /// The replica afterwards.
    pub replica: Group<C>,
    /// What its clock shows.
    pub now: Tick,
    /// What it has asked its driver for.
    pub effects: Vec<Effect<Group<C>>>,
    /// The messages that have left, with their receivers.
    pub sent: Vec<(ReplicaId, Message<C>)>,
}

/// What begins a [`Turn`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Cause<C: Clone + Debug + Eq + Ord + Hash> {
    /// The replica starts from this disk, for the first time or after a crash.
    Start(Durable<C>),
    /// So many of its pending writes become durable.
    Sync(usize),
    /// It gets any other input.
    Input(Input<Group<C>>),
    /// Its clock advances.
    Time,
}

impl<C: Clone + Debug + Eq + Ord + Hash> Turn<C> {
    /// A turn without effects and messages.
    #[must_use]
    pub fn new(cause: Cause<C>, replica: &Group<C>, now: Tick) -> Self {
        Self { cause, replica: replica.clone(), now, effects: Vec::new(), sent: Vec::new() }
    }
}
