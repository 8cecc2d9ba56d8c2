//! TOML as a source of settings for figment.

use figment::providers::Format;
use serde::de::DeserializeOwned;

/// Parses settings with the workspace's version of `toml`. Figment's own provider would add a second parser to the
/// build.
pub struct Toml;

impl Format for Toml {
    type Error = toml::de::Error;

    const NAME: &'static str = "TOML";

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Self::Error> {
        // Parse as a `Table` first. That rejects integers outside TOML's signed 64-bit range, so
        // the checks of the settings cannot overflow.
        text.parse::<toml::Table>()?;
        toml::from_str(text)
    }
}
