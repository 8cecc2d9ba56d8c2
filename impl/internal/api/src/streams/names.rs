//! The strings by which clients identify streams, shards, records and positions.

use super::arn::shown_arn;
use crate::security::stream_arn;
use crate::{ApiError, ErrorKind, Place};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ringleader_item::{StreamDetails, TableId, TableName};
use ringleader_protocols::changes::{Shard, ShardId};
use ringleader_protocols::keyspace::range::Token;
use std::fmt;

/// How long an iterator can be used, in milliseconds.
pub(crate) const ITERATOR_LIFETIME_MS: u64 = 15 * 60_000;

const DAY_MS: u64 = 86_400_000;

/// A stream, identified by the parts of its ARN. The ordering of this type is the order in which
/// streams are listed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct StreamName {
    /// The name of the stream's table.
    pub table: TableName,
    /// The stream's label.
    pub label: u64,
}

impl From<&StreamDetails> for StreamName {
    fn from(details: &StreamDetails) -> Self {
        Self { table: details.table.clone(), label: details.stream.label }
    }
}

impl StreamName {
    /// Returns the ARN under which responses show the stream of the table `id`.
    #[must_use]
    pub(crate) fn arn(&self, id: TableId, place: &Place) -> String {
        shown_arn(&place.table(&self.table), id, self.label)
    }

    /// Returns the error for a stream that does not exist, or no longer does.
    #[must_use]
    pub fn not_found(&self, place: &Place) -> ApiError {
        stream_not_found(&stream_arn(&place.table(&self.table), self.label))
    }

    /// Parses a stream's ARN into its account and the stream's name.
    pub(super) fn parse(arn: &str) -> Result<(&str, Self), ApiError> {
        let invalid = || ApiError::validation("Invalid StreamArn");
        let (account, resource) =
            crate::request::parameters::of_resource(arn).ok_or_else(invalid)?;
        let (table, label) = resource.split_once("/stream/").ok_or_else(invalid)?;
        let table = TableName::new(table).map_err(|_| invalid())?;
        let label = parse_label(label).ok_or_else(|| stream_not_found(arn))?;
        Ok((account, Self { table, label }))
    }
}

fn stream_not_found(arn: &str) -> ApiError {
    let message = format!("Requested resource not found: Stream: {arn} not found");
    ApiError::new(ErrorKind::ResourceNotFound, message)
}

fn days_in_month(year: u64, month: u64) -> u64 {
    let is_leap = year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400));
    match month {
        2 => 28 + u64::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Iterates over the months from 1970 through 9999, as year, month and number of days.
fn months() -> impl Iterator<Item = (u64, u64, u64)> {
    let of_year = |year| (1..=12).map(move |month| (year, month, days_in_month(year, month)));
    (1970..=9999).flat_map(of_year)
}

/// Formats a label, such as `2026-05-11T21:21:33.291`.
pub(crate) fn label_text(unix_ms: u64) -> String {
    let (mut day, ms) = (unix_ms / DAY_MS, unix_ms % DAY_MS);
    let found = months().find(|(_, _, days)| day.checked_sub(*days).map(|it| day = it).is_none());
    let (year, month, _) = found.unwrap_or((9999, 12, 0));
    let (hour, minute, second) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60);
    format!("{year}-{month:02}-{:02}T{hour:02}:{minute:02}:{second:02}.{:03}", day + 1, ms % 1_000)
}

fn parse_label(text: &str) -> Option<u64> {
    let numbers = text.split(['-', 'T', ':', '.']).map(|it| it.parse::<u16>().ok().map(u64::from));
    let numbers = numbers.collect::<Option<Vec<_>>>()?;
    let [year, month, day, hour, minute, second, ms] = numbers[..] else { return None };
    let earlier = months().take_while(|it| (it.0, it.1) < (year, month));
    let days = earlier.map(|(_, _, days)| days).sum::<u64>() + day.checked_sub(1)?;
    let unix_ms = days * DAY_MS + ((hour * 60 + minute) * 60 + second) * 1_000 + ms;
    (label_text(unix_ms) == text).then_some(unix_ms)
}

/// Formats a shard's `ShardId`. The strings sort in the same order as the ids.
#[must_use]
pub(crate) fn shard_text(id: ShardId) -> String {
    format!("shardId-{:020}-{:032x}", id.opened_unix_ms, id.first.0)
}

pub(super) fn parse_shard(text: &str) -> Option<ShardId> {
    let (opened, first) = text.strip_prefix("shardId-")?.split_once('-')?;
    let id = ShardId::new(opened.parse().ok()?, Token(u128::from_str_radix(first, 16).ok()?));
    (shard_text(id) == text).then_some(id)
}

/// Returns the greatest shard id whose string does not sort after `text`, which may be any string.
pub(super) fn last_shard_up_to(text: &str) -> Option<ShardId> {
    let fits = |opened, first| *shard_text(ShardId::new(opened, Token(first))) <= *text;
    // Binary search: from the highest bit down, set each bit if the id still does not sort after
    // `text`.
    let opened = (0..64).rev().fold(0, |it, bit| it | u64::from(fits(it | 1 << bit, 0)) << bit);
    let first =
        (0..128).rev().fold(0, |it, bit| it | u128::from(fits(opened, it | 1 << bit)) << bit);
    fits(opened, first).then(|| ShardId::new(opened, Token(first)))
}

/// A sequence number as clients see it: the digit `1`, then 20 digits for the record's number in
/// its partition, then 12 digits that distinguish partitions. The fixed length lets clients compare
/// it either as a string or as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceNumber {
    sequence: u64,
    partition: u128,
}

impl SequenceNumber {
    /// The largest prime of 12 digits.
    const PARTITIONS: u128 = 999_999_999_989;

    pub(super) fn new(shard: ShardId, sequence: u64) -> Self {
        Self { sequence, partition: shard.first.0 % Self::PARTITIONS }
    }

    pub(super) fn parse(text: &str) -> Result<Self, ApiError> {
        let parse = || {
            let (sequence, partition) = text.strip_prefix('1')?.split_at_checked(20)?;
            Some(Self { sequence: sequence.parse().ok()?, partition: partition.parse().ok()? })
        };
        let number = parse().filter(|number| number.to_string() == text);
        number.ok_or_else(|| ApiError::validation(format!("Invalid SequenceNumber: {text}")))
    }

    /// Returns the record's number within a shard, whose records so far end before `end`.
    ///
    /// # Errors
    /// If it is not a number of this shard.
    pub fn within(self, shard: &Shard, end: u64) -> Result<u64, ApiError> {
        if self == Self::new(shard.id, self.sequence) && (shard.start..end).contains(&self.sequence)
        {
            return Ok(self.sequence);
        }
        let shard = shard_text(shard.id);
        Err(ApiError::validation(format!("Invalid SequenceNumber {self} for the shard {shard}")))
    }
}

impl fmt::Display for SequenceNumber {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "1{:020}{:012}", self.sequence, self.partition)
    }
}

/// A position in a shard. The server keeps no state for an iterator, so it works on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardIterator {
    /// The stream.
    pub stream: StreamName,
    /// The id of the stream's table.
    pub table_id: TableId,
    /// The shard.
    pub shard: ShardId,
    /// The sequence number at which to continue reading, or `None` for the oldest record that
    /// remains at the time of the read.
    pub position: Option<u64>,
    /// When the iterator was issued, in milliseconds since 1970.
    pub issued_unix_ms: u64,
    /// The resource name of the stream, if the iterator's text begins with it.
    arn: Option<String>,
}

impl ShardIterator {
    /// Creates an iterator that is issued at `now_unix_ms`.
    #[must_use]
    pub fn new(
        stream: &StreamDetails,
        shard: ShardId,
        position: Option<u64>,
        now_unix_ms: u64,
    ) -> Self {
        let (table_id, issued_unix_ms) = (stream.table_id, now_unix_ms);
        Self { stream: stream.into(), table_id, shard, position, issued_unix_ms, arn: None }
    }

    /// Makes the iterator's text begin with the resource name of its stream, as on AWS. `GetRecords` takes both
    /// forms.
    #[must_use]
    pub fn with_arn(self, place: &Place) -> Self {
        Self { arn: Some(self.stream.arn(self.table_id, place)), ..self }
    }

    /// The text that a client gets.
    pub(super) fn text(&self) -> String {
        match &self.arn {
            Some(arn) => format!("{arn}|1|{}", self.encoded_fields()),
            None => self.encoded_fields(),
        }
    }

    /// Encodes the iterator's fields and their checksum in base64.
    fn encoded_fields(&self) -> String {
        let Self { stream: StreamName { table, label }, table_id, issued_unix_ms, .. } = self;
        let position = self.position.map_or_default(|it| it.to_string());
        let (id, shard) = (table_id.0, shard_text(self.shard));
        let fields = format!("1|{table}|{label}|{id}|{shard}|{position}|{issued_unix_ms}");
        let checksum = crc32fast::hash(fields.as_bytes()).to_be_bytes();
        URL_SAFE_NO_PAD.encode([&checksum, fields.as_bytes()].concat())
    }

    /// Parses an iterator with or without the ARN prefix. Also returns the ARN's account, if there
    /// is one.
    pub(super) fn parse_any(text: &str) -> Option<(Option<&str>, Self)> {
        let Some((arn, rest)) = text.split_once("|1|") else {
            return Some((None, Self::parse(text)?));
        };
        let ((account, stream), iterator) = (StreamName::parse(arn).ok()?, Self::parse(rest)?);
        (stream == iterator.stream).then_some((Some(account), iterator))
    }

    fn parse(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let fields: Vec<_> = str::from_utf8(bytes.get(4..)?).ok()?.split('|').collect();
        let [_, table, label, id, shard, position, issued] = fields[..] else { return None };
        let iterator = Self {
            stream: StreamName { table: TableName::new(table).ok()?, label: label.parse().ok()? },
            table_id: TableId(id.parse().ok()?),
            shard: parse_shard(shard)?,
            position: position.parse().ok(),
            issued_unix_ms: issued.parse().ok()?,
            arn: None,
        };
        (iterator.text() == text).then_some(iterator)
    }

    /// Checks that the iterator is not too old.
    ///
    /// # Errors
    /// `ExpiredIteratorException` if it is.
    pub fn check_age(&self, now_unix_ms: u64) -> Result<(), ApiError> {
        if now_unix_ms.saturating_sub(self.issued_unix_ms) <= ITERATOR_LIFETIME_MS {
            return Ok(());
        }
        let (issued, now) = (label_text(self.issued_unix_ms), label_text(now_unix_ms));
        let message = format!(
            "Iterator expired. The iterator was created at time {issued} while right now it is {now} \
             which is further in the future than the tolerated delay of {ITERATOR_LIFETIME_MS} \
             milliseconds."
        );
        Err(ApiError::new(ErrorKind::ExpiredIterator, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_a_time_in_utc() {
        for (unix_ms, text) in [
            (0, "1970-01-01T00:00:00.000"),
            (951_868_799_999, "2000-02-29T23:59:59.999"),
            (1_431_379_293_291, "2015-05-11T21:21:33.291"),
        ] {
            assert_eq!((label_text(unix_ms).as_str(), parse_label(text)), (text, Some(unix_ms)));
        }
        for text in
            ["", "2015-02-30T00:00:00.000", "2015-5-11T21:21:33.291", "1969-01-01T00:00:00.000"]
        {
            assert_eq!(parse_label(text), None, "{text}");
        }
    }

    #[test]
    fn any_text_is_a_position_among_the_shards() {
        let id = ShardId::new(1_700_000_000_000, Token(77));
        for (text, last) in [
            (shard_text(id), Some(id)),
            (shard_text(id) + "0", Some(id)),
            ("z".repeat(40), Some(ShardId::new(u64::MAX, Token(u128::MAX)))),
            ("a".repeat(40), None),
        ] {
            assert_eq!(last_shard_up_to(&text), last, "{text}");
        }
    }

    #[test]
    fn an_iterator_detects_damage_and_expires() {
        let iterator = ShardIterator {
            stream: StreamName { table: TableName::new("t".repeat(255)).unwrap(), label: 5 },
            table_id: TableId(u128::MAX),
            shard: ShardId::new(6, Token(u128::MAX)),
            position: Some(7),
            issued_unix_ms: 8,
            arn: None,
        };
        let text = iterator.text();
        assert!(text.len() <= 2_048 && shard_text(iterator.shard).len() <= 65);
        assert_eq!(ShardIterator::parse_any(&text), Some((None, iterator.clone())));
        let place = Place::default();
        let whole = iterator.clone().with_arn(&place).text();
        assert!(whole.starts_with("arn:aws:dynamodb:") && whole.len() <= 2_048, "{whole}");
        let parsed = ShardIterator::parse_any(&whole);
        assert_eq!(parsed, Some((Some(place.account.as_str()), iterator.clone())));
        assert_eq!(ShardIterator::parse_any(&whole.replacen("ttt", "tut", 1)), None);
        assert_eq!(ShardIterator::parse(&text.replacen("dHR0", "dXR0", 1)), None);
        assert_eq!(iterator.check_age(8 + ITERATOR_LIFETIME_MS), Ok(()));
        let error = iterator.check_age(9 + ITERATOR_LIFETIME_MS).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ExpiredIterator);
    }
}
