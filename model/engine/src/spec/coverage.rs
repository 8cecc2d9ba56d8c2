//! Sorts the actions of any model into kinds, so that a search can count them.

use std::collections::BTreeSet;
use std::fmt::{self, Debug, Write};
use std::sync::{Mutex, PoisonError};

/// The name under which coverage counts the steps to states outside the model's boundary.
pub(crate) const LEFT_BOUNDARY: &str = "steps that left `within_boundary`";

/// Returns the first word of a value's `Debug` form, which for an enum is the name of its variant.
#[must_use]
pub fn kind_of(value: &dyn Debug) -> &'static str {
    Kind::of(value).name()
}

/// The first word of an action's `Debug` form, which for an enum is the variant. It is padded with zeros.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Kind(pub(super) [u8; 32]);

impl Kind {
    /// The kind of every step that leaves the boundary. No action name consists of these bytes.
    pub(super) const OUTSIDE: Self = Self([u8::MAX; 32]);

    pub(super) fn of(action: &dyn Debug) -> Self {
        let mut kind = Self::default();
        let _ = write!(kind, "{action:?}");
        kind
    }

    /// Returns the kind's name. Reports hold `&'static str`, so each distinct name is leaked once.
    pub(super) fn name(&self) -> &'static str {
        static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
        if *self == Self::OUTSIDE {
            return LEFT_BOUNDARY;
        }
        let word = str::from_utf8(&self.0).unwrap_or_default().trim_end_matches('\0');
        if !word.starts_with(char::is_alphabetic) {
            return "step";
        }
        let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
        let name = names.get(word).copied().unwrap_or_else(|| word.to_owned().leak());
        names.insert(name);
        name
    }
}

impl Write for Kind {
    /// Stores the first word, and then returns an error on purpose to skip formatting the action's
    /// fields.
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let word = text.bytes().take_while(u8::is_ascii_alphanumeric);
        self.0.iter_mut().zip(word).for_each(|(slot, byte)| *slot = byte);
        Err(fmt::Error)
    }
}
