//! The packed form of an item. The same encoding is used in requests to the leader, in the log and
//! in the storage tree.
//!
//! The encoding is canonical: each item has exactly one packing, and any other bytes are rejected.
//! Replicas therefore hold equal bytes for equal items, and items can be compared by their bytes.
//!
//! | bytes | item |
//! |---|---|
//! | 1 | version, [`VERSION`] |
//! | varint | number of attributes |
//! | .. | per attribute, by ascending name: text, value |
//!
//! | tag | value | then |
//! |---|---|---|
//! | 0 | S | text |
//! | 1 | N | number |
//! | 2 | B | bytes |
//! | 3, 4, 5 | false, true, null | |
//! | 6 | M | varint count; per entry, by ascending name: text, value |
//! | 7 | L | varint count; values |
//! | 8, 9, 10 | SS, NS, BS | varint count, at least 1; ascending elements: text, number, bytes |
//!
//! A text or a byte string is a varint length followed by that many bytes. A varint is LEB128 in
//! its shortest form. A number is a sign byte (1 if negative, otherwise 0), its exponent as a
//! zigzag varint, and its mantissa as a varint.

mod attributes;
mod footprint;
mod parts;

pub use attributes::PackedAttributes;

use self::footprint::Footprint;
use crate::allowance;
use crate::limits::NESTING_MAX;
use crate::{AttributeValue, Item, Number};
use serde::de::{Error as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// The version of the form described above.
pub(crate) const VERSION: u8 = 1;

const TAG_S: u8 = 0;
const TAG_N: u8 = 1;
const TAG_B: u8 = 2;
const TAG_FALSE: u8 = 3;
const TAG_TRUE: u8 = 4;
const TAG_NULL: u8 = 5;
const TAG_M: u8 = 6;
const TAG_L: u8 = 7;
const TAG_SS: u8 = 8;
const TAG_NS: u8 = 9;
const TAG_BS: u8 = 10;

/// An item in its stored form.
///
/// Invariant: the bytes are a valid packing. Every constructor either validates the bytes or packs
/// an item itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PackedItem {
    bytes: Vec<u8>,
    /// The item's size as [`Item::size`] counts it, cached from the bytes.
    size: usize,
}

/// The reason why bytes are not a valid packed item, and the offset at which that was detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a packed item: {flaw} at byte {offset}")]
pub struct PackedError {
    flaw: Flaw,
    offset: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Flaw {
    #[error("unknown version")]
    Version,
    #[error("unknown tag")]
    Tag,
    #[error("it ends too early")]
    Truncated,
    #[error("bytes after the end")]
    Trailing,
    #[error("a length that is not in shortest form")]
    Varint,
    #[error("text that is not UTF-8")]
    Utf8,
    #[error("a number that is not in normal form")]
    Number,
    #[error("names or set elements out of order")]
    Order,
    #[error("an empty set")]
    EmptySet,
    #[error("more than {NESTING_MAX} lists and maps inside each other")]
    Nesting,
}

impl PackedItem {
    /// Packs an item.
    ///
    /// An item nested deeper than [`NESTING_MAX`] packs into bytes that no reader accepts; the API
    /// refuses such items before they come here.
    #[must_use]
    pub fn pack(item: &Item) -> Self {
        let size = item.size();
        let mut bytes = Vec::with_capacity(size + 4 * item.len() + 8);
        bytes.push(VERSION);
        push_varint(&mut bytes, item.len() as u128);
        for (name, value) in item.iter() {
            push_bytes(&mut bytes, name.as_bytes());
            push_value(&mut bytes, value);
        }
        Self { bytes, size }
    }

    /// Accepts bytes from a log, a tree or a peer if they are a packed item.
    ///
    /// # Errors
    /// When the bytes are not a valid packed item. The error gives the offset at which that was
    /// detected.
    pub fn from_bytes(bytes: Vec<u8>) -> Result<Self, PackedError> {
        let size = Self::size_of(&bytes)?;
        Ok(Self { bytes, size })
    }

    /// Validates packed bytes and returns the size of their item, as [`Item::size`] counts it.
    ///
    /// # Errors
    /// When the bytes are not a valid packed item. The error gives the offset at which that was
    /// detected.
    pub fn size_of(bytes: &[u8]) -> Result<usize, PackedError> {
        let (mut reader, mut size) = (Reader::start(bytes)?, 0);
        reader.entries(0, Reader::text_bytes, |name, reader, depth| {
            size += name.len() + reader.skip_value(depth)?;
            Ok(())
        })?;
        reader.end()?;
        Ok(size)
    }

    /// The stored form.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The stored form, by value.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// The item.
    #[must_use]
    pub fn unpack(&self) -> Item {
        self.unpack_only(&|_| true)
    }

    /// Unpacks only the top-level attributes that `wanted` selects.
    #[must_use]
    pub fn unpack_only(&self, wanted: &dyn Fn(&str) -> bool) -> Item {
        let mut attributes = BTreeMap::new();
        self.visit(&mut |name, reader, depth| {
            if !wanted(name) {
                return reader.skip_value(depth).map(drop);
            }
            attributes.insert(name.to_owned(), reader.value(depth)?);
            Ok(())
        });
        attributes.into()
    }

    /// One top-level attribute, without unpacking the others.
    ///
    /// # Panics
    /// Never: the bytes were checked when this was built.
    #[must_use]
    pub fn get(&self, wanted: &str) -> Option<AttributeValue> {
        let found = Reader::start(&self.bytes).and_then(|mut reader| {
            let is_there = reader.seek(wanted)?;
            is_there.then(|| reader.value(0)).transpose()
        });
        found.expect("the bytes were checked when this was built")
    }

    /// Returns a top-level attribute without copying it, if it has a key type: string, number or
    /// binary.
    ///
    /// # Panics
    /// Never: the bytes were checked when this was built.
    pub(crate) fn key_part(&self, wanted: &str) -> Option<Scalar<'_>> {
        let found = Reader::start(&self.bytes).and_then(|mut reader| {
            let is_there = reader.seek(wanted)?;
            Ok(match is_there.then(|| reader.byte()).transpose()? {
                Some(TAG_S) => Some(Scalar::S(reader.slice()?)),
                Some(TAG_N) => Some(Scalar::N(reader.number()?)),
                Some(TAG_B) => Some(Scalar::B(reader.slice()?)),
                Some(_) | None => None,
            })
        });
        found.expect("the bytes were checked when this was built")
    }

    /// Bytes of names and values, as [`Item::size`] counts them.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Passes the item's contents to `sink`, in stored order, without unpacking the item.
    ///
    /// # Panics
    /// Never: the bytes were checked when this was built.
    pub fn tell(&self, sink: &mut impl PackedSink) {
        let told = Reader::start(&self.bytes).and_then(|mut reader| reader.tell_entries(0, sink));
        told.expect("the bytes were checked when this was built");
    }

    /// Passes the contents of stored bytes to `sink` in a single pass, for callers that only
    /// forward them. This skips two checks. Strings are not checked for valid UTF-8, which is left
    /// to the sink because it reads them anyway. The order of names and set members is not checked
    /// at all.
    ///
    /// # Errors
    /// When the bytes are not a packed item. The sink may already have received part of the
    /// contents.
    pub fn tell_stored(bytes: &[u8], sink: &mut impl PackedSink) -> Result<(), PackedError> {
        let mut reader = Reader::start(bytes)?;
        reader.tell_entries(0, sink)?;
        reader.end()
    }

    fn visit(&self, each: &mut EachEntry<'_>) {
        Reader::start(&self.bytes)
            .and_then(|mut reader| reader.entries(0, Reader::text, each))
            .expect("the bytes were checked when this was built");
    }
}

/// A value that holds no other values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Scalar<'a> {
    /// Text that was not validated: see [`PackedItem::tell_stored`].
    S(&'a [u8]),
    /// A number.
    N(Number),
    /// Bytes.
    B(&'a [u8]),
    /// True or false.
    Bool(bool),
    /// Null.
    Null,
}

/// A value that holds others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Container {
    /// A map: names and values.
    M,
    /// A list: values.
    L,
    /// A set of texts, passed on member by member.
    Ss,
    /// A set of numbers, passed on member by member.
    Ns,
    /// A set of byte strings, passed on member by member.
    Bs,
}

/// A visitor that receives the contents of a packed item.
pub trait PackedSink {
    /// Receives the name of an attribute or a map entry, whose value follows. Like [`Scalar::S`],
    /// the name is not validated. `first` is true for the first name of an item or map.
    fn name(&mut self, name: &[u8], first: bool);
    /// Announces a list element, whose value follows.
    fn element(&mut self, first: bool);
    /// Receives a value that contains no other values.
    fn scalar(&mut self, scalar: Scalar<'_>);
    /// Receives a member of a set.
    fn member(&mut self, scalar: Scalar<'_>, first: bool);
    /// Announces a map, list or set, whose contents follow.
    fn begin(&mut self, container: Container);
    /// Announces the end of a map, list or set.
    fn end(&mut self, container: Container);
}

impl From<&Item> for PackedItem {
    fn from(item: &Item) -> Self {
        Self::pack(item)
    }
}

fn push_varint(out: &mut Vec<u8>, mut value: u128) {
    loop {
        let [low, ..] = value.to_le_bytes();
        if value < 0x80 {
            return out.push(low);
        }
        out.push(low | 0x80);
        value >>= 7;
    }
}

fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    push_varint(out, bytes.len() as u128);
    out.extend_from_slice(bytes);
}

fn push_number(out: &mut Vec<u8>, number: &Number) {
    let (negative, exponent, mantissa) = number.parts();
    out.push(u8::from(negative));
    let zigzag = (exponent << 1) ^ (exponent >> 15);
    push_varint(out, u128::from(zigzag.cast_unsigned()));
    push_varint(out, mantissa);
}

fn push_value(out: &mut Vec<u8>, value: &AttributeValue) {
    match value {
        AttributeValue::S(text) => {
            out.push(TAG_S);
            push_bytes(out, text.as_bytes());
        }
        AttributeValue::N(number) => {
            out.push(TAG_N);
            push_number(out, number);
        }
        AttributeValue::B(bytes) => {
            out.push(TAG_B);
            push_bytes(out, bytes);
        }
        AttributeValue::Bool(value) => out.push(if *value { TAG_TRUE } else { TAG_FALSE }),
        AttributeValue::Null => out.push(TAG_NULL),
        AttributeValue::M(map) => {
            push_head(out, TAG_M, map.len());
            for (name, value) in map {
                push_bytes(out, name.as_bytes());
                push_value(out, value);
            }
        }
        AttributeValue::L(list) => {
            push_head(out, TAG_L, list.len());
            for value in list {
                push_value(out, value);
            }
        }
        AttributeValue::Ss(set) => {
            push_head(out, TAG_SS, set.len());
            for text in set {
                push_bytes(out, text.as_bytes());
            }
        }
        AttributeValue::Ns(set) => {
            push_head(out, TAG_NS, set.len());
            for number in set {
                push_number(out, number);
            }
        }
        AttributeValue::Bs(set) => {
            push_head(out, TAG_BS, set.len());
            for bytes in set {
                push_bytes(out, bytes);
            }
        }
    }
}

fn push_head(out: &mut Vec<u8>, tag: u8, count: usize) {
    out.push(tag);
    push_varint(out, count as u128);
}

/// A callback for each entry of a map. It receives the entry's name, the reader positioned at the
/// value, and the value's depth.
type EachEntry<'e> =
    dyn for<'r, 'a> FnMut(&'a str, &'r mut Reader<'a>, usize) -> Result<(), PackedError> + 'e;

struct Reader<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl<'a> Reader<'a> {
    fn start(bytes: &'a [u8]) -> Result<Self, PackedError> {
        let mut reader = Self { bytes, offset: 0 };
        match reader.byte()? {
            VERSION => Ok(reader),
            _ => Err(PackedError { flaw: Flaw::Version, offset: 0 }),
        }
    }

    fn end(&self) -> Result<(), PackedError> {
        if self.offset == self.bytes.len() { Ok(()) } else { self.fail(Flaw::Trailing) }
    }

    fn fail<T>(&self, flaw: Flaw) -> Result<T, PackedError> {
        Err(PackedError { flaw, offset: self.offset })
    }

    fn byte(&mut self) -> Result<u8, PackedError> {
        let Some(&byte) = self.bytes.get(self.offset) else { return self.fail(Flaw::Truncated) };
        self.offset += 1;
        Ok(byte)
    }

    fn varint(&mut self) -> Result<u128, PackedError> {
        // Most lengths and counts are one byte.
        if let Some(&byte) = self.bytes.get(self.offset)
            && byte < 0x80
        {
            self.offset += 1;
            return Ok(u128::from(byte));
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Result<u128, PackedError> {
        let mut value = 0_u128;
        for shift in (0..u128::BITS).step_by(7) {
            let byte = self.byte()?;
            let bits = u128::from(byte & 0x7F);
            // Only the last possible byte can carry bits that do not fit in a `u128`.
            if shift + 7 > u128::BITS && bits >> (u128::BITS - shift) != 0 {
                return self.fail(Flaw::Varint);
            }
            value |= bits << shift;
            if byte < 0x80 {
                let padded = byte == 0 && shift > 0;
                return if padded { self.fail(Flaw::Varint) } else { Ok(value) };
            }
        }
        self.fail(Flaw::Varint)
    }

    /// Reads a count of elements. Each element takes at least one byte, so a count above the
    /// remaining length is an error.
    fn count(&mut self) -> Result<usize, PackedError> {
        let count = self.varint()?;
        match usize::try_from(count) {
            Ok(count) if count <= self.bytes.len() - self.offset => Ok(count),
            _ => self.fail(Flaw::Truncated),
        }
    }

    fn slice(&mut self) -> Result<&'a [u8], PackedError> {
        let length = self.count()?;
        let slice = &self.bytes[self.offset..self.offset + length];
        self.offset += length;
        Ok(slice)
    }

    fn text(&mut self) -> Result<&'a str, PackedError> {
        let slice = self.slice()?;
        core::str::from_utf8(slice).or_else(|_| self.fail(Flaw::Utf8))
    }

    /// Reads and validates a string, for callers that need no `str`. Checks for ASCII first,
    /// because that is much faster and most text is ASCII.
    fn text_bytes(&mut self) -> Result<&'a [u8], PackedError> {
        let slice = self.slice()?;
        let is_text = slice.is_ascii() || core::str::from_utf8(slice).is_ok();
        if is_text { Ok(slice) } else { self.fail(Flaw::Utf8) }
    }

    fn number(&mut self) -> Result<Number, PackedError> {
        let negative = match self.byte()? {
            0 => false,
            1 => true,
            _ => return self.fail(Flaw::Number),
        };
        let zigzag = self.varint()?;
        let mantissa = self.varint()?;
        let number = u16::try_from(zigzag).ok().and_then(|zigzag| {
            let exponent = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
            Number::from_parts(negative, exponent, mantissa)
        });
        number.map_or_else(|| self.fail(Flaw::Number), Ok)
    }

    /// Calls `each` for the entries of a map. `read_name` decides whether it gets a name as text, or
    /// as bytes, which are faster to check.
    fn entries<Name: Ord + Copy>(
        &mut self,
        depth: usize,
        read_name: impl Fn(&mut Self) -> Result<Name, PackedError>,
        mut each: impl FnMut(Name, &mut Self, usize) -> Result<(), PackedError>,
    ) -> Result<(), PackedError> {
        let mut previous = None;
        for _ in 0..self.count()? {
            let name = read_name(self)?;
            if previous.is_some_and(|previous| previous >= name) {
                return self.fail(Flaw::Order);
            }
            previous = Some(name);
            each(name, self, depth)?;
        }
        Ok(())
    }

    /// Advances to the value of the entry named `wanted`. Returns false if there is no such entry.
    fn seek(&mut self, wanted: &str) -> Result<bool, PackedError> {
        for _ in 0..self.count()? {
            // Names are sorted by their bytes, so the search can stop at the first greater name.
            match self.slice()?.cmp(wanted.as_bytes()) {
                Ordering::Less => self.skip_value(0)?,
                Ordering::Equal => return Ok(true),
                Ordering::Greater => break,
            };
        }
        Ok(false)
    }

    fn set<T: Ord + Copy>(
        &mut self,
        element: fn(&mut Self) -> Result<T, PackedError>,
        each: &mut dyn FnMut(T),
    ) -> Result<(), PackedError> {
        let count = self.count()?;
        if count == 0 {
            return self.fail(Flaw::EmptySet);
        }
        let mut previous: Option<T> = None;
        for _ in 0..count {
            let next = element(self)?;
            if previous.is_some_and(|previous| previous >= next) {
                return self.fail(Flaw::Order);
            }
            previous = Some(next);
            each(next);
        }
        Ok(())
    }

    fn deeper(&self, depth: usize) -> Result<usize, PackedError> {
        if depth < NESTING_MAX { Ok(depth + 1) } else { self.fail(Flaw::Nesting) }
    }

    /// Validates a value without building it, and returns its size as [`AttributeValue::size`]
    /// counts it. Accepts exactly what [`Reader::value`] accepts.
    fn skip_value(&mut self, depth: usize) -> Result<usize, PackedError> {
        match self.byte()? {
            TAG_S => self.text_bytes().map(<[u8]>::len),
            TAG_N => Ok(self.number()?.size()),
            TAG_B => self.slice().map(<[u8]>::len),
            TAG_FALSE | TAG_TRUE | TAG_NULL => Ok(1),
            TAG_M => {
                let depth = self.deeper(depth)?;
                let mut size = 3;
                self.entries(depth, Self::text_bytes, |name, reader, depth| {
                    size += 1 + name.len() + reader.skip_value(depth)?;
                    Ok(())
                })?;
                Ok(size)
            }
            TAG_L => {
                let depth = self.deeper(depth)?;
                let count = self.count()?;
                (0..count).try_fold(3, |size, _| Ok(size + 1 + self.skip_value(depth)?))
            }
            TAG_SS => self.set_size(Self::text_bytes, |text| text.len()),
            TAG_NS => self.set_size(Self::number, Number::size),
            TAG_BS => self.set_size(Self::slice, |bytes| bytes.len()),
            _ => self.fail(Flaw::Tag),
        }
    }

    fn set_size<T: Ord + Copy>(
        &mut self,
        element: fn(&mut Self) -> Result<T, PackedError>,
        size_of: fn(&T) -> usize,
    ) -> Result<usize, PackedError> {
        let mut size = 0;
        self.set(element, &mut |element| size += size_of(&element))?;
        Ok(size)
    }

    fn tell_entries(
        &mut self,
        depth: usize,
        sink: &mut impl PackedSink,
    ) -> Result<(), PackedError> {
        for at in 0..self.count()? {
            sink.name(self.slice()?, at == 0);
            self.tell(depth, sink)?;
        }
        Ok(())
    }

    /// Passes the next value to `sink`.
    fn tell(&mut self, depth: usize, sink: &mut impl PackedSink) -> Result<(), PackedError> {
        match self.byte()? {
            TAG_S => sink.scalar(Scalar::S(self.slice()?)),
            TAG_N => sink.scalar(Scalar::N(self.number()?)),
            TAG_B => sink.scalar(Scalar::B(self.slice()?)),
            TAG_FALSE => sink.scalar(Scalar::Bool(false)),
            TAG_TRUE => sink.scalar(Scalar::Bool(true)),
            TAG_NULL => sink.scalar(Scalar::Null),
            TAG_M => {
                let depth = self.deeper(depth)?;
                sink.begin(Container::M);
                self.tell_entries(depth, sink)?;
                sink.end(Container::M);
            }
            TAG_L => {
                let depth = self.deeper(depth)?;
                sink.begin(Container::L);
                for at in 0..self.count()? {
                    sink.element(at == 0);
                    self.tell(depth, sink)?;
                }
                sink.end(Container::L);
            }
            TAG_SS => {
                self.tell_set(Container::Ss, |reader| reader.slice().map(Scalar::S), sink)?;
            }
            TAG_NS => {
                self.tell_set(Container::Ns, |reader| reader.number().map(Scalar::N), sink)?;
            }
            TAG_BS => {
                self.tell_set(Container::Bs, |reader| reader.slice().map(Scalar::B), sink)?;
            }
            _ => return self.fail(Flaw::Tag),
        }
        Ok(())
    }

    fn tell_set(
        &mut self,
        container: Container,
        member: fn(&mut Self) -> Result<Scalar<'a>, PackedError>,
        sink: &mut impl PackedSink,
    ) -> Result<(), PackedError> {
        sink.begin(container);
        for at in 0..self.count()? {
            sink.member(member(self)?, at == 0);
        }
        sink.end(container);
        Ok(())
    }

    fn value(&mut self, depth: usize) -> Result<AttributeValue, PackedError> {
        Ok(match self.byte()? {
            TAG_S => AttributeValue::S(self.text()?.to_owned()),
            TAG_N => AttributeValue::N(self.number()?),
            TAG_B => AttributeValue::B(self.slice()?.to_vec()),
            TAG_FALSE => AttributeValue::Bool(false),
            TAG_TRUE => AttributeValue::Bool(true),
            TAG_NULL => AttributeValue::Null,
            TAG_M => {
                let depth = self.deeper(depth)?;
                let mut map = BTreeMap::new();
                self.entries(depth, Self::text, |name, reader, depth| {
                    map.insert(name.to_owned(), reader.value(depth)?);
                    Ok(())
                })?;
                AttributeValue::M(map)
            }
            TAG_L => {
                let depth = self.deeper(depth)?;
                let count = self.count()?;
                AttributeValue::L((0..count).map(|_| self.value(depth)).collect::<Result<_, _>>()?)
            }
            TAG_SS => {
                let mut set = BTreeSet::new();
                self.set(Self::text, &mut |text| {
                    set.insert(text.to_owned());
                })?;
                AttributeValue::Ss(set)
            }
            TAG_NS => {
                let mut set = BTreeSet::new();
                self.set(Self::number, &mut |number| {
                    set.insert(number);
                })?;
                AttributeValue::Ns(set)
            }
            TAG_BS => {
                let mut set = BTreeSet::new();
                self.set(Self::slice, &mut |bytes| {
                    set.insert(bytes.to_vec());
                })?;
                AttributeValue::Bs(set)
            }
            _ => return self.fail(Flaw::Tag),
        })
    }
}

/// A packed item travels as its bytes and is checked on arrival.
impl Serialize for PackedItem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for PackedItem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_bytes(deserializer.deserialize_bytes(BytesVisitor)?).map_err(D::Error::custom)
    }
}

/// A single value, such as one in a condition, is serialized as version, tag and content. A derived
/// implementation would let a peer nest values until the reader's stack overflows.
impl Serialize for AttributeValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = vec![VERSION];
        push_value(&mut bytes, self);
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de> Deserialize<'de> for AttributeValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = deserializer.deserialize_bytes(BytesVisitor)?;
        allowance::spend(|| {
            let mut footprint = Footprint(0);
            // Ignore errors here. Decoding below reports them, and builds no more than was counted
            // up to the error.
            let _ = Reader::start(&bytes).and_then(|mut reader| reader.tell(0, &mut footprint));
            footprint.0
        })?;
        let mut reader = Reader::start(&bytes).map_err(D::Error::custom)?;
        let value = reader.value(0).map_err(D::Error::custom)?;
        reader.end().map_err(D::Error::custom)?;
        Ok(value)
    }
}

impl Serialize for Item {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        PackedItem::pack(self).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Item {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let packed = PackedItem::deserialize(deserializer)?;
        allowance::spend(|| {
            let mut footprint = Footprint(0);
            packed.tell(&mut footprint);
            footprint.0
        })?;
        Ok(packed.unpack())
    }
}

/// Deserializes a byte string. Callers request borrowed bytes rather than an owned buffer, because
/// `bincode` would first fill such a buffer with zeros.
struct BytesVisitor;

impl Visitor<'_> for BytesVisitor {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("bytes")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
        Ok(bytes.to_vec())
    }

    fn visit_byte_buf<E>(self, bytes: Vec<u8>) -> Result<Vec<u8>, E> {
        Ok(bytes)
    }
}
