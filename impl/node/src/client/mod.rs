//! A server's access to one group: a [`Handle`] to send requests, a [`Reader`] to read the local
//! replica directly, and a [`Pipe`] to send many writes at once.

mod handle;
mod pipe;
mod reader;

pub use handle::Handle;
pub(crate) use handle::Route;
pub use pipe::Pipe;
pub use reader::Reader;

use ringleader_replica::ReplicatedState;

/// The handle and the reader for one group on a running node.
pub struct Hosted<S: ReplicatedState> {
    /// Sends requests to the local replica or to the group's leader.
    pub handle: Handle,
    /// Reads the local replica's state directly.
    pub reader: Reader<S>,
}

impl<S: ReplicatedState> Clone for Hosted<S> {
    fn clone(&self) -> Self {
        Self { handle: self.handle.clone(), reader: self.reader.clone() }
    }
}
