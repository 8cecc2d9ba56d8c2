//! The same operations without JSON, for clients that speak the native protocol: their messages carry
//! these values as `ringleader_wire` encodes them.
//!
//! The operations that are asked often have a form of their own, with items as they are stored; all
//! others travel as JSON inside it, and so are read by the same rules as over HTTP.

use crate::expression::predicate::check_condition;
use crate::header::TARGET_PREFIX;
use crate::{ApiError, Call, Request, Wording, rules};
use ring::hmac;
use ringleader_item::limits::STRUCTURE_SIZE_MAX;
use ringleader_item::{Delete, Get, PackedItem, Projection, Put, allowance};
use serde::{Deserialize, Serialize};

/// What this protocol is called where a TLS connection begins (ALPN, RFC 7301).
pub const TLS_PROTOCOL: &[u8] = b"ringleader/1";

/// Random bytes of a node, for one connection.
pub type Challenge = [u8; 32];

/// What shows that a client has a secret key. It tells nothing about the key, and is of no use on another
/// connection.
#[must_use]
pub fn proof(secret_key: &str, challenge: &Challenge) -> [u8; 32] {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret_key.as_bytes());
    let mut context = hmac::Context::with_key(&key);
    context.update(TLS_PROTOCOL);
    context.update(b" signs in with ");
    context.update(challenge);
    let mut proof = [0; 32];
    proof.copy_from_slice(context.sign().as_ref());
    proof
}

/// Of the 16 bytes that a frame may allocate for each of its own, structure has so many; the rest is
/// for copies of texts.
const STRUCTURE_PER_BYTE: usize = 8;

/// Translates what a [`NativeRequest::Json`] carries, within 1 MiB and 16 times its length.
///
/// # Errors
/// Those of [`crate::parse`], and one for a request of too many small parts.
pub fn parse_json(operation: &str, body: &[u8]) -> Result<Request, ApiError> {
    parse_json_call(operation, body, Wording::May2026).and_then(Call::into_request)
}

/// [`parse_json`] for every supported request.
///
/// # Errors
/// Those of [`crate::parse_call`], and one for a request of too many small parts.
pub fn parse_json_call(operation: &str, body: &[u8], wording: Wording) -> Result<Call, ApiError> {
    let target = format!("{TARGET_PREFIX}{operation}");
    let limit = STRUCTURE_SIZE_MAX + STRUCTURE_PER_BYTE * body.len();
    within(limit, || crate::call::translate(&target, body, wording))?
}

/// Runs `decode`, which deserializes a [`NativeRequest`], within the same bound.
///
/// # Errors
/// For a request of too many small parts.
pub fn decoding<T>(decode: impl FnOnce() -> T) -> Result<T, ApiError> {
    within(STRUCTURE_SIZE_MAX, decode)
}

fn within<T>(limit: usize, read: impl FnOnce() -> T) -> Result<T, ApiError> {
    allowance::within(limit, read).map_err(|exceeded| {
        ApiError::validation(format!("The request is too large: {exceeded}; HTTP allows more"))
    })
}

/// What a client asks. New ones are added at the end: the order is the wire form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NativeRequest {
    /// Read an item.
    Get(Get),
    /// Store an item.
    Put(Put),
    /// Remove an item.
    Delete(Delete),
    /// Anything that the API knows.
    Json {
        /// The operation's name.
        operation: String,
        /// Its parameters.
        body: Vec<u8>,
    },
    /// Whether the node leads its group: it answers soonest.
    Leads,
    /// What to make a [`proof`] with.
    Challenge,
    /// The requests on this connection use this key.
    SignIn {
        /// Its public part.
        access_key: String,
        /// What belongs to it, if the key is a temporary one.
        session_token: Option<String>,
        /// By the last challenge.
        proof: [u8; 32],
    },
}

/// What it is answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NativeAnswer<Stored = PackedItem> {
    /// The wanted parts of an item, if there is one; of a write, what it was asked to return.
    Item(Option<Stored>),
    /// What the operation answers.
    Json(Vec<u8>),
    /// It failed; the status of HTTP says whether it can have had an effect.
    Failed {
        /// 400 to 499, and 503: none.
        status: u16,
        /// The error as JSON, with type and message.
        body: Vec<u8>,
    },
    /// Whether the node leads its group.
    Leads(bool),
    /// For one attempt to sign in.
    Challenge(Challenge),
    /// From now on requests are taken for those of the key's owner.
    SignedIn,
}

/// What stands in place of the variant of a [`NativeRequest`] or a [`NativeAnswer`] that has a session token.
#[doc(hidden)]
pub const IN_SESSION: u32 = 256;

/// A request or an answer with a session token.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InSession<T> {
    variant: u32,
    /// As in [`crate::session::HEADER`].
    pub token: String,
    /// The request or the answer.
    pub content: T,
}

impl<T> InSession<T> {
    /// The content with this token.
    pub fn new(token: String, content: T) -> Self {
        Self { variant: IN_SESSION, token, content }
    }
}

impl From<&ApiError> for NativeAnswer {
    fn from(error: &ApiError) -> Self {
        Self::Failed { status: error.status(), body: error.encode() }
    }
}

/// An item as the tree holds it, not yet decoded.
#[derive(Clone, Copy, Debug)]
pub struct StoredItem<'a>(pub &'a [u8]);

/// As a [`PackedItem`].
impl Serialize for StoredItem<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl NativeRequest {
    /// The places of [`Self::Challenge`] and [`Self::SignIn`] among the variants: all that a node
    /// decodes for a client that has yet to sign in.
    pub const SIGN_IN_VARIANTS: [u32; 2] = [5, 6];

    /// The operation's name, if it has a form of its own.
    #[must_use]
    pub fn operation(&self) -> Option<&'static str> {
        match self {
            Self::Get(_) => Some("GetItem"),
            Self::Put(_) => Some("PutItem"),
            Self::Delete(_) => Some("DeleteItem"),
            Self::Json { .. } | Self::Leads | Self::Challenge | Self::SignIn { .. } => None,
        }
    }

    /// What can be refused without looking at a table, beyond what the types rule out. The rules are those of HTTP.
    ///
    /// # Errors
    /// The answer to give.
    pub fn check(&self) -> Result<(), ApiError> {
        match self {
            Self::Put(put) => {
                rules::check_item(&put.item)?;
                put.condition.iter().try_for_each(check_condition)
            }
            Self::Delete(delete) => delete.condition.iter().try_for_each(check_condition),
            Self::Get(get) => match get.projection.as_ref().map(Projection::paths) {
                Some([]) => Err(ApiError::validation(
                    "Invalid ProjectionExpression: The expression can not be empty;",
                )),
                paths => paths.unwrap_or_default().iter().try_for_each(rules::check_path),
            },
            Self::Json { .. } | Self::Leads | Self::Challenge | Self::SignIn { .. } => Ok(()),
        }
    }
}
