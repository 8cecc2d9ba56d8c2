//! The peer secret, and the additional secrets that a node accepts while it is being rotated.

use super::Config;
use ringleader_node::Cluster;
use ringleader_system::exit::Failure;
use ringleader_system::files;
use ringleader_system::limits::PEER_SECRET_LENGTH_MIN;
use ringleader_wire::cluster::Identity;
use std::io;
use std::path::PathBuf;

/// Removes what an editor puts around a secret. A secret may be any bytes, so it is not decoded as text.
fn trimmed(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes).trim_ascii()
}

impl Config {
    /// Reads the secret that the nodes share.
    pub(crate) fn peer_secret(&self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(path) = &self.peer_secret_file else { return Ok(None) };
        let unusable = |error: String| {
            Failure::Configuration(format!("peer_secret_file {}: {error}", path.display()))
        };
        let bytes = files().read(path).map_err(|error| unusable(error.to_string()))?;
        let secret = trimmed(&bytes);
        if secret.len() < PEER_SECRET_LENGTH_MIN {
            return Err(unusable(format!("a secret has at least {PEER_SECRET_LENGTH_MIN} bytes")));
        }
        Ok(Some(secret.to_vec()))
    }

    /// Returns the path of the file with the additional secrets. The path is derived from
    /// `peer_secret_file`, so that a rotation needs no change of settings.
    pub fn accepted_secrets_file(&self) -> Option<PathBuf> {
        let mut name = self.peer_secret_file.clone()?.into_os_string();
        name.push(".accepted");
        Some(name.into())
    }

    /// Reads the additional secrets, one from each line. The file's whole text is accepted as well,
    /// because a secret may span several lines.
    pub(crate) fn accepted_secrets(&self) -> Result<Vec<Vec<u8>>, Failure> {
        let Some(path) = self.accepted_secrets_file() else { return Ok(Vec::new()) };
        let unusable = |why: String| Failure::Configuration(format!("{}: {why}", path.display()));
        let bytes = match files().read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(|error| unusable(error.to_string()))?,
        };
        let text = trimmed(&bytes);
        if (1..PEER_SECRET_LENGTH_MIN).contains(&text.len()) {
            return Err(unusable(format!("a secret has at least {PEER_SECRET_LENGTH_MIN} bytes")));
        }
        let secrets = text.split(|it| *it == b'\n').map(<[u8]>::trim_ascii).chain([text]);
        Ok(secrets.filter(|it| it.len() >= PEER_SECRET_LENGTH_MIN).map(Vec::from).collect())
    }

    /// Creates a `Cluster` with this identity and the secrets that the files currently hold.
    pub fn cluster(&self, identity: Identity) -> Result<Cluster, Failure> {
        let cluster = Cluster::new(identity, None);
        self.load_secrets(&cluster).map(|()| cluster)
    }

    pub fn load_secrets(&self, cluster: &Cluster) -> Result<(), Failure> {
        if let Some(secret) = self.peer_secret()? {
            cluster.set_secrets(&secret, &self.accepted_secrets()?);
        }
        Ok(())
    }
}
