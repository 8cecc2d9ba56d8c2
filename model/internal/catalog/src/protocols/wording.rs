//! Phrases that the protocols share when they describe their bounds.

use ringleader_world::clock::Clocks;

/// Formats a number with its noun, such as "1 term" or "2 terms".
pub(crate) fn count(number: impl TryInto<u64>, noun: &str) -> String {
    match number.try_into().unwrap_or(u64::MAX) {
        1 => format!("1 {noun}"),
        number if noun.ends_with("sh") || noun.ends_with("ss") => format!("{number} {noun}es"),
        number => match noun.strip_suffix('y').filter(|stem| !stem.ends_with('e')) {
            Some(stem) => format!("{number} {stem}ies"),
            None => format!("{number} {noun}s"),
        },
    }
}

/// Returns the phrases whose condition is true.
#[must_use]
pub(crate) fn applicable(phrases: &[(bool, &str)]) -> Vec<String> {
    phrases.iter().filter(|(applies, _)| *applies).map(|(_, text)| (*text).to_owned()).collect()
}

/// Describes a model's assumptions about time. A model without clocks makes none, because any timer
/// may fire at any step.
#[must_use]
pub(crate) fn timing(clocks: Clocks, every_rate: bool) -> Vec<String> {
    match clocks {
        Clocks::Off => Vec::new(),
        Clocks::Prompt => vec!["restricted network: messages and timers on time".to_owned()],
        Clocks::Free { fastest, pauses, .. } => applicable(&[
            (fastest <= 1, "no clock drift"),
            (fastest > 1, &format!("clock rates 1 or {fastest}")),
            (fastest > 1 && !every_rate, "only a leader's clock runs slow"),
            (pauses == 0, "no process pauses"),
            (pauses > 0, &format!("{} per lease holder", count(pauses, "pause"))),
        ]),
    }
}
