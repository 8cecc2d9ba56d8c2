//! An address to listen on: an IP address or a host name, and a port.

use ringleader_system::exit::Failure;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::str::FromStr;

/// An address as it was typed. A name is resolved only when the address is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Address {
    Ip(SocketAddr),
    Name(String, u16),
}

impl Address {
    pub(crate) fn port(&self) -> u16 {
        match self {
            Self::Ip(address) => address.port(),
            Self::Name(_, port) => *port,
        }
    }

    /// Returns whether the address stands for all interfaces, as `0.0.0.0` does.
    pub(crate) fn is_wildcard(&self) -> bool {
        matches!(self, Self::Ip(address) if address.ip().is_unspecified())
    }

    /// Returns the host, without the brackets of an IPv6 address.
    pub fn host(&self) -> String {
        match self {
            Self::Ip(address) => address.ip().to_string(),
            Self::Name(host, _) => host.clone(),
        }
    }

    /// Resolves the address. If a name has several addresses, the first IPv4 address is preferred,
    /// so that `localhost` means the same on every machine. `setting` names the setting in an error
    /// message.
    pub fn resolve(&self, setting: &str) -> Result<SocketAddr, Failure> {
        let (host, port) = match self {
            Self::Ip(address) => return Ok(*address),
            Self::Name(host, port) => (host.as_str(), *port),
        };
        let unusable = |why: String| Failure::Configuration(format!("{setting} {self}: {why}"));
        let found = (host, port).to_socket_addrs().map_err(|error| unusable(error.to_string()))?;
        found.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| unusable("no address".to_owned()))
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(address) = text.parse() {
            return Ok(Self::Ip(address));
        }
        let wrong = |why: &str| format!("{text:?} is not HOST:PORT: {why}");
        if text.contains("://") {
            return Err(wrong("leave out the scheme"));
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(|| wrong("the port is missing"))?;
        let port = port.parse().map_err(|_| wrong("the port is no number up to 65535"))?;
        if host.contains(':') {
            return Err(wrong("an IPv6 address stands in brackets, as in [::1]:8000"));
        }
        let is_name = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
        if !host.chars().all(is_name) || host.chars().all(|it| it.is_ascii_digit() || it == '.') {
            return Err(wrong("the host is neither an IP address nor a name"));
        }
        Ok(Self::Name(host.to_owned(), port))
    }
}

impl TryFrom<String> for Address {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self::Ip(address)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::Name(host, port) => write!(f, "{host}:{port}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_may_name_its_host() {
        for text in ["127.0.0.1:80", "[::]:80", "localhost:80", "db-1.example.org:80"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
        let local = "localhost:80".parse::<Address>().unwrap().resolve("api_address").unwrap();
        assert_eq!(local, "127.0.0.1:80".parse().unwrap());
    }

    #[test]
    fn a_wrong_address_gets_its_cause() {
        for (text, cause) in [
            ("localhost", "the port is missing"),
            ("localhost:65536", "the port is no number"),
            ("http://localhost:80", "leave out the scheme"),
            ("::1:80", "stands in brackets"),
            (":80", "neither an IP address nor a name"),
            ("127.0.0.256:80", "neither an IP address nor a name"),
            ("a b:80", "neither an IP address nor a name"),
        ] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
