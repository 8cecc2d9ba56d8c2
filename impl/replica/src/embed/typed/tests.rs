//! Tests of the encoding with generated values, of types that use serde's attributes.

use super::codec::{are_equal, decode, encode, restate};
use super::fingerprint::digest;
use crate::embed::summary::{Form, Summary};
use rand_xoshiro::Xoshiro256PlusPlus as Random;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

trait Value: Serialize + DeserializeOwned + Clone + Debug + PartialEq {
    fn draw(random: &mut Random) -> Self;
}

fn draw<T: Value>(random: &mut Random) -> T {
    T::draw(random)
}

fn pick<T, const N: usize>(random: &mut Random, all: [T; N]) -> T {
    all.into_iter().nth(random.next_u32() as usize % N).unwrap()
}

fn some<T, C: FromIterator<T>>(random: &mut Random, draw: fn(&mut Random) -> T) -> C {
    (0..pick(random, [0, 1, 5])).map(|_| draw(random)).collect()
}

macro_rules! values {
    ($($(<$inner:ident>)? for $type:ty = |$random:ident| $draw:expr;)*) => {$(
        impl<$($inner: Value)?> Value for $type {
            fn draw($random: &mut Random) -> Self {
                $draw
            }
        }
    )*};
}

macro_rules! types {
    ($($item:item)*) => {$(#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)] $item)*};
}

types! {
    struct Unit;
    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    struct Plain<T> { #[serde(alias = "old")] the_value: T }
    #[serde(transparent)]
    struct Transparent<T>(T);
    enum External<T> { Unit, Newtype(T), Tuple(T, u64), #[serde(rename = "s")] Struct { value: T } }
    #[serde(tag = "kind")]
    enum Internal<T> { Unit, Newtype(Plain<T>), Struct { value: T }, #[serde(other)] Other }
    #[serde(tag = "t", content = "c")]
    enum Adjacent<T> { Unit, Newtype(T), Tuple(T, u64) }
    #[serde(untagged)]
    enum Untagged<T> { Narrow(f32), Any(T), Named { value: T } }
    enum Partly<T> { Unit, #[serde(untagged)] Any(T) }
    struct Flattened<T> { id: u64, #[serde(flatten)] rest: Option<Plain<T>> }
    struct Open<T> { id: u64, #[serde(flatten)] rest: BTreeMap<String, T> }
    struct Sparse<T> { #[serde(skip_serializing_if = "Vec::is_empty")] list: Vec<T> }
    #[serde(bound(deserialize = "T: DeserializeOwned"))]
    struct Defaulted<T> { #[serde(default, skip_serializing_if = "Option::is_none")] value: Option<T> }
    struct WriteOnly<T> { value: T, #[serde(skip_deserializing)] count: u64 }
    #[serde(from = "(T,)", into = "(T,)", bound = "T: Value")]
    struct Converted<T>(T);
    struct Custom<T> { value: T, #[serde(with = "as_text")] count: u64 }
}

impl<T> From<(T,)> for Converted<T> {
    fn from((it,): (T,)) -> Self {
        Self(it)
    }
}

impl<T> From<Converted<T>> for (T,) {
    fn from(it: Converted<T>) -> Self {
        (it.0,)
    }
}

mod as_text {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(super) fn serialize<S: Serializer>(it: &impl ToString, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_str(&it.to_string())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
        String::deserialize(input)?.parse().map_err(D::Error::custom)
    }
}

values! {
    for u64 = |r| pick(r, [0, 1, 193, u64::MAX]);
    for i128 = |r| pick(r, [0, -1, i128::MIN]);
    for f64 = |r| pick(r, [0.5, 0.1, 16_777_217.0, f64::INFINITY]);
    for String = |r| pick(r, ["", "id", "Unit", "\u{c1}"]).to_owned();
    for Unit = |_r| Unit;
    for Duration = |r| Duration::from_nanos(draw(r));
    for IpAddr = |r| pick(r, ["192.0.2.1", "::1"]).parse().unwrap();
    for SocketAddr = |r| (draw::<IpAddr>(r), 80).into();
    for HashSet<u64> = |r| some(r, Rng::next_u64);
    <T> for Option<T> = |r| (draw::<u64>(r) > 0).then(|| draw(r));
    <T> for HashMap<u64, T> = |r| some(r, |r| (draw(r), draw(r)));
    <T> for Plain<T> = |r| Self { the_value: draw(r) };
    <T> for Transparent<T> = |r| Self(draw(r));
    <T> for External<T> = |r| { let it: T = draw(r); pick(r, [Self::Unit, Self::Newtype(it.clone()), Self::Tuple(it.clone(), 1), Self::Struct { value: it }]) };
    <T> for Internal<T> = |r| { let it: T = draw(r); pick(r, [Self::Unit, Self::Other, Self::Newtype(Plain { the_value: it.clone() }), Self::Struct { value: it }]) };
    <T> for Adjacent<T> = |r| { let it: T = draw(r); pick(r, [Self::Unit, Self::Newtype(it.clone()), Self::Tuple(it, 1)]) };
    <T> for Untagged<T> = |r| { let it: T = draw(r); pick(r, [Self::Narrow(1.5), Self::Any(it.clone()), Self::Named { value: it }]) };
    <T> for Partly<T> = |r| { let it = draw(r); pick(r, [Self::Unit, Self::Any(it)]) };
    <T> for Flattened<T> = |r| Self { id: draw(r), rest: draw(r) };
    <T> for Open<T> = |r| Self { id: draw(r), rest: some(r, |r| (draw(r), draw(r))) };
    <T> for Sparse<T> = |r| Self { list: some(r, draw) };
    <T> for Defaulted<T> = |r| Self { value: draw(r) };
    <T> for WriteOnly<T> = |r| Self { value: draw(r), count: draw(r) };
    <T> for Converted<T> = |r| Self(draw(r));
    <T> for Custom<T> = |r| Self { value: draw(r), count: draw(r) };
}

/// Any scalar or container, so that few types give many combinations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Any {
    Number(u64),
    Wide(i128),
    Float(f64),
    Text(String),
    Unit(Unit),
    Time(Duration),
    Ip(IpAddr),
    Socket(SocketAddr),
    Set(HashSet<u64>),
    Nested(Box<Shape<Any>>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(bound = "T: Value")]
#[expect(clippy::option_option, reason = "the encoding must refuse `Some(None)`")]
enum Shape<T> {
    Option(Option<Option<T>>),
    Map(HashMap<u64, T>),
    Plain(Plain<T>),
    Transparent(Transparent<T>),
    External(External<T>),
    Internal(Internal<T>),
    Adjacent(Adjacent<T>),
    Untagged(Untagged<T>),
    Partly(Partly<T>),
    Flattened(Flattened<T>),
    Open(Open<T>),
    Sparse(Sparse<T>),
    Defaulted(Defaulted<T>),
    WriteOnly(WriteOnly<T>),
    Converted(Converted<T>),
    Custom(Custom<T>),
}

/// Draws one of these variants.
macro_rules! one_of {
    ($random:ident: $($variant:ident)*) => {{
        let all = [$((|it| Self::$variant(draw(it))) as fn(&mut Random) -> Self),*];
        pick($random, all)($random)
    }};
}

values! {
    <T> for Box<T> = |r| Self::new(draw(r));
    for Any = |r| one_of!(r: Number Wide Float Text Unit Time Ip Socket Set Nested Nested Nested Nested Nested);
    <T> for Shape<T> = |r| one_of!(r: Option Map Plain Transparent External Internal Adjacent Untagged Partly Flattened Open Sparse Defaulted WriteOnly Converted Custom);
}

/// Returns how many values were written as `MessagePack`, written as JSON, and refused.
fn check<T: Value>(count: u64) -> [u64; 3] {
    let mut counts = [0; 3];
    for seed in 0..count {
        let value: T = draw(&mut Random::seed_from_u64(seed));
        if let Ok(bytes) = encode(&value) {
            assert_eq!(decode::<T>(&bytes).unwrap(), value, "seed {seed}");
            counts[usize::from(bytes[0] == 0xc1)] += 1;
        } else {
            let text = serde_json::to_string(&value).unwrap_or_default();
            assert_ne!(serde_json::from_str::<T>(&text).ok(), Some(value), "seed {seed}");
            counts[2] += 1;
        }
    }
    counts
}

#[test]
fn a_value_arrives_unchanged_or_is_refused_and_is_not_refused_if_it_survives_json() {
    let all = [
        check::<Shape<Any>>(6000),
        check::<Shape<f64>>(300),
        check::<Shape<String>>(300),
        check::<Shape<Unit>>(300),
        check::<Shape<IpAddr>>(300),
    ];
    assert!(all[0].iter().all(|&it| it > 20), "{all:?}");
}

/// Decodes a value as another release's type, and returns the error.
fn misread<T: Serialize + DeserializeOwned>(
    value: &(impl Serialize + DeserializeOwned),
) -> Option<String> {
    decode::<T>(&encode(value).unwrap()).err().map(|it| it.to_string())
}

types! {
    struct Old { name: String, ttl: Option<u64> }
    struct Grown { name: String, ttl: Option<u64>, #[serde(default)] fee: u64 }
    struct Renamed { name: String, #[serde(alias = "ttl")] ttl_ms: Option<u64> }
    struct Moved<T> { old: T }
    #[serde(tag = "kind")]
    enum Later { Purge }
}

#[test]
fn a_new_field_is_found_and_an_alias_is_accepted_inside_every_shape() {
    fn each<A: Value, B: Value>(value: &A, words: Option<&str>) {
        let (a, b) = (value.clone(), value.clone());
        let found = [
            misread::<B>(value),
            misread::<Vec<Option<B>>>(&vec![None, Some(a.clone()), Some(b)]),
            misread::<HashMap<u64, B>>(
                &(0..300_u64).map(|it| (it, a.clone())).collect::<HashMap<_, _>>(),
            ),
            misread::<Plain<B>>(&Moved { old: a.clone() }),
            misread::<External<B>>(&External::Tuple(a.clone(), 1)),
            misread::<Internal<B>>(&Internal::Struct { value: a.clone() }),
            misread::<Adjacent<B>>(&Adjacent::Newtype(a.clone())),
            misread::<Untagged<B>>(&Untagged::Named { value: a.clone() }),
            misread::<Flattened<B>>(&Flattened {
                id: 1,
                rest: Some(Plain { the_value: a.clone() }),
            }),
            misread::<(B, Internal<IpAddr>)>(&(
                a,
                Internal::Struct { value: IpAddr::from([1; 4]) },
            )),
        ];
        for (shape, error) in found.iter().enumerate() {
            let expected = words.map(|it| format!("this release would lose the field \"{it}\""));
            assert_eq!(*error, expected, "shape {shape} of {value:?}");
        }
    }
    for seed in 0..8 {
        let random = &mut Random::seed_from_u64(seed);
        each::<Grown, Old>(&draw(random), Some("fee"));
        each::<Renamed, Old>(&draw(random), Some("ttl_ms"));
        each::<Old, Grown>(&draw(random), None);
        each::<Old, Renamed>(&draw(random), None);
    }
}

values! {
    for Old = |r| Self { name: draw(r), ttl: draw(r) };
    for Grown = |r| Self { name: draw(r), ttl: draw(r), fee: draw(r) };
    for Renamed = |r| Self { name: draw(r), ttl_ms: draw(r) };
}

#[test]
fn a_catch_all_variant_and_a_narrower_number_lose_nothing_in_silence() {
    assert!(misread::<Internal<u64>>(&Later::Purge).unwrap().contains("the value \"Purge\""));
    assert!(misread::<f32>(&16_777_217.0).unwrap().contains("the value 16777217"));
    assert_eq!(
        [misread::<f32>(&0.5), misread::<f64>(&0.1_f32), misread::<f64>(&3_u8)],
        [None, None, None]
    );
}

#[test]
fn a_restated_command_is_equal_only_if_nothing_was_lost() {
    for fee in [0, 1] {
        let bytes = encode(&Grown { name: "a".into(), ttl: Some(0), fee }).unwrap();
        assert_eq!(are_equal::<Grown>(&bytes, &restate::<Old>(&bytes).unwrap()), fee == 0);
    }
}

#[test]
fn the_values_of_earlier_releases_are_read_as_before() {
    // The second name ends like a fingerprint.
    for name in [&[1][..], &[0xc1, 1, 2, 3, 4, 5, 6, 7, 8]] {
        let bytes = [
            &b"\x83\xa4name\xa1a\xa3ttl\xc0\xa3fee\xc4"[..],
            &[name.len().try_into().unwrap()],
            name,
        ]
        .concat();
        assert_eq!(decode::<Old>(&bytes).unwrap(), Old { name: "a".into(), ttl: None });
    }
}

#[test]
fn values_and_digests_keep_their_bytes() {
    let old = Old { name: "a".into(), ttl: Some(7) };
    assert_eq!(
        encode(&old).unwrap(),
        b"\x82\xa4name\xa1a\xa3ttl\x07\xc1\x61\x4c\x57\xf8\x82\xab\x60\x96"
    );
    let address = Internal::Struct { value: IpAddr::from([1; 4]) };
    assert_eq!(
        encode(&address).unwrap(),
        b"\xc1{\"kind\":\"Struct\",\"value\":\"1.1.1.1\"}\xc1\x9f\xb2\xbf\x27\xc3\x62\xdc\x6d"
    );
    let grown = |fee| digest(&Grown { name: "a".into(), ttl: Some(7), fee }, 9).unwrap();
    assert_eq!([digest(&old, 9).unwrap(), grown(0)], [17_473_631_907_669_744_675; 2]);
    assert_ne!(grown(0), grown(1));
}

#[test]
fn another_state_differs_from_a_summary_and_another_form_of_the_state_does_not() {
    fn summary(state: &impl Serialize) -> Summary {
        let (digest, form) = Form::of(|| digest(state, 9).unwrap());
        Summary { index: 7, digest, outputs: 0, form }
    }
    /// Expands to a state with one item, whose type is always called `Item`.
    macro_rules! state {
        ($(#[$serde:meta])* $kind:ident $body:tt, $value:expr) => {{
            #[derive(Serialize)]
            $(#[$serde])*
            $kind Item $body
            summary(&BTreeMap::from([("key".to_owned(), $value)]))
        }};
    }
    let differs = |new: &Summary, old: &Summary| new.compare(&old.encode()).unwrap().in_state;
    let old = state!(struct { n: u32, list: Vec<u8> }, Item { n: 1, list: vec![1, 2] });
    for other_state in [
        summary(&BTreeMap::<String, u8>::new()),
        state!(struct { n: u64, list: Vec<u8> }, Item { n: 2, list: vec![1, 2] }),
        state!(struct { n: u32, list: Vec<u8>, new: u8 }, Item { n: 1, list: vec![2, 1], new: 0 }),
    ] {
        assert!(differs(&other_state, &old));
    }
    for other_form in [
        state!(struct { renamed: u32, list: Vec<u8> }, Item { renamed: 1, list: vec![1, 2] }),
        state!(struct { n: u32, list: Vec<u8>, new: u8 }, Item { n: 1, list: vec![1, 2], new: 5 }),
        state!(struct { n: Option<u32>, list: Vec<u8> }, Item { n: Some(1), list: vec![1, 2] }),
        state!(struct { n: f64, list: Vec<u8> }, Item { n: 1.0, list: vec![1, 2] }),
        state!(struct { n: u32, list: HashSet<u8> }, Item { n: 1, list: [1, 2].into() }),
    ] {
        assert!(other_form.digest != old.digest && !differs(&other_form, &old));
    }
    let tagged = state!(#[serde(tag = "kind")] enum { A { n: u8 } }, Item::A { n: 1 });
    assert!(differs(
        &state!(#[serde(tag = "kind")] enum { A { n: u8 } }, Item::A { n: 2 }),
        &tagged
    ));
    assert!(!differs(
        &state!(#[serde(tag = "kind")] enum { B { n: u8 } }, Item::B { n: 1 }),
        &tagged
    ));
    assert!(!differs(&state!(enum { B }, Item::B), &state!(enum { A }, Item::A)));
    // Logs hold summaries, so neither their layout nor the places may change.
    assert_eq!((old.encode().len(), crc32c::crc32c(&old.encode())), (280, 2_440_843_185));
}

#[test]
fn a_digest_counts_the_order_of_lists_but_not_that_of_sets() {
    use std::collections::{BinaryHeap, HashSet, LinkedList, VecDeque};
    fn counts_order<C: FromIterator<u32> + Serialize>() -> bool {
        let [up, down] = [(0..50).collect::<C>(), (0..50).rev().collect()].map(|it| digest(&it, 9));
        up.unwrap() != down.unwrap()
    }
    assert!(counts_order::<Vec<_>>() && counts_order::<Box<[_]>>());
    assert!(counts_order::<VecDeque<_>>() && counts_order::<LinkedList<_>>());
    assert!(!counts_order::<HashSet<_>>() && !counts_order::<BinaryHeap<_>>());
}
