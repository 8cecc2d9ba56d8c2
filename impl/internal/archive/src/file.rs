//! The file format of an archive. A file consists of the magic `RLBK`, the format's version (4
//! bytes, little-endian), a SHA-256 checksum, and a zstd frame. The checksum also covers the file's
//! name, so that one file cannot be substituted for another. In version 2, the frame is encrypted
//! with one of the archive's [data keys](super::keys).

use super::bucket::{self, Error, Objects, REREAD_DELAY, get_nonempty};
use super::keys::{DataKey, Keys};
use bytes::Bytes;
use futures_util::FutureExt;
use ring::digest::{Context, Digest, SHA256};
use ringleader_config::archive::{Location, S3};
use ringleader_node::LocalBoxFuture;
use ringleader_storage::encryption::{Key, KeyId};
use ringleader_system::workers;
use ringleader_system::{Limit, MasterKeys, limit};
use ringleader_wire::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Read;
use std::ops::ControlFlow::{Break, Continue};
use std::rc::Rc;
use tokio::time::sleep;

const MAGIC: &[u8; 4] = b"RLBK";
const VERSION: u32 = 1;
const ENCRYPTED_VERSION: u32 = 2;

/// A file counts as damaged only after this many consecutive reads have found it damaged.
const READS_MAX: u32 = 3;

/// The maximum length of a file's content, which is the most that the codec can decode.
const CONTENT_BYTES_MAX: usize = ringleader_wire::limits::ANSWER_LENGTH_MAX;

/// Returns the number of bytes of items after which a data file is closed.
pub fn file_bytes() -> usize {
    limit(Limit::ArchiveFile, 2 << 20)
}

fn checksum(name: &str, frame: &[u8]) -> Digest {
    let mut context = Context::new(&SHA256);
    for part in [name.as_bytes(), &[0], frame] {
        context.update(part);
    }
    context.finish()
}

pub(super) fn compress(content: &[u8]) -> Result<Bytes, String> {
    zstd::bulk::compress(content, 1).map(Bytes::from).map_err(|it| it.to_string())
}

fn decompress(frame: &[u8]) -> Result<Vec<u8>, String> {
    let mut content = Vec::new();
    let decoder = zstd::Decoder::with_buffer(frame);
    decoder
        .and_then(|it| it.take(CONTENT_BYTES_MAX as u64).read_to_end(&mut content))
        .map_err(|it| it.to_string())?;
    Ok(content)
}

pub(super) fn wrap(name: &str, frame: &[u8], key: Option<&Key>) -> Bytes {
    let sealed = key.map(|key| key.seal(name, frame));
    let (version, body) = sealed.as_deref().map_or((VERSION, frame), |it| (ENCRYPTED_VERSION, it));
    [MAGIC, &version.to_le_bytes(), checksum(name, body).as_ref(), body].concat().into()
}

/// The part of an intact file that follows the header.
enum Body {
    Frame(Bytes),
    Encrypted(KeyId, Bytes),
}

fn unwrap(name: &str, file: &Bytes) -> Result<Body, String> {
    let header = file.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk);
    let (version, rest) = header.ok_or("it has no header")?;
    let version = u32::from_le_bytes(*version);
    if !(VERSION..=ENCRYPTED_VERSION).contains(&version) {
        return Err(format!(
            "it names format version {version}, and this release reads versions {VERSION} and {ENCRYPTED_VERSION}"
        ));
    }
    let checked =
        rest.split_at_checked(32).filter(|(sum, body)| checksum(name, body).as_ref() == *sum);
    let body = file.slice_ref(checked.ok_or("its checksum does not match")?.1);
    if version == VERSION {
        return Ok(Body::Frame(body));
    }
    Ok(Body::Encrypted(KeyId::of_envelope(&body).ok_or("it names no key")?, body))
}

/// Returns the content of a file, or `None` if the file is damaged or encrypted.
pub(super) fn plain_content(name: &str, file: &Bytes) -> Option<Vec<u8>> {
    let Body::Frame(frame) = unwrap(name, file).ok()? else { return None };
    decompress(&frame).ok()
}

/// A function that fetches the decrypted frame of a file from a node that has the file's key.
pub type AskPeers = Rc<dyn Fn(&str) -> LocalBoxFuture<Result<Option<Bytes>, Error>>>;

/// A function that validates the content of a file, and returns a description of any fault.
pub(super) type Check = fn(&[u8]) -> Result<(), String>;

/// Checks that the content of a data file decodes as rows of type `T`.
pub(super) fn holds_rows<T: DeserializeOwned>(content: &[u8]) -> Result<(), String> {
    codec::decode::<Vec<T>>(content, CONTENT_BYTES_MAX).map(drop).map_err(|it| it.to_string())
}

/// A handle to an archive. Clones refer to the same archive.
#[derive(Clone)]
pub struct Archive {
    pub objects: Objects,
    pub(super) location: String,
    pub(super) keys: Rc<Keys>,
    peers: Option<AskPeers>,
}

impl Archive {
    pub fn open(location: &Location, s3: &S3) -> Result<Self, String> {
        Ok(Self {
            objects: bucket::open(location, s3)?,
            location: location.to_string(),
            keys: Rc::default(),
            peers: None,
        })
    }

    /// Sets the master keys. If there are any, the archive encrypts the files that it writes.
    pub fn with_keys(self, master: Option<MasterKeys>) -> Self {
        Self { keys: Rc::new(Keys::new(master)), ..self }
    }

    /// Sets the function through which peers decrypt the files whose master key this process lacks.
    pub fn with_peers(self, peers: Option<AskPeers>) -> Self {
        Self { peers, ..self }
    }

    /// Returns the error for a damaged file.
    pub(crate) fn damaged(&self, name: &str, cause: &str) -> Error {
        Error::Unreadable(format!("{}/{name} is damaged: {cause}", self.location))
    }

    /// Stores a manifest.
    pub async fn write_json(&self, name: &str, value: &impl Serialize) -> Result<(), Error> {
        let content = serde_json::to_vec(value).expect("a manifest is JSON");
        self.write(name, 0, move || compress(&content)).await.map(drop)
    }

    /// Stores a data file.
    pub async fn write_data<T: Serialize + Send + 'static>(
        &self,
        name: &str,
        rows: Vec<T>,
    ) -> Result<(), Error> {
        let frame = move || {
            compress(&codec::encode(&rows, CONTENT_BYTES_MAX).map_err(|it| it.to_string())?)
        };
        self.write(name, usize::MAX, frame).await.map(drop)
    }

    /// Builds a frame, stores it as a file, and returns the file's bytes. `bytes` estimates how
    /// much data `frame` has to process.
    pub(super) async fn write(
        &self,
        name: &str,
        bytes: usize,
        frame: impl FnOnce() -> Result<Bytes, String> + Send + 'static,
    ) -> Result<Bytes, Error> {
        let key = self.key_for_writing().boxed_local().await?;
        if let Some(key) = key {
            // Make sure before every write that the key is stored, because the archive may have
            // been lost and started afresh.
            self.keep_key(key).boxed_local().await?;
        }
        let (own, key) = (name.to_owned(), key.map(DataKey::key));
        let encode = move || frame().map(|frame| wrap(&own, &frame, key.as_ref()));
        let file = workers::run(bytes, encode).await.map_err(Error::Unavailable)?;
        self.put(name, file.clone()).await.map(|()| file)
    }

    /// Stores a file, and then checks that the location is still a writable archive. Otherwise a
    /// write to an empty mount point would count as a success.
    pub(super) async fn put(&self, name: &str, file: Bytes) -> Result<(), Error> {
        self.objects.put(name, file).await?;
        self.check_writable().await
    }

    pub(crate) async fn read_json<T: DeserializeOwned + Send + 'static>(
        &self,
        name: &str,
    ) -> Result<T, Error> {
        self.read(name, |content| serde_json::from_slice(content).map_err(|it| it.to_string()))
            .await
    }

    pub async fn read_data<T: DeserializeOwned + Send + 'static>(
        &self,
        name: &str,
    ) -> Result<Vec<T>, Error> {
        self.read(name, |content| {
            codec::decode(content, CONTENT_BYTES_MAX).map_err(|it| it.to_string())
        })
        .await
    }

    /// Reads a file and returns its stored size and its frame. Fails unless the file is intact and
    /// its content passes `check`.
    pub(super) async fn fetch_checked(
        &self,
        name: &str,
        check: Check,
    ) -> Result<(usize, Bytes), Error> {
        self.with_frame(name, move |size, frame| {
            check(&decompress(&frame)?).map(|()| (size, frame))
        })
        .await
    }

    async fn read<T: Send + 'static>(
        &self,
        name: &str,
        decode: fn(&[u8]) -> Result<T, String>,
    ) -> Result<T, Error> {
        self.with_frame(name, move |_, frame| decode(&decompress(&frame)?)).await
    }

    /// Returns the decrypted frame of a file, on behalf of a node that lacks the file's key.
    pub async fn frame_for_peer(&self, name: &str) -> Result<Bytes, Error> {
        self.clone().with_peers(None).with_frame(name, |_, frame| Ok(frame)).await
    }

    /// Passes the stored size and the frame of a file to `decode`, on another thread.
    async fn with_frame<T: Send + 'static>(
        &self,
        name: &str,
        decode: impl Fn(usize, Bytes) -> Result<T, String> + Copy + Send + 'static,
    ) -> Result<T, Error> {
        for attempt in 1..READS_MAX {
            match self.try_with_frame(name, decode).await {
                Err(Error::Unreadable(_)) => sleep(REREAD_DELAY * attempt).await,
                result => return result,
            }
        }
        self.try_with_frame(name, decode).await
    }

    async fn try_with_frame<T: Send + 'static>(
        &self,
        name: &str,
        decode: impl Fn(usize, Bytes) -> Result<T, String> + Copy + Send + 'static,
    ) -> Result<T, Error> {
        let (file, own) = (self.fetch(name).await?, name.to_owned());
        let (size, damaged) = (file.len(), |cause: String| self.damaged(name, &cause));
        let unwrapped = workers::run(usize::MAX, move || match unwrap(&own, &file)? {
            Body::Frame(frame) => decode(size, frame).map(Break),
            Body::Encrypted(id, envelope) => Ok(Continue((id, envelope))),
        });
        let frame = match unwrapped.await.map_err(damaged)? {
            Break(decoded) => return Ok(decoded),
            Continue((id, envelope)) => self.decrypt(name, id, envelope).boxed_local().await?,
        };
        workers::run(usize::MAX, move || decode(size, frame)).await.map_err(damaged)
    }

    async fn decrypt(&self, name: &str, id: KeyId, envelope: Bytes) -> Result<Bytes, Error> {
        match (self.key_for_reading(id).await?, &self.peers) {
            (Ok(key), _) => {
                let own = name.to_owned();
                let frame = workers::run(envelope.len(), move || key.open(&own, &envelope)).await;
                frame.map(Bytes::from).ok_or_else(|| self.damaged(name, "it fails authentication"))
            }
            (Err(lacking), Some(ask)) => ask(name).await?.ok_or(lacking),
            (Err(lacking), None) => Err(lacking),
        }
    }

    /// Reads a file as it is stored. The file is reported as missing only if the archive itself is
    /// present.
    pub async fn fetch(&self, name: &str) -> Result<Bytes, Error> {
        let file = get_nonempty(&self.objects, name, None).await;
        if !matches!(file, Err(Error::Missing(_))) {
            return file;
        }
        self.check().await?;
        get_nonempty(&self.objects, name, None).await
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
        assert!(matches!(archive.write_data("a", vec![1_u8]).await, Err(Error::Misconfigured(_))));
        archive.prepare(None).await.unwrap();
        assert_eq!(archive.write_data("a", vec![1_u8]).await, Ok(()));
    }

    #[test]
    fn every_flipped_bit_every_cut_and_another_name_are_noticed() {
        let file = wrap("a/1", b"some content", None);
        assert!(matches!(unwrap("a/1", &file), Ok(Body::Frame(it)) if it == "some content"));
        assert!(unwrap("a/2", &file).is_err());
        for bit in 0..file.len() * 8 {
            let mut flipped = file.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(unwrap("a/1", &flipped.into()).is_err());
            assert!(unwrap("a/1", &file.slice(..bit / 8)).is_err());
        }
    }
}
