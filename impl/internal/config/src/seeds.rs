//! The setting `join`: one address, a comma-separated string, or a list.

use super::address::Address;
use serde::{Deserialize, Deserializer};

/// The maximum number of seeds. A seed that is a DNS name can stand for several nodes.
const SEEDS_MAX: usize = 128;

/// The maximum length of a seed: the longest DNS name plus a port.
const SEED_LENGTH_MAX: usize = 260;

/// Reads the setting as a list of `HOST:PORT`.
pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected an address or a list of addresses")]
    enum Written {
        One(String),
        List(Vec<String>),
    }
    let text = match Written::deserialize(from)? {
        Written::One(text) => text,
        Written::List(list) if list.is_empty() => return Ok(list),
        Written::List(list) => list.join(","),
    };
    if text.split(',').count() > SEEDS_MAX {
        return Err(serde::de::Error::custom(format!("there are more than {SEEDS_MAX} addresses")));
    }
    text.split(',').map(|it| parse(it.trim()).map_err(serde::de::Error::custom)).collect()
}

/// Does the same as [`deserialize`] for a field that is `None` unless the setting is given.
pub(super) fn deserialize_given<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Vec<String>>, D::Error> {
    deserialize(from).map(Some)
}

fn parse(seed: &str) -> Result<String, String> {
    if seed.starts_with("https://") {
        return Err("for a node with api_tls, name its peer address".to_owned());
    }
    if seed.len() > SEED_LENGTH_MAX {
        return Err(format!("an address is longer than {SEED_LENGTH_MAX} bytes"));
    }
    let bare = seed.strip_prefix("http://").unwrap_or(seed).trim_end_matches('/');
    bare.parse::<Address>().map(String::from)
}
