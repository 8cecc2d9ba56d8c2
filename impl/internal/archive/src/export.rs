//! Writes an export in AWS's layout: compressed lines of `DynamoDB` JSON, and two manifests with their checksums.

use super::bucket::get_nonempty;
use super::snapshot::Reader;
use super::snapshot::Row;
use super::{Error, Objects};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use md5::{Digest, Md5};
use ringleader_api::lines::push_item;
use ringleader_item::{KeySchema, PackedItem};
use ringleader_system::workers;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Write};

/// The item images that each line of an export contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum View {
    Full,
    NewImage,
    NewAndOldImages,
}

/// The location of an export within its bucket, and the view that it writes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Export {
    pub prefix: String,
    pub id: String,
    pub view: View,
}

impl Export {
    fn name(&self, folder: &str, file: &str) -> String {
        format!("{}/AWSDynamoDB/{folder}/{file}", self.prefix.trim_end_matches('/'))
            .trim_start_matches('/')
            .to_owned()
    }

    /// Returns the name of a data file. Incremental exports with the same prefix share one data
    /// folder.
    fn data(&self, number: u64) -> String {
        if self.view == View::Full {
            return self.name(&self.id, &format!("data/{number:08}.json.gz"));
        }
        self.name("data", &format!("{}-{number:08}.json.gz", self.id))
    }

    pub fn summary(&self) -> String {
        self.name(&self.id, "manifest-summary.json")
    }

    /// Writes the `_started` marker, which also checks that the bucket is writable.
    pub async fn begin(&self, objects: &Objects) -> Result<(), Error> {
        objects.create().await?;
        objects.put(&self.name(&self.id, "_started"), bytes::Bytes::new()).await
    }

    pub async fn write(
        &self,
        objects: &Objects,
        number: u64,
        rows: Vec<Row>,
        key: &KeySchema,
    ) -> Result<(), Error> {
        objects.put(&self.data(number), self.encode(rows, key).await.into()).await
    }

    async fn encode(&self, rows: Vec<Row>, key: &KeySchema) -> Vec<u8> {
        let (view, key) = (self.view, key.clone());
        let encode = move || {
            let mut text = String::new();
            for row in &rows {
                push_line(&mut text, row, view, &key);
            }
            let mut file = GzEncoder::new(Vec::new(), Compression::fast());
            file.write_all(text.as_bytes())
                .and_then(|()| file.finish())
                .expect("a vector takes any bytes")
        };
        workers::run(usize::MAX, encode).await
    }

    /// Reads the data files back, and returns the content of `manifest-files.json`.
    pub async fn list_stored(&self, objects: &Objects, files: u64) -> Result<String, Error> {
        let mut list = String::new();
        for name in (0..files).map(|number| self.data(number)) {
            let file = get_nonempty(objects, &name, None).await?;
            list += &workers::run(usize::MAX, move || describe(&name, &file)).await?;
        }
        Ok(list)
    }

    /// Returns the content of `manifest-files.json` by generating the data files again. This is for
    /// a bucket that may be written but not read.
    pub async fn list_remade(
        &self,
        mut reader: Reader,
        files: u64,
        key: &KeySchema,
    ) -> Result<String, Error> {
        let mut list = String::new();
        for name in (0..files).map(|number| self.data(number)) {
            let file = self.encode(reader.page().await?, key).await;
            list += &workers::run(usize::MAX, move || describe(&name, &file)).await?;
        }
        Ok(list)
    }

    /// Writes the two manifests and their checksums: the list of the data files, and then the
    /// summary.
    pub async fn finish(
        &self,
        objects: &Objects,
        list: String,
        mut summary: Value,
    ) -> Result<(), Error> {
        summary["manifestFilesS3Key"] = self.name(&self.id, "manifest-files.json").into();
        for (stem, text) in [("manifest-files", list), ("manifest-summary", summary.to_string())] {
            let checksum = STANDARD.encode(Md5::digest(&text));
            for (extension, content) in [("md5", checksum), ("json", text)] {
                objects
                    .put(&self.name(&self.id, &format!("{stem}.{extension}")), content.into())
                    .await?;
            }
        }
        Ok(())
    }
}

/// Returns the line of `manifest-files.json` that describes a data file.
fn describe(name: &str, file: &[u8]) -> Result<String, Error> {
    let mut lines = BufReader::new(GzDecoder::new(file)).split(b'\n');
    let count = lines.try_fold(0_u64, |count, line| line.map(|_| count + 1));
    let count = count.map_err(|it| Error::Unreadable(format!("{name} is damaged: {it}")))?;
    let digest = Md5::digest(file);
    let line = json!({
        "itemCount": count,
        "md5Checksum": STANDARD.encode(digest),
        "etag": format!("{:032x}", u128::from_be_bytes(digest.into())),
        "dataFileS3Key": name,
    });
    Ok(format!("{line}\n"))
}

fn push_line(out: &mut String, row: &Row, view: View, key: &KeySchema) {
    let Some(item) = row.new.as_ref().or(row.old.as_ref()) else { return };
    if view == View::Full {
        out.push_str(r#"{"Item":"#);
        push_item(out, item);
    } else {
        let micros = row.unix_ms.saturating_mul(1_000);
        write!(out, r#"{{"Metadata":{{"WriteTimestampMicros":{{"N":"{micros}"}}}},"Keys":"#)
            .expect("a String takes every text");
        let is_key = |name: &str| key.sort.iter().chain([&key.partition]).any(|it| it.name == name);
        push_item(out, &PackedItem::pack(&item.unpack_only(&is_key)));
        let old = row.old.as_ref().filter(|_| view == View::NewAndOldImages);
        for (member, image) in [(r#","OldImage":"#, old), (r#","NewImage":"#, row.new.as_ref())] {
            if let Some(image) = image {
                out.push_str(member);
                push_item(out, image);
            }
        }
    }
    out.push_str("}\n");
}
