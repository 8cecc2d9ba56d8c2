//! TOML as a source of settings for figment.

use figment::providers::Format;
use serde::de::{DeserializeOwned, Error as _};

/// Parses settings with the workspace's version of `toml`. Figment's own provider would add a second parser to the
/// build.
pub struct Toml;

impl Format for Toml {
    type Error = toml::de::Error;

    const NAME: &'static str = "TOML";

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Self::Error> {
        // Parse as a `Table` first. That rejects integers outside TOML's signed 64-bit range, so
        // the checks of the settings cannot overflow.
        let parsed = text.parse::<toml::Table>().and_then(|_| toml::from_str(text));
        // The parser's own message quotes the line, which may hold a secret that was pasted there.
        parsed.map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |it| it.start));
            let line = 1 + before.filter(|&it| it == b'\n').count();
            Self::Error::custom(format!("line {line}: {}", error.message()))
        })
    }
}
