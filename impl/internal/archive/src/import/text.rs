//! Converts the bytes of an object to UTF-8 text. The first bytes show whether the object is
//! compressed with gzip or zstd.
//!
//! The text is UTF-8, unless it has a byte order mark or the object's key names another encoding,
//! as in `people.charset=windows-1252.csv`.

use bytes::{Buf, Bytes};
use encoding_rs::{DecoderResult, Encoding, UTF_8};
use flate2::write::MultiGzDecoder;
use std::io::{self, Write};
use std::mem::take;
use zstd::stream::raw::{self, Operation};

/// The approximate maximum output of one decompression step, however well the object is compressed.
const STEP_BYTES: usize = 128 << 10;

/// The error message for a row that is not valid text.
pub(super) const UNKNOWN_ENCODING: &str = "the encoding is unknown; save the file as UTF-8 (\"CSV UTF-8\" in Excel), or \
    name its encoding in its key, as in people.charset=windows-1252.csv";

/// The byte that replaces malformed input. It is invalid in UTF-8, so its row is reported as having
/// an unknown encoding.
const MALFORMED: u8 = 0xff;

/// The number of leading bytes that show a byte order mark, or a file that is no text.
const START_BYTES: usize = 4;

enum Compression {
    None,
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    /// The flag says whether a frame has just ended.
    Zstd(raw::Decoder<'static>, bool),
}

impl Compression {
    fn of(start: &[u8]) -> io::Result<Self> {
        Ok(match start {
            [0x1f, 0x8b, ..] => Self::Gzip(Box::new(MultiGzDecoder::new(Vec::new()))),
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
                Self::Zstd(raw::Decoder::new()?, false)
            }
            _ => Self::None,
        })
    }

    /// Decompresses a part of `input`. Once `input` is empty, returns the remaining buffered
    /// output, and after that an empty vector.
    fn step(&mut self, input: &mut Bytes) -> io::Result<Vec<u8>> {
        match self {
            Self::None => Ok(input.split_to(input.len().min(STEP_BYTES)).into()),
            Self::Gzip(decoder) if input.is_empty() => {
                decoder.try_finish().map(|()| take(decoder.get_mut()))
            }
            Self::Gzip(decoder) => match decoder.write(input)? {
                0 => Err(io::ErrorKind::InvalidData.into()),
                taken => {
                    input.advance(taken);
                    decoder.flush()?;
                    Ok(take(decoder.get_mut()))
                }
            },
            Self::Zstd(_, true) if input.is_empty() => Ok(Vec::new()),
            Self::Zstd(decoder, is_whole) => {
                let mut output = vec![0; STEP_BYTES];
                let status = decoder.run_on_buffers(input, &mut output)?;
                *is_whole = status.remaining == 0;
                if status.bytes_read + status.bytes_written == 0 && !*is_whole {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                input.advance(status.bytes_read);
                output.truncate(status.bytes_written);
                Ok(output)
            }
        }
    }
}

#[derive(Default)]
pub(super) struct Decoder {
    compression: Option<Compression>,
    /// The text after `charset=` in the object's key, if any.
    label: Option<String>,
    /// The first bytes, which are buffered until there are [`START_BYTES`].
    start: Vec<u8>,
    has_begun: bool,
    /// The decoder for an encoding other than UTF-8, or `None` for UTF-8.
    other: Option<encoding_rs::Decoder>,
    has_ended: bool,
    evidence: Evidence,
}

/// What the text so far says about whether it is read with the right encoding.
#[derive(Default)]
struct Evidence {
    /// Whether a byte order mark has settled the encoding.
    is_marked: bool,
    /// Whether any line has had well-formed text outside ASCII.
    has_other_text: bool,
    /// The first line that was malformed.
    malformed: Option<u64>,
}

impl Decoder {
    pub(super) fn new(key: &str) -> Self {
        let label = key.rsplit(['/', '.']).find_map(|it| it.strip_prefix("charset="));
        Self { label: label.map(str::to_owned), ..Self::default() }
    }

    /// Returns the encoding, with the length of its byte order mark.
    fn encoding(&self) -> Result<(&'static Encoding, usize), String> {
        let refused = |what| Err(format!("the file is {what}; save it as text in UTF-8"));
        match (&self.start[..], &self.label) {
            ([b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..], _) => {
                refused("a workbook or a ZIP archive")
            }
            ([0xff, 0xfe, 0, 0, ..], _) => refused("UTF-32"),
            (start, _) if let Some(marked) = Encoding::for_bom(start) => Ok(marked),
            (_, Some(label)) => {
                Encoding::for_label_no_replacement(label.as_bytes()).map(|it| (it, 0)).ok_or_else(
                    || format!("the charset {label:?} is not supported; save the file as UTF-8"),
                )
            }
            // Zero bytes are valid UTF-8, so unmarked UTF-16 would otherwise give garbled rows.
            (start, None) if start.iter().take(START_BYTES).any(|it| *it == 0) => {
                Err(UNKNOWN_ENCODING.to_owned())
            }
            (_, None) => Ok((UTF_8, 0)),
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Notes the decoded text of a line, as evidence of the file's encoding.
    pub(super) fn note(&mut self, line: u64, text: &[u8]) {
        if self.evidence.is_marked || text.is_ascii() {
            return;
        }
        if str::from_utf8(text).is_ok() {
            self.evidence.has_other_text = true;
        } else {
            self.evidence.malformed.get_or_insert(line);
        }
    }

    /// Returns a malformed line, if other lines are probably garbled. That line shows that the file
    /// has another encoding, so any text outside ASCII that did decode has done so only by chance.
    pub(super) fn proof_of_garbling(&self) -> Option<u64> {
        self.evidence.malformed.filter(|_| self.evidence.has_other_text)
    }

    /// Decodes bytes from the front of `input`. An empty `input` signals the end of the object.
    pub(super) fn decode(&mut self, input: &mut Bytes) -> Result<Vec<u8>, String> {
        let damaged = |error| format!("the compressed data is damaged or cut off ({error})");
        let compression = self.compression.take().map_or_else(|| Compression::of(input), Ok);
        let is_last = input.is_empty();
        let mut bytes =
            self.compression.insert(compression.map_err(damaged)?).step(input).map_err(damaged)?;
        self.has_ended = is_last && bytes.is_empty();
        if !self.has_begun {
            self.start.append(&mut bytes);
            if self.start.len() < START_BYTES && !self.has_ended {
                return Ok(bytes);
            }
            let (encoding, mark) = self.encoding()?;
            self.evidence.is_marked = mark > 0;
            self.other = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
            (bytes, self.has_begun) = (self.start.split_off(mark), true);
        }
        let Some(decoder) = &mut self.other else { return Ok(bytes) };
        let (mut rest, mut text, mut part) = (&bytes[..], Vec::new(), [0; 4_096]);
        loop {
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(rest, &mut part, self.has_ended);
            rest = &rest[read..];
            text.extend_from_slice(&part[..written]);
            match result {
                DecoderResult::InputEmpty => return Ok(text),
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => text.push(MALFORMED),
            }
        }
    }
}
