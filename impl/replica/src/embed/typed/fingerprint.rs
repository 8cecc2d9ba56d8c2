//! Hashes a value through its `Serialize`, so that two values can be compared without `PartialEq`.
//!
//! The order within a sequence or a map does not count, because equal `HashSet`s and `HashMap`s
//! iterate in different orders. Only a digest counts the order of the collections in [`LISTS`].
//! Members compare digests across releases of the library, so the arithmetic must not change. A
//! digest also notes the [`Form`] of the value.

use crate::embed::machine::BoxError;
use crate::embed::summary::Form;
use serde::Serialize;
use serde::ser::{self, Error as _};
use std::any::type_name;

type Error = rmp_serde::encode::Error;

/// The collections whose order is a part of their value. Serde shows them like any set, so they are
/// told by the names of their types.
const LISTS: [&str; 4] = [
    "&[",
    "&alloc::vec::",
    "&alloc::collections::vec_deque::",
    "&alloc::collections::linked_list::",
];

/// Hashes all that a value shows to serde, including each `Some`, the types of numbers and the
/// names of types.
///
/// Fails if the value is nested `levels` or more levels deep. The walk stops at that depth, so no
/// value can overflow the stack.
pub(super) fn fingerprint(value: &impl Serialize, levels: usize) -> Result<u64, BoxError> {
    Ok(value.serialize(Walk { levels, is_exact: true, ..Walk::default() })?)
}

/// Hashes a state like [`fingerprint`], but leaves out types, and fields that are zero or empty.
/// A release that only adds such a field thus keeps its digests.
pub(super) fn digest(value: &impl Serialize, levels: usize) -> Result<u64, BoxError> {
    Form::note(0, true);
    Ok(value.serialize(Walk { levels, ..Walk::default() })?)
}

/// Combines two hashes in order, with the finalizer of `SplitMix64`.
pub(super) fn mix(first: u64, second: u64) -> u64 {
    let mut hash =
        (first.rotate_left(23) ^ 0x9e37_79b9_7f4a_7c15).wrapping_mul(31).wrapping_add(second);
    hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ hash >> 31
}

/// Hashes bytes. No bytes give 0.
pub(super) fn hash(bytes: impl AsRef<[u8]>) -> u64 {
    let bytes = bytes.as_ref();
    (bytes.len() as u64) << 32 | u64::from(crc32c::crc32c(bytes))
}

#[derive(Clone, Copy, Default)]
struct Walk {
    /// The number of arrays and maps around the current position in the encoding. The walk fails
    /// when this reaches `levels`.
    depth: usize,
    levels: usize,
    is_exact: bool,
    /// Whether a `Some` begins at this place in the encoding.
    is_in_some: bool,
    /// A hash of the way to the current position from the nearest named type. Only a digest has it.
    place: u64,
}

impl Walk {
    fn enter(self, levels: usize) -> Result<Self, Error> {
        let depth = self.depth + levels;
        if depth >= self.levels {
            let most = self.levels - 1;
            return Err(Error::custom(format!("it is nested more than {most} levels deep")));
        }
        Ok(Self { depth, is_in_some: false, ..self })
    }

    /// Returns the walk one step further down, and notes that place.
    fn at(self, step: u64, is_used: bool) -> Self {
        if self.is_exact {
            return self;
        }
        let place = mix(self.place, step);
        Form::note(place, is_used);
        Self { place, ..self }
    }

    /// Hashes a part of a container. A `str` is how serde passes a name as a value: the tag of a
    /// variant, or a field beside a flattened one. So that text is a place of its own.
    fn part<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        let hash = value.serialize(self)?;
        if is_name::<T>() {
            self.at(hash, true);
        }
        Ok(hash)
    }

    /// Adds the type of a value to its hash, if types count.
    fn typed(self, kind: u64, hash: u64) -> u64 {
        if self.is_exact { mix(kind, hash) } else { hash }
    }

    fn begin(self, levels: usize, name: &str, variant: &str) -> Result<Contents, Error> {
        let seed = if self.is_exact { mix(hash(name), hash(variant)) } else { hash(variant) };
        let mut walk = self.enter(levels)?;
        if !self.is_exact {
            walk = walk.at(seed ^ 1, seed != 0);
            let is_named = name.starts_with(char::is_alphabetic);
            walk.place = mix(if is_named { seed } else { walk.place }, hash(name));
        }
        Ok(Contents { walk, seed, hash: 0, key: 0, field: 0, is_map: false })
    }
}

fn is_name<T: ?Sized>() -> bool {
    type_name::<T>() == "str"
}

/// Generates the serializer methods for scalar values. Each has a number for its type, and
/// converts the value to 64 bits.
macro_rules! leaves {
    ($($kind:literal $method:ident($value:ident: $type:ty) $bits:expr;)*) => {$(
        fn $method(self, $value: $type) -> Result<u64, Error> {
            let bits = $bits;
            // Integers of up to 64 bits have the same digest whatever their types.
            self.at(if matches!($kind, 5..=8 | 10..=13) { 0 } else { $kind }, bits != 0);
            Ok(self.typed($kind, bits))
        }
    )*};
}

impl ser::Serializer for Walk {
    type Ok = u64;
    type Error = Error;
    type SerializeSeq = Contents;
    type SerializeTuple = Contents;
    type SerializeTupleStruct = Contents;
    type SerializeTupleVariant = Contents;
    type SerializeMap = Contents;
    type SerializeStruct = Contents;
    type SerializeStructVariant = Contents;

    leaves! {
        1 serialize_bool(it: bool) it.into();
        2 serialize_char(it: char) it.into();
        3 serialize_f32(it: f32) float_bits(it.into());
        4 serialize_f64(it: f64) float_bits(it);
        5 serialize_i8(it: i8) i64::from(it).cast_unsigned();
        6 serialize_i16(it: i16) i64::from(it).cast_unsigned();
        7 serialize_i32(it: i32) i64::from(it).cast_unsigned();
        8 serialize_i64(it: i64) it.cast_unsigned();
        9 serialize_i128(it: i128) if it == 0 { 0 } else { hash(it.to_le_bytes()) };
        10 serialize_u8(it: u8) it.into();
        11 serialize_u16(it: u16) it.into();
        12 serialize_u32(it: u32) it.into();
        13 serialize_u64(it: u64) it;
        14 serialize_u128(it: u128) if it == 0 { 0 } else { hash(it.to_le_bytes()) };
        15 serialize_str(it: &str) hash(it);
        16 serialize_bytes(it: &[u8]) hash(it);
    }

    fn serialize_none(self) -> Result<u64, Error> {
        Ok(self.typed(17, 0))
    }

    fn serialize_unit(self) -> Result<u64, Error> {
        Ok(self.typed(18, 0))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u64, Error> {
        // Nested options add no level to the encoding. Count them anyway, because a type can
        // recurse through options alone.
        let inner = Self { is_in_some: true, ..self.enter(self.is_in_some.into())?.at(19, true) };
        Ok(mix(19, value.serialize(inner)?))
    }

    /// Counts one nesting level, because a unit struct is encoded as an empty array.
    fn serialize_unit_struct(self, name: &'static str) -> Result<u64, Error> {
        self.begin(1, name, "")?.finish()
    }

    fn serialize_unit_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
    ) -> Result<u64, Error> {
        self.begin(0, name, variant)?.finish()
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        Ok(self.typed(hash(name), value.serialize(self)?))
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<u64, Error> {
        let mut contents = self.begin(1, name, variant)?;
        contents.in_order(value)?;
        contents.finish()
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Contents, Error> {
        self.begin(1, "[]", "")
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Result<u64, Error> {
        let is_list = !self.is_exact && LISTS.iter().any(|it| type_name::<I>().starts_with(it));
        let mut contents = self.begin(1, if is_list { "[;]" } else { "[]" }, "")?;
        for element in elements {
            contents.element(&element)?;
            if is_list {
                contents.hash = mix(0, contents.hash);
            }
        }
        contents.finish()
    }

    fn serialize_tuple(self, _: usize) -> Result<Contents, Error> {
        self.begin(1, "()", "")
    }

    fn serialize_tuple_struct(self, name: &'static str, _: usize) -> Result<Contents, Error> {
        self.begin(1, name, "")
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Contents, Error> {
        self.begin(2, name, variant)
    }

    /// Serde passes a struct with a flattened field as a map of unknown length.
    fn serialize_map(self, length: Option<usize>) -> Result<Contents, Error> {
        Ok(Contents { is_map: length.is_some(), ..self.begin(1, "{}", "")? })
    }

    fn serialize_struct(self, name: &'static str, _: usize) -> Result<Contents, Error> {
        self.begin(1, name, "")
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        _: u32,
        variant: &'static str,
        _: usize,
    ) -> Result<Contents, Error> {
        self.begin(2, name, variant)
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

/// Returns the same bits for every NaN, because processors differ in the NaN that they produce.
fn float_bits(number: f64) -> u64 {
    if number.is_nan() { u64::MAX } else { number.to_bits() }
}

/// The hash of a container's contents so far.
struct Contents {
    walk: Walk,
    seed: u64,
    hash: u64,
    /// The hash of the last key of a map.
    key: u64,
    /// The same, if that key is the name of a field, and otherwise `is_map` as a number.
    field: u64,
    /// Whether the keys are data, and not the names of fields.
    is_map: bool,
}

impl Contents {
    fn in_order<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.key += 1;
        self.add((self.key, self.key), value)
    }

    fn named<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Result<(), Error> {
        let name = hash(name);
        self.add((name, name), value)
    }

    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.hash = self.hash.wrapping_add(mix(0, self.walk.at(0, true).part(value)?));
        Ok(())
    }

    /// Adds a value with the hash of its key, and with the step that leads to its place.
    fn add<T: Serialize + ?Sized>(
        &mut self,
        (key, step): (u64, u64),
        value: &T,
    ) -> Result<(), Error> {
        let value = self.walk.at(step, self.is_map).part(value)?;
        if value != 0 || self.is_map {
            self.walk.at(step, true);
            self.hash = self.hash.wrapping_add(mix(mix(0, key), value));
        }
        Ok(())
    }

    #[expect(clippy::unnecessary_wraps, reason = "each caller returns this result")]
    fn finish(self) -> Result<u64, Error> {
        Ok(if self.seed == 0 { self.hash } else { mix(self.seed, self.hash) })
    }
}

/// Implements serde's traits for the contents of containers.
macro_rules! contents {
    ($($name:ident $method:ident($($key:ident)?) $add:ident)*) => {$(
        impl ser::$name for Contents {
            type Ok = u64;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($key: &'static str,)? value: &T) -> Result<(), Error> {
                self.$add($($key,)? value)
            }

            fn end(self) -> Result<u64, Error> {
                self.finish()
            }
        }
    )*};
}

contents! {
    SerializeSeq serialize_element() element
    SerializeTuple serialize_element() in_order
    SerializeTupleStruct serialize_field() in_order
    SerializeTupleVariant serialize_field() in_order
    SerializeStruct serialize_field(name) named
    SerializeStructVariant serialize_field(name) named
}

impl ser::SerializeMap for Contents {
    type Ok = u64;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = key.serialize(Walk { place: !self.walk.place, ..self.walk })?;
        self.field = if is_name::<T>() { self.key } else { self.is_map.into() };
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add((self.key, self.field), value)
    }

    fn end(self) -> Result<u64, Error> {
        self.finish()
    }
}
