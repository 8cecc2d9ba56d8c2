//! Compressed bodies, in both directions (RFC 9110, section 8.4).

use flate2::Compression;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use flate2::read::{GzEncoder, ZlibEncoder};
use hyper::HeaderMap;
use hyper::header::{ACCEPT_ENCODING, CONTENT_ENCODING};
use std::io::Read;

/// The minimum length of a response that is compressed. Shorter responses are sent uncompressed, as
/// on AWS.
pub(crate) const COMPRESSED_LENGTH_MIN: usize = 4_096;

/// A content coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coding {
    Identity,
    Gzip,
    /// The zlib format.
    Deflate,
}

/// Why a body cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyError {
    /// The decompressed body exceeds the limit.
    TooLong,
    /// The body is not valid in the coding that its headers declare.
    Damaged,
}

impl Coding {
    fn named(name: &str) -> Option<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "" | "identity" => Some(Self::Identity),
            "gzip" | "x-gzip" => Some(Self::Gzip),
            "deflate" => Some(Self::Deflate),
            _ => None,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Gzip => "gzip",
            Self::Deflate => "deflate",
        }
    }

    /// Returns the coding of a request's body, or `None` if that coding is not supported.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let Some(value) = headers.get(CONTENT_ENCODING) else { return Some(Self::Identity) };
        Self::named(value.to_str().ok()?)
    }

    /// Returns the coding that the client prefers for the response. Among codings of equal weight
    /// the first wins, and `*` stands for every coding that is not listed. As on AWS, the weight of
    /// `identity` is ignored.
    pub(crate) fn accepted(headers: &HeaderMap) -> Self {
        // Skip parsing for `identity`, which most SDKs send.
        if headers.get_all(ACCEPT_ENCODING).iter().all(|it| it == "identity") {
            return Self::Identity;
        }
        let find = |wanted: &str| {
            let values = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|it| it.to_str().ok());
            let mut choices = values.flat_map(|value| value.split(',')).map(weighted).enumerate();
            choices
                .find(|(_, (name, _))| name.eq_ignore_ascii_case(wanted))
                .map(|(position, (_, weight))| (weight, position))
        };
        let mut best = (Self::Identity, 0.0, 0);
        for coding in [Self::Gzip, Self::Deflate] {
            if let Some((weight, position)) = find(coding.name()).or_else(|| find("*"))
                && (weight > best.1 || weight >= best.1 && position < best.2)
            {
                best = (coding, weight, position);
            }
        }
        best.0
    }
}

/// Parses one entry of `Accept-Encoding` into its name and weight. Only the first `q=` counts, and
/// the weight is capped at 1.
fn weighted(choice: &str) -> (&str, f32) {
    let mut parts = choice.split(';').map(str::trim);
    let name = parts.next().unwrap_or_default();
    let weight = parts.find_map(|part| part.strip_prefix("q=").or_else(|| part.strip_prefix("Q=")));
    (name, weight.and_then(|it| it.parse::<f32>().ok()).unwrap_or(1.0).min(1.0))
}

/// Decompresses a body to at most `limit` bytes. The limit is needed because a small body may
/// expand enormously.
pub(crate) fn inflate(body: &[u8], coding: Coding, limit: usize) -> Result<Vec<u8>, BodyError> {
    let (mut rest, mut content) = (body, Vec::new());
    let mut read = |from: &mut dyn Read| from.take(limit as u64 + 1).read_to_end(&mut content);
    let length = match coding {
        Coding::Identity => read(&mut rest),
        Coding::Gzip => read(&mut MultiGzDecoder::new(&mut rest)),
        Coding::Deflate => read(&mut ZlibDecoder::new(&mut rest)),
    };
    match length {
        Ok(length) if length > limit => Err(BodyError::TooLong),
        Ok(_) if rest.is_empty() && !body.is_empty() => Ok(content),
        Ok(_) | Err(_) => Err(BodyError::Damaged),
    }
}

/// Compresses an answer.
pub(crate) fn deflate(body: Vec<u8>, coding: Coding) -> Vec<u8> {
    let mut packed = Vec::new();
    let read = match coding {
        Coding::Identity => return body,
        Coding::Gzip => GzEncoder::new(&body[..], Compression::fast()).read_to_end(&mut packed),
        Coding::Deflate => {
            ZlibEncoder::new(&body[..], Compression::fast()).read_to_end(&mut packed)
        }
    };
    read.expect("memory can always be read and written");
    packed
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::HeaderValue;

    const BOTH: [Coding; 2] = [Coding::Gzip, Coding::Deflate];

    #[test]
    fn a_body_survives_the_round_trip_within_its_limit() {
        for coding in BOTH {
            let bomb = deflate(vec![0; 4 << 20], coding);
            assert!(bomb.len() < 64 << 10);
            assert_eq!(inflate(&bomb, coding, (4 << 20) - 1), Err(BodyError::TooLong));
            assert_eq!(inflate(&bomb, coding, 4 << 20), Ok(vec![0; 4 << 20]));
        }
    }

    #[test]
    fn a_gzip_body_may_have_several_members() {
        let members = [&b"{"[..], b"}"].map(|it| deflate(it.to_vec(), Coding::Gzip)).concat();
        assert_eq!(inflate(&members, Coding::Gzip, 10).unwrap(), b"{}");
    }

    #[test]
    fn damaged_bodies_are_refused() {
        for coding in BOTH {
            let packed = deflate(vec![7; 2_000], coding);
            let mut spoiled = packed.clone();
            *spoiled.last_mut().unwrap() ^= 1;
            let (cut, followed) = (&packed[..packed.len() - 1], [&packed[..], b"x"].concat());
            for body in [&b""[..], b"{}", cut, &spoiled, &followed] {
                assert_eq!(inflate(body, coding, 3_000), Err(BodyError::Damaged), "{body:?}");
            }
        }
    }

    #[test]
    fn headers_choose_the_coding() {
        let headers = |name, value: &'static str| {
            HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
        };
        for (value, expected) in [
            ("GZIP", Some(Coding::Gzip)),
            ("deflate", Some(Coding::Deflate)),
            ("identity", Some(Coding::Identity)),
            ("br", None),
        ] {
            assert_eq!(Coding::of(&headers(CONTENT_ENCODING, value)), expected, "{value}");
        }
        assert_eq!(Coding::of(&HeaderMap::new()), Some(Coding::Identity));
        for (value, expected) in [
            ("gzip, deflate", Coding::Gzip),
            ("br, deflate, gzip", Coding::Deflate),
            ("deflate;q=0.2, gzip;q=0.5", Coding::Gzip),
            ("gzip;q=0", Coding::Identity),
            ("identity", Coding::Identity),
            ("gzip;q=0.5, identity;q=0.8", Coding::Gzip),
            ("br, identity, deflate, gzip", Coding::Deflate),
            ("*", Coding::Gzip),
            ("*, gzip;q=0.5", Coding::Deflate),
            ("*;q=0", Coding::Identity),
            ("x-gzip", Coding::Identity),
            ("gzip;q=0.0001, identity;q=0.5", Coding::Gzip),
            ("gzip;q=31, deflate;q=51", Coding::Gzip),
            ("gzip; q=0;q=1", Coding::Identity),
        ] {
            assert_eq!(Coding::accepted(&headers(ACCEPT_ENCODING, value)), expected, "{value}");
        }
    }
}
