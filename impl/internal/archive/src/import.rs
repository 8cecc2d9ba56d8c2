//! Reads the items of one object of an import, a bounded part at a time.
//!
//! `source` finds the objects, and `listing` notices when they change. `text` decompresses and decodes one object,
//! and `json` or `csv` divides it into rows.

mod csv;
mod json;
mod listing;
mod source;
#[cfg(test)]
mod tests;
mod text;

pub use csv::check_header;
pub use listing::{Fingerprint, Listing};
pub use source::{File, Refusal};

use source::files;

use super::bucket::get_nonempty;
use super::manifest::Entry;
use super::{Error, Objects, file_bytes};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use md5::{Digest, Md5};
use ringleader_item::PackedItem;
use ringleader_system::workers;
use ringleader_table::partition::Schema;
use serde::{Deserialize, Serialize};

/// The maximum length of a row. No valid item takes this many bytes in any notation.
const ROW_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Format {
    Json,
    Csv { delimiter: Option<u8>, header: Option<Vec<String>> },
}

/// The number of the line on which a row begins, and either the row's item or an error message.
pub type Row<T = Entry> = (u64, Result<T, String>);

/// The number of bytes of text consumed, and the row that they complete, if any.
type Taken = (usize, Option<Row<PackedItem>>);

/// The format-specific state that divides the text into rows.
enum Rows {
    Json(json::Scanner),
    /// The CSV parser, and the number of lines that it has consumed.
    Csv(Box<csv::Records>, u64),
}

/// Turns the bytes of an object into rows.
struct Parser {
    schema: Schema,
    decoder: text::Decoder,
    /// Decoded text that has not been divided into rows yet.
    unread: BytesMut,
    rows: Rows,
    has_ended: bool,
}

impl Parser {
    fn new(name: &str, format: &Format, schema: &Schema) -> Self {
        let rows = match format {
            Format::Json => Rows::Json(json::Scanner::default()),
            Format::Csv { delimiter, header } => {
                Rows::Csv(Box::new(csv::Records::new(*delimiter, header.clone(), schema)), 0)
            }
        };
        Self {
            schema: schema.clone(),
            decoder: text::Decoder::new(name),
            unread: BytesMut::new(),
            rows,
            has_ended: false,
        }
    }

    /// Parses bytes from the front of `input` until the rows take about `bytes_max` bytes. An empty
    /// `input` signals the end of the object. Damage that makes the remaining rows unreadable is
    /// reported as one last bad row.
    fn parse(&mut self, input: &mut Bytes, bytes_max: usize) -> Vec<Row> {
        let mut rows = Vec::new();
        if let Err(cause) = self.parse_into(&mut rows, input, bytes_max) {
            let line = match &self.rows {
                Rows::Json(scanner) => scanner.line(),
                Rows::Csv(_, lines) => lines + 1,
            };
            rows.push((line, Err(format!("{cause}; the rest of the file was not read"))));
            self.has_ended = true;
        }
        rows
    }

    fn parse_into(
        &mut self,
        rows: &mut Vec<Row>,
        input: &mut Bytes,
        bytes_max: usize,
    ) -> Result<(), String> {
        let (is_last, mut bytes) = (input.is_empty(), 0);
        while bytes < bytes_max && !self.has_ended {
            if let Some((length, row)) = self.take_row()? {
                let row =
                    row.map(|(line, item)| (line, item.and_then(|it| self.with_valid_keys(it))));
                let size = row.as_ref().map_or(0, |it| {
                    it.1.as_ref().map_or_else(String::len, |it| it.1.as_bytes().len())
                });
                bytes += size_of::<Row>() + length.max(size);
                rows.extend(row);
            } else if self.unread.len() > ROW_BYTES_MAX {
                return Err(format!("the row is longer than {ROW_BYTES_MAX} bytes"));
            } else if self.decoder.has_ended() {
                rows.extend(match &self.rows {
                    Rows::Csv(records, _) => records.unfinished(),
                    Rows::Json(scanner) => (scanner.open_lists > 0).then(|| {
                        (
                            scanner.line(),
                            Err("the list is not closed, so the file may be cut off".to_owned()),
                        )
                    }),
                });
                self.has_ended = true;
            } else if input.is_empty() && !is_last {
                break;
            } else {
                self.unread.extend_from_slice(&self.decoder.decode(input)?);
            }
        }
        Ok(())
    }

    /// Consumes the next piece of the unread text. Returns `None` if more text is needed first.
    fn take_row(&mut self) -> Result<Option<Taken>, String> {
        let is_last = self.decoder.has_ended();
        match &mut self.rows {
            Rows::Json(scanner) => {
                let Some(found) = scanner.next(&self.unread, is_last) else { return Ok(None) };
                let text = self.unread.split_to(found.length);
                let row = found.row.map(|(start, line)| {
                    self.decoder.note(line, &text[start..]);
                    (line, json_item(&text[start..]))
                });
                Ok(Some((found.length, row)))
            }
            Rows::Csv(records, lines) => {
                let Some(length) = line_length(&self.unread, is_last) else { return Ok(None) };
                let line = self.unread.split_to(length);
                self.decoder.note(*lines + 1, &line);
                let row = records.add_line(*lines + 1, &line)?;
                *lines += 1;
                Ok(Some((length, row)))
            }
        }
    }

    fn with_valid_keys(&self, item: PackedItem) -> Result<Entry, String> {
        let definition = &self.schema.description.definition;
        let key = definition.key_schema.key_of_item(&item).map_err(|it| it.to_string())?;
        definition
            .check_written_index_keys(&self.schema.options, &item, &|_| true)
            .map_err(|it| it.to_string())?;
        Ok((key.as_bytes().to_vec(), item))
    }
}

/// Returns the length of the first line, including its terminator. A line ends with LF, CRLF, CR or
/// the end of the whole text.
fn line_length(text: &[u8], is_last: bool) -> Option<usize> {
    let last = (is_last && !text.is_empty()).then_some(text.len());
    let Some(at) = text.iter().position(|byte| matches!(byte, b'\n' | b'\r')) else { return last };
    match (text[at], text.get(at + 1)) {
        (b'\r', Some(b'\n')) => Some(at + 2),
        (b'\r', None) => last,
        _ => Some(at + 1),
    }
}

fn json_item(text: &[u8]) -> Result<PackedItem, String> {
    str::from_utf8(text).map_err(|_| text::UNKNOWN_ENCODING)?;
    ringleader_api::lines::parse_item(text).map_err(|it| it.message().to_owned())
}

pub struct Reader<'f> {
    objects: Objects,
    file: &'f File,
    /// The number of bytes fetched so far.
    pub offset: u64,
    input: Bytes,
    parser: Option<Box<Parser>>,
    /// The running checksum of the fetched bytes, if an export's manifest lists a checksum for the
    /// file.
    checksum: Option<Md5>,
    rows: u64,
}

impl<'f> Reader<'f> {
    pub fn new(objects: Objects, file: &'f File, format: &Format, schema: &Schema) -> Self {
        Self {
            objects,
            file,
            offset: 0,
            input: Bytes::new(),
            parser: Some(Box::new(Parser::new(&file.name, format, schema))),
            checksum: file.listed.as_ref().map(|_| Md5::new()),
            rows: 0,
        }
    }

    /// Returns the next batch of rows, which may be empty, or `None` at the end of the file. The
    /// reader cannot be used after an error.
    pub async fn rows(&mut self) -> Result<Option<Vec<Row>>, Refusal> {
        let Some(mut parser) = self.parser.take().filter(|it| !it.has_ended) else {
            return self.compare_with_manifest().map(|()| None);
        };
        let (File { name, size, .. }, bytes_max) = (self.file, file_bytes());
        let is_fetched = self.input.is_empty() && self.offset < *size;
        if is_fetched {
            let end = (*size).min(self.offset + bytes_max as u64);
            self.input = get_nonempty(&self.objects, name, Some(self.offset..end)).await?;
            if self.input.len() as u64 != end - self.offset {
                return Err(
                    Error::Unreadable(format!("{name} has changed during the import")).into()
                );
            }
            self.offset = end;
        }
        let (mut input, mut checksum) = (std::mem::take(&mut self.input), self.checksum.take());
        let parse = move || {
            if let Some(checksum) = checksum.as_mut().filter(|_| is_fetched) {
                checksum.update(&input);
            }
            (parser.parse(&mut input, bytes_max), Some(parser), input, checksum)
        };
        let rows;
        (rows, self.parser, self.input, self.checksum) = workers::run(usize::MAX, parse).await;
        if let Some(line) = self.parser.as_ref().and_then(|it| it.decoder.proof_of_garbling()) {
            let cause = text::UNKNOWN_ENCODING;
            return Err(Refusal::Encoding(format!("{name}, line {line}: {cause}")));
        }
        self.rows += rows.len() as u64;
        Ok(Some(rows))
    }

    fn compare_with_manifest(&mut self) -> Result<(), Refusal> {
        let Some((listed, checksum)) = self.file.listed.as_ref().zip(self.checksum.take()) else {
            return Ok(());
        };
        let fault = if STANDARD.encode(checksum.finalize()) != listed.md5_checksum {
            "does not have the checksum that its manifest lists".to_owned()
        } else if self.rows != listed.item_count {
            format!("has {} items, and its manifest lists {}", self.rows, listed.item_count)
        } else {
            return Ok(());
        };
        Err(Refusal::Export(format!("{} {fault}; {}", self.file.name, source::UNCHECKED)))
    }
}
