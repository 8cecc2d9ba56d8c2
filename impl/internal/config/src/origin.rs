//! Determines how a node entered its cluster, which decides where the settings `id`, `members` and
//! `replicas` come from.
//!
//! | The data directory holds | The node is | These settings come from |
//! |---|---|---|
//! | `joined.toml` | a joined node | placeholders, because the cluster assigns the real values |
//! | `founded.txt` | node 0 of a cluster that `init` has founded | the same placeholders, which are correct for this node |
//! | another store | a listed member of a cluster that an earlier release founded | the configuration, or `node.toml` if it has `join` and no `replicas` |
//! | no store | a new node if `join` is set, else a listed member that needs a repair | placeholders for a new node, else the configuration |

use super::address::Address;
use super::placement::{JOINED, has_joined};
use super::toml_format::Toml;
use super::{Config, Flags, Replica};
use figment::Figment;
use figment::providers::Format;
use ringleader_system::files;
use std::path::{Path, PathBuf};

/// The file that marks the store of the node that `ringleader init` chose as the founder. It
/// gives the number of [`founders`], and its presence never causes a store to be created.
pub const FOUNDED: &str = "founded.txt";

const MARKER: &str = "node.toml";

type Extracted = Result<Config, figment::Error>;

impl Config {
    /// Builds the configuration from `settings`, according to the node's origin.
    pub(super) fn extract(settings: Figment) -> Extracted {
        let data_dir = settings.extract_inner::<PathBuf>("data_dir").unwrap_or_default();
        let has = |name| files().exists(&data_dir.join(name));
        let has_seeds = has_seeds(&settings);
        if has_joined(&data_dir) {
            return unlisted(settings, &inherited(&data_dir).unwrap_or_default());
        }
        if has(FOUNDED) && (has_seeds || has(MARKER)) {
            return unlisted(settings, "copies = 3");
        }
        if has_seeds {
            return if has(MARKER) {
                configured(settings, &data_dir)
            } else {
                unlisted(settings, "")
            };
        }
        // Report a malformed file first, because it seems to contain no setting at all.
        settings.extract::<Flags>()?;
        if !settings.contains("id") && !settings.contains("replicas") {
            return Err("join: name the peer addresses of the cluster's nodes".into());
        }
        settings.extract()
    }

    /// Returns the current address of a node that may have moved. Its entry in `replicas` is used
    /// only if the node listens on all interfaces and advertises no address.
    fn own_address(&self) -> String {
        match &self.advertise_address {
            Some(address) => address.to_string(),
            None if self.peer_address.is_wildcard() => self.advertised(),
            None => self.peer_address.to_string(),
        }
    }

    fn at_own_address(mut self) -> Self {
        let own = Replica { id: self.id, address: self.own_address() };
        match self.replicas.iter_mut().find(|it| it.id == own.id) {
            Some(listed) => *listed = own,
            None => self.replicas.push(own),
        }
        self
    }
}

/// Returns how many nodes `init` found when it made this directory's node the founder of a cluster.
/// Returns 1 for any other directory, and for a founder of an earlier release.
pub fn founders(data_dir: &Path) -> u8 {
    let mark = read_table(&data_dir.join(FOUNDED));
    mark.and_then(|it| it.get("nodes")?.as_integer()?.try_into().ok()).unwrap_or(1)
}

/// Returns whether a directory holds the store of a listed member.
pub fn is_listed(data_dir: &Path) -> bool {
    let has = |name| files().exists(&data_dir.join(name));
    has(MARKER) && !has(FOUNDED) && !has(JOINED)
}

/// Builds the configuration of a node that is not listed in any `replicas`. `defaults` is TOML for
/// settings that were not given.
fn unlisted(settings: Figment, defaults: &str) -> Extracted {
    let neutral = Toml::string("id = 0\nreplicas = []\nmembers = [0]\nlog_replicas = []");
    let settings = of_former_founder(settings.join(Toml::string(defaults)));
    Ok(settings.merge(neutral).extract::<Config>()?.at_own_address())
}

/// Carries over the settings of a founder that has rejoined as a new node. The node keeps the
/// address and the replica kind that its file gives to its old id.
fn of_former_founder(mut settings: Figment) -> Figment {
    let Ok(id) = settings.extract_inner::<u8>("id") else { return settings };
    let replicas: Vec<Replica> = settings.extract_inner("replicas").unwrap_or_default();
    let is_wildcard =
        settings.extract_inner("peer_address").is_ok_and(|it: Address| it.is_wildcard());
    if let Some(own) = replicas.into_iter().find(|it| it.id == id)
        && (is_wildcard || !has_seeds(&settings))
    {
        settings = settings.join(("advertise_address", own.address));
    }
    let logs: Vec<u8> = settings.extract_inner("log_replicas").unwrap_or_default();
    if logs.contains(&id) { settings.join(("weight", 0)) } else { settings }
}

fn has_seeds(settings: &Figment) -> bool {
    settings.find_value("join").is_ok_and(|it| it.as_array().is_none_or(|it| !it.is_empty()))
}

/// Builds the configuration of a configured node that has both a store and seeds.
fn configured(settings: Figment, data_dir: &Path) -> Extracted {
    if settings.contains("replicas") {
        return Ok(settings.extract::<Config>()?.at_own_address());
    }
    let mut stored = read_table(&data_dir.join(MARKER)).unwrap_or_default();
    // If the file is damaged, opening the store will report that.
    let Some(members) = stored.remove("group") else { return unlisted(settings, "") };
    // The store of a joined node has these values too. Starting such a store as node 0 would create
    // a second cluster.
    if members == vec![0].into() && stored.get("id") == Some(&0.into()) {
        return Err(figment::Error::from(format!(
            "join: {} holds the store of a single founder, which needs `id` and `replicas`, or of a node \
             that has lost {JOINED}; a new node needs an empty data_dir",
            data_dir.display()
        )));
    }
    stored.retain(|name, _| ["id", "groups", "log_replicas"].contains(&name));
    let defaults = format!("members = {members}\nreplicas = []\n{stored}");
    Ok(settings.join(Toml::string(&defaults)).extract::<Config>()?.at_own_address())
}

/// Returns, as TOML, the settings that a node inherited from its cluster when it joined.
///
/// A stored `lease` is left out. It may be the former default, which nobody chose, and whether a
/// lease is safe depends on this node's machine.
fn inherited(data_dir: &Path) -> Option<String> {
    let mut settings = read_table(&data_dir.join(JOINED))?.get("settings")?.as_table()?.clone();
    settings.remove("lease");
    toml::to_string(&settings).ok()
}

fn read_table(path: &Path) -> Option<toml::Table> {
    files().read_text(path).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_inherits_the_settings_that_version_1_has_stored_except_the_lease() {
        let directory = tempfile::tempdir().unwrap();
        let stored = include_str!("joined-v1.toml").replace("heal_after = 300", "heal_after = 301");
        std::fs::write(directory.path().join("joined.toml"), stored).unwrap();
        let addresses = "api_address = '127.0.0.1:27412'\npeer_address = '127.0.0.1:27413'";
        let settings = Figment::from(Toml::string(addresses)).merge(("data_dir", directory.path()));
        let config = Config::extract(settings.clone()).unwrap();
        assert_eq!((config.heal_after, config.lease), (301, false));
        assert!(Config::extract(settings.merge(("lease", true))).unwrap().lease);
    }
}
