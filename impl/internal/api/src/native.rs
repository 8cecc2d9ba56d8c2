//! The same operations without JSON, for clients that speak the native protocol: their messages carry
//! these values as `ringleader_wire` encodes them.
//!
//! Frequent operations have their own binary form, with items in their stored form. All other
//! operations are carried as JSON inside a native message, and are parsed by the same rules as over
//! HTTP.

use crate::expression::predicate::check_condition;
use crate::{ApiError, Call, Wording, rules};
use ring::hmac;
use ringleader_item::limits::STRUCTURE_SIZE_MAX;
use ringleader_item::{Delete, Get, PackedItem, Projection, Put, allowance};
use serde::{Deserialize, Serialize};

/// The name of this protocol in the TLS handshake (ALPN, RFC 7301).
pub const TLS_PROTOCOL: &[u8] = b"ringleader/1";

/// Random bytes that a node generates for one connection.
pub type Challenge = [u8; 32];

/// Computes the proof that a client has a secret key. The proof reveals nothing about the key, and
/// is useless on any other connection.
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

/// Returns whether the name of an operation shows that it only reads.
#[must_use]
pub fn is_read(operation: &str) -> bool {
    const READS: [&str; 7] =
        ["Get", "Query", "Scan", "BatchGet", "TransactGet", "Describe", "List"];
    READS.iter().any(|read| operation.starts_with(read))
}

/// The memory budget for maps, lists and sets, per byte of the request. A frame may allocate 16
/// bytes for each of its own, and the rest of those is for copies of strings.
const STRUCTURE_PER_BYTE: usize = 8;

/// Parses the content of a [`NativeRequest::Json`], using at most 1 MiB of memory plus 16 times its
/// length.
///
/// # Errors
/// As for [`crate::parse_call`], and when a request has so many small parts that it exceeds the
/// memory limit.
pub fn parse_json_call(operation: &str, body: &[u8], wording: Wording) -> Result<Call, ApiError> {
    let target = crate::header::target(operation);
    let limit = STRUCTURE_SIZE_MAX + STRUCTURE_PER_BYTE * body.len();
    within(limit, || crate::call::translate(&target, body, wording))?
}

/// Runs `decode`, which deserializes a [`NativeRequest`], within the memory budget for native
/// requests.
///
/// # Errors
/// When the request has so many small parts that it exceeds the budget.
pub fn decoding<T>(decode: impl FnOnce() -> T) -> Result<T, ApiError> {
    within(STRUCTURE_SIZE_MAX, decode)
}

fn within<T>(limit: usize, read: impl FnOnce() -> T) -> Result<T, ApiError> {
    allowance::within(limit, read).map_err(|exceeded| {
        ApiError::validation(format!("The request is too large: {exceeded}; HTTP allows more"))
    })
}

/// A client's request. Add new variants at the end, because their order is part of the wire format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NativeRequest {
    /// Read an item.
    Get(Get),
    /// Store an item.
    Put(Put),
    /// Remove an item.
    Delete(Delete),
    /// Any operation of the API, as JSON.
    Json {
        /// The operation's name.
        operation: String,
        /// The operation's parameters, as JSON.
        body: Vec<u8>,
    },
    /// Ask whether the node leads its group, because the leader answers fastest.
    Leads,
    /// Ask for a challenge from which to compute a [`proof`].
    Challenge,
    /// Sign in, so that later requests on this connection use this key.
    SignIn {
        /// The access key id.
        access_key: String,
        /// The session token, if the key is a temporary one.
        session_token: Option<String>,
        /// The proof, computed from the latest challenge.
        proof: [u8; 32],
    },
    /// Allow the node to send long answers on this connection in [parts](NativeAnswer::Part).
    AcceptParts,
}

/// A node's answer to a native request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NativeAnswer<Stored = PackedItem> {
    /// For a read, the requested parts of the item, if it exists. For a write, the values that it
    /// was asked to return.
    Item(Option<Stored>),
    /// The operation's response, as JSON.
    Json(Vec<u8>),
    /// The request failed. The HTTP status shows whether it may have had an effect.
    Failed {
        /// The HTTP status. With 400 to 499 or 503, the request had no effect.
        status: u16,
        /// The error as JSON, with type and message.
        body: Vec<u8>,
    },
    /// Whether the node leads its group.
    Leads(bool),
    /// A challenge, which is valid for one attempt to sign in.
    Challenge(Challenge),
    /// The sign-in succeeded. Later requests are treated as coming from the key's owner.
    SignedIn,
    /// The next piece of the JSON of a long answer. The answer itself, a `Json` or a `Failed` with
    /// the same request id, follows with the last piece.
    Part(Vec<u8>),
}

/// The variant index that marks a [`NativeRequest`] or a [`NativeAnswer`] as wrapped with a session
/// token.
pub const IN_SESSION: u32 = 256;

/// A request or an answer with a session token.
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
        let error = error.clone().for_client();
        Self::Failed { status: error.status(), body: error.encode() }
    }
}

/// An item's bytes as stored in the tree, not yet decoded.
#[derive(Clone, Copy, Debug)]
pub struct StoredItem<'a>(pub &'a [u8]);

/// Serializes exactly like a [`PackedItem`].
impl Serialize for StoredItem<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl NativeRequest {
    /// The variant indexes of [`Self::Challenge`] and [`Self::SignIn`]. A node decodes only these
    /// variants from a client that has not signed in yet.
    pub const SIGN_IN_VARIANTS: [u32; 2] = [5, 6];

    /// The variant index of [`Self::AcceptParts`].
    pub const ACCEPT_PARTS_VARIANT: u32 = 7;

    /// Returns the operation's name, if the request is one with its own binary form.
    #[must_use]
    pub fn operation(&self) -> Option<&'static str> {
        match self {
            Self::Get(_) => Some("GetItem"),
            Self::Put(_) => Some("PutItem"),
            Self::Delete(_) => Some("DeleteItem"),
            Self::Json { .. }
            | Self::Leads
            | Self::Challenge
            | Self::SignIn { .. }
            | Self::AcceptParts => None,
        }
    }

    /// Runs the checks that need no table and that the types do not already enforce. The rules are
    /// the same as over HTTP.
    ///
    /// # Errors
    /// When the request is invalid. The error is the response to send.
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
            Self::Json { .. }
            | Self::Leads
            | Self::Challenge
            | Self::SignIn { .. }
            | Self::AcceptParts => Ok(()),
        }
    }
}
