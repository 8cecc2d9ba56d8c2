//! Authentication of clients: the credentials file, and the signatures made with its keys.

mod authorization;
pub(crate) mod credentials;
pub(crate) mod expiry;
pub(crate) mod issuer;
pub(crate) mod signature;
mod time;
