//! A JSON parser that refuses duplicate members. An ordinary parser would silently keep only one of
//! two conditions with the same operator.

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeMap;
use std::fmt;

pub(super) type Members = BTreeMap<String, Json>;

pub(super) enum Json {
    /// A string, a number or a boolean.
    Text(String),
    List(Vec<Json>),
    Object(Members),
}

impl Json {
    pub(super) fn text(self, name: &str) -> Result<String, String> {
        if let Self::Text(text) = self { Ok(text) } else { Err(format!("{name} must be a string")) }
    }

    pub(super) fn object(self, name: &str) -> Result<Members, String> {
        if let Self::Object(members) = self {
            Ok(members)
        } else {
            Err(format!("{name} must be an object"))
        }
    }

    /// Returns the elements of a non-empty list. A single value without brackets counts as a list
    /// of one.
    pub(super) fn list(self, name: &str) -> Result<Vec<Self>, String> {
        match self {
            Self::List(all) if all.is_empty() => Err(format!("{name} is empty")),
            Self::List(all) => Ok(all),
            Self::Text(_) | Self::Object(_) => Ok(vec![self]),
        }
    }

    pub(super) fn texts(self, name: &str) -> Result<Vec<String>, String> {
        self.list(name)?.into_iter().map(|it| it.text(name)).collect()
    }
}

impl<'de> Deserialize<'de> for Json {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(JsonVisitor)
    }
}

struct JsonVisitor;

impl<'de> Visitor<'de> for JsonVisitor {
    type Value = Json;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, a list or an object")
    }

    fn visit_str<E>(self, value: &str) -> Result<Json, E> {
        Ok(Json::Text(value.to_string()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Text(value.to_string()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Text(value.to_string()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Text(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Json, E> {
        Ok(Json::Text(value.to_string()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Json, A::Error> {
        std::iter::from_fn(|| elements.next_element().transpose())
            .collect::<Result<_, _>>()
            .map(Json::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Json, A::Error> {
        let mut members = Members::new();
        while let Some((name, value)) = entries.next_entry::<String, _>()? {
            if members.insert(name.clone(), value).is_some() {
                return Err(A::Error::custom(format!("{name:?} occurs twice")));
            }
        }
        Ok(Json::Object(members))
    }
}
