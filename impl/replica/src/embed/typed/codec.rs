//! Encodes typed values so that they arrive unchanged, or not at all.
//!
//! The writer decodes what it has encoded, and compares [fingerprints](fingerprint). It uses
//! `MessagePack` with names. Some of serde's attributes work only with JSON, so a value that
//! `MessagePack` would change is written as JSON.
//!
//! The fingerprint follows the value. A reader whose decoded value has that fingerprint has
//! understood all of it. Otherwise the reader has other types than the writer, and
//! [looks for anything that it has dropped](find_unread).

use super::fingerprint::fingerprint;
use super::unread::{Tree, find_unread};
use crate::embed::machine::BoxError;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use std::cell::Cell;

/// A byte that begins no `MessagePack` value. It precedes a value in JSON, and the fingerprint.
const MARK: u8 = 0xc1;

/// The nesting limit (exclusive) for commands, queries and answers. A deeper value might overflow
/// the stack of a member's thread.
pub(super) const DEPTH_MAX: usize = 256;

/// The nesting limit (exclusive) for the state. No snapshot is written of a deeper state.
pub(super) const STATE_DEPTH_MAX: usize = 1024;

/// The stack size of the thread that decodes a state. Each nesting level takes a few kilobytes in a
/// debug build. Only the part of the stack that is used occupies memory.
const STATE_STACK_BYTES: usize = 128 << 20;

#[derive(Clone, Copy)]
enum Format {
    MessagePack,
    Json,
}

impl Format {
    fn of(bytes: &[u8]) -> Self {
        if bytes.first() == Some(&MARK) { Self::Json } else { Self::MessagePack }
    }

    fn write(self, value: &impl Serialize) -> Result<Vec<u8>, BoxError> {
        let mut bytes = Vec::with_capacity(64);
        match self {
            Self::MessagePack => rmp_serde::encode::write_named(&mut bytes, value)?,
            Self::Json => {
                bytes.push(MARK);
                serde_json::to_writer(&mut bytes, value)?;
            }
        }
        Ok(bytes)
    }
}

/// Decodes the value at the start of `bytes`, and ignores what follows it.
fn read<T: DeserializeOwned>(bytes: &[u8], levels: usize) -> Result<T, BoxError> {
    if let [MARK, text @ ..] = bytes {
        return Ok(T::deserialize(&mut serde_json::Deserializer::from_slice(text))?);
    }
    let mut decoder = rmp_serde::Deserializer::from_read_ref(bytes);
    decoder.set_max_depth(levels);
    Ok(T::deserialize(&mut decoder)?)
}

fn read_fingerprint<T>(bytes: &[u8], levels: usize) -> Result<u64, BoxError>
where
    T: Serialize + DeserializeOwned,
{
    fingerprint(&read::<T>(bytes, levels)?, levels)
}

/// Encodes a command or a query, and checks that decoding will not change it.
///
/// # Errors
/// When the value's `Serialize` fails, the value is nested too deeply, or it survives a round trip
/// through neither `MessagePack` nor JSON.
pub fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, BoxError> {
    encode_within(value, DEPTH_MAX, |bytes| read_fingerprint::<T>(bytes, DEPTH_MAX))
}

pub(super) fn encode_state<T: Serialize + DeserializeOwned>(
    state: &T,
) -> Result<Vec<u8>, BoxError> {
    encode_within(state, STATE_DEPTH_MAX, |bytes| {
        on_large_stack(|| read_fingerprint::<T>(bytes, STATE_DEPTH_MAX))
    })
}

fn encode_within(
    value: &impl Serialize,
    levels: usize,
    read_back: impl Fn(&[u8]) -> Result<u64, BoxError>,
) -> Result<Vec<u8>, BoxError> {
    let expected = fingerprint(value, levels)?;
    let write = |format: Format| {
        let mut bytes = format.write(value)?;
        let found = read_back(&bytes)
            .map_err(|error| format!("its encoding cannot be decoded again: {error}"))?;
        if found != expected {
            let why = "it would be decoded as another value, as `Some(None)` is, or a variant of an \
                       untagged enum that an earlier variant also fits";
            return Err(BoxError::from(why));
        }
        bytes.push(MARK);
        bytes.extend(expected.to_le_bytes());
        Ok(bytes)
    };
    write(Format::MessagePack).or_else(|first| {
        write(Format::Json).map_err(|second| match (first.to_string(), second.to_string()) {
            (first, second) if first == second => first.into(),
            // Each format may fail at another part, although both parts survive on their own.
            (first, second) => {
                format!("no format keeps all of it; in MessagePack, {first}; in JSON, {second}")
                    .into()
            }
        })
    })
}

/// The inverse of [`encode`].
///
/// # Errors
/// When the bytes hold no value of this type, or hold something that this type would drop, such as
/// a field of a later release.
pub fn decode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, BoxError> {
    decode_within(bytes, DEPTH_MAX)
}

pub(super) fn decode_state<T>(snapshot: &[u8]) -> Result<T, BoxError>
where
    T: Serialize + DeserializeOwned + Send,
{
    // Allow much deeper nesting here, because a stored snapshot may have been written without the
    // limit.
    on_large_stack(|| decode_within(snapshot, 8 * STATE_DEPTH_MAX))
}

fn decode_within<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    levels: usize,
) -> Result<T, BoxError> {
    let value = read::<T>(bytes, levels)?;
    // Earlier releases wrote no fingerprint, and their values are read as those releases read them.
    let Some((body, &[MARK, ref written @ ..])) = bytes.split_last_chunk::<9>() else {
        return Ok(value);
    };
    // A value that cannot be encoded, such as a variant with `skip_serializing`, cannot be checked.
    let Ok(own) = fingerprint(&value, levels) else { return Ok(value) };
    // If `body` is no whole value, the supposed fingerprint is the end of an earlier release's value.
    if own == u64::from_le_bytes(*written) || read::<IgnoredAny>(body, levels).is_err() {
        return Ok(value);
    }
    let format = Format::of(bytes);
    let kept: Tree = read(&format.write(&value)?, levels)?;
    let changes_nothing = |tree: &Tree| {
        let found = format.write(tree).and_then(|it| read_fingerprint::<T>(&it, levels));
        found.is_ok_and(|it| it == own)
    };
    match find_unread(read(body, levels)?, &kept, changes_nothing) {
        Some(unread) => Err(format!("this release would lose {unread}").into()),
        None => Ok(value),
    }
}

/// Decodes a value of a later release, drops what this release does not know, and encodes the rest.
///
/// # Errors
/// When the bytes hold no value of this type.
pub fn restate<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Vec<u8>, BoxError> {
    encode(&read::<T>(bytes, DEPTH_MAX)?)
}

/// Returns whether two encodings hold the same value of this type.
#[must_use]
pub fn are_equal<T: Serialize + DeserializeOwned>(one: &[u8], other: &[u8]) -> bool {
    let of = |bytes| decode::<T>(bytes).and_then(|it| fingerprint(&it, DEPTH_MAX)).ok();
    of(one).is_some_and(|it| Some(it) == of(other))
}

thread_local! {
    static HAS_SMALL_STATES: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, during which this thread decodes states on its own stack. A model check decodes
/// millions of small states, and a thread for each would take most of its time.
pub fn with_small_states<T>(work: impl FnOnce() -> T) -> T {
    let before = HAS_SMALL_STATES.replace(true);
    let result = work();
    HAS_SMALL_STATES.set(before);
    result
}

fn on_large_stack<T: Send>(
    work: impl FnOnce() -> Result<T, BoxError> + Send,
) -> Result<T, BoxError> {
    if HAS_SMALL_STATES.get() {
        return work();
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(STATE_STACK_BYTES);
        let ended = thread.spawn_scoped(scope, work)?.join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
