//! What a server holds of one group: a [`Handle`] for requests, a [`Reader`] for reads that need no request,
//! and a [`Pipe`] for many writes at once.

mod handle;
mod pipe;
mod reader;

pub use handle::Handle;
pub(crate) use handle::Route;
pub use pipe::Pipe;
pub use reader::Reader;

use ringleader_replica::ReplicatedState;

/// A group, as a node that was started reaches it.
pub struct Hosted<S: ReplicatedState> {
    /// Asks the local replica, or the leader of its group.
    pub handle: Handle,
    /// Looks at what the local replica holds.
    pub reader: Reader<S>,
}

impl<S: ReplicatedState> Clone for Hosted<S> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone(), reader: self.reader.clone() }
    }
}
