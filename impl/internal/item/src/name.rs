//! The names of tables and indexes.

use crate::limits::{TABLE_NAME_LENGTH_MAX, TABLE_NAME_LENGTH_MIN};
use core::fmt;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize};

/// A table's name: 3 to 255 of `a-z A-Z 0-9 _ . -`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Text")]
pub struct TableName(String);

/// The name of a secondary index: the same rule as for tables.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Text")]
pub struct IndexName(String);

/// An unvalidated name. It is deserialized from a borrowed string, so that it is copied only once.
struct Text(String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;

        impl Visitor<'_> for TextVisitor {
            type Value = Text;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a name")
            }

            fn visit_str<E>(self, text: &str) -> Result<Text, E> {
                Ok(Text(text.to_owned()))
            }
        }

        deserializer.deserialize_str(TextVisitor)
    }
}

/// Why a text is not a table's or an index's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a name: {TABLE_NAME_LENGTH_MIN} to {TABLE_NAME_LENGTH_MAX} characters of \
     a-z A-Z 0-9 _ . -"
)]
pub struct TableNameError(String);

fn checked(name: String) -> Result<String, TableNameError> {
    let length_fits = (TABLE_NAME_LENGTH_MIN..=TABLE_NAME_LENGTH_MAX).contains(&name.len());
    if length_fits && name.bytes().all(TableName::allows) {
        Ok(name)
    } else {
        Err(TableNameError(name))
    }
}

impl TableName {
    /// Accepts a valid name.
    ///
    /// # Errors
    /// When a character or the length is not allowed.
    pub fn new(name: impl Into<String>) -> Result<Self, TableNameError> {
        checked(name.into()).map(Self)
    }

    /// Returns whether a byte is allowed in a table name.
    #[must_use]
    pub fn allows(byte: u8) -> bool {
        byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-')
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl IndexName {
    /// Accepts a valid name.
    ///
    /// # Errors
    /// When a character or the length is not allowed.
    pub fn new(name: impl Into<String>) -> Result<Self, TableNameError> {
        checked(name.into()).map(Self)
    }

    /// The name.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<Text> for TableName {
    type Error = TableNameError;

    fn try_from(name: Text) -> Result<Self, TableNameError> {
        Self::new(name.0)
    }
}

impl TryFrom<Text> for IndexName {
    type Error = TableNameError;

    fn try_from(name: Text) -> Result<Self, TableNameError> {
        Self::new(name.0)
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for IndexName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
