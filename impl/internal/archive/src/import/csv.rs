//! Converts the lines of a CSV file to items. As on AWS, the keys of the table and its indexes get
//! their defined types, every other column is a string, and an empty field is left out.

use super::text::UNKNOWN_ENCODING;
use super::{ROW_BYTES_MAX, Row};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use ringleader_item::limits::ITEM_SIZE_MAX;
use ringleader_item::{AttributeValue, Item, KeyAttribute, KeyKind, KeySchema, Number, PackedItem};
use ringleader_table::partition::Schema;
use std::collections::BTreeSet;
use std::mem::take;

/// The delimiters that are tried if the request names none.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// The longest name of an attribute.
const NAME_BYTES_MAX: usize = 65_535;

/// The maximum number of columns, which is also the limit of a spreadsheet.
const COLUMNS_MAX: usize = 16_384;

/// The maximum number of lines above the header that are skipped as a title.
const TITLE_LINES_MAX: u64 = 20;

/// The fields of a record, or what is wrong with it.
type Fields = Result<Vec<String>, &'static str>;

/// Divides lines into fields.
struct Splitter {
    reader: Reader,
    /// The concatenated fields of the current record. `ends` holds the offset at which each field
    /// ends.
    text: Vec<u8>,
    ends: Vec<usize>,
    /// The current field as it is written in the file, including any quotation marks.
    written: Vec<u8>,
    is_misquoted: bool,
}

impl Splitter {
    fn new(delimiter: u8) -> Self {
        Self {
            reader: ReaderBuilder::new().delimiter(delimiter).build(),
            text: Vec::new(),
            ends: Vec::new(),
            written: Vec::new(),
            is_misquoted: false,
        }
    }

    /// Adds a line. Returns the fields of the record if the line completes one.
    fn add(&mut self, line: &[u8]) -> Result<Option<Fields>, String> {
        let end: &[u8] = if matches!(line.last(), Some(b'\n' | b'\r')) { b"" } else { b"\n" };
        let mut output = [0; 1_024];
        for mut input in [line, end] {
            while !input.is_empty() {
                let (result, read, written) = self.reader.read_field(input, &mut output);
                self.written.extend_from_slice(&input[..read]);
                input = &input[read..];
                self.text.extend_from_slice(&output[..written]);
                if self.text.len() > ROW_BYTES_MAX || self.ends.len() > COLUMNS_MAX {
                    return Err("the row is too long, or a quotation mark is not closed".to_owned());
                }
                if let ReadFieldResult::Field { record_end } = result {
                    self.end_field();
                    if record_end {
                        return Ok(Some(self.take_fields()));
                    }
                }
            }
        }
        Ok(None)
    }

    fn end_field(&mut self) {
        let text = &self.text[self.ends.last().copied().unwrap_or(0)..];
        // The library accepts text after a closing quotation mark, so a missing mark would swallow
        // all rows up to the next mark. Detect this by counting the marks.
        if let [b'"', rest @ .., _] = &self.written[..] {
            let marks = |bytes: &[u8]| bytes.split(|byte| *byte == b'"').count() - 1;
            let inner = rest.trim_ascii_end().strip_suffix(b"\"");
            self.is_misquoted |= inner.is_none_or(|inner| marks(inner) != 2 * marks(text));
        }
        self.written.clear();
        self.ends.push(self.text.len());
    }

    fn take_fields(&mut self) -> Fields {
        let (text, ends, mut start) = (take(&mut self.text), take(&mut self.ends), 0);
        if take(&mut self.is_misquoted) {
            return Err("a quotation mark is not closed, or text follows the closing one");
        }
        ends.into_iter().map(|end| decode(&text[std::mem::replace(&mut start, end)..end])).collect()
    }
}

fn decode(field: &[u8]) -> Result<String, &'static str> {
    str::from_utf8(field).map(str::to_owned).map_err(|_| UNKNOWN_ENCODING)
}

pub(super) struct Records {
    delimiter: Option<u8>,
    splitter: Option<Splitter>,
    header: Option<Vec<String>>,
    /// Whether the request has given the header.
    is_header_given: bool,
    /// The number of the first line above the header, and the reason why that line is not a valid
    /// header.
    title: Option<(u64, String)>,
    /// The numbers of fields that the lines above the header have, for each candidate delimiter.
    title_widths: BTreeSet<(u8, usize)>,
    /// The attributes with a defined type.
    typed: Vec<KeyAttribute>,
    key: KeySchema,
    /// The line on which the current record began.
    first_line: Option<u64>,
}

impl Records {
    pub(super) fn new(delimiter: Option<u8>, header: Option<Vec<String>>, schema: &Schema) -> Self {
        let definition = &schema.description.definition;
        let typed = definition.key_attributes(&schema.options).cloned().collect();
        Self {
            delimiter,
            splitter: None,
            is_header_given: header.is_some(),
            title: None,
            title_widths: BTreeSet::new(),
            header,
            typed,
            key: definition.key_schema.clone(),
            first_line: None,
        }
    }

    /// Adds a line, and returns the row that it completes, if any. After an error, the rest of the
    /// file is not read.
    pub(super) fn add_line(
        &mut self,
        number: u64,
        mut line: &[u8],
    ) -> Result<Option<Row<PackedItem>>, String> {
        if self.first_line.is_none() {
            // Concatenated files have a byte order mark before each header, and a Windows file may
            // end with Ctrl-Z.
            line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
            if matches!(line.trim_ascii(), b"" | b"\x1a") {
                return Ok(None);
            }
        }
        if self.splitter.is_none() {
            if let Some([delimiter, b'\r' | b'\n', ..]) = line.strip_prefix(b"sep=") {
                self.delimiter.get_or_insert(*delimiter);
                return Ok(None);
            }
            let delimiter = self.find_delimiter(line);
            if delimiter.is_none() && self.header.is_none() && self.skips_title(number, line)? {
                return Ok(None);
            }
            self.delimiter = self.delimiter.or(delimiter);
        }
        let first_line = *self.first_line.get_or_insert(number);
        let splitter =
            self.splitter.get_or_insert_with(|| Splitter::new(self.delimiter.unwrap_or(b',')));
        let Some(fields) = splitter.add(line)? else { return Ok(None) };
        self.first_line = None;
        let fields = match fields {
            Ok(fields) => fields,
            Err(cause) if self.header.is_none() => return Err(cause.to_owned()),
            Err(cause) if number == first_line => return Ok(Some((number, Err(cause.to_owned())))),
            Err(cause) => {
                return Ok(Some((
                    first_line,
                    Err(format!("{cause}; the lines up to {number} were skipped")),
                )));
            }
        };
        match &self.header {
            _ if fields.iter().all(String::is_empty) => {}
            // In a file with one column, such as a list of words, a row that equals the column's
            // name may well be an item.
            Some(header) if named(header) == 1 && self.is_header_given => {
                return Ok(Some((first_line, self.item(header, fields))));
            }
            Some(header) if named(header) == 1 && repeats(header, &fields) => {
                let cause = "the row may be an item or the header again; if it is an item, remove the header and give HeaderList";
                return Ok(Some((first_line, Err(cause.to_owned()))));
            }
            Some(header) if repeats(header, &fields) => {}
            Some(header) if is_reordered(header, &fields) => {
                return Err("the row is a header with the columns in another order; put it and its rows into a file of their own".to_owned());
            }
            Some(header) => return Ok(Some((first_line, self.item(header, fields)))),
            None if named(&fields) > 1
                && self
                    .title_widths
                    .contains(&(self.delimiter.unwrap_or(b','), named(&fields))) =>
            {
                return Err("the row names the key, but a row above it has as many fields; add a header or give HeaderList, or remove the title".to_owned());
            }
            None => {
                let header = fields.iter().map(|it| it.trim().to_owned()).collect();
                check_header(self.header.insert(header), &self.key)?;
            }
        }
        Ok(None)
    }

    /// Returns the error row for any input that is left incomplete at the end of the file.
    pub(super) fn unfinished(&self) -> Option<Row> {
        if let Some((line, cause)) = self.title.clone().filter(|_| self.splitter.is_none()) {
            return Some((line, Err(cause)));
        }
        Some((
            self.first_line?,
            Err("a quotation mark is not closed; the rest of the file was not read".to_owned()),
        ))
    }

    /// Returns whether to skip a line that does not name the key, because it is part of a title
    /// above the header. Fails if the title exceeds `TITLE_LINES_MAX` lines.
    fn skips_title(&mut self, number: u64, line: &[u8]) -> Result<bool, String> {
        let Some(fields) = Splitter::new(self.delimiter.unwrap_or(b',')).add(line)? else {
            return Ok(false);
        };
        let cause = fields.map_or_else(str::to_owned, |it| {
            check_header(&it, &self.key).err().unwrap_or_default()
        });
        for delimiter in self.delimiter.into_iter().chain(DELIMITERS) {
            let fields = Splitter::new(delimiter).add(line)?.and_then(Result::ok);
            self.title_widths.extend(fields.map(|it| (delimiter, named(&it))));
        }
        // A row of only delimiters, which is how a spreadsheet writes an empty row, separates the
        // title from the data. An empty line does not, since some files have one after each row.
        if line.trim_ascii().iter().all(|it| DELIMITERS.contains(it)) {
            self.title_widths.clear();
        }
        let (first, cause) = self.title.get_or_insert((number, cause));
        if number - *first < TITLE_LINES_MAX {
            Ok(true)
        } else {
            Err(format!("in line {first}, {cause}"))
        }
    }

    /// Returns the delimiter under which the line names the table's partition key, or has as many
    /// fields as the given header.
    fn find_delimiter(&self, line: &[u8]) -> Option<u8> {
        let given = self.delimiter.as_ref().map(std::slice::from_ref);
        given.unwrap_or(&DELIMITERS).iter().copied().find(|&delimiter| {
            let Ok(Some(Ok(fields))) = Splitter::new(delimiter).add(line) else { return false };
            match &self.header {
                Some(header) => header.len() == 1 || header.len() == fields.len(),
                None => fields.iter().any(|it| it.trim() == self.key.partition.name),
            }
        })
    }

    fn item(&self, header: &[String], fields: Vec<String>) -> Result<PackedItem, String> {
        let named = named(header);
        if fields.len() < named {
            return Err(format!("the row has {} of the header's {named} fields", fields.len()));
        }
        let mut item = Item::new();
        for (column, field) in fields.into_iter().enumerate().filter(|it| !it.1.is_empty()) {
            let name = header.get(column).filter(|it| !it.is_empty());
            let name =
                name.ok_or_else(|| format!("the header has no name for field {}", column + 1))?;
            let value = match self.typed.iter().find(|it| it.name == *name).map(|it| it.kind) {
                Some(KeyKind::N) => {
                    Number::parse(field.trim()).map(AttributeValue::N).map_err(|_| "a valid number")
                }
                Some(KeyKind::B) => {
                    STANDARD.decode(field.trim()).map(AttributeValue::B).map_err(|_| "base64")
                }
                Some(KeyKind::S) | None => Ok(AttributeValue::S(field)),
            };
            item.insert(
                name.clone(),
                value.map_err(|kind| format!("the field {name:?} is not {kind}"))?,
            );
        }
        if item.size() > ITEM_SIZE_MAX {
            return Err(format!("the item is larger than {ITEM_SIZE_MAX} bytes"));
        }
        Ok(PackedItem::pack(&item))
    }
}

/// Returns the number of fields, not counting trailing empty ones.
fn named(fields: &[String]) -> usize {
    fields.iter().rposition(|it| !it.is_empty()).map_or(0, |last| last + 1)
}

/// Returns whether a row repeats the header, as happens in concatenated files.
fn repeats(header: &[String], fields: &[String]) -> bool {
    fields[..named(fields)]
        .iter()
        .map(|it| it.trim())
        .eq(header[..named(header)].iter().map(|it| it.trim()))
}

/// Returns whether a row consists of the header's names, in any order.
fn is_reordered(header: &[String], fields: &[String]) -> bool {
    fn names(row: &[String]) -> BTreeSet<&str> {
        row[..named(row)].iter().map(|it| it.trim()).collect()
    }
    let is_named = |it: &String| header.iter().any(|name| name.trim() == it.trim());
    fields.first().is_some_and(is_named) && names(header) == names(fields)
}

/// Refuses a header that lacks a key attribute or repeats a name.
pub fn check_header(header: &[String], key: &KeySchema) -> Result<(), String> {
    let mut keys = [&key.partition].into_iter().chain(&key.sort).map(|it| &it.name);
    if let Some(key) = keys.find(|key| !header.contains(key)) {
        let found = &header[..header.len().min(8)];
        return Err(format!(
            "the header has no column {key:?}, which is a key of the table; it begins {found:?}"
        ));
    }
    if header.iter().any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(format!("the header has a name of more than {NAME_BYTES_MAX} bytes"));
    }
    let mut seen = BTreeSet::new();
    let repeated = header.iter().find(|name| !name.is_empty() && !seen.insert(*name));
    repeated.map_or(Ok(()), |name| Err(format!("the header has the column {name:?} twice")))
}
