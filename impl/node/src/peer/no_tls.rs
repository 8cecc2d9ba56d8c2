//! Replaces the module `tls` in a build without the Cargo feature `tls`.

use crate::system::Stream;
use std::future::Pending;
use std::io;

/// TLS between nodes. This type is uninhabited, because this build lacks the feature `tls`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum PeerTls {}

impl PeerTls {
    pub(super) fn connect(&self, _: String, _: Stream) -> Pending<io::Result<Stream>> {
        match *self {}
    }

    pub(super) fn accept(&self, _: Stream) -> Pending<io::Result<Stream>> {
        match *self {}
    }
}
