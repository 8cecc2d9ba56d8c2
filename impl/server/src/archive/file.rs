//! The files of an archive. Each is `RLBK`, the format's version (4 bytes, little-endian), a SHA-256 checksum, and
//! a zstd frame. The checksum covers the file's name too, so that one file cannot stand in for another.

use super::bucket::{self, Error, Objects};
use crate::config::archive::{Location, S3};
use crate::system::{Limit, limit};
use crate::workers;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use ring::digest::{Context, Digest, SHA256};
use ringleader_wire::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Read;

const MAGIC: &[u8; 4] = b"RLBK";
const VERSION: u32 = 1;

/// The file that shows that a location is an archive, and not the place where one should be mounted.
const MARKER: &str = "ringleader-archive";

/// The content of a file is at most this long, so that the codec can decode it.
const CONTENT_BYTES_MAX: usize = ringleader_wire::limits::ANSWER_LENGTH_MAX;

const DELETIONS_AT_ONCE: usize = 16;

/// The bytes of items after which a data file ends.
pub(crate) fn file_bytes() -> usize {
    limit(Limit::ArchiveFile, 2 << 20)
}

fn checksum(name: &str, frame: &[u8]) -> Digest {
    let mut context = Context::new(&SHA256);
    for part in [name.as_bytes(), &[0], frame] {
        context.update(part);
    }
    context.finish()
}

fn wrap(name: &str, content: &[u8]) -> Result<Bytes, String> {
    let frame = zstd::bulk::compress(content, 1).map_err(|it| it.to_string())?;
    Ok([MAGIC, &VERSION.to_le_bytes(), checksum(name, &frame).as_ref(), &frame].concat().into())
}

fn unwrap(name: &str, file: &[u8]) -> Result<Vec<u8>, String> {
    let header = file.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk);
    let (version, rest) = header.ok_or("it has no header")?;
    let version = u32::from_le_bytes(*version);
    if version != VERSION {
        return Err(format!(
            "it names format version {version}, and this release reads version {VERSION}"
        ));
    }
    let checked =
        rest.split_at_checked(32).filter(|(sum, frame)| checksum(name, frame).as_ref() == *sum);
    let (_, frame) = checked.ok_or("its checksum does not match")?;
    let mut content = Vec::new();
    let decoder = zstd::Decoder::with_buffer(frame);
    decoder
        .and_then(|it| it.take(CONTENT_BYTES_MAX as u64).read_to_end(&mut content))
        .map_err(|it| it.to_string())?;
    Ok(content)
}

/// Says what is wrong with the content of a file.
pub(super) type Check = fn(&[u8]) -> Result<(), String>;

/// The check of a data file.
pub(super) fn holds_rows<T: DeserializeOwned>(content: &[u8]) -> Result<(), String> {
    codec::decode::<Vec<T>>(content, CONTENT_BYTES_MAX).map(drop).map_err(|it| it.to_string())
}

/// An archive. Clones are the same one.
#[derive(Clone)]
pub(crate) struct Archive {
    pub(crate) objects: Objects,
    location: String,
}

impl Archive {
    pub(crate) fn open(location: &Location, s3: &S3) -> Result<Self, String> {
        Ok(Self { objects: bucket::open(location, s3)?, location: location.to_string() })
    }

    /// Makes the location an archive, which also shows that it takes files.
    pub(crate) async fn prepare(&self) -> Result<(), Error> {
        self.objects.create().await?;
        self.write_json(MARKER, &()).await
    }

    /// Fails unless the location is an archive.
    pub(crate) async fn check(&self) -> Result<(), Error> {
        match self.objects.get(MARKER, None).await {
            Err(Error::Missing(marker)) => Err(Error::Unavailable(format!(
                "there is no archive at {}: {marker} is missing",
                self.location
            ))),
            result => result.map(drop),
        }
    }

    /// The error for a file that is not what it should be.
    pub(crate) fn damaged(&self, name: &str, cause: &str) -> Error {
        Error::Unreadable(format!("{}/{name} is damaged: {cause}", self.location))
    }

    /// Stores a manifest.
    pub(crate) async fn write_json(&self, name: &str, value: &impl Serialize) -> Result<(), Error> {
        let content = serde_json::to_vec(value).expect("a manifest is JSON");
        self.put(name, wrap(name, &content).map_err(Error::Unavailable)?).await
    }

    /// Stores a data file.
    pub(crate) async fn write_data<T: Serialize + Send + 'static>(
        &self,
        name: &str,
        rows: Vec<T>,
    ) -> Result<(), Error> {
        let own = name.to_owned();
        let encode = move || {
            wrap(&own, &codec::encode(&rows, CONTENT_BYTES_MAX).map_err(|it| it.to_string())?)
        };
        let file = workers::run(usize::MAX, encode).await.map_err(Error::Unavailable)?;
        self.put(name, file).await
    }

    /// A file that went to an empty mount point is not stored.
    async fn put(&self, name: &str, file: Bytes) -> Result<(), Error> {
        self.objects.put(name, file).await?;
        self.check().await
    }

    pub(crate) async fn read_json<T: DeserializeOwned + Send + 'static>(
        &self,
        name: &str,
    ) -> Result<T, Error> {
        self.read(name, |content| serde_json::from_slice(content).map_err(|it| it.to_string()))
            .await
    }

    pub(crate) async fn read_data<T: DeserializeOwned + Send + 'static>(
        &self,
        name: &str,
    ) -> Result<Vec<T>, Error> {
        self.read(name, |content| {
            codec::decode(content, CONTENT_BYTES_MAX).map_err(|it| it.to_string())
        })
        .await
    }

    /// A file as it is stored, if it is intact and its content passes a check.
    pub(super) async fn fetch_checked(&self, name: &str, check: Check) -> Result<Bytes, Error> {
        let (file, own) = (self.fetch(name).await?, name.to_owned());
        let checked = workers::run(usize::MAX, move || check(&unwrap(&own, &file)?).map(|()| file));
        checked.await.map_err(|cause| self.damaged(name, &cause))
    }

    async fn read<T: Send + 'static>(
        &self,
        name: &str,
        decode: fn(&[u8]) -> Result<T, String>,
    ) -> Result<T, Error> {
        let (file, own) = (self.fetch(name).await?, name.to_owned());
        let decoded = workers::run(usize::MAX, move || decode(&unwrap(&own, &file)?)).await;
        decoded.map_err(|cause| self.damaged(name, &cause))
    }

    /// A file as it is stored. It counts as missing only while the archive itself is there.
    pub(crate) async fn fetch(&self, name: &str) -> Result<Bytes, Error> {
        let file = self.objects.get(name, None).await;
        if !matches!(file, Err(Error::Missing(_))) {
            return file;
        }
        self.check().await?;
        self.objects.get(name, None).await
    }

    /// Deletes the files in a folder for whose last part `is_expired` holds.
    pub(crate) async fn delete(
        &self,
        folder: &str,
        is_expired: &dyn Fn(&str) -> bool,
    ) -> Result<(), Error> {
        self.check().await?;
        // In this order the manifests go before the data that they name.
        let all = self.objects.list(&format!("{folder}/")).await?.into_iter().rev();
        let expired = all.filter(|(name, _)| name.rsplit('/').next().is_some_and(is_expired));
        stream::iter(expired)
            .map(|(name, _)| self.objects.delete(&name))
            .buffered(DELETIONS_AT_ONCE)
            .try_collect()
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_folder_without_the_marker_takes_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let archive =
            Archive::open(&Location::Folder(folder.path().into()), &S3::default()).unwrap();
        assert!(matches!(archive.write_data("a", vec![1_u8]).await, Err(Error::Unavailable(_))));
        archive.prepare().await.unwrap();
        assert_eq!(archive.write_data("a", vec![1_u8]).await, Ok(()));
    }

    #[test]
    fn every_flipped_bit_every_cut_and_another_name_are_noticed() {
        let file = wrap("a/1", b"some content").unwrap();
        assert_eq!(unwrap("a/1", &file).unwrap(), b"some content");
        assert!(unwrap("a/2", &file).is_err());
        for bit in 0..file.len() * 8 {
            let mut flipped = file.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(unwrap("a/1", &flipped).is_err());
            assert!(unwrap("a/1", &file[..bit / 8]).is_err());
        }
    }
}
