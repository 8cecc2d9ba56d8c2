//! A bounded decoder, which does not allocate memory for a length that the input merely claims.
//!
//! `bincode` allocates an owned string before it checks that the bytes are present, and serde
//! reserves up to 1 MiB for each level of nested sequences. [`Bounded`] sits between the two at every
//! level of nesting. It requests strings and bytes as slices of the input, caps the size hints, and
//! forwards everything else unchanged.

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};
use std::fmt;

/// The maximum number of elements for which space is reserved before they are read. Longer
/// sequences grow as they are read.
const ELEMENTS_AHEAD_MAX: usize = 256;

/// A wrapper that applies the bounds to a value, or to any of the serde deserializers, visitors and
/// accessors that decode it.
pub(super) struct Bounded<T>(pub(super) T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Bounded<T> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        T::deserialize(Bounded(deserializer)).map(Self)
    }
}

impl<'de, T: DeserializeSeed<'de>> DeserializeSeed<'de> for Bounded<T> {
    type Value = T::Value;

    #[inline]
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T::Value, D::Error> {
        self.0.deserialize(Bounded(deserializer))
    }
}

/// Defines the methods for values that contain no other values. These pass the visitor on
/// unwrapped.
macro_rules! leaves {
    ($($method:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
            self.0.$method(visitor)
        }
    )*};
}

/// Defines the methods for values that may contain other values. These wrap the visitor.
macro_rules! containers {
    ($($method:ident($($name:ident: $type:ty),*))*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(
            self, $($name: $type,)* visitor: V,
        ) -> Result<V::Value, Self::Error> {
            self.0.$method($($name,)* Bounded(visitor))
        }
    )*};
}

impl<'de, T: Deserializer<'de>> Deserializer<'de> for Bounded<T> {
    type Error = T::Error;

    leaves! {
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_u128
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_i128
        deserialize_f32 deserialize_f64 deserialize_bool deserialize_char deserialize_unit
        deserialize_str deserialize_bytes
        // `bincode` refuses these.
        deserialize_any deserialize_ignored_any deserialize_identifier
    }

    containers! {
        deserialize_option()
        deserialize_seq()
        deserialize_map()
        deserialize_tuple(length: usize)
        deserialize_unit_struct(name: &'static str)
        deserialize_newtype_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, length: usize)
        deserialize_struct(name: &'static str, fields: &'static [&'static str])
        deserialize_enum(name: &'static str, variants: &'static [&'static str])
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, T::Error> {
        self.0.deserialize_str(visitor)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, T::Error> {
        self.0.deserialize_bytes(visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

/// Defines the visitor methods for a container's contents. These wrap the accessor.
macro_rules! contents {
    ($($method:ident($access:ident))*) => {$(
        #[inline]
        fn $method<A: $access<'de>>(self, access: A) -> Result<Self::Value, A::Error> {
            self.0.$method(Bounded(access))
        }
    )*};
}

impl<'de, T: Visitor<'de>> Visitor<'de> for Bounded<T> {
    type Value = T::Value;

    contents! {
        visit_some(Deserializer)
        visit_newtype_struct(Deserializer)
        visit_seq(SeqAccess)
        visit_map(MapAccess)
        visit_enum(EnumAccess)
    }

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_none<E: Error>(self) -> Result<T::Value, E> {
        self.0.visit_none()
    }

    fn visit_unit<E: Error>(self) -> Result<T::Value, E> {
        self.0.visit_unit()
    }
}

impl<'de, T: SeqAccess<'de>> SeqAccess<'de> for Bounded<T> {
    type Error = T::Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, T::Error> {
        self.0.next_element_seed(Bounded(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.0.size_hint().map(|claimed| claimed.min(ELEMENTS_AHEAD_MAX))
    }
}

impl<'de, T: MapAccess<'de>> MapAccess<'de> for Bounded<T> {
    type Error = T::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, T::Error> {
        self.0.next_key_seed(Bounded(seed))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, T::Error> {
        self.0.next_value_seed(Bounded(seed))
    }
}

impl<'de, T: EnumAccess<'de>> EnumAccess<'de> for Bounded<T> {
    type Error = T::Error;
    type Variant = Bounded<T::Variant>;

    #[inline]
    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), T::Error> {
        self.0.variant_seed(seed).map(|(which, variant)| (which, Bounded(variant)))
    }
}

impl<'de, T: VariantAccess<'de>> VariantAccess<'de> for Bounded<T> {
    type Error = T::Error;

    containers! {
        tuple_variant(length: usize)
        struct_variant(fields: &'static [&'static str])
    }

    fn unit_variant(self) -> Result<(), T::Error> {
        self.0.unit_variant()
    }

    #[inline]
    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, T::Error> {
        self.0.newtype_variant_seed(Bounded(seed))
    }
}
