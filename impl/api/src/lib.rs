//! The `DynamoDB` API as pure translation: bytes of a request in, a typed [`Call`] out; a typed
//! [`Answer`] or [`ApiError`] in, bytes out. No I/O, no table, no clock.
//!
//! The order of checks is the API's: the JSON, the operation's name, the JSON's types
//! (`SerializationException`), enumerations and ranges (`N validation errors detected: ..`), rules
//! between parameters, expressions. What needs a table (its existence, its key, the condition) is
//! the table's business and comes back as a [`ringleader_item::Refusal`].
//!
//! Modules in reading order:
//!
//! | module | holds |
//! |---|---|
//! | `output` | JSON as it is written: texts, lists, objects and items |
//! | `place` | the region and the account in resource names |
//! | [`error`] | every error answer, with type, status and text |
//! | `leniency` | where `DynamoDB` Local answers otherwise than the service |
//! | `json` | the JSON tree of a request, borrowed from its bytes |
//! | `fields` | typed access to a request's members |
//! | `shape` | the constraints of every operation's input, as data |
//! | `constraint` | the violations of a request, collected into one answer |
//! | `rules` | what items, values and paths must be like, in both protocols |
//! | `value` | attribute values from JSON |
//! | `expression` | conditions, key conditions, projections, updates: words, placeholders, parsers |
//! | `expansion` | the bound on what placeholders expand to |
//! | [`request`] | one file per operation |
//! | `call` | which operation is read how; every supported request as one type |
//! | `wording` | the texts that AWS has changed since May 2026 |
//! | [`partiql`] | statements, compiled to the operations above |
//! | [`streams`] | the operations of `DynamoDB` Streams |
//! | `features` | true answers about features that a server may lack |
//! | `replicas` | the replicas of global tables |
//! | `security` | resource policies and `SSESpecification` |
//! | `lines` | items in the files of exports and imports |
//! | [`insights`], [`throttling`] | the requests and errors of admission control |
//! | [`answer`] | what is said in return |
//! | [`header`] | request id and checksum of an answer |
//! | `session` | the text of session tokens |
//! | [`native`] | the same without JSON, for the native protocol |

#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod access;
pub mod answer;
mod call;
mod constraint;
pub mod error;
mod expansion;
mod expression;
mod features;
mod fields;
pub mod header;
pub mod insights;
mod json;
#[doc(hidden)]
pub mod leniency;
#[doc(hidden)]
pub mod lines;
pub mod native;
mod output;
pub mod partiql;
mod place;
#[doc(hidden)]
pub mod regions;
#[doc(hidden)]
pub mod replicas;
pub mod request;
mod rules;
#[doc(hidden)]
pub mod security;
#[doc(hidden)]
pub mod session;
mod shape;
pub mod streams;
pub mod throttling;
mod value;
mod wording;

pub use answer::{Answer, Place, Written};
pub use call::{Call, Wording, parse_call};
pub use error::{ApiError, ErrorKind};
pub use features::FeatureRequest;
pub use request::{Request, parse};
