//! The text encoding of session tokens.
//!
//! A token is the URL-safe base64 encoding, without padding, of these big-endian fields:
//!
//! | bytes | content |
//! |---|---|
//! | 1 | version: 1 |
//! | 8 | the cluster's id, folded with XOR |
//! | 8 | the bit set of untracked tables |
//! | 64 for each position | table, incarnation, epoch and log index (8 each); first and last key token (16 each) |
//! | 4 | CRC-32 of all preceding bytes |
//!
//! Tokens are not signed, because a forged token affects only where the reads of its own request
//! are sent.

use crate::ApiError;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringleader_core::ids::LogIndex;
use ringleader_protocols::keyspace::range::{KeyRange, Token};
use ringleader_protocols::keyspace::{Descriptor, Epoch};
pub use ringleader_protocols::session_token::{POSITIONS_MAX, Position, SessionToken};

/// The HTTP header that carries a token, in both requests and responses.
pub const HEADER: &str = "x-ringleader-session";

/// The header value that stands for a session that has done nothing yet.
pub const NEW: &str = "new";

/// The header value that stands for a session that may have seen any write.
const ALL: &str = "all";

const VERSION: u8 = 1;
const POSITION_BYTES: usize = 64;

/// The maximum length of an encoded token.
pub(crate) const LENGTH_MAX: usize = ((21 + POSITIONS_MAX * POSITION_BYTES) * 4).div_ceil(3);

/// Encodes a token of the given cluster as text.
#[must_use]
pub fn encode(cluster: u64, token: &SessionToken) -> String {
    let (positions, untracked) = token.parts();
    let mut bytes = Vec::with_capacity(21 + positions.len() * POSITION_BYTES);
    bytes.push(VERSION);
    bytes.extend([cluster, untracked].map(u64::to_be_bytes).as_flattened());
    for Position { table, incarnation, owned, applied, .. } in positions {
        bytes.extend(
            [*table, *incarnation, owned.epoch.0, applied.0].map(u64::to_be_bytes).as_flattened(),
        );
        bytes.extend(
            [owned.range.first().0, owned.range.last().0].map(u128::to_be_bytes).as_flattened(),
        );
    }
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes a token's text into the cluster's id and the token.
///
/// # Errors
/// When the text is damaged, or comes from a later release.
pub fn decode(text: &str) -> Result<(u64, SessionToken), ApiError> {
    if text.len() > LENGTH_MAX {
        return Err(invalid(&format!("is longer than {LENGTH_MAX} characters")));
    }
    let damaged = || invalid("is damaged");
    let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| damaged())?;
    let (content, checksum) = bytes.split_last_chunk().ok_or_else(damaged)?;
    match content {
        _ if crc32fast::hash(content) != u32::from_be_bytes(*checksum) => Err(damaged()),
        [VERSION, fields @ ..] => read_fields(fields).ok_or_else(damaged),
        [] => Err(damaged()),
        _ => Err(invalid("comes from a later release")),
    }
}

/// Parses the value of a request's header, which holds one or more comma-separated tokens of this
/// cluster, and merges them into one.
///
/// # Errors
/// As [`decode`], and for a token of another cluster.
pub fn parse(cluster: u64, header: &str) -> Result<SessionToken, ApiError> {
    let mut all = SessionToken::default();
    for text in header.split(',').map(str::trim).filter(|it| *it != NEW) {
        let (issuer, token) =
            if text == ALL { (cluster, SessionToken::UNTRACKED) } else { decode(text)? };
        if issuer != cluster {
            return Err(invalid("belongs to another cluster or region"));
        }
        all.join(&token, POSITIONS_MAX);
    }
    Ok(all)
}

fn invalid(cause: &str) -> ApiError {
    ApiError::validation(format!(
        "The session token in {HEADER} {cause}. Pass a token from this cluster unchanged, or '{NEW}' to begin a session"
    ))
}

fn read_fields(mut bytes: &[u8]) -> Option<(u64, SessionToken)> {
    fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
        bytes.split_off(..N)?.try_into().ok()
    }
    let number = |bytes: &mut &[u8]| take(bytes).map(u64::from_be_bytes);
    let key = |bytes: &mut &[u8]| take(bytes).map(u128::from_be_bytes).map(Token);
    let bytes = &mut bytes;
    let (cluster, untracked, mut positions) = (number(bytes)?, number(bytes)?, Vec::new());
    while !bytes.is_empty() {
        let (table, incarnation) = (number(bytes)?, number(bytes)?);
        let (epoch, applied) = (Epoch(number(bytes)?), LogIndex(number(bytes)?));
        let owned = Descriptor::new(KeyRange::new(key(bytes)?, key(bytes)?)?, epoch);
        positions.push(Position::new(table, incarnation, owned, applied));
    }
    Some((cluster, SessionToken::from_parts(positions, untracked)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(table: u64, applied: u64) -> Position {
        Position::new(table, 2, Descriptor::WHOLE, LogIndex(applied))
    }

    fn cause(header: &str) -> String {
        parse(9, header).unwrap_err().message().to_owned()
    }

    #[test]
    fn the_text_of_a_token_does_not_change() {
        let token = SessionToken::from_parts(vec![at(1, 3)], 4);
        let text = "AQAAAAAAAAAJAAAAAAAAAAQAAAAAAAAAAQAAAAAAAAACAAAAAAAAAAEAAAAAAAAAAwAAAAAAAAAAAAAAAAAAAAD_____________________AReKcg";
        assert_eq!((encode(9, &token).as_str(), parse(9, text)), (text, Ok(token)));
    }

    #[test]
    fn every_changed_or_missing_character_is_noticed() {
        let text = encode(9, &at(1, 3).into());
        for at in 0..text.len() {
            let other = if &text[at..=at] == "A" { "B" } else { "A" };
            for damaged in [&[&text[..at], other, &text[at + 1..]].concat(), &text[..at]] {
                assert!(cause(damaged).contains("is damaged"), "{damaged}");
            }
        }
        assert!(cause(&encode(8, &SessionToken::default())).contains("another cluster"));
        assert!(cause(&"A".repeat(LENGTH_MAX + 1)).contains("longer than 2076"));
    }

    #[test]
    fn tokens_are_joined_and_stay_within_their_bound() {
        let texts: Vec<_> = (0..40).map(|table| encode(9, &at(table, 5).into())).collect();
        let all = parse(9, &format!("new, {}", texts.join(" ,"))).unwrap();
        assert_eq!(encode(9, &all).len(), LENGTH_MAX);
        assert!((0..40).all(|table| !all.allows(&at(table, 4))));
        assert!(all.allows(&at(39, 5)) && all.needs_leader(0));
        assert_eq!(parse(9, &format!("{},all", texts[0])), Ok(SessionToken::UNTRACKED));
    }
}
