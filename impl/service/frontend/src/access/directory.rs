//! The users, their keys and policies, and the tables that are audited.
//!
//! They are JSON in a fixed number of values of the control plane, which bounds them. A name decides its shard, and
//! a change replaces one shard if that has not changed meanwhile.

use super::cached::Cached;
use super::{invalid, unavailable};
use crate::policy::{Owner, Policy};
use ring::digest::{SHA256, digest};
use ringleader_api::ApiError;
use ringleader_cluster::control::{PutError, Registry};
use ringleader_wire::cluster::FeatureLevel;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const SHARDS: usize = 8;

/// The age at which the directory has missed an update. Routers, which ask least often, do so every two seconds.
const STALE_AFTER: Duration = Duration::from_secs(4);

/// Attempts of a change that meets other changes.
const ATTEMPTS_MAX: usize = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Shard {
    pub(super) users: BTreeMap<String, Arc<User>>,
    /// Their texts.
    pub(super) policies: BTreeMap<String, String>,
    /// Names of tables, `kv/NAME`, or `*` for all.
    pub(super) audited: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct User {
    pub(super) name: String,
    /// A later user of the same name has another.
    pub(super) id: String,
    pub(super) tags: BTreeMap<String, String>,
    pub(super) policies: BTreeSet<String>,
    pub(super) keys: BTreeSet<String>,
}

/// All shards at one moment.
#[derive(Default)]
pub(super) struct Snapshot {
    versions: [u64; SHARDS],
    pub(super) all: Shard,
    pub(super) by_key: BTreeMap<String, Arc<User>>,
    /// Each attached policy is parsed at its first use.
    parsed: BTreeMap<String, OnceLock<Policy>>,
}

impl Snapshot {
    /// A snapshot with one user, and the texts of its policies.
    pub(super) fn of_user(user: User, policies: BTreeMap<String, String>) -> Self {
        let parsed = user.policies.iter().map(|it| (it.clone(), OnceLock::new())).collect();
        let all = Shard {
            users: [(user.name.clone(), Arc::new(user))].into(),
            policies,
            ..Shard::default()
        };
        Self { all, parsed, ..Self::default() }
    }

    /// The policies of a user of this snapshot.
    pub(super) fn policies_of<'s>(
        &'s self,
        user: &'s User,
    ) -> impl Iterator<Item = (&'s str, &'s Policy)> {
        user.policies.iter().map(|name| {
            let parse = || {
                let text = self
                    .all
                    .policies
                    .get(name)
                    .ok_or_else(|| "the policy does not exist".to_owned());
                text.and_then(|it| Policy::parse(it, Owner::User))
                    .unwrap_or_else(Policy::denying_all)
            };
            (name.as_str(), self.parsed[name].get_or_init(parse))
        })
    }
}

fn key(shard: usize) -> String {
    format!("access/{shard}")
}

pub(super) struct Directory {
    registry: Registry,
    /// Says when the registry was last known to be up to date.
    pub(super) confirmation: Rc<Cached<()>>,
    /// The revision of the registry that the snapshot was compared with.
    revision: Cell<u64>,
    snapshot: RefCell<Arc<Snapshot>>,
}

impl Directory {
    pub(super) fn new(registry: &Registry, grace: Duration) -> Self {
        let own = registry.clone();
        let confirmation = Cached::new(grace, move || Box::pin(refresh(own.clone())));
        let mut first = Snapshot::default();
        // A router or a new node records everything until it knows which tables are audited.
        if registry.node().is_client() || registry.node().id().configured().is_none() {
            (first.versions, first.all.audited) = ([u64::MAX; SHARDS], ["*".to_owned()].into());
        }
        Self {
            registry: registry.clone(),
            confirmation,
            revision: Cell::new(0),
            snapshot: Arc::new(first).into(),
        }
    }

    fn shard(&self, number: usize) -> Result<(u64, Shard), ApiError> {
        let Some((version, bytes)) = self.registry.value(&key(number)) else {
            return Ok(Default::default());
        };
        let unreadable = |error| {
            unavailable(format!("this release cannot read some users or policies: {error}"))
        };
        Ok((version, serde_json::from_slice(&bytes).map_err(unreadable)?))
    }

    /// Whether this server may have missed a change, because it has just started or is cut off from the control plane.
    pub(super) fn is_stale(&self) -> bool {
        self.registry.updated().is_none_or(|it| it.elapsed() >= STALE_AFTER)
            && self.registry.node().cluster().identity().level >= FeatureLevel::THIRD
    }

    /// What this server knows now.
    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        let revision = self.registry.revision();
        if self.revision.replace(revision) != revision {
            let versions = std::array::from_fn(|it| self.registry.version(&key(it)));
            if versions != self.snapshot.borrow().versions {
                self.snapshot.replace(Arc::new(self.load(versions)));
            }
        }
        Arc::clone(&self.snapshot.borrow())
    }

    fn load(&self, versions: [u64; SHARDS]) -> Snapshot {
        let mut all = Shard::default();
        for (_, shard) in (0..SHARDS)
            .flat_map(|it| self.shard(it).inspect_err(|error| tracing::error!("{error}")))
        {
            all.users.extend(shard.users);
            all.policies.extend(shard.policies);
            all.audited.extend(shard.audited);
        }
        let by_key = all
            .users
            .values()
            .flat_map(|user| user.keys.iter().map(|it| (it.clone(), Arc::clone(user))));
        let parsed = all
            .users
            .values()
            .flat_map(|user| &user.policies)
            .map(|it| (it.clone(), OnceLock::new()));
        Snapshot { versions, by_key: by_key.collect(), parsed: parsed.collect(), all }
    }

    /// A snapshot with every change that was complete when the call began.
    pub(super) async fn latest(&self) -> Result<Arc<Snapshot>, ApiError> {
        refresh(self.registry.clone()).await.map(|()| self.snapshot())
    }

    /// Changes the shard of a name. It follows [`Self::latest`].
    pub(super) async fn update(
        &self,
        name: &str,
        change: &dyn Fn(&mut Shard) -> Result<(), String>,
    ) -> Result<(), ApiError> {
        let number = usize::from(digest(&SHA256, name.as_bytes()).as_ref()[0]) % SHARDS;
        for _ in 0..ATTEMPTS_MAX {
            let (version, mut shard) = self.shard(number)?;
            change(&mut shard).map_err(invalid)?;
            let bytes = serde_json::to_vec(&shard).expect("names and texts are JSON");
            match self.registry.put(&key(number), version, Some(bytes)).await {
                Ok(_) => return Ok(()),
                Err(PutError::Conflict) => {}
                Err(PutError::TooLarge) => {
                    return Err(invalid(
                        "users and policies have reached their size limit; delete some",
                    ));
                }
                Err(error @ PutError::Unavailable) => {
                    return Err(unavailable(format!("{error}; the change may have been made")));
                }
            }
        }
        Err(unavailable("too many other changes are being made; this one was not"))
    }
}

async fn refresh(registry: Registry) -> Result<(), ApiError> {
    let silent = || {
        unavailable(
            "Keys and policies cannot be confirmed, because the control plane does not answer",
        )
    };
    registry.refresh().await.then_some(()).ok_or_else(silent)
}
