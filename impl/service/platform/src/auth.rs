//! Authentication of clients: the credentials file, and the signatures made with its keys.

mod authorization;
pub mod credentials;
pub(crate) mod expiry;
pub mod issuer;
pub mod signature;
mod time;
