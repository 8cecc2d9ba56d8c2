//! Walks a value before it is encoded, to detect anything that would not survive encoding and
//! decoding.

use super::machine::BoxError;
use serde::Serialize;
use serde::ser::{self, Error as _};

type Error = rmp_serde::encode::Error;

/// Counts the `Some`s in a value whose content is encoded as nil. They are ambiguous, because
/// `None` is encoded as nil too.
///
/// Fails if the value is nested `levels` or more levels deep. The walk stops at that depth, so no
/// value can overflow the stack.
pub(super) fn ambiguous_options(value: &impl Serialize, levels: usize) -> Result<usize, BoxError> {
    let mut count = 0;
    value.serialize(Walk { count: &mut count, depth: 0, levels, is_in_some: false })?;
    Ok(count)
}

struct Walk<'a> {
    count: &'a mut usize,
    /// The number of arrays and maps around the current position in the encoding. The walk fails
    /// when this reaches `levels`.
    depth: usize,
    levels: usize,
    /// Whether a `Some` begins at this place in the encoding.
    is_in_some: bool,
}

impl Walk<'_> {
    fn enter(self, levels: usize) -> Result<Self, Error> {
        let depth = self.depth + levels;
        if depth >= self.levels {
            let most = self.levels - 1;
            return Err(Error::custom(format!("it is nested more than {most} levels deep")));
        }
        Ok(Self { depth, is_in_some: false, ..self })
    }

    fn visit<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        value.serialize(Walk { count: self.count, ..*self })
    }
}

/// Generates the serializer methods for scalar values.
macro_rules! leaves {
    ($($method:ident($($argument:ty),*))*) => {$(
        fn $method(self, $(_: $argument),*) -> Result<(), Error> {
            Ok(())
        }
    )*};
}

/// Generates the serializer methods that begin a container. The number after each method is how
/// many nesting levels its encoding adds.
macro_rules! containers {
    ($($method:ident($($argument:ty),*) $levels:literal)*) => {$(
        fn $method(self, $(_: $argument),*) -> Result<Self, Error> {
            self.enter($levels)
        }
    )*};
}

impl ser::Serializer for Walk<'_> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    leaves! {
        serialize_bool(bool) serialize_char(char) serialize_f32(f32) serialize_f64(f64)
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_str(&str) serialize_bytes(&[u8])
        serialize_unit_variant(&'static str, u32, &'static str)
    }

    containers! {
        serialize_seq(Option<usize>) 1
        serialize_tuple(usize) 1
        serialize_tuple_struct(&'static str, usize) 1
        serialize_map(Option<usize>) 1
        serialize_struct(&'static str, usize) 1
        serialize_tuple_variant(&'static str, u32, &'static str, usize) 2
        serialize_struct_variant(&'static str, u32, &'static str, usize) 2
    }

    fn serialize_none(self) -> Result<(), Error> {
        *self.count += usize::from(self.is_in_some);
        Ok(())
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.serialize_none()
    }

    /// Counts one nesting level, because a unit struct is encoded as an empty array.
    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Error> {
        self.enter(1).map(drop)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        // Nested options add no level to the encoding. Count them anyway, because a type can
        // recurse through options alone.
        let levels = usize::from(self.is_in_some);
        value.serialize(Self { is_in_some: true, ..self.enter(levels)? })
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self.enter(1)?)
    }

    /// Returns false like the real encoder, so that types such as IP addresses serialize in the
    /// same form for both.
    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Implements serde's traits for the contents of containers.
macro_rules! contents {
    ($($name:ident { $($method:ident($($key:ty)?))* })*) => {$(
        impl ser::$name for Walk<'_> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $key,)? value: &T) -> Result<(), Error> {
                self.visit(value)
            })*

            fn end(self) -> Result<(), Error> {
                Ok(())
            }
        }
    )*};
}

contents! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(&'static str) }
    SerializeStructVariant { serialize_field(&'static str) }
}
