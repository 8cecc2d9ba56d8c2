//! The settings that belong to the cluster, and a node's copy of them in `DATA_DIR/settings.json`.

use super::Config;
use ringleader_protocols::control::Copies;
use ringleader_system::files;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use toml::{Table, Value};

pub const FILE: &str = "settings.json";

/// The key under which the control plane stores the settings.
pub const KEY: &str = "cluster/settings";

pub const GRACE: &str = "kv_tombstone_grace";

/// The only one of the settings in `NAMES` that takes effect without a restart.
const COPIES: &str = "copies";

const NAMES: [&str; 6] = ["admission", COPIES, "index_lag_ms", "kv_abandon_after", GRACE, "region"];

/// The name of the TOML table with the admission settings. All its entries except `node_units` also
/// belong to the cluster.
const ADMISSION: &str = "admission_settings";

/// Settings by name. An entry of a table has a name such as `admission_settings.throttle`.
pub type Values = BTreeMap<String, Value>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Agreed {
    /// A counter that increases with each change. It is 0 until the cluster has recorded its
    /// settings.
    pub generation: u64,
    /// Whether requests must be signed. `None` changes to `Some(true)` once every node has
    /// credentials.
    pub signatures: Option<bool>,
    pub values: Values,
    /// Whether every node must encrypt its files, because a table has asked for that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encryption: bool,
    /// Whether every node must have a master key. `None` changes to `Some(true)` once every node
    /// has one. If an operator sets `false`, that automatic change is suspended until no node has a
    /// key any more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted: Option<bool>,
    /// The id of the cluster's master key. It is recorded as soon as the first node has a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master_key: Option<String>,
    /// Whether groups with more replicas than `copies` are shrunk.
    ///
    /// Earlier releases accepted a lower `copies` without removing any replica. This flag is
    /// therefore set only when `copies` is changed under this release, so that an upgrade alone
    /// never removes a replica.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copies_are_exact: bool,
}

fn admission_entry(name: &str) -> Option<&str> {
    name.strip_prefix(ADMISSION)?.strip_prefix('.').filter(|it| *it != "node_units")
}

impl Agreed {
    /// Reads the copy of the settings in a data directory. If there is none, returns the defaults
    /// with generation 0.
    pub fn read(data_dir: &Path) -> Result<Self, String> {
        let path = data_dir.join(FILE);
        if !files().exists(&path) {
            return Ok(Self::default());
        }
        let read = files().read(&path).and_then(|it| Ok(serde_json::from_slice(&it)?));
        read.map_err(|error: io::Error| {
            format!("{}: {error}; replace it with the same file of another node", path.display())
        })
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("numbers and names are JSON")
    }

    pub fn requires_signatures(&self) -> bool {
        self.signatures == Some(true)
    }

    pub fn requires_key(&self) -> bool {
        self.encryption || self.encrypted == Some(true)
    }

    /// Fails if the cluster requires a master key and this node has no key file.
    pub fn check_encryption(&self, config: &Config) -> Result<(), String> {
        if self.requires_key() && config.encryption_key_file.is_none() {
            return Err(self.lacks_key_file());
        }
        Ok(())
    }

    pub fn lacks_key_file(&self) -> String {
        let way_out = if self.encryption {
            "a table has asked for encryption"
        } else {
            "to allow nodes without a key, first run `ringleader settings --set encryption=false`"
        };
        format!(
            "encryption_key_file: the cluster is encrypted, so this node needs its master key (--encryption-key-file); {way_out}"
        )
    }

    /// Fails if the cluster's master key is not among `ids`, the ids of the keys in this node's key
    /// file.
    pub fn check_master_key(&self, ids: &[String]) -> Result<(), String> {
        match &self.master_key {
            Some(key) if !ids.contains(key) => Err(format!(
                "encryption_key_file: the cluster is encrypted with the master key {key}, and this node's file holds \
                 the wrong key ({}); put the lines of the other nodes' file at its top",
                ids.join(", ")
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the names of the settings in which `own` differs from the cluster's values.
    pub(crate) fn differences(&self, own: &Values) -> Vec<String> {
        let entries = own.keys().map(String::as_str).filter(|it| !NAMES.contains(it));
        let differs = |name: &&str| self.generation > 0 && self.values.get(*name) != own.get(*name);
        NAMES.into_iter().chain(entries).filter(differs).map(str::to_owned).collect()
    }

    /// Returns the names of the changed settings that a process started with `own` can apply only
    /// by restarting.
    pub fn needing_restart(&self, own: &Values) -> Vec<String> {
        self.differences(own).into_iter().filter(|it| it != COPIES).collect()
    }

    /// Returns the number of replicas that the planner should give every group.
    pub fn copies(&self) -> Copies {
        let count = self.values.get(COPIES).and_then(Value::as_integer);
        match count.and_then(|it| u8::try_from(it).ok()) {
            Some(count) if self.copies_are_exact => Copies::Exactly(count),
            Some(count) => Copies::AtLeast(count),
            None => Copies::Unset,
        }
    }

    /// Applies a change of the form `NAME=VALUE`. A string value needs no quotes.
    pub fn set(&mut self, change: &str) -> Result<(), String> {
        let (name, text) =
            change.split_once('=').ok_or_else(|| format!("{change:?} is not NAME=VALUE"))?;
        let (name, text) = (name.trim(), text.trim());
        if name == "signatures" {
            self.signatures = Some(text.parse().map_err(|_| "signatures: expected true or false")?);
        } else if name == "encryption" {
            self.encrypted = Some(text.parse().map_err(|_| "encryption: expected true or false")?);
            if self.encryption && self.encrypted == Some(false) {
                return Err("encryption: a table has asked for it with SSESpecification".to_owned());
            }
        } else if NAMES.contains(&name) || self.values.contains_key(name) {
            let value = serde_json::from_str(text).unwrap_or_else(|_| text.into());
            self.values.insert(name.to_owned(), value);
            self.copies_are_exact |= name == COPIES;
        } else {
            let names = NAMES.join(", ");
            return Err(format!(
                "{name:?} is not a setting of the cluster; those are signatures, encryption, {names} and {ADMISSION}.NAME"
            ));
        }
        Ok(())
    }

    /// Returns `config` with its own values replaced by the cluster's.
    pub fn apply(&self, config: &Config) -> Result<Config, String> {
        let mut all = Table::try_from(config).map_err(|error| error.to_string())?;
        let mut admission = Table::try_from(&config.admission_settings).unwrap_or_default();
        for name in self.differences(&config.agreed_values()) {
            let (table, key) = match admission_entry(&name) {
                Some(entry) => (&mut admission, entry),
                None => (&mut all, name.as_str()),
            };
            table.remove(key);
            table.extend(self.values.get(&name).map(|it| (key.to_owned(), it.clone())));
        }
        all.insert(ADMISSION.to_owned(), admission.into());
        let applied: Config = all
            .try_into()
            .map_err(|error: toml::de::Error| error.to_string().trim().replace('\n', " "))?;
        // `cache` is not serialized, so the round trip through TOML has lost it.
        Ok(Config { cache: config.cache, ..applied })
    }
}

impl Config {
    /// Returns this configuration's values for the settings that belong to the cluster.
    pub fn agreed_values(&self) -> Values {
        let all = Table::try_from(self).unwrap_or_default().into_iter();
        let admission = Table::try_from(&self.admission_settings).unwrap_or_default().into_iter();
        all.chain(admission.map(|(name, value)| (format!("{ADMISSION}.{name}"), value)))
            .filter(|(name, _)| NAMES.contains(&name.as_str()) || admission_entry(name).is_some())
            .collect()
    }

    /// Applies the cluster's settings from the data directory, and warns about each one that
    /// overrides an explicitly given value. Fails if the node lacks a key or credentials that the
    /// cluster requires.
    pub(super) fn in_cluster(self, is_given: impl Fn(&str) -> bool) -> Result<Self, String> {
        let agreed = Agreed::read(&self.data_dir)?;
        agreed.check_encryption(&self)?;
        if agreed.requires_signatures() && self.is_open() {
            return Err("credentials: the cluster requires signed requests, so this node needs the setting; \
                 to open the cluster, first run `ringleader settings --set signatures=false`".to_owned());
        }
        let differences = agreed.differences(&self.agreed_values());
        for name in differences.iter().filter(|it| is_given(it)) {
            let value = agreed.values.get(name).map_or("none".to_owned(), Value::to_string);
            tracing::warn!(
                "{name}: using the cluster's value {value} instead of this node's; `ringleader settings --set` changes it"
            );
        }
        if differences.is_empty() { Ok(self) } else { agreed.apply(&self) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_copies_are_exact_only_if_the_file_says_so() {
        let read = |text| serde_json::from_str::<Agreed>(text).unwrap();
        let mut earlier = read(r#"{"generation":2,"signatures":null,"values":{"copies":1}}"#);
        assert_eq!(earlier.copies(), Copies::AtLeast(1));
        earlier.set("copies=2").unwrap();
        let exact =
            r#"{"generation":2,"signatures":null,"values":{"copies":2},"copies_are_exact":true}"#;
        assert_eq!((earlier.to_json().as_str(), read(exact).copies()), (exact, Copies::Exactly(2)));
    }
}
