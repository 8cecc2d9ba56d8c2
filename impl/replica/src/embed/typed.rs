//! State machines whose commands, answers and queries are Rust types.
//!
//! Values are encoded with serde as `MessagePack`, including the names of fields and variants. A
//! later release of the application can therefore add a variant, or a field with
//! `#[serde(default)]`, and still read older commands and snapshots.

use super::machine::{self, BoxError, Halt, Records};
use super::shape::ambiguous_options;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// The application's state, of which every member of a cluster holds a copy. The state lives in
/// memory, and its serde encoding serves as its snapshot.
///
/// `query` runs on a separate thread, and commands wait until it returns. `apply`, `digest` and the
/// encoding of a snapshot run on the thread that also sends heartbeats, so each call must take less
/// than the election timeout.
///
/// A state without `apply` does not compile:
///
/// ```compile_fail,E0046
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Idle;
///
/// impl ringleader_replica::embed::typed::StateMachine for Idle {
///     type Command = ();
///     type Answer = ();
///     type Query = ();
///     type Reply = ();
///     fn query(&self, (): ()) {}
/// }
/// ```
pub trait StateMachine: Serialize + DeserializeOwned + Send + 'static {
    /// A command that changes the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command. Make it a `Result` if a command can be invalid.
    type Answer: Serialize + DeserializeOwned;
    /// A query that reads the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Reply: Serialize + DeserializeOwned;

    /// Changes the state and returns the answer for the caller. The index is the same on every
    /// member and grows with each command, so it can serve as a fencing token.
    ///
    /// Every member applies the same commands in the same order, and applies them again after a
    /// restart. The result must therefore depend only on the state and the arguments: do not use a
    /// clock, random numbers, I/O or the iteration order of a `HashMap`.
    ///
    /// # Errors
    /// [`Halt`] stops this member and no other. A member also halts at a command that it cannot decode.
    fn apply(&mut self, index: u64, command: Self::Command) -> Result<Self::Answer, Halt>;

    /// Answers a query. A panic fails only that query.
    fn query(&self, query: Self::Query) -> Self::Reply;

    /// Returns the application version that a member needs in order to apply this command. The
    /// command is refused until every member has announced that version.
    fn required_version(_command: &Self::Command) -> u64 {
        0
    }

    /// Returns a hash of the state. See [`machine::StateMachine::digest`].
    fn digest(&self) -> Option<u64> {
        None
    }
}

/// A variant of [`machine::DiskStateMachine`] with typed commands and queries. See that trait for
/// what each method must do.
#[expect(clippy::missing_errors_doc, reason = "the untyped trait's documentation covers them")]
pub trait DiskStateMachine: Send + 'static {
    /// A command that changes the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command. Make it a `Result` if a command can be invalid.
    type Answer: Serialize + DeserializeOwned;
    /// A query that reads the state.
    type Query: Serialize + DeserializeOwned;
    /// The result of a query.
    type Reply: Serialize + DeserializeOwned;

    /// Returns the index of the last command that the state holds, or 0 for a new state.
    fn applied(&self) -> Result<u64, BoxError>;

    /// Applies the batch with [`Batch::run`], and stores the index that it returns, all in one transaction.
    fn apply(&mut self, batch: Batch<'_, Self::Command, Self::Answer>) -> Result<(), BoxError>;

    /// Answers a query.
    fn query(&self, query: Self::Query) -> Result<Self::Reply, BoxError>;

    /// Makes the state durable.
    fn sync(&mut self) -> Result<(), BoxError>;

    /// Returns an iterator over a frozen view of the whole state as it is now.
    fn snapshot(&self) -> Result<Records, BoxError>;

    /// Replaces the whole state, and stores `index` as the last applied index.
    fn restore(&mut self, index: u64, records: Records) -> Result<(), BoxError>;

    /// See [`StateMachine::required_version`].
    fn required_version(_command: &Self::Command) -> u64 {
        0
    }

    /// Returns a hash of the state. See [`machine::StateMachine::digest`].
    fn digest(&self) -> Result<Option<u64>, BoxError> {
        Ok(None)
    }
}

/// [`machine::Batch`] with commands of type `C` and answers of type `A`.
#[derive(Debug)]
pub struct Batch<'a, C, A>(machine::Batch<'a>, fn(A) -> Vec<u8>, PhantomData<fn(C)>);

impl<C: DeserializeOwned, A: Serialize> Batch<'_, C, A> {
    /// Calls `apply` with each command and its index, in order, and returns the last index.
    ///
    /// # Errors
    /// The first error of `apply`, or a command that cannot be decoded.
    pub fn run(
        self,
        mut apply: impl FnMut(u64, C) -> Result<A, BoxError>,
    ) -> Result<u64, BoxError> {
        self.0.run(|index, command| Ok(self.1(apply(index, decode_command(command)?)?)))
    }
}

/// Wraps a typed machine as an untyped one, for example for the simulator. Use [`encode`] to
/// produce its commands and queries.
#[derive(Clone, Debug, Default)]
pub struct Encoded<M>(pub M);

/// Encodes a command or a query.
///
/// # Errors
/// When the value's `Serialize` fails.
pub fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, BoxError> {
    let mut bytes = Vec::with_capacity(64);
    rmp_serde::encode::write_named(&mut bytes, value)?;
    Ok(bytes)
}

/// Encodes a value like [`encode`], and checks that decoding will not change it.
///
/// # Errors
/// When the value's `Serialize` fails, the value is nested too deeply, its encoding cannot be
/// decoded, or one of its `Some`s would be decoded as `None`.
pub fn encode_checked<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, BoxError> {
    encode_within(value, DEPTH_MAX, decode)
}

fn encode_within<T: Serialize>(
    value: &T,
    levels: usize,
    decode: fn(&[u8]) -> Result<T, BoxError>,
) -> Result<Vec<u8>, BoxError> {
    let (ambiguous, bytes) = (ambiguous_options(value, levels)?, encode(value)?);
    // Serde's attributes can make a type write what it cannot read. Such a snapshot would replace the
    // log, and such a command would halt every member.
    let decoded =
        decode(&bytes).map_err(|error| format!("its encoding cannot be decoded again: {error}"))?;
    // A `Some` is not always lost: a type may distinguish it from `None` by itself, for example by
    // omitting a field that is `None`.
    if ambiguous > 0 && ambiguous_options(&decoded, levels)? < ambiguous {
        let why = "it holds a value such as `Some(None)` or `Some(())`, which would be decoded as `None`; \
                   use an enum of your own in place of the outer `Option`";
        return Err(why.into());
    }
    Ok(bytes)
}

/// The inverse of [`encode`].
///
/// # Errors
/// When the bytes hold no value of this type.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
    decoder.set_max_depth(DEPTH_MAX);
    Ok(T::deserialize(&mut decoder)?)
}

/// The nesting limit (exclusive) for commands, queries and answers. A deeper value might overflow
/// the stack of a member's thread.
const DEPTH_MAX: usize = 256;

/// The nesting limit (exclusive) for the state. No snapshot is written of a deeper state.
const STATE_DEPTH_MAX: usize = 1024;

/// The stack size of the thread that decodes a state. Each nesting level takes a few kilobytes in a
/// debug build. Only the part of the stack that is used occupies memory.
const STATE_STACK_BYTES: usize = 128 << 20;

fn decode_state<M: StateMachine>(snapshot: &[u8]) -> Result<M, BoxError> {
    let decode = || {
        let mut decoder = rmp_serde::Deserializer::from_read_ref(snapshot);
        // Allow much deeper nesting here, because a stored snapshot may have been written without
        // the limit.
        decoder.set_max_depth(8 * STATE_DEPTH_MAX);
        Ok(M::deserialize(&mut decoder)?)
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STATE_STACK_BYTES);
        let decoded = thread.spawn_scoped(scope, decode)?.join();
        decoded.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// The first byte of an answer or a reply: `VALUE` if an encoded value follows, or `FAILURE` if an
/// error message follows.
const VALUE: u8 = 0;
const FAILURE: u8 = 1;

fn output<T: Serialize + DeserializeOwned>(result: Result<T, BoxError>) -> Vec<u8> {
    match result.and_then(|value| encode_checked(&value)) {
        Ok(mut bytes) => {
            bytes.insert(0, VALUE);
            bytes
        }
        Err(error) => [&[FAILURE], error.to_string().as_bytes()].concat(),
    }
}

/// Decodes the answer of [`Encoded`] to a command or a query.
///
/// # Errors
/// When the machine could not decode the query or encode the value, or the bytes hold no value of this type.
pub fn decode_output<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    match bytes {
        [VALUE, value @ ..] => decode(value),
        [FAILURE, why @ ..] => Err(String::from_utf8_lossy(why).into()),
        _ => Err("it is not the answer of a typed state machine".into()),
    }
}

/// Decodes a command, and halts the member if that fails. Skipping a command that the other members
/// understand would make this member's state diverge permanently.
fn decode_command<C: DeserializeOwned>(command: &[u8]) -> Result<C, Halt> {
    decode(command).map_err(|error| {
        Halt::new(format!("cannot decode a command, perhaps one of a later release: {error}"))
    })
}

fn decode_query<Q: DeserializeOwned>(query: &[u8]) -> Result<Q, BoxError> {
    decode(query).map_err(|error| format!("cannot decode the query: {error}").into())
}

impl<M: StateMachine> machine::StateMachine for Encoded<M> {
    fn try_apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, Halt> {
        Ok(output(Ok(self.0.apply(index, decode_command(command)?)?)))
    }

    fn query(&self, query: &[u8]) -> Vec<u8> {
        output(decode_query(query).map(|query| self.0.query(query)))
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }

    fn snapshot(&self) -> Vec<u8> {
        encode_within(&self.0, STATE_DEPTH_MAX, decode_state)
            .unwrap_or_else(|error| panic!("cannot encode the state: {error}"))
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = decode_state(snapshot)?;
        Ok(())
    }
}

impl<M: DiskStateMachine> machine::DiskStateMachine for Encoded<M> {
    fn applied(&self) -> Result<u64, BoxError> {
        self.0.applied()
    }

    fn apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, BoxError> {
        let mut answer = None;
        self.apply_batch(machine::Batch::new(&mut |apply| {
            answer = Some(apply(index, command)?);
            Ok(index)
        }))?;
        Ok(answer.ok_or("`apply` has not run its batch")?)
    }

    fn apply_batch(&mut self, batch: machine::Batch<'_>) -> Result<(), BoxError> {
        self.0.apply(Batch(batch, |answer| output(Ok(answer)), PhantomData))
    }

    fn query(&self, query: &[u8]) -> Result<Vec<u8>, BoxError> {
        Ok(output(Ok(self.0.query(decode_query(query)?)?)))
    }

    fn digest(&self) -> Result<Option<u64>, BoxError> {
        self.0.digest()
    }

    fn sync(&mut self) -> Result<(), BoxError> {
        self.0.sync()
    }

    fn snapshot(&self) -> Result<Records, BoxError> {
        self.0.snapshot()
    }

    fn restore(&mut self, index: u64, records: Records) -> Result<(), BoxError> {
        self.0.restore(index, records)
    }
}
