//! Refuses settings with which a stranger could read or change data.

use super::Config;
use super::address::Address;
use ringleader_system::exit::Failure;
use std::net::SocketAddr;

impl Config {
    /// Resolves `api_address`, and fails if it would serve other machines without authentication.
    pub fn api_socket(&self) -> Result<SocketAddr, Failure> {
        self.socket("api_address", &self.api_address, self.is_open().then_some("credentials"))
    }

    /// Resolves `peer_address`, and fails if it would serve other machines without authentication.
    pub fn peer_socket(&self) -> Result<SocketAddr, Failure> {
        let lacking = (!self.guards_peer_port()).then_some("peer_secret_file");
        self.socket("peer_address", &self.peer_address, lacking)
    }

    /// `lacking` is the setting that would guard the port, if the port has no guard.
    fn socket(
        &self,
        setting: &str,
        address: &Address,
        lacking: Option<&str>,
    ) -> Result<SocketAddr, Failure> {
        let socket = address.resolve(setting)?;
        match lacking {
            Some(guard) if !self.insecure && !socket.ip().to_canonical().is_loopback() => {
                Err(Failure::Configuration(format!(
                    "{setting} {address}: whoever reaches it could read and change all data; set \
                     {guard}, or listen on a loopback address, or accept that with insecure = true"
                )))
            }
            Some(_) | None => Ok(socket),
        }
    }

    pub fn guards_peer_port(&self) -> bool {
        self.peer_secret_file.is_some() || self.peer_tls.is_some()
    }

    /// Fails if clients must sign their requests but the peer port accepts any connection. A router
    /// with keys of its own could join through that port, and serve all data.
    pub(super) fn check_peer_port(&self) -> Result<(), String> {
        if self.is_open() || self.guards_peer_port() {
            return Ok(());
        }
        Err(format!(
            "peer_secret_file: whoever reaches {} could read and change all data without credentials; \
             set peer_secret_file or peer_tls on every node and router",
            self.peer_address
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_beyond_loopback_needs_its_guard_or_the_setting_insecure() {
        let at = |host: &str| {
            let [api, peers] = [1, 2].map(|port| format!("{host}:{port}").parse().unwrap());
            Config::new(0, "data".into(), (api, peers), Vec::new())
        };
        let opened = |it: &Config| [it.api_socket().is_ok(), it.peer_socket().is_ok()];
        for host in ["127.0.0.1", "127.0.0.2", "[::1]", "[::ffff:127.0.0.1]", "localhost"] {
            assert_eq!(opened(&at(host)), [true; 2], "{host}");
        }
        for host in ["0.0.0.0", "[::]", "192.0.2.1", "[::ffff:192.0.2.1]"] {
            let file = || Some("file".into());
            assert_eq!(opened(&at(host)), [false; 2], "{host}");
            assert_eq!(opened(&Config { credentials: file(), ..at(host) }), [true, false]);
            assert_eq!(opened(&Config { peer_secret_file: file(), ..at(host) }), [false, true]);
            assert_eq!(opened(&Config { insecure: true, ..at(host) }), [true; 2]);
        }
    }
}
