//! Who may use the API: the credentials file, and the signatures made with its keys.

pub(crate) mod credentials;
pub(crate) mod signature;
