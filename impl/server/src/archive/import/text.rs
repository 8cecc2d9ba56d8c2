//! From the bytes of an object to its text. The first bytes say whether it is gzip or zstd, and whether it is UTF-16.

use bytes::{Buf, Bytes};
use encoding_rs::{DecoderResult, Encoding, UTF_8};
use flate2::write::MultiGzDecoder;
use std::io::{self, Write};
use std::mem::take;
use zstd::stream::raw::{self, Operation};

/// About the most that one step yields, however well the object is compressed.
const STEP_BYTES: usize = 128 << 10;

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

    /// With an empty input it yields what is left, and then nothing.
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
    /// The first bytes, until they are enough for a byte order mark.
    start: Vec<u8>,
    has_begun: bool,
    utf16: Option<encoding_rs::Decoder>,
    has_ended: bool,
}

impl Decoder {
    pub(super) fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Takes bytes from the front of `input`. An empty input is the end of the object.
    pub(super) fn decode(&mut self, input: &mut Bytes) -> Result<Vec<u8>, String> {
        let damaged = |error| format!("the compressed data is damaged or cut off ({error})");
        let compression = self.compression.take().map_or_else(|| Compression::of(input), Ok);
        let is_last = input.is_empty();
        let mut bytes =
            self.compression.insert(compression.map_err(damaged)?).step(input).map_err(damaged)?;
        self.has_ended = is_last && bytes.is_empty();
        if !self.has_begun {
            self.start.append(&mut bytes);
            if self.start.len() < 3 && !self.has_ended {
                return Ok(bytes);
            }
            let (encoding, mark) = Encoding::for_bom(&self.start).unwrap_or((UTF_8, 0));
            self.utf16 = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
            (bytes, self.has_begun) = (self.start.split_off(mark), true);
        }
        let Some(utf16) = &mut self.utf16 else { return Ok(bytes) };
        let mut text = String::with_capacity(2 * bytes.len() + 16);
        let (result, _) =
            utf16.decode_to_string_without_replacement(&bytes, &mut text, self.has_ended);
        (result == DecoderResult::InputEmpty)
            .then(|| text.into_bytes())
            .ok_or_else(|| "the UTF-16 is malformed".to_owned())
    }
}
