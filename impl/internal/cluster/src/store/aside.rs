//! Sets stores aside in `DATA_DIR/damaged-N`, and puts one of them back.

use super::encryption;
use super::{
    Directory, ENCRYPTED_FILE, FORGOTTEN, IDENTITY, LOG, conversion, damage, engine, runs,
    tree_name, write_durably,
};
use ringleader_config::Config;
use ringleader_config::origin::FOUNDED;
use ringleader_config::placement::JOINED;
use ringleader_system::exit::Failure;
use ringleader_system::{copy_directory, files};
use std::io;
use std::path::{Path, PathBuf};

/// The marker file that says that an operator has kept an outdated store. It stays until a recovery
/// begins.
pub(crate) const KEPT: &str = "kept.txt";

/// The files besides `node.toml` that say which node a store belongs to.
const ORIGIN: [&str; 2] = [JOINED, FOUNDED];

/// The file that explains a `damaged-N` directory. Its presence also shows that the directory has
/// its copies of [`ORIGIN`], which earlier releases did not make.
const README: &str = "README.txt";

fn places(data_dir: &Path) -> impl Iterator<Item = PathBuf> {
    (1..u32::MAX).map(|number| data_dir.join(format!("damaged-{number}")))
}

/// Returns the names of the `damaged-N` directories that hold a store with tables.
pub(crate) fn list(data_dir: &Path) -> Vec<String> {
    let mut all = files().list(data_dir).unwrap_or_default();
    all.retain(|it| it.starts_with("damaged-") && holds_store(&data_dir.join(it)));
    all.sort_unstable();
    all
}

fn holds_store(path: &Path) -> bool {
    super::exists(path) && Directory(path).has_tables()
}

/// Chooses the directory to which the node's current store will be moved. If there is a store,
/// creates the directory and copies the files of [`ORIGIN`] into it.
pub(super) fn prepare(config: &Config) -> io::Result<PathBuf> {
    let here = &config.data_dir;
    let present: Vec<_> = names(config).filter(|it| files().exists(&here.join(it))).collect();
    // Resume an interrupted move in the same directory, so that the store stays in one piece.
    let has_room = |place: &PathBuf| {
        files().exists(&place.join(README))
            && !present.is_empty()
            && present.iter().all(|it| !files().exists(&place.join(it)))
    };
    let last = places(here).take_while(|it| files().exists(it)).last().filter(has_room);
    let unused = || places(here).find(|it| !files().exists(it));
    let aside = last.or_else(unused).expect("no directory has so many names");
    if !present.is_empty() && !files().exists(&aside.join(README)) {
        files().create_directories(&aside)?;
        copy_origin(here, &aside)?;
        let text = "This store was set aside. `ringleader recover --use-store` puts it back.\n";
        write_durably(&aside, README, text)?;
    }
    Ok(aside)
}

/// Copies the files of [`ORIGIN`] from one directory to another, and removes from the target those
/// that the source lacks.
fn copy_origin(from: &Path, to: &Path) -> io::Result<()> {
    for name in ORIGIN {
        if files().exists(&from.join(name)) {
            write_durably(to, name, &files().read_text(&from.join(name))?)?;
        } else {
            remove(to, name)?;
        }
    }
    Ok(())
}

/// Durably removes a file, if it is there.
pub(crate) fn remove(directory: &Path, name: &str) -> io::Result<()> {
    if !files().exists(&directory.join(name)) {
        return Ok(());
    }
    files().remove_file(&directory.join(name))?;
    files().sync_directory(directory)
}

fn move_away(config: &Config) -> io::Result<Option<PathBuf>> {
    let (here, aside) = (&config.data_dir, prepare(config)?);
    let mut present = names(config).filter(|it| files().exists(&here.join(it)));
    present.try_for_each(|it| rename(&here.join(&it), &aside.join(&it)))?;
    Ok(files().exists(&aside).then_some(aside))
}

/// Moves the store to a `damaged-N` directory. Returns that directory, or `None` if there was
/// nothing to move.
pub fn set_aside(config: &Config) -> Result<Option<PathBuf>, Failure> {
    let directory = Directory(&config.data_dir);
    let _lock = directory.tree_disk(None)?;
    let moved = move_away(config).and_then(|it| remove(directory.0, KEPT).map(|()| it));
    moved.map_err(|it| directory.failed("move the outdated store away:", it))
}

/// Makes the peers accept the node's store even though it has lost data, and makes the node ask for
/// a recovery.
pub fn keep(data_dir: &Path, epoch: u64) -> Result<(), Failure> {
    let failed = |error| Directory(data_dir).failed("keep the store:", error);
    let text = "This node runs with an outdated store. Run `ringleader recover`.\n";
    write_durably(data_dir, KEPT, text).map_err(failed)?;
    runs::renew(data_dir, data_dir, epoch)?;
    remove(data_dir, FORGOTTEN).map_err(failed)
}

/// Returns the directory with this name, if it holds a store that can be put back.
pub fn find(config: &Config, name: &Path) -> Result<PathBuf, Failure> {
    let aside = config.data_dir.join(name.file_name().unwrap_or_default());
    let is_here = name.components().count() == 1 || name.ends_with(&aside) || aside.ends_with(name);
    if is_here && list(&config.data_dir).iter().any(|it| aside.ends_with(it)) {
        return Ok(aside);
    }
    let all = list(&config.data_dir);
    let known = if all.is_empty() { "none".to_owned() } else { all.join(", ") };
    Err(Failure::Configuration(format!(
        "--use-store: {} is no store that was set aside in {}; those are: {known}",
        name.display(),
        config.data_dir.display()
    )))
}

/// Replaces the node's store by a copy of one that was set aside, and returns where the replaced store is now. The
/// original stays, because the node deletes its replicas of the groups that have gone on without it. `node.toml` moves
/// last, so the node cannot start in between.
pub fn put_back(config: &Config, aside: &Path, epoch: u64) -> Result<Option<PathBuf>, Failure> {
    let (here, directory) = (&config.data_dir, Directory(&config.data_dir));
    let failed = |error| directory.failed("put the store back:", error);
    let (_lock, copy) = (directory.tree_disk(None)?, directory.renewal());
    if files().exists(&copy) {
        files().remove_directory(&copy).map_err(failed)?;
    }
    if let Err(error) = copy_directory(aside, &copy) {
        let _ = files().remove_directory(&copy);
        return Err(failed(error));
    }
    let replaced = move_away(config).map_err(failed)?;
    if files().exists(&aside.join(README)) {
        copy_origin(aside, here).map_err(failed)?;
    }
    for name in names(config).rev().filter(|it| files().exists(&copy.join(it))) {
        if name == IDENTITY {
            keep(here, epoch)?;
        }
        rename(&copy.join(&name), &here.join(&name)).map_err(failed)?;
    }
    files().remove_directory(&copy).map_err(failed)?;
    Ok(replaced)
}

/// Returns the names of a store's files, beginning with `node.toml`.
pub(super) fn names(config: &Config) -> impl DoubleEndedIterator<Item = String> + Clone {
    let trees = (0..config.groups).map(tree_name).flat_map(|it| [format!("{it}.staged"), it]);
    let names = [IDENTITY, LOG, runs::FILE, damage::NOTE].into_iter();
    let names = names.chain([ENCRYPTED_FILE, conversion::COPY, encryption::KEY_FILE]);
    names.chain(engine::ALL.map(engine::file_name)).map(str::to_owned).chain(trees)
}

/// Renames a file durably, so that a power failure cannot reorder the moves.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    to.parent().map_or(Ok(()), |it| files().create_directories(it))?;
    files().rename(from, to)?;
    let mut parents = [to, from].into_iter().filter_map(Path::parent);
    parents.try_for_each(|parent| files().sync_directory(parent))
}
