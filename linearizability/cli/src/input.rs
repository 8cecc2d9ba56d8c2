//! Reads files and standard input. All text leaves this module as UTF-8 without a byte order mark.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Cursor, ErrorKind, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The number of bytes that are read from the start of a file to detect what it contains.
const START_BYTES: u64 = 1 << 18;

/// Opens a file, or standard input if `file` is `-`.
pub(crate) fn open(file: &str) -> io::Result<Box<dyn Read>> {
    if file == "-" { decoded(io::stdin()) } else { decoded(File::open(file)?) }
}

/// Removes a byte order mark, and converts the rest to UTF-8 if the mark is that of UTF-16, as
/// PowerShell's redirection writes it. Any other input passes unchanged, because it may be binary.
pub(crate) fn decoded<'a>(mut source: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    source.by_ref().take(3).read_to_end(&mut start)?;
    let (encoding, mark) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
    let source = Cursor::new(start.split_off(mark)).chain(source);
    if encoding == UTF_8 {
        return Ok(Box::new(source));
    }
    let (source, decoder) = (BufReader::new(source), encoding.new_decoder_without_bom_handling());
    // The outer buffer ensures that the decoder always has room for a character.
    Ok(Box::new(BufReader::new(Decoding {
        source,
        decoder,
        is_at_end: false,
        is_malformed: false,
    })))
}

/// A reader that fails at malformed text. Replacing such text could make two different values equal.
struct Decoding<R> {
    source: BufReader<R>,
    decoder: Decoder,
    is_at_end: bool,
    is_malformed: bool,
}

impl<R: Read> Read for Decoding<R> {
    fn read(&mut self, text: &mut [u8]) -> io::Result<usize> {
        while !self.is_at_end && !self.is_malformed {
            let bytes = self.source.fill_buf()?;
            self.is_at_end = bytes.is_empty();
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(bytes, text, self.is_at_end);
            self.source.consume(read);
            self.is_malformed = matches!(result, DecoderResult::Malformed(..));
            if written > 0 {
                return Ok(written);
            }
        }
        if self.is_malformed {
            let encoding = self.decoder.encoding().name();
            let problem = format!("not {encoding} text, although its byte order mark says so");
            return Err(io::Error::new(ErrorKind::InvalidData, problem));
        }
        Ok(0)
    }
}

/// Reads a whole file, or standard input if `file` is `-`.
pub(crate) fn read(file: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match open(file)?.read_to_end(&mut bytes) {
        Ok(_) => Ok(bytes),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            let line = bytes.split(|byte| *byte == b'\n').count();
            Err(io::Error::new(error.kind(), format!("line {line}: {error}")))
        }
        Err(error) => Err(error),
    }
}

/// Reads the first lines of a file, up to `START_BYTES` or to the first malformed text.
pub(crate) fn read_start(file: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Err(error) = decoded(File::open(file)?)?.take(START_BYTES).read_to_end(&mut bytes)
        && error.kind() != ErrorKind::InvalidData
    {
        return Err(error);
    }
    if bytes.len() as u64 == START_BYTES
        && let Some(last) = bytes.iter().rposition(|byte| *byte == b'\n')
    {
        bytes.truncate(last + 1);
    }
    Ok(bytes)
}

/// Returns the size of a regular file in bytes, or `None` for standard input, a pipe or the like.
pub(crate) fn size(file: &str) -> Option<u64> {
    let metadata = fs::metadata(file).ok().filter(|it| file != "-" && it.is_file())?;
    Some(metadata.len())
}
