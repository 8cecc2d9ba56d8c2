//! Tests of the data keys in an archive whose listings are often cut short.

use crate::bucket::{Bucket, Reply};
use crate::{Archive, Objects};
use bytes::Bytes;
use ringleader_config::archive::{Location, S3};
use ringleader_system::MasterKeys;
use std::cell::Cell;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

/// A bucket that returns an empty listing four times out of five.
struct ShortListings {
    inner: Objects,
    listings: Cell<u32>,
}

impl Bucket for ShortListings {
    fn create(&self) -> Reply<()> {
        self.inner.create()
    }

    fn put(&self, name: &str, content: Bytes) -> Reply<()> {
        self.inner.put(name, content)
    }

    fn get(&self, name: &str, range: Option<Range<u64>>) -> Reply<Bytes> {
        self.inner.get(name, range)
    }

    fn list(&self, prefix: &str) -> Reply<Vec<(String, u64)>> {
        self.listings.update(|it| it + 1);
        self.inner.list(if self.listings.get().is_multiple_of(5) { prefix } else { "absent" })
    }

    fn folders(&self, folder: &str) -> Reply<Vec<String>> {
        self.inner.folders(folder)
    }

    fn delete(&self, name: &str) -> Reply<()> {
        self.inner.delete(name)
    }
}

/// Opens the archive with one master key for each digit.
fn open(directory: &Path, digits: &str) -> Archive {
    let (file, location) = (directory.join("key"), Location::Folder(directory.join("archive")));
    let lines = digits.chars().map(|it| it.to_string().repeat(64) + "\n");
    std::fs::write(&file, lines.collect::<String>()).unwrap();
    let mut archive = Archive::open(&location, &S3::default()).unwrap();
    archive.objects = Rc::new(ShortListings { inner: archive.objects, listings: Cell::new(0) });
    archive.with_keys(MasterKeys::read(Some(&file)).unwrap())
}

#[tokio::test]
async fn a_short_listing_neither_looks_like_damage_nor_leaves_a_key_out_of_a_rotation() {
    let directory = tempfile::tempdir().unwrap();
    let with_keys = |digits| open(directory.path(), digits);
    with_keys("1").prepare(None).await.unwrap();
    with_keys("1").write_json("number", &7).await.unwrap();
    let error = with_keys("2").read_json::<u8>("number").await.unwrap_err();
    assert!(error.lacks_key(), "{error}");
    assert_eq!(with_keys("21").rotate().await, Ok(1));
    assert_eq!(with_keys("2").read_json("number").await, Ok(7));

    std::fs::remove_dir_all(directory.path().join("archive/keys")).unwrap();
    assert!(with_keys("2").read_json::<u8>("number").await.unwrap_err().is_damage());
}
