//! Writes a value as `Debug` would, through its `Serialize`, which is all that a typed machine promises.
//!
//! The entries of maps and of hash sets are sorted, so equal values give equal texts.

use serde::Serialize;
use serde::ser;
use std::fmt::Error;

pub(super) fn show(value: &(impl Serialize + ?Sized)) -> String {
    value.serialize(Show).unwrap_or_else(|_| "<cannot be serialized>".to_owned())
}

struct Show;

/// A container, and the texts of its contents so far.
struct Parts {
    open: String,
    close: &'static str,
    texts: Vec<String>,
}

impl Parts {
    fn new(name: &str, open: &str, close: &'static str) -> Self {
        Self { open: format!("{name}{open}"), close, texts: Vec::new() }
    }

    fn text(self) -> String {
        format!("{}{}{}", self.open, self.texts.join(", "), self.close)
    }
}

/// Generates methods of the serializer from their arguments and their results.
macro_rules! methods {
    ($($method:ident$(<$value:ident>)?($($name:tt: $type:ty),*) -> $result:ty = $body:expr;)*) => {$(
        fn $method$(<$value: Serialize + ?Sized>)?(self, $($name: $type),*) -> Result<$result, Error> {
            Ok($body)
        }
    )*};
}

macro_rules! scalars {
    ($($method:ident $type:ty)*) => {
        methods! { $($method(it: $type) -> String = format!("{it:?}");)* }
    };
}

type Name = &'static str;

impl ser::Serializer for Show {
    type Ok = String;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    scalars! {
        serialize_bool bool serialize_char char serialize_f32 f32 serialize_f64 f64
        serialize_i8 i8 serialize_i16 i16 serialize_i32 i32 serialize_i64 i64 serialize_i128 i128
        serialize_u8 u8 serialize_u16 u16 serialize_u32 u32 serialize_u64 u64 serialize_u128 u128
    }

    methods! {
        serialize_str(it: &str) -> String = format!("{it:?}");
        serialize_bytes(it: &[u8]) -> String = format!("{it:?}");
        serialize_none() -> String = "None".to_owned();
        serialize_unit() -> String = "()".to_owned();
        serialize_some<T>(it: &T) -> String = format!("Some({})", show(it));
        serialize_unit_struct(name: Name) -> String = name.to_owned();
        serialize_unit_variant(_: Name, _: u32, name: Name) -> String = name.to_owned();
        serialize_newtype_struct<T>(name: Name, it: &T) -> String = format!("{name}({})", show(it));
        serialize_newtype_variant<T>(_: Name, _: u32, name: Name, it: &T) -> String =
            format!("{name}({})", show(it));
        serialize_seq(_: Option<usize>) -> Parts = Parts::new("", "[", "]");
        serialize_tuple(_: usize) -> Parts = Parts::new("", "(", ")");
        serialize_tuple_struct(name: Name, _: usize) -> Parts = Parts::new(name, "(", ")");
        serialize_tuple_variant(_: Name, _: u32, name: Name, _: usize) -> Parts =
            Parts::new(name, "(", ")");
        serialize_map(_: Option<usize>) -> Parts = Parts::new("", "{", "}");
        serialize_struct(name: Name, _: usize) -> Parts = Parts::new(name, " { ", " }");
        serialize_struct_variant(_: Name, _: u32, name: Name, _: usize) -> Parts =
            Parts::new(name, " { ", " }");
    }

    /// Serde passes a hash set as a sequence, so only the name of the type tells them apart.
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<String, Error> {
        let mut parts: Vec<_> = items.into_iter().map(|it| show(&it)).collect();
        if std::any::type_name::<I>().split('<').next().is_some_and(|it| it.ends_with("HashSet")) {
            parts.sort();
        }
        Ok(format!("[{}]", parts.join(", ")))
    }
}

/// Implements serde's traits for the contents of containers.
macro_rules! contents {
    ($($name:ident $method:ident($($key:ident)?))*) => {$(
        impl ser::$name for Parts {
            type Ok = String;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($key: Name,)? value: &T) -> Result<(), Error> {
                self.texts.push([$($key, ": ",)? show(value).as_str()].concat());
                Ok(())
            }

            fn end(self) -> Result<String, Error> {
                Ok(self.text())
            }
        }
    )*};
}

contents! {
    SerializeSeq serialize_element()
    SerializeTuple serialize_element()
    SerializeTupleStruct serialize_field()
    SerializeTupleVariant serialize_field()
    SerializeStruct serialize_field(name)
    SerializeStructVariant serialize_field(name)
}

impl ser::SerializeMap for Parts {
    type Ok = String;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.texts.push(show(key) + ": ");
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.texts.last_mut().ok_or(Error)?.push_str(&show(value));
        Ok(())
    }

    fn end(mut self) -> Result<String, Error> {
        self.texts.sort();
        Ok(self.text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::{BTreeMap, HashMap, HashSet};

    #[test]
    fn values_read_as_with_debug_and_only_the_order_of_hashes_is_ignored() {
        #[derive(Debug, Serialize)]
        enum Any {
            Unit,
            Pair(u8, Option<char>),
            Named { map: BTreeMap<(u8, u8), String>, list: Vec<Self> },
        }
        let list = vec![Any::Unit, Any::Pair(1, Some('x'))];
        let value = Any::Named { map: [((1, 2), "a\"".to_owned())].into(), list };
        assert_eq!(show(&value), format!("{value:?}"));
        let hashed =
            || (0..50).map(|it| (it, (0..50).collect())).collect::<HashMap<u8, HashSet<u8>>>();
        assert_eq!(show(&hashed()), show(&hashed()));
        assert_ne!(show(&vec![1, 2]), show(&vec![2, 1]));
    }
}
