//! Storage in a real directory: restarts, locking, file modes and the number of open descriptors.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ringleader_storage::disk::{DirectoryDisk, Disk};
use ringleader_storage::store::{Store, StoreOptions};
use ringleader_storage::wal::{OpenError, Options, Wal};

fn disk(path: &Path) -> Arc<dyn Disk> {
    Arc::new(DirectoryDisk::open(path).unwrap())
}

#[test]
fn records_of_many_groups_and_segments_are_there_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options { owner: 1, segment_length: 64 << 10 };
    let mut expected = Vec::new();
    for start in 0..3_u8 {
        let (mut wal, recovered) = Wal::open_or_create(&disk(directory.path()), options).unwrap();
        assert_eq!(recovered.created, start == 0);
        assert_eq!(recovered.cut, None);
        let found: Vec<_> = recovered.records().map(Result::unwrap).collect();
        assert_eq!(recovered.count, found.len() as u64);
        let found: Vec<_> =
            found.into_iter().map(|record| (record.lsn, record.stream, record.payload)).collect();
        assert_eq!(found, expected);
        if start > 0 {
            wal.prepare_ahead();
        }
        for group in 0..40_u8 {
            for record in 0..group % 5 {
                let payload = vec![start ^ group ^ record; usize::from(group) * 97];
                let lsn = wal.append(u64::from(record), &payload);
                expected.push((lsn, u64::from(record), payload));
            }
            assert!(wal.commit().unwrap() >= wal.reader().end());
        }
        let reader = wal.reader();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for (lsn, stream, payload) in &expected {
                    let record = reader.read(*lsn).unwrap();
                    assert_eq!((record.stream, &record.payload), (*stream, payload));
                }
            });
        });
    }
    assert!(disk(directory.path()).list().unwrap().len() > 5, "several segments");
}

#[test]
fn nothing_is_acknowledged_that_a_restart_would_not_find() {
    fn copy(from: &Path, to: &Path) {
        std::fs::create_dir_all(to).unwrap();
        for file in files_in(from) {
            std::fs::copy(&file, to.join(file.file_name().unwrap())).unwrap();
        }
    }
    let mishaps: [fn(&Path, &Path); 5] = [
        |log, _| std::fs::remove_dir_all(log).unwrap(),
        |log, _| std::fs::remove_file(log.join("000000000000.wal")).unwrap(),
        |log, _| std::fs::rename(log, log.with_extension("moved")).unwrap(),
        |log, old| {
            std::fs::rename(log, log.with_extension("moved")).unwrap();
            std::fs::rename(old, log).unwrap();
        },
        |log, old| copy(old, log),
    ];
    for mishap in mishaps {
        let directory = tempfile::tempdir().unwrap();
        let [log, old] = ["log", "old"].map(|it| directory.path().join(it));
        let options = Options { owner: 1, segment_length: 64 << 10 };
        let mut wal = Wal::create(&disk(&log), options).unwrap();
        copy(&log, &old);
        wal.append(0, b"before");
        wal.commit().unwrap();
        mishap(&log, &old);
        wal.append(0, b"after");
        let error = wal.commit().unwrap_err().to_string();
        assert!(error.ends_with(" in use"), "{error}");
    }
}

#[test]
fn a_deleted_store_takes_no_flush() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open_on(&disk(directory.path()), StoreOptions::new(1 << 20, 1)).unwrap();
    std::fs::remove_file(directory.path().join("store.btree")).unwrap();
    store.set_record(b"name", Some(b"value"));
    let error = store.flush().unwrap_err().to_string();
    assert!(error.contains("was deleted, moved or replaced"), "{error}");
}

#[test]
fn a_directory_serves_one_process_at_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let first = disk(directory.path());
    let error = DirectoryDisk::open(directory.path()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ResourceBusy);
    drop(first);
    disk(directory.path());
}

#[test]
fn opening_nothing_and_creating_twice_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options::new(1);
    let nothing = Wal::open(&disk(directory.path()), options).unwrap_err();
    assert!(matches!(nothing, OpenError::NotFound), "{nothing}");
    drop(Wal::create(&disk(directory.path()), options).unwrap());
    let twice = Wal::create(&disk(directory.path()), options).unwrap_err();
    assert!(matches!(twice, OpenError::Exists), "{twice}");
    let other = Wal::open(&disk(directory.path()), Options::new(2)).unwrap_err();
    assert_eq!(other.to_string(), "the log belongs to owner 1, not to 2");
}

#[test]
fn durable_writes_read_back_whether_or_not_they_can_be_direct() {
    let directory = tempfile::tempdir().unwrap();
    let disk = disk(directory.path());
    let file = disk.create("file").unwrap();
    let mut expected = vec![0; 64 << 10];
    file.write_at(0, &expected).unwrap();
    let storage: Vec<u8> = (0..40_000).map(|at| (at % 251).try_into().unwrap()).collect();
    let aligned = storage.as_ptr().align_offset(4096);
    // Each case is (offset in memory, length, offset in the file). The first is a direct write, and
    // each of the others misaligns one of the three.
    for (from, length, at) in [
        (aligned, 8192, 4096),
        (aligned + 1, 8192, 12288),
        (aligned, 100, 0),
        (aligned, 4096, 30_000),
    ] {
        let bytes = &storage[from..from + length];
        file.write_durable(at as u64, bytes).unwrap();
        expected[at..at + length].copy_from_slice(bytes);
        let mut found = vec![0; expected.len()];
        disk.open("file").unwrap().read_at(0, &mut found).unwrap();
        assert!(found == expected, "{length} bytes at {at}");
    }
    assert!(disk.create("file").is_err(), "the name is taken");
}

#[test]
fn a_reader_follows_a_log_that_is_being_written() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options { owner: 1, segment_length: 64 << 10 };
    let mut wal = Wal::create(&disk(directory.path()), options).unwrap();
    wal.prepare_ahead();
    let reader = wal.reader();
    let (sender, committed) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            for (lsn, payload) in committed {
                assert_eq!(reader.read(lsn).unwrap().payload, payload);
            }
        });
        for record in 0..200_u8 {
            let payload = vec![record; 2000];
            let lsn = wal.append(0, &payload);
            assert!(wal.reader().read(lsn).is_err(), "not before it is durable");
            assert!(wal.commit().unwrap() > lsn);
            sender.send((lsn, payload)).unwrap();
        }
        drop(sender);
    });
}

fn mode(path: impl AsRef<Path>) -> u32 {
    std::fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

fn set_mode(path: impl AsRef<Path>, mode: u32) {
    std::fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn files_in(path: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(path).unwrap().map(|it| it.unwrap().path())
}

#[test]
fn a_new_store_is_private_and_an_existing_one_becomes_so() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node/log");
    let options = Options { owner: 1, segment_length: 8 << 10 };
    let open = || {
        let disk = disk(&path);
        let (mut wal, _) = Wal::open_or_create(&disk, options).unwrap();
        wal.append(0, b"private");
        wal.commit().unwrap();
        Store::open_on(&disk, StoreOptions::new(1 << 20, 1)).unwrap();
        assert_eq!(mode(&path), 0o700);
        files_in(&path).for_each(|file| assert_eq!(mode(&file), 0o600, "{}", file.display()));
    };
    open();
    assert_eq!(mode(directory.path().join("node")), 0o700);
    set_mode(&path, 0o755);
    files_in(&path).for_each(|file| set_mode(file, 0o664));
    open();
}

/// A data directory may be shared, like `/tmp`, or may hold files that do not belong to the store.
#[test]
fn a_shared_directory_and_other_files_keep_their_modes() {
    let directory = tempfile::tempdir().unwrap();
    let script = directory.path().join("start.sh");
    std::fs::write(&script, "").unwrap();
    set_mode(&script, 0o755);
    set_mode(directory.path(), 0o1777);
    disk(directory.path()).create("file").unwrap();
    let modes = [mode(directory.path()), mode(script), mode(directory.path().join("file"))];
    assert_eq!(modes, [0o1777, 0o755, 0o600]);
}

/// Returns how many descriptors of this process refer to the directory or to a file in it.
fn descriptors_in(path: &Path) -> usize {
    let path = path.canonicalize().unwrap();
    let targets = files_in(Path::new("/proc/self/fd")).filter_map(|it| it.read_link().ok());
    targets.filter(|target| target.starts_with(&path)).count()
}

#[test]
fn a_long_log_holds_few_descriptors() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options { owner: 1, segment_length: 8 << 10 };
    let mut wal = Wal::create(&disk(directory.path()), options).unwrap();
    wal.prepare_ahead();
    let assert_few = || {
        let count = descriptors_in(directory.path());
        assert!((3..=16).contains(&count), "{count} descriptors");
    };
    // Each commit fills a segment.
    let mut positions = Vec::new();
    for record in 0..30 {
        positions.push(wal.append(0, &[record]));
        wal.commit().unwrap();
        assert_few();
    }
    for (record, position) in (0..).zip(positions) {
        assert_eq!(wal.reader().read(position).unwrap().payload, [record]);
        assert_few();
    }
}
