//! The databases of `ringleader local`. Each starts with its first request, and the one that has been idle for longest
//! stops when too many run.

use crate::cli::dev::{Arguments, Cluster, Memory};
use crate::exit::Failure;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use tokio::sync::Mutex;

/// Databases that run at one time, unless more have a request in progress.
const RUNNING_MAX: usize = 16;

/// The same with those that have one.
const BUSY_MAX: usize = 128;

/// Databases that `-inMemory` keeps.
const IN_MEMORY_MAX: usize = 256;

/// What a file system takes for a name, less the ending.
const NAME_BYTES_MAX: usize = 240;

/// `DynamoDB` Local's name for the database of `-sharedDb`.
const SHARED: &str = "shared-local-instance";

/// What a name cannot hold as it is. That includes the `_` between its access key and its region.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

pub(super) struct Databases {
    /// With its lock. `None` keeps the databases in memory.
    directory: Option<(PathBuf, fs::File)>,
    /// The directories of those in memory, which outlast their processes.
    memories: RefCell<BTreeMap<String, Memory>>,
    pub(super) is_shared: bool,
    origins: Vec<String>,
    /// In the order of their last use.
    running: Mutex<Vec<Database>>,
}

struct Database {
    name: String,
    cluster: Cluster,
    lease: Lease,
}

/// The address of a database, which is not stopped while a request holds this.
pub(super) type Lease = Rc<SocketAddr>;

impl Databases {
    pub(super) fn new(
        directory: Option<PathBuf>,
        is_shared: bool,
        origins: Vec<String>,
    ) -> Result<Self, Failure> {
        let directory = directory.map(claim).transpose()?;
        if directory.is_none() {
            Memory::sweep();
        }
        Ok(Self {
            directory,
            memories: RefCell::default(),
            is_shared,
            origins,
            running: Mutex::default(),
        })
    }

    /// Whether a web page with this `Origin` header may use the databases.
    pub(super) fn allows(&self, origin: &str) -> bool {
        crate::config::web::allows_origin(&self.origins, origin)
    }

    /// Returns the database of an access key and a region, and starts it if it does not run.
    pub(super) async fn open(&self, scope: Option<(String, String)>) -> Result<Lease, Failure> {
        let name = name_of(scope.filter(|_| !self.is_shared))?;
        let mut running = self.running.lock().await;
        // One whose node has died starts again.
        running.retain_mut(|it| it.name != name || it.cluster.endpoint().is_some());
        let database = if let Some(at) = running.iter().position(|it| it.name == name) {
            running.remove(at)
        } else {
            make_room(&mut running).await?;
            self.start(name).await?
        };
        let lease = Rc::clone(&database.lease);
        running.push(database);
        Ok(lease)
    }

    fn directory_of(&self, name: &str) -> Result<PathBuf, Failure> {
        if let Some((directory, _)) = &self.directory {
            let (data, foreign) = (
                directory.join(format!("{name}.ringleader")),
                directory.join(format!("{name}.db")),
            );
            if foreign.exists() && !data.exists() {
                tracing::warn!(
                    "{} is a file of DynamoDB Local, and is not read: this database starts empty",
                    foreign.display()
                );
            }
            return Ok(data);
        }
        let mut memories = self.memories.borrow_mut();
        if !memories.contains_key(name) {
            if memories.len() >= IN_MEMORY_MAX {
                let message = format!(
                    "-inMemory keeps at most {IN_MEMORY_MAX} databases; use fewer access keys, or -sharedDb"
                );
                return Err(Failure::Configuration(message));
            }
            memories.insert(name.to_owned(), Memory::new()?);
        }
        Ok(memories[name].path().to_owned())
    }

    async fn start(&self, name: String) -> Result<Database, Failure> {
        let data = self.directory_of(&name)?;
        let mut cluster = Cluster::default();
        cluster.start(&Arguments::of_stand_in(data, self.origins.clone())).await?;
        let ended = || Failure::Storage(format!("the database {name} has ended at its start"));
        let lease = Rc::new(cluster.endpoint().ok_or_else(ended)?);
        Ok(Database { name, cluster, lease })
    }

    pub(super) async fn stop(&self) {
        let mut running = self.running.lock().await;
        futures_util::future::join_all(running.iter_mut().map(|it| it.cluster.stop())).await;
        self.memories.take();
    }
}

/// Creates and locks the directory of the databases. A database may start only much later, when nobody watches.
fn claim(directory: PathBuf) -> Result<(PathBuf, fs::File), Failure> {
    let refused =
        |cause: String| Failure::Configuration(format!("-dbPath {}: {cause}", directory.display()));
    let probe = fs::create_dir_all(&directory).and_then(|()| tempfile::tempfile_in(&directory));
    let lock = probe
        .and_then(|_| fs::File::open(&directory))
        .map_err(|it| refused(format!("cannot write there: {it}")))?;
    if matches!(lock.try_lock(), Err(fs::TryLockError::WouldBlock)) {
        return Err(refused("another `ringleader local` uses it".to_owned()));
    }
    Ok((directory, lock))
}

async fn make_room(running: &mut Vec<Database>) -> Result<(), Failure> {
    while running.len() >= RUNNING_MAX
        && let Some(idle) = running.iter().position(|it| Rc::strong_count(&it.lease) == 1)
    {
        running.remove(idle).cluster.stop().await;
    }
    if running.len() >= BUSY_MAX {
        return Err(Failure::NoAnswer(format!("{BUSY_MAX} other databases are busy")));
    }
    Ok(())
}

/// The name of a database. Requests without a signature use the shared one.
fn name_of(scope: Option<(String, String)>) -> Result<String, Failure> {
    let Some((key, region)) = scope else { return Ok(SHARED.to_owned()) };
    let name =
        format!("{}_{}", utf8_percent_encode(&key, ESCAPED), utf8_percent_encode(&region, ESCAPED));
    if name.len() > NAME_BYTES_MAX {
        return Err(Failure::Configuration(
            "the access key and the region are too long for the name of a database".to_owned(),
        ));
    }
    Ok(name)
}
