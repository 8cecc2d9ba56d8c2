//! Authentication of clients: the credentials file, and the signatures made with its keys.

#![forbid(unsafe_code)]
#![allow(
    missing_docs,
    clippy::missing_errors_doc,
    clippy::missing_panics_doc,
    clippy::must_use_candidate,
    clippy::return_self_not_must_use,
    rustdoc::private_intra_doc_links,
    reason = "only the other crates of the server call this crate"
)]

mod authorization;
pub mod credentials;
pub mod expiry;
pub mod issuer;
pub mod password;
pub mod signature;
