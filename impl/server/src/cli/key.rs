//! The access key with which a subcommand authenticates its requests.

use ringleader_auth::credentials::{Credentials, Secret};
use ringleader_auth::password;
use ringleader_frontend::reply::status::StatusDocument;
use ringleader_sigv4::Signer;
use ringleader_system::exit::Failure;
use std::env;
use std::path::PathBuf;

/// The flags that say where to find the access key.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct Key {
    /// Use a key of this credentials file, if the cluster asks for one.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_CREDENTIALS", global = true)]
    pub(super) credentials: Option<PathBuf>,
    /// The profile of the credentials file; by default `default`, or else any.
    #[arg(long, value_name = "NAME", env = "AWS_PROFILE", global = true)]
    profile: Option<String>,
}

impl Key {
    /// Returns a signer if the node's `status` says that it requires signatures. Otherwise no key
    /// is read.
    pub(super) fn signer_for(&self, status: &StatusDocument) -> Result<Option<Signer>, Failure> {
        let node = status.node.as_ref().filter(|it| it.signatures);
        node.map(|it| signer(self, &it.region)).transpose()
    }

    /// Returns the key's id and its monitoring password.
    pub(super) fn monitoring_login(&self) -> Result<(String, String), Failure> {
        let Signer { access_key, secret_key, .. } = signer(self, "")?;
        Ok((access_key, password::for_monitoring(&secret_key)))
    }
}

/// Loads the key to sign with, from the same places as AWS's own tools.
fn signer(key: &Key, region: &str) -> Result<Signer, Failure> {
    let variable = |name| env::var(name).ok().filter(|it| !it.is_empty());
    let region = region.to_owned();
    if let (None, Some(access_key), Some(secret_key)) =
        (&key.credentials, variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"))
    {
        let session_token = variable("AWS_SESSION_TOKEN");
        return Ok(Signer { access_key, secret_key, session_token, region });
    }
    let path = (key.credentials.clone())
        .or_else(|| variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from))
        .unwrap_or_else(|| env::home_dir().unwrap_or_default().join(".aws/credentials"));
    let unusable = |why: String| {
        Failure::Configuration(format!(
            "the nodes take only signed requests: name a key with --credentials FILE ({}: {why})",
            path.display()
        ))
    };
    let text = ringleader_system::read_text(&path).map_err(|error| unusable(error.to_string()))?;
    let credentials = Credentials::parse(&text).map_err(unusable)?;
    let found = match &key.profile {
        Some(profile) => credentials.profile(profile),
        None => credentials.profile("default").or_else(|| credentials.first()),
    };
    let (access_key, secret) = found.ok_or_else(|| unusable("no such profile".to_owned()))?;
    let Secret { secret_key, session_token } = secret.clone();
    Ok(Signer { access_key: access_key.to_owned(), secret_key, session_token, region })
}
