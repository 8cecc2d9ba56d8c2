//! A model of a key-value store of strings, with get, put, append, delete and compare-and-set. A
//! key that was never written, or was deleted, holds the empty string.
//!
//! A text is *hopeless* if it is not a prefix of any text that an operation of the partition reads
//! or compares with. Appending to a hopeless text gives another hopeless text, and no operation can
//! tell two hopeless texts apart: every get and every successful compare-and-set is illegal on
//! them, every failed compare-and-set is legal, and a put or delete replaces them. All hopeless
//! texts are therefore merged into one state ([`Observed`]). Otherwise every order of concurrent
//! appends would be a separate state.

mod unknown;

use std::sync::Arc;

use crate::history::Operation;
use crate::model::{Foresight, Model, Nature, Quotient};
use crate::token::Token;

/// Key-value pairs; see the [module](self).
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyValue;

/// One operation on one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyValueAction {
    /// The key.
    pub key: Token,
    /// The request and its result.
    pub call: KeyValueCall,
}

/// A request on a key, and its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum KeyValueCall {
    /// Read the text.
    Get {
        /// The result of the read. Meaningless if the outcome is unknown.
        seen: Arc<str>,
    },
    /// Replace the text.
    Put {
        /// The new text.
        value: Arc<str>,
    },
    /// Add to the end of the text.
    Append {
        /// The text to append.
        value: Arc<str>,
    },
    /// Make the text empty.
    Delete,
    /// Replace the text if it is the expected one.
    Cas {
        /// The expected text.
        from: Arc<str>,
        /// The new text.
        to: Arc<str>,
        /// Whether the text was replaced. True if the outcome is unknown.
        applied: bool,
    },
}

impl KeyValueCall {
    /// Returns the text that the call reads or compares with.
    const fn compared(&self) -> Option<&Arc<str>> {
        match self {
            Self::Get { seen: text } | Self::Cas { from: text, .. } => Some(text),
            Self::Put { .. } | Self::Append { .. } | Self::Delete => None,
        }
    }
}

/// The texts that the operations of a partition read or compare with.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The texts, sorted and without duplicates.
    texts: Vec<Arc<str>>,
    /// The [`head`] of each text. A search in these numbers touches much less memory.
    heads: Vec<u128>,
    /// The representative of all hopeless texts, which is itself hopeless.
    hopeless: Arc<str>,
}

/// Returns the first 16 bytes of a text as a number, which sorts as the text does.
fn head(text: &str) -> u128 {
    let (mut bytes, length) = ([0; 16], text.len().min(16));
    bytes[..length].copy_from_slice(&text.as_bytes()[..length]);
    u128::from_be_bytes(bytes)
}

impl Observed {
    /// Collects the texts that these calls read or compare with.
    pub fn of<'a>(calls: impl Iterator<Item = &'a KeyValueCall>) -> Self {
        let mut texts: Vec<_> =
            calls.filter_map(KeyValueCall::compared).map(|it| (head(it), it)).collect();
        texts.sort_unstable();
        texts.dedup();
        let (heads, texts): (_, Vec<_>) =
            texts.into_iter().map(|(head, it)| (head, it.clone())).unzip();
        // Every comparison with the representative is quick if its first character decides it.
        let mut observed = Self { texts, heads, hopeless: "".into() };
        let mut letters = (char::MIN..=char::MAX).map(|letter| letter.to_string());
        let longer = || "?".repeat(observed.texts.iter().map(|it| it.len()).sum::<usize>() + 1);
        observed.hopeless = letters.find(|it| !observed.has_hope(it)).unwrap_or_else(longer).into();
        observed
    }

    /// Returns `text` unchanged, or the representative of all hopeless texts if `text` is hopeless.
    #[must_use]
    pub fn image(&self, text: Arc<str>) -> Arc<str> {
        let has_hope = !text.starts_with(&*self.hopeless) && self.has_hope(&text);
        if has_hope { text } else { self.hopeless.clone() }
    }

    fn has_hope(&self, text: &str) -> bool {
        let own = head(text);
        let first = self.heads.partition_point(|other| *other < own);
        let mut alike = 1;
        while self.heads.get(first + alike) == Some(&own) {
            alike *= 2;
        }
        let near = &self.texts[first..self.texts.len().min(first + alike)];
        let at = first + near.partition_point(|other| **other < *text);
        // In sorted order, the texts that start with `text` are contiguous and begin at `at`.
        self.texts.get(at).is_some_and(|next| next.starts_with(text))
    }
}

impl Model for KeyValue {
    type Action = KeyValueAction;
    type State = Arc<str>;
    type Key = Token;

    fn key(&self, action: &KeyValueAction) -> Token {
        action.key
    }

    fn initial(&self) -> Arc<str> {
        "".into()
    }

    fn step(&self, state: &Arc<str>, action: &KeyValueAction) -> Option<Arc<str>> {
        match &action.call {
            KeyValueCall::Get { seen } => (seen == state).then(|| state.clone()),
            KeyValueCall::Put { value } => Some(value.clone()),
            KeyValueCall::Append { value } if value.is_empty() => Some(state.clone()),
            KeyValueCall::Append { value } => Some([&**state, &**value].concat().into()),
            KeyValueCall::Delete => Some(self.initial()),
            KeyValueCall::Cas { from, to, applied: true } => (from == state).then(|| to.clone()),
            KeyValueCall::Cas { from, .. } => (from != state).then(|| state.clone()),
        }
    }

    fn nature(&self, action: &KeyValueAction) -> Nature {
        match &action.call {
            KeyValueCall::Get { .. } | KeyValueCall::Cas { applied: false, .. } => Nature::Pure,
            KeyValueCall::Put { .. } | KeyValueCall::Delete => Nature::Constant,
            KeyValueCall::Append { .. } => Nature::Total,
            KeyValueCall::Cas { from, to, .. } if from == to => Nature::Pure,
            KeyValueCall::Cas { .. } => Nature::Partial,
        }
    }

    fn quotient(&self, partition: &[Operation<KeyValueAction>]) -> Option<Quotient<Arc<str>>> {
        let observed = Observed::of(partition.iter().map(|operation| &operation.action.call));
        Some(Box::new(move |text| observed.image(text)))
    }

    fn narrow(&self, partition: &mut Vec<Operation<KeyValueAction>>) {
        unknown::narrow(partition);
    }

    fn foresee(
        &self,
        initial: &Arc<str>,
        partition: &[Operation<KeyValueAction>],
    ) -> Foresight<KeyValueAction> {
        unknown::expiries(initial, partition)
    }

    fn reveals(&self, action: &KeyValueAction) -> Option<Arc<str>> {
        match &action.call {
            KeyValueCall::Get { seen: text }
            | KeyValueCall::Put { value: text }
            | KeyValueCall::Cas { to: text, applied: true, .. } => Some(text.clone()),
            KeyValueCall::Delete => Some(self.initial()),
            KeyValueCall::Append { .. } | KeyValueCall::Cas { .. } => None,
        }
    }

    fn depends(&self, dependent: &KeyValueAction, writer: &KeyValueAction) -> bool {
        matches!(dependent.call, KeyValueCall::Get { .. } | KeyValueCall::Cas { .. })
            && self.nature(writer) != Nature::Pure
    }
}
