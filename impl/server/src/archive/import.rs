//! Reads the items of one object of an import, a bounded part at a time.
//!
//! `text` decompresses and decodes the object. Its rows are lines of `DynamoDB` JSON, or the records that `csv` finds.

mod csv;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use csv::check_header;

use super::manifest::Entry;
use super::{Error, Objects, file_bytes};
use crate::workers;
use bytes::{Bytes, BytesMut};
use ringleader_item::PackedItem;
use ringleader_table::partition::Schema;
use serde::{Deserialize, Serialize};

/// No valid item takes this many bytes, however it is written.
const ROW_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Format {
    Json,
    Csv { delimiter: Option<u8>, header: Option<Vec<String>> },
}

/// The line on which a row begins, and its item or what is wrong with it.
pub(crate) type Row<T = Entry> = (u64, Result<T, String>);

/// Whether an object under the prefix of an import holds items. The manifests of an export do not, nor do hidden files
/// and folders that the prefix does not name.
pub(crate) fn holds_items(name: &str, prefix: &str) -> bool {
    let file = name.rsplit('/').next().unwrap_or(name);
    let is_hidden = format!("/{name}").rfind("/.").is_some_and(|at| at >= prefix.len());
    let markers = ["manifest-summary.", "manifest-files.", "_started", "_SUCCESS"];
    !is_hidden && !markers.iter().any(|it| file.starts_with(it))
}

/// Turns the bytes of an object into rows.
struct Parser {
    schema: Schema,
    decoder: text::Decoder,
    /// Decoded text that has not been divided into lines yet.
    unread: BytesMut,
    lines: u64,
    csv: Option<csv::Records>,
    has_ended: bool,
}

impl Parser {
    fn new(format: &Format, schema: &Schema) -> Self {
        let csv = match format {
            Format::Json => None,
            Format::Csv { delimiter, header } => {
                Some(csv::Records::new(*delimiter, header.clone(), schema))
            }
        };
        Self {
            schema: schema.clone(),
            decoder: text::Decoder::default(),
            unread: BytesMut::new(),
            lines: 0,
            csv,
            has_ended: false,
        }
    }

    /// Takes bytes from the front of `input`, until the rows have about `bytes_max`. An empty input is the end.
    /// Damage that hides the remaining rows is one last bad row.
    fn parse(&mut self, input: &mut Bytes, bytes_max: usize) -> Vec<Row> {
        let mut rows = Vec::new();
        if let Err(cause) = self.parse_into(&mut rows, input, bytes_max) {
            rows.push((self.lines + 1, Err(format!("{cause}; the rest of the file was not read"))));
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
            if let Some(length) = self.line_length() {
                let line = self.unread.split_to(length);
                let row = self.row(&line)?;
                let size = row.as_ref().map_or(0, |it| {
                    it.1.as_ref().map_or_else(String::len, |it| it.1.as_bytes().len())
                });
                bytes += size_of::<Row>() + length.max(size);
                rows.extend(row);
                self.lines += 1;
            } else if self.unread.len() > ROW_BYTES_MAX {
                return Err(format!("the line is longer than {ROW_BYTES_MAX} bytes"));
            } else if self.decoder.has_ended() {
                rows.extend(self.csv.as_ref().and_then(csv::Records::unfinished));
                self.has_ended = true;
            } else if input.is_empty() && !is_last {
                break;
            } else {
                self.unread.extend_from_slice(&self.decoder.decode(input)?);
            }
        }
        Ok(())
    }

    /// The length of the next line with its end, which is LF, CRLF, CR or the end of the text.
    fn line_length(&self) -> Option<usize> {
        let last =
            (self.decoder.has_ended() && !self.unread.is_empty()).then_some(self.unread.len());
        let Some(at) = self.unread.iter().position(|byte| matches!(byte, b'\n' | b'\r')) else {
            return last;
        };
        match (self.unread[at], self.unread.get(at + 1)) {
            (b'\r', Some(b'\n')) => Some(at + 2),
            (b'\r', None) => last,
            _ => Some(at + 1),
        }
    }

    fn row(&mut self, line: &[u8]) -> Result<Option<Row>, String> {
        let number = self.lines + 1;
        let row = match &mut self.csv {
            Some(records) => records.add_line(number, line)?,
            None if line.trim_ascii().is_empty() => None,
            None => Some((
                number,
                ringleader_api::lines::parse_item(line).map_err(|it| it.message().to_owned()),
            )),
        };
        Ok(row.map(|(number, item)| (number, item.and_then(|item| self.with_valid_keys(item)))))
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

pub(crate) struct Reader {
    objects: Objects,
    name: String,
    size: u64,
    /// The bytes that have been fetched.
    pub(crate) offset: u64,
    input: Bytes,
    parser: Option<Box<Parser>>,
}

impl Reader {
    pub(crate) fn new(
        objects: Objects,
        (name, size): (String, u64),
        format: &Format,
        schema: &Schema,
    ) -> Self {
        Self {
            objects,
            name,
            size,
            offset: 0,
            input: Bytes::new(),
            parser: Some(Box::new(Parser::new(format, schema))),
        }
    }

    /// The next rows, of which there may be none. `None` at the end. After an error the reader is of no use.
    pub(crate) async fn rows(&mut self) -> Result<Option<Vec<Row>>, Error> {
        let Some(mut parser) = self.parser.take().filter(|it| !it.has_ended) else {
            return Ok(None);
        };
        let bytes_max = file_bytes();
        if self.input.is_empty() && self.offset < self.size {
            let end = self.size.min(self.offset + bytes_max as u64);
            self.input = self.objects.get(&self.name, Some(self.offset..end)).await?;
            if self.input.len() as u64 != end - self.offset {
                return Err(Error::Unreadable(format!(
                    "{} has changed during the import",
                    self.name
                )));
            }
            self.offset = end;
        }
        let mut input = std::mem::take(&mut self.input);
        let parse = move || (parser.parse(&mut input, bytes_max), Some(parser), input);
        let rows;
        (rows, self.parser, self.input) = workers::run(usize::MAX, parse).await;
        Ok(Some(rows))
    }
}
