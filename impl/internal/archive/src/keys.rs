//! The data keys of an archive. Each file `keys/DATA-MASTER` holds one data key, wrapped by one
//! master key.
//!
//! The content of such a file is determined by its name, and no file depends on a list of keys.
//! Nodes can therefore create and rewrap keys without coordination, and a delayed write does no
//! harm.

#[cfg(test)]
mod tests;

use super::bucket::{ENCRYPTED, REREAD_DELAY};
use super::{Archive, Error};
use ringleader_config::archive::Location;
use ringleader_storage::encryption::{Key, KeyId};
use ringleader_system::{MasterKeys, data_key, files, new_secret};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use tokio::sync::OnceCell;
use tokio::time::sleep;

/// The master key that `ringleader dev` generates, in its directory.
pub const DEV_KEY_FILE: &str = "encryption.key";

const FOLDER: &str = "keys/";
const CACHED_MAX: usize = 1024;

/// A faulty store can cut a listing short, so a key counts as absent only if this many listings
/// lack it.
const LISTINGS_MAX: u32 = 8;

/// For each data key, the master keys that wrap it.
type Wrappings = BTreeMap<String, BTreeSet<String>>;

/// Returns the file of the generated master key, if `archive` is the archive of a `dev` cluster.
pub fn dev_key_file(archive: &Location) -> Option<PathBuf> {
    let Location::Folder(folder) = archive else { return None };
    let file = folder.with_file_name(DEV_KEY_FILE);
    (folder.ends_with("archive") && files().exists(&file)).then_some(file)
}

/// A data key, and the master key under which it was created.
#[derive(Clone)]
pub(super) struct DataKey {
    secret: [u8; 32],
    origin: [u8; 8],
}

impl DataKey {
    pub(super) fn key(&self) -> Key {
        data_key(&self.secret)
    }
}

/// One process's master keys, and its cache of an archive's data keys.
#[derive(Default)]
pub(super) struct Keys {
    master: Option<MasterKeys>,
    for_writing: OnceCell<DataKey>,
    for_reading: RefCell<BTreeMap<KeyId, Key>>,
}

impl Keys {
    pub(super) fn new(master: Option<MasterKeys>) -> Self {
        Self { master, ..Self::default() }
    }

    fn masters(&self) -> &[Key] {
        self.master.as_ref().map_or(&[], MasterKeys::all)
    }
}

fn name(data: &str, master: &Key) -> String {
    format!("{FOLDER}{data}-{}", master.id())
}

impl Archive {
    /// Lists the keys once.
    async fn wrappings(&self) -> Result<Wrappings, Error> {
        let mut all = Wrappings::new();
        for (name, _) in self.objects.list(FOLDER).await? {
            if let Some((data, master)) = name[FOLDER.len()..].split_once('-')
                && [data, master].iter().all(|it| it.len() == 16)
            {
                all.entry(data.to_owned()).or_default().insert(master.to_owned());
            }
        }
        Ok(all)
    }

    /// Merges several listings of the keys. It stops early once it has found the `wanted` data key.
    async fn all_wrappings(&self, wanted: Option<&str>) -> Result<Wrappings, Error> {
        let mut all = self.wrappings().await?;
        for attempt in 1..LISTINGS_MAX {
            if wanted.is_some_and(|it| all.contains_key(it)) {
                break;
            }
            sleep(REREAD_DELAY * attempt).await;
            for (id, wrappers) in self.wrappings().await? {
                all.entry(id).or_default().extend(wrappers);
            }
        }
        Ok(all)
    }

    /// Unwraps a data key. Returns `None` if none of this process's master keys wraps it.
    async fn unwrap_key(&self, id: &str) -> Result<Option<DataKey>, Error> {
        let mut result = Ok(None);
        for master in self.keys.masters() {
            let name = name(id, master);
            let content = match self.fetch(&name).await {
                Err(Error::Missing(_)) => continue,
                envelope => master.open(&name, &envelope?).unwrap_or_default(),
            };
            if let Some((&secret, &origin)) = content.first_chunk().zip(content.last_chunk()) {
                return Ok(Some(DataKey { secret, origin }));
            }
            result = Err(self.damaged(&name, "it fails authentication"));
        }
        result
    }

    /// Stores a data key wrapped by the current master key, unless an intact copy is already
    /// stored.
    pub(super) async fn keep_key(&self, key: &DataKey) -> Result<(), Error> {
        let master = self.keys.masters().first().expect("a data key comes from a master key");
        let name = name(&key.key().id().to_string(), master);
        let envelope = master.seal(&name, &[&key.secret[..], &key.origin].concat());
        match self.fetch(&name).await {
            Ok(found) if found == envelope => Ok(()),
            Ok(_) | Err(Error::Missing(_)) => self.put(&name, envelope.into()).await,
            Err(error) => Err(error),
        }
    }

    /// Returns the data key for new files, or `None` if there is no master key. The data key is one
    /// that no earlier master key has ever wrapped.
    pub(super) async fn key_for_writing(&self) -> Result<Option<&DataKey>, Error> {
        let Some(master) = self.keys.masters().first() else { return Ok(None) };
        let choose = || async {
            let origin = master.id().bytes();
            for (id, wrappers) in self.wrappings().await? {
                match self.unwrap_key(&id).await {
                    Ok(Some(key)) if key.origin == origin => return Ok(key),
                    Ok(Some(_)) => {}
                    Ok(None) => tracing::warn!("{}", self.lacks_key(&wrappers)),
                    Err(Error::Unreadable(damage)) => tracing::warn!("{damage}"),
                    Err(error) => return Err(error),
                }
            }
            let secret = new_secret().map_err(|it| Error::Unavailable(it.to_string()))?;
            Ok(DataKey { secret, origin })
        };
        self.keys.for_writing.get_or_try_init(choose).await.map(Some)
    }

    /// Returns the data key with the given id. The inner error names the master key that this
    /// process would need but lacks.
    pub(super) async fn key_for_reading(&self, id: KeyId) -> Result<Result<Key, Error>, Error> {
        if let Some(key) = self.keys.for_reading.borrow().get(&id) {
            return Ok(Ok(key.clone()));
        }
        let Some(key) = self.unwrap_key(&id.to_string()).await? else {
            let wrappers = self.all_wrappings(Some(&id.to_string())).await?.remove(&id.to_string());
            self.check().await?;
            let lost = || self.damaged("keys", &format!("the data key {id} is missing"));
            return Ok(Err(self.lacks_key(&wrappers.ok_or_else(lost)?)));
        };
        let mut cached = self.keys.for_reading.borrow_mut();
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        Ok(Ok(cached.entry(id).or_insert(key.key()).clone()))
    }

    /// Returns the error for a missing master key. This error does not count as damage, so no data
    /// is given up because of it.
    fn lacks_key(&self, wrappers: &BTreeSet<String>) -> Error {
        let own = self.keys.master.as_ref().map(MasterKeys::mismatch);
        Error::Misconfigured(format!(
            "{} has files that are {ENCRYPTED} {}, and --encryption-key-file {}",
            self.location,
            wrappers.iter().map(String::as_str).collect::<Vec<_>>().join(" or "),
            own.as_deref().unwrap_or("is not set"),
        ))
    }

    /// Returns whether the key file also lists earlier master keys.
    pub fn is_rotating(&self) -> bool {
        self.keys.masters().len() > 1
    }

    /// Wraps the data keys with the current master key. It lists the keys only once, so a later
    /// call may find keys that this one missed.
    pub async fn rewrap(&self) -> Result<(), Error> {
        self.check().await?;
        self.rewrap_keys(self.wrappings().await?).await.map(drop)
    }

    /// Wraps data keys with the current master key, and returns their ids. Writes nothing unless
    /// all of the keys can be unwrapped.
    async fn rewrap_keys(&self, all: Wrappings) -> Result<Vec<String>, Error> {
        let mut keys = Vec::new();
        for (id, wrappers) in &all {
            keys.push(self.unwrap_key(id).await?.ok_or_else(|| self.lacks_key(wrappers))?);
        }
        for key in &keys {
            self.keep_key(key).await?;
        }
        Ok(all.into_keys().collect())
    }

    /// Rewraps the data keys with the current master key, and deletes the copies that earlier
    /// master keys wrap. Returns the number of data keys.
    pub async fn rotate(&self) -> Result<usize, Error> {
        self.check().await?;
        let ids = self.rewrap_keys(self.all_wrappings(None).await?).await?;
        let masters = self.keys.masters();
        for earlier in masters.iter().filter(|it| it.id() != masters[0].id()) {
            for id in &ids {
                self.objects.delete(&name(id, earlier)).await?;
            }
        }
        Ok(ids.len())
    }
}
