//! Stands in for `tls` in a build without the feature of that name.

use crate::system::Stream;
use std::future::Pending;
use std::io;

/// TLS between nodes. It has no value, because this build lacks the feature `tls`.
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
