//! Times in the form that signatures use, such as `20150830T123600Z`.

use chrono::{DateTime, Datelike as _, NaiveDate, Timelike as _};

/// Parses a time such as `20150830T123600Z` into seconds since 1970. Every field must have its full
/// width.
#[must_use]
pub fn unix_seconds(text: &str) -> Option<u64> {
    let bytes = text.as_bytes();
    if bytes.len() != 16 || bytes[8] != b'T' || bytes[15] != b'Z' {
        return None;
    }
    let field = |from: usize, to: usize| -> Option<u32> {
        bytes[from..to].iter().try_fold(0, |sum, &it| Some(sum * 10 + char::from(it).to_digit(10)?))
    };
    let date = NaiveDate::from_ymd_opt(field(0, 4)?.cast_signed(), field(4, 6)?, field(6, 8)?)?;
    let minute = date.and_hms_opt(field(9, 11)?, field(11, 13)?, 0)?.and_utc().timestamp();
    // A leap second counts as the first second of the next minute.
    let second = field(13, 15).filter(|&it| it <= 60)?;
    Some(u64::try_from(minute).ok()? + u64::from(second))
}

/// Formats seconds since 1970 as a time such as `20150830T123600Z`.
#[must_use]
pub fn basic_format(unix: u64) -> String {
    let time = i64::try_from(unix).ok().and_then(|it| DateTime::from_timestamp(it, 0));
    let time = time.unwrap_or(DateTime::<chrono::Utc>::MAX_UTC);
    let (year, month, day) = (time.year(), time.month(), time.day());
    let (hour, minute, second) = (time.hour(), time.minute(), time.second());
    format!("{year:04}{month:02}{day:02}T{hour:02}{minute:02}{second:02}Z")
}
