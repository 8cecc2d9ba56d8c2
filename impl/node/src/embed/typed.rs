//! A member whose commands, answers and queries are Rust types.
//!
//! Values are encoded with serde as `MessagePack`, with the names of fields and variants. So a later release can add a
//! variant, or a field with `#[serde(default)]`, and still read the commands and snapshots of this one.
//! `examples/counter.rs` is a whole program.

use super::{BoxError, Config, Error, Pending};
pub use ringleader_replica::embed::typed::{
    Batch, DiskStateMachine, Encoded, StateMachine, decode, encode,
};
use ringleader_replica::embed::typed::{decode_output, encode_checked};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

/// A running member with a state machine of type `M`. It dereferences to the [untyped member](super::Member), which has the
/// calls for reports, membership, backups and stopping, and whose documentation says more about each call here.
pub struct Member<M, K = InMemory> {
    untyped: super::Member,
    types: PhantomData<fn(M, K)>,
}

/// A running member with a [`DiskStateMachine`] of type `M`.
pub type DiskMember<M> = Member<M, OnDisk>;

/// Marks the member of a [`StateMachine`].
#[derive(Debug)]
#[non_exhaustive]
pub struct InMemory;

/// Marks the member of a [`DiskStateMachine`].
#[derive(Debug)]
#[non_exhaustive]
pub struct OnDisk;

/// The types of a machine `M`, whichever of the two traits it implements.
pub trait Types<M> {
    /// The machine's command.
    type Command: Serialize + DeserializeOwned;
    /// The machine's answer.
    type Answer: DeserializeOwned;
    /// The machine's query.
    type Query: Serialize;
    /// The machine's reply.
    type Reply: DeserializeOwned;

    /// The version that the machine requires for a command.
    fn required_version(command: &Self::Command) -> u64;

    #[doc(hidden)]
    fn encode_query(query: &Self::Query) -> Result<Vec<u8>, BoxError>;
}

impl<M: StateMachine> Types<M> for InMemory {
    type Command = M::Command;
    type Answer = M::Answer;
    type Query = M::Query;
    type Reply = M::Reply;

    fn required_version(command: &M::Command) -> u64 {
        M::required_version(command)
    }

    fn encode_query(query: &M::Query) -> Result<Vec<u8>, BoxError> {
        encode_checked(query)
    }
}

impl<M: DiskStateMachine> Types<M> for OnDisk {
    type Command = M::Command;
    type Answer = M::Answer;
    type Query = M::Query;
    type Reply = M::Reply;

    fn required_version(command: &M::Command) -> u64 {
        M::required_version(command)
    }

    fn encode_query(query: &M::Query) -> Result<Vec<u8>, BoxError> {
        encode_checked(query)
    }
}

impl<M: StateMachine> Member<M> {
    /// Starts a member from its data directory, as [`super::Member::start`] does.
    ///
    /// # Errors
    /// Those of [`super::Member::start`].
    pub fn start(config: Config, machine: M) -> Result<Self, Error> {
        super::Member::start(config, Encoded(machine)).map(Self::of)
    }

    /// Starts a member without blocking, as [`super::Member::start_async`] does.
    pub fn start_async(config: Config, machine: M) -> Pending<Self> {
        let started = super::Member::start_async(config, Encoded(machine));
        Pending::new(async move { started.await.map(Self::of) })
    }
}

impl<M: DiskStateMachine> Member<M, OnDisk> {
    /// Starts a member from its data directory, as [`super::Member::start_on_disk`] does.
    ///
    /// # Errors
    /// Those of [`super::Member::start_on_disk`].
    pub fn start_on_disk(config: Config, machine: M) -> Result<Self, Error> {
        super::Member::start_on_disk(config, Encoded(machine)).map(Self::of)
    }

    /// Starts a member without blocking, as [`super::Member::start_on_disk_async`] does.
    pub fn start_on_disk_async(config: Config, machine: M) -> Pending<Self> {
        let started = super::Member::start_on_disk_async(config, Encoded(machine));
        Pending::new(async move { started.await.map(Self::of) })
    }
}

impl<M, K> Member<M, K> {
    fn of(untyped: super::Member) -> Self {
        Self { untyped, types: PhantomData }
    }

    /// A handle whose calls wait for room: see [`super::Member::waiting`].
    #[must_use]
    pub fn waiting(&self) -> Self {
        Self::of(self.untyped.waiting())
    }
}

impl<M: 'static, K: Types<M> + 'static> Member<M, K> {
    /// Has every member apply a command, and returns its answer once a majority has the command on disk. The commands of one
    /// member are applied at most once, and in the order of their calls.
    pub fn apply(&self, command: &K::Command) -> Pending<K::Answer> {
        // Every member would halt at a command that does not decode.
        let checked = encode_checked(command).and_then(|it| decode::<K::Command>(&it).map(|_| it));
        let call = checked.map(|it| self.untyped.apply_requiring(K::required_version(command), it));
        let call = call.map_err(|it| Error::Refused(format!("cannot encode the command: {it}")));
        Pending::new(async move {
            decode_output(&call?.await?).map_err(|error| {
                tracing::error!(%error, "cannot decode the answer to a command");
                Error::AnswerLost
            })
        })
    }

    /// A linearizable read, which the leader runs.
    pub fn query(&self, query: &K::Query) -> Pending<K::Reply> {
        Self::ask(query, |it| self.untyped.query(it))
    }

    /// A linearizable read that runs on this member's own copy.
    pub fn query_local(&self, query: &K::Query) -> Pending<K::Reply> {
        Self::ask(query, |it| self.untyped.query_local(it))
    }

    /// Reads this member's own copy, which needs no leader and may be arbitrarily old.
    pub fn query_stale(&self, query: &K::Query) -> Pending<K::Reply> {
        Self::ask(query, |it| self.untyped.query_stale(it))
    }

    fn ask(query: &K::Query, call: impl FnOnce(Vec<u8>) -> Pending<Vec<u8>>) -> Pending<K::Reply> {
        let call = K::encode_query(query).map(call);
        let call = call.map_err(|it| Error::Refused(format!("cannot encode the query: {it}")));
        Pending::new(async move {
            decode_output(&call?.await?).map_err(|error| Error::Refused(error.to_string()))
        })
    }

    /// A linearizable read of this member's own copy by a closure, so that nothing is encoded. The closure must not wait for
    /// this member.
    pub fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Pending<T> {
        self.untyped.read(|machine: &Encoded<M>| read(&machine.0))
    }

    /// [`Member::read`] of a copy that may be arbitrarily old. It needs no leader.
    pub fn read_stale<T: Send + 'static>(
        &self,
        read: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Pending<T> {
        self.untyped.read_stale(|machine: &Encoded<M>| read(&machine.0))
    }
}

impl<M, K> Deref for Member<M, K> {
    type Target = super::Member;

    fn deref(&self) -> &super::Member {
        &self.untyped
    }
}

impl<M, K> Clone for Member<M, K> {
    fn clone(&self) -> Self {
        Self::of(self.untyped.clone())
    }
}

impl<M, K> fmt::Debug for Member<M, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.untyped.fmt(f)
    }
}
