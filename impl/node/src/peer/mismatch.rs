//! Names the setting to fix when the two ends of a connection speak different protocols.

use std::io::{Error, ErrorKind};

/// Fails if the bytes that should begin a frame are TLS or HTTP.
pub(super) fn check_protocol(bytes: &[u8]) -> Result<(), Error> {
    let cause = match bytes {
        // The start of a TLS alert or handshake record.
        [0x15 | 0x16, 0x03, ..] => {
            "the other end uses TLS and this one does not: give both the same peer secret and peer_tls, and name a peer address"
        }
        [b'H', b'T', b'T', b'P', ..] => "the other end speaks HTTP: name a peer address",
        _ => return Ok(()),
    };
    Err(Error::new(ErrorKind::InvalidData, cause))
}
