//! The name or IP address of a node, with its port.

use std::net::SocketAddr;
use std::{fmt, io};

use tokio::net::lookup_host;
use tokio_rustls::rustls::pki_types::ServerName;

/// Where a node is reached. A name is resolved anew for each connection, because nodes move.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    /// The text `HOST:PORT`.
    text: String,
    /// The host alone, for which the node's certificate must be valid.
    pub(crate) name: ServerName<'static>,
}

impl Host {
    pub(crate) fn parse(text: &str) -> io::Result<Self> {
        if let Ok(address) = text.parse::<SocketAddr>() {
            return Ok(address.into());
        }
        let host = text.rsplit_once(':').filter(|it| it.1.parse::<u16>().is_ok());
        let name = host.and_then(|it| ServerName::try_from(it.0.to_owned()).ok());
        let name = name.filter(|it| matches!(it, ServerName::DnsName(_))).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("{text:?} is not HOST:PORT"))
        })?;
        Ok(Self { text: text.to_owned(), name })
    }

    pub(crate) async fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let found = lookup_host(self.text.as_str()).await;
        found.map(Vec::from_iter).map_err(|it| io::Error::new(it.kind(), format!("{self}: {it}")))
    }
}

impl From<SocketAddr> for Host {
    fn from(address: SocketAddr) -> Self {
        Self { text: address.to_string(), name: address.ip().into() }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
