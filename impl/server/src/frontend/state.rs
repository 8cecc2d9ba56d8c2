//! What all client connections of a node share.

use crate::auth::signature::Verifier;
use crate::metrics::Metrics;
use crate::service::Service;
use tokio::sync::Semaphore;

/// The operation of a request that cannot be read.
pub(crate) const NO_OPERATION: &str = "none";

pub(crate) struct Server {
    pub(crate) service: Service,
    /// Without one, everybody may do everything.
    pub(crate) verifier: Option<Verifier>,
    /// Bounds the bytes of request bodies in memory.
    pub(crate) body_units: Semaphore,
    /// Bounds the long requests of the native protocol. Its own: a client that does not finish them must
    /// not keep others from asking over HTTP.
    pub(crate) long_requests: Semaphore,
    pub(crate) metrics: Metrics,
}
