//! A format-independent representation of the values in a file. It covers what JSON and EDN have in
//! common.

use std::fmt;

use super::{decimal, json};
use crate::token::{Names, Token};

/// A value that was read from JSON or EDN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Datum {
    /// `null`, `nil`.
    Nil,
    /// `true`, `false`.
    Bool(bool),
    /// `17`.
    Number(i64),
    /// `"x"`.
    Text(String),
    /// A keyword such as `:read`, stored without the colon. JSON has no keywords.
    Keyword(String),
    /// A vector such as `[1, 0]`, or an EDN list, which equals a vector.
    Vector(Vec<Datum>),
    /// A map such as `{"equals": 7}`, with its entries in file order.
    Map(Vec<(Datum, Datum)>),
    /// Any other literal, such as `1.5` or a symbol, kept as text. The checker does no arithmetic
    /// on such values.
    Other(String),
    /// An EDN value with a tag, such as `#uuid "1"`. A set is a sorted vector with an empty tag.
    Tagged(Box<(String, Datum)>),
}

impl Datum {
    /// Reads one JSON value, and keeps every digit of its numbers.
    #[must_use]
    pub fn of_json(text: &str) -> Option<Self> {
        json::whole_value(text)
    }

    /// The value as JSON, with every digit of its numbers and with the entries of every map sorted.
    #[must_use]
    pub fn to_json(&self) -> String {
        match self {
            Self::Other(text) if matches!(Self::of_json(text), Some(Self::Other(_))) => {
                text.clone()
            }
            Self::Tagged(tagged) => tagged.1.to_json(),
            Self::Vector(members) => {
                format!("[{}]", members.iter().map(Self::to_json).collect::<Vec<_>>().join(","))
            }
            Self::Map(entries) => {
                let entry = |(key, value): &(Self, Self)| {
                    format!("{}:{}", serde_json::Value::from(key.field_name()), value.to_json())
                };
                let mut entries: Vec<String> = entries.iter().map(entry).collect();
                entries.sort_unstable();
                format!("{{{}}}", entries.join(","))
            }
            Self::Nil
            | Self::Bool(_)
            | Self::Number(_)
            | Self::Text(_)
            | Self::Keyword(_)
            | Self::Other(_) => serde_json::Value::from(self).to_string(),
        }
    }

    /// Returns the value that a history in JSON has in place of this one.
    #[must_use]
    pub fn as_json_has_it(self) -> Self {
        Self::of_json(&self.to_json()).unwrap_or(self)
    }

    /// Formats the value for use as the key of a JSON object.
    fn field_name(&self) -> String {
        let word = if let Self::Text(word) = self { Some(word.as_str()) } else { self.word() };
        word.map_or_else(|| self.to_string(), str::to_owned)
    }

    /// Returns the token of any value except nil. The order of a map's entries does not affect the
    /// token.
    pub fn any_token(&self, names: &mut Names) -> Option<Token> {
        match self {
            Self::Bool(_) | Self::Other(_) => Some(names.token_of_notation(format!("#{self}"))),
            Self::Keyword(_) | Self::Vector(_) | Self::Map(_) | Self::Tagged(_) => {
                Some(names.token_of_notation(self.notation()))
            }
            Self::Number(number) => Some(Token::from(*number)),
            Self::Text(text) => Some(names.token(text)),
            Self::Nil => None,
        }
    }

    /// The value as text, with the entries of every map sorted.
    #[must_use]
    pub fn notation(&self) -> String {
        if let Self::Vector(members) = self {
            return format!(
                "[{}]",
                members.iter().map(Self::notation).collect::<Vec<_>>().join(",")
            );
        }
        if let Self::Tagged(tagged) = self {
            return with_tag(&tagged.0, &tagged.1.notation());
        }
        let Self::Map(entries) = self else { return self.to_string() };
        let entry =
            |(key, value): &(Self, Self)| format!("{}:{}", key.notation(), value.notation());
        let mut entries: Vec<String> = entries.iter().map(entry).collect();
        entries.sort_unstable();
        format!("{{{}}}", entries.join(","))
    }

    /// Returns the value as a non-negative integer, even if it is written as text.
    pub(super) fn lenient_whole(&self) -> Option<u64> {
        if let Self::Text(digits) | Self::Other(digits) = self {
            return digits.parse().ok();
        }
        self.whole()
    }

    /// Returns the content of a text or a keyword. A leading colon is removed from a text, because
    /// that is how EDN keywords appear in JSON.
    #[must_use]
    pub fn word(&self) -> Option<&str> {
        match self {
            Self::Text(word) => Some(word.strip_prefix(':').unwrap_or(word)),
            Self::Keyword(word) => Some(word),
            Self::Nil
            | Self::Bool(_)
            | Self::Number(_)
            | Self::Vector(_)
            | Self::Map(_)
            | Self::Tagged(_)
            | Self::Other(_) => None,
        }
    }

    /// The members of a vector.
    #[must_use]
    pub fn members(&self) -> Option<&[Self]> {
        if let Self::Vector(members) = self { Some(members) } else { None }
    }

    /// The members of a vector or of a set.
    #[must_use]
    pub fn elements(&self) -> Option<&[Self]> {
        self.untagged().members()
    }

    /// Returns the value without its tag, and a set as a vector.
    #[must_use]
    pub fn untagged(&self) -> &Self {
        if let Self::Tagged(tagged) = self { tagged.1.untagged() } else { self }
    }

    /// Returns the entry of a map whose key is this word.
    pub(crate) fn get(&self, name: &str) -> Option<&Self> {
        let Self::Map(entries) = self.untagged() else { return None };
        entries.iter().find(|(key, _)| key.word() == Some(name)).map(|(_, value)| value)
    }

    /// Returns the value if it is a non-negative integer.
    #[must_use]
    pub fn whole(&self) -> Option<u64> {
        if let Self::Number(number) = self { u64::try_from(*number).ok() } else { None }
    }
}

/// Adds a tag to the notation of a value.
fn with_tag(tag: &str, value: &str) -> String {
    match value.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(members) if tag.is_empty() => format!("#{{{members}}}"),
        _ => format!("#{tag} {value}"),
    }
}

impl From<serde_json::Value> for Datum {
    fn from(value: serde_json::Value) -> Self {
        use serde_json::Value;
        match value {
            Value::Null => Self::Nil,
            Value::Bool(truth) => Self::Bool(truth),
            Value::Number(number) => match number.as_i64() {
                Some(whole) => Self::Number(whole),
                None => Self::Other(number.to_string()),
            },
            Value::String(text) => Self::Text(text),
            Value::Array(members) => Self::Vector(members.into_iter().map(Self::from).collect()),
            Value::Object(entries) => Self::Map(
                entries.into_iter().map(|(key, value)| (Self::Text(key), value.into())).collect(),
            ),
        }
    }
}

impl From<&Datum> for serde_json::Value {
    fn from(datum: &Datum) -> Self {
        match datum {
            Datum::Nil => Self::Null,
            Datum::Bool(truth) => Self::Bool(*truth),
            Datum::Number(number) => Self::from(*number),
            Datum::Text(text) => Self::from(text.as_str()),
            // An uninterpreted literal must not turn into an ordinary value, which could equal
            // another value in the history.
            Datum::Other(text) => match serde_json::from_str(text) {
                // An integer beyond 64 bits would be rounded, and so would a long decimal.
                Ok(Self::Number(number))
                    if !number.is_f64()
                        || text.contains(['.', 'e', 'E'])
                            && decimal::are_equal(text, &number.to_string()) =>
                {
                    Self::Number(number)
                }
                _ => serde_json::json!({ "edn": text }),
            },
            Datum::Tagged(tagged) => Self::from(&tagged.1),
            Datum::Keyword(word) => Self::from(format!(":{word}")),
            Datum::Vector(members) => members.iter().map(Self::from).collect(),
            Datum::Map(entries) => {
                entries.iter().map(|(key, value)| (key.field_name(), Self::from(value))).collect()
            }
        }
    }
}

/// Formats the value as JSON where possible.
impl fmt::Display for Datum {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nil => formatter.write_str("null"),
            Self::Bool(truth) => write!(formatter, "{truth}"),
            Self::Number(number) => write!(formatter, "{number}"),
            Self::Text(text) => write!(formatter, "{text:?}"),
            Self::Keyword(word) => write!(formatter, ":{word}"),
            Self::Other(text) => formatter.write_str(text),
            Self::Tagged(tagged) => {
                formatter.write_str(&with_tag(&tagged.0, &tagged.1.to_string()))
            }
            Self::Vector(members) => {
                for (at, member) in members.iter().enumerate() {
                    write!(formatter, "{}{member}", if at == 0 { "[" } else { "," })?;
                }
                formatter.write_str(if members.is_empty() { "[]" } else { "]" })
            }
            Self::Map(entries) => {
                for (at, (key, value)) in entries.iter().enumerate() {
                    write!(formatter, "{}{key}:{value}", if at == 0 { "{" } else { "," })?;
                }
                formatter.write_str(if entries.is_empty() { "{}" } else { "}" })
            }
        }
    }
}
