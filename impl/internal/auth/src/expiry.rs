//! Parses the names and the validity period of an X.509 certificate (RFC 5280, section 4.1), which
//! the TLS library does not expose.

use ringleader_sigv4::unix_seconds;

const VERSION_TAG: u8 = 0xa0;

/// The issuer, subject and validity period of a certificate. Names are in DER, and times are
/// seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Validity<'a> {
    pub issuer: &'a [u8],
    pub subject: &'a [u8],
    pub not_before: u64,
    pub not_after: u64,
}

/// Returns the content of the first DER element, and the bytes after that element.
fn element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let (&[_tag, length], rest) = der.split_first_chunk()?;
    if length < 0x80 {
        return rest.split_at_checked(length.into());
    }
    let (digits, rest) = rest.split_at_checked((length & 0x7f).into())?;
    rest.split_at_checked(digits.iter().fold(0, |sum, it| (sum << 8) | usize::from(*it)))
}

fn time(text: &[u8]) -> Option<u64> {
    let text = str::from_utf8(text).ok()?;
    let (date, time) = text.split_at_checked(text.len().checked_sub("HHMMSSZ".len())?)?;
    let century = match date.len() {
        6 if date < "50" => "20",
        6 => "19",
        _ => "",
    };
    unix_seconds(&format!("{century}{date}T{time}"))
}

impl<'a> Validity<'a> {
    pub fn of(der: &'a [u8]) -> Option<Self> {
        let mut fields = element(element(der)?.0)?.0;
        // Skip the version, which is optional, and then the serial number and the algorithm.
        for _ in 0..2 + u8::from(fields.first() == Some(&VERSION_TAG)) {
            fields = element(fields)?.1;
        }
        let (issuer, fields) = element(fields)?;
        let (dates, fields) = element(fields)?;
        let (not_before, rest) = element(dates)?;
        let (not_before, not_after) = (time(not_before).unwrap_or(0), time(element(rest)?.0)?);
        Some(Self { issuer, subject: element(fields)?.0, not_before, not_after })
    }
}
