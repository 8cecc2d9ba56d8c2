//! The `DynamoDB` API as a pure translation layer. It turns the bytes of a request into a typed
//! [`Call`], and a typed [`ApiAnswer`] or [`ApiError`] into bytes. It uses no I/O, no table and no
//! clock.
//!
//! Checks run in the same order as in `DynamoDB`: the JSON syntax, the operation's name, the JSON
//! types (`SerializationException`), enumerations and ranges (`N validation errors detected: ..`),
//! rules between parameters, and finally expressions. Checks that need a table, such as its
//! existence, its key and the condition, are left to the table. Their failures come back as a
//! [`ringleader_item::Refusal`].
//!
//! Modules in reading order:
//!
//! | module | holds |
//! |---|---|
//! | `output` | writing JSON: strings, lists, objects and items |
//! | `place` | the region and the account in resource names |
//! | `error` | every error response, with type, status and message |
//! | `leniency` | where `DynamoDB` Local behaves differently from the service |
//! | `json` | the JSON tree of a request, borrowed from its bytes |
//! | `fields` | typed access to a request's members |
//! | `shape` | the constraints of every operation's input, as data |
//! | `constraint` | the violations of a request, collected into one response |
//! | `rules` | the rules for items, values and paths, in both protocols |
//! | `value` | attribute values from JSON |
//! | `expression` | conditions, key conditions, projections, updates: tokens, placeholders, parsers |
//! | `expansion` | the bound on what placeholders expand to |
//! | `request` | one file per operation |
//! | `call` | the parser for each operation, and every supported request as one type |
//! | `wording` | the messages that AWS has changed since May 2026 |
//! | [`partiql`] | statements, compiled to the operations above |
//! | [`streams`] | the operations of `DynamoDB` Streams |
//! | `features` | truthful responses about features that a server may lack |
//! | `replicas` | the replicas of global tables |
//! | `security` | resource policies and `SSESpecification` |
//! | `lines` | items in the files of exports and imports |
//! | [`insights`], [`throttling`] | the requests and errors of admission control |
//! | [`answer`] | the responses to successful requests |
//! | [`header`] | request id and checksum of a response |
//! | `session` | the text of session tokens |
//! | [`native`] | the same validation without JSON, for the native protocol |

#![forbid(unsafe_code)]

pub mod access;
pub mod answer;
mod call;
mod constraint;
mod error;
mod expansion;
mod expression;
mod features;
mod fields;
pub mod header;
pub mod insights;
mod json;
pub mod leniency;
pub mod lines;
pub mod native;
mod output;
pub mod partiql;
mod place;
pub mod regions;
pub mod replicas;
mod request;
mod rules;
pub mod security;
pub mod session;
mod shape;
pub mod streams;
pub mod throttling;
mod value;
mod wording;

pub use answer::{ApiAnswer, Place, Written};
pub use call::{Call, Wording, parse_call};
pub use error::{ApiError, ErrorKind};
pub use features::FeatureRequest;
pub use request::Request;
