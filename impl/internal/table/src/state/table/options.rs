//! The encoding of the `options` attribute in a table's catalog record. It is a map that omits
//! every unset option.

use super::{Entry, attribute, attribute_value, global_entry, global_index, integer, text};
use crate::state::record;
use ringleader_item::{
    AddedIndex, AttributeValue, Capacity, IndexName, IndexOptions, KeyAttribute, Origin, Rates,
    Security, Stream, StreamView, TableOptions,
};
use serde::de::DeserializeOwned;

fn map<const N: usize>(entries: [(&str, Option<AttributeValue>); N]) -> AttributeValue {
    let present = entries.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    AttributeValue::M(present.collect())
}

pub(super) fn encode(options: &TableOptions) -> AttributeValue {
    let indexes = options.indexes.iter().map(|(name, it)| (name.to_string(), encode_index(it)));
    let added = options.added_indexes.iter().map(|(name, it)| (name.to_string(), encode_added(it)));
    let added: Entry = added.collect();
    let token = options.creation_token.map(|token| token.to_be_bytes().to_vec());
    map([
        ("capacity", Some(encode_capacity(&options.capacity))),
        ("indexes", Some(AttributeValue::M(indexes.collect()))),
        ("on_demand_since", options.on_demand_since_unix_ms.map(Into::into)),
        ("class_is_explicit", options.class_is_explicit.then_some(true.into())),
        ("class_changed", options.class_changed_unix_ms.map(Into::into)),
        ("creation_token", token.map(AttributeValue::B)),
        ("stream", options.stream.as_ref().map(encode_stream)),
        ("added_indexes", (!added.is_empty()).then_some(AttributeValue::M(added))),
        ("origin", options.origin.as_deref().map(encode_origin)),
        ("security", Some(&options.security).filter(|it| !it.is_unset()).map(encode_security)),
        (
            "replication",
            options.replication.as_ref().map(|it| AttributeValue::B(record::encode(it))),
        ),
        ("generation", options.generation.map(|it| AttributeValue::B(record::encode(&it)))),
    ])
}

fn encode_security(security: &Security) -> AttributeValue {
    let policy = |(label, (revision, text)): (&u64, &(u64, String))| {
        (
            label.to_string(),
            map([("revision", Some((*revision).into())), ("text", Some(text.as_str().into()))]),
        )
    };
    map([
        ("is_encrypted", security.is_encrypted.then_some(true.into())),
        ("policies", Some(AttributeValue::M(security.policies.iter().map(policy).collect()))),
        ("revision", Some(security.revision.into())),
    ])
}

fn decode_security(value: &AttributeValue) -> Option<Security> {
    let (stored, mut security) = (entry(value)?, Security::default());
    security.is_encrypted = stored.contains_key("is_encrypted");
    security.revision = integer(stored.get("revision")?)?;
    for (label, policy) in entry(stored.get("policies")?)? {
        let policy = entry(policy)?;
        security.policies.insert(
            label.parse().ok()?,
            (integer(policy.get("revision")?)?, text(policy.get("text")?)?),
        );
    }
    Some(security)
}

fn encode_origin(origin: &Origin) -> AttributeValue {
    map([
        ("is_loading", origin.is_loading.then_some(true.into())),
        ("table_arn", origin.table_arn.as_deref().map(Into::into)),
        ("backup_arn", origin.backup_arn.as_deref().map(Into::into)),
        ("time", Some(origin.unix_ms.into())),
    ])
}

fn decode_origin(value: &AttributeValue) -> Option<Box<Origin>> {
    let (stored, mut origin) = (entry(value)?, Box::<Origin>::default());
    origin.is_loading = stored.contains_key("is_loading");
    read(&mut origin.table_arn, stored.get("table_arn"), text)?;
    read(&mut origin.backup_arn, stored.get("backup_arn"), text)?;
    origin.unix_ms = integer(stored.get("time")?)?;
    Some(origin)
}

fn encode_stream(stream: &Stream) -> AttributeValue {
    map([
        ("view", Some(stream.view.name().into())),
        ("label", Some(stream.label.into())),
        ("disabled", stream.disabled_unix_ms.map(Into::into)),
    ])
}

fn encode_added(index: &AddedIndex) -> AttributeValue {
    map([
        ("serial", Some(index.serial.into())),
        ("active_since", index.active_since.map(Into::into)),
    ])
}

fn encode_index(index: &IndexOptions) -> AttributeValue {
    let list = |all: &[KeyAttribute]| AttributeValue::L(all.iter().map(attribute_value).collect());
    map([
        ("more_partition", Some(list(&index.more_partition))),
        ("more_sort", Some(list(&index.more_sort))),
        ("capacity", Some(encode_capacity(&index.capacity))),
        ("deleted", index.deleted.as_ref().map(global_entry)),
    ])
}

fn encode_capacity(capacity: &Capacity) -> AttributeValue {
    let rate = |rate: Option<i64>| rate.map(|rate| AttributeValue::N(rate.into()));
    map([
        ("max_read", rate(capacity.on_demand.read)),
        ("max_write", rate(capacity.on_demand.write)),
        ("warm_read", rate(capacity.warm.read)),
        ("warm_write", rate(capacity.warm.write)),
        ("increased", capacity.increased_unix_ms.map(Into::into)),
        ("decreased", capacity.decreased_unix_ms.map(Into::into)),
        ("decreases", Some(capacity.decreases.into())),
    ])
}

fn entry(value: &AttributeValue) -> Option<&Entry> {
    if let AttributeValue::M(entry) = value { Some(entry) } else { None }
}

/// Sets `into` from an attribute that may be absent. Returns `None` if the attribute is present but
/// cannot be decoded.
fn read<T>(
    into: &mut Option<T>,
    value: Option<&AttributeValue>,
    decode: impl Fn(&AttributeValue) -> Option<T>,
) -> Option<()> {
    if let Some(value) = value {
        *into = Some(decode(value)?);
    }
    Some(())
}

pub(super) fn decode(value: &AttributeValue) -> Option<TableOptions> {
    let (stored, mut options) = (entry(value)?, TableOptions::default());
    options.capacity = decode_capacity(stored.get("capacity")?)?;
    for (name, index) in entry(stored.get("indexes")?)? {
        options.indexes.insert(IndexName::new(name).ok()?, decode_index(index)?);
    }
    options.class_is_explicit = stored.contains_key("class_is_explicit");
    read(&mut options.on_demand_since_unix_ms, stored.get("on_demand_since"), integer)?;
    read(&mut options.class_changed_unix_ms, stored.get("class_changed"), integer)?;
    read(&mut options.origin, stored.get("origin"), decode_origin)?;
    options.security =
        stored.get("security").map_or_else(|| Some(Security::default()), decode_security)?;
    read(&mut options.creation_token, stored.get("creation_token"), |token| {
        let AttributeValue::B(token) = token else { return None };
        Some(u128::from_be_bytes(token.as_slice().try_into().ok()?))
    })?;
    read(&mut options.replication, stored.get("replication"), decode_record)?;
    read(&mut options.generation, stored.get("generation"), decode_record)?;
    read(&mut options.stream, stored.get("stream"), decode_stream)?;
    for (name, index) in stored.get("added_indexes").and_then(entry).into_iter().flatten() {
        let stored = entry(index)?;
        let mut index = AddedIndex::new(integer(stored.get("serial")?)?);
        read(&mut index.active_since, stored.get("active_since"), integer)?;
        options.added_indexes.insert(IndexName::new(name).ok()?, index);
    }
    Some(options)
}

fn decode_record<T: DeserializeOwned>(value: &AttributeValue) -> Option<T> {
    if let AttributeValue::B(bytes) = value { record::decode(bytes) } else { None }
}

fn decode_stream(value: &AttributeValue) -> Option<Stream> {
    let stored = entry(value)?;
    let mut stream = Stream::new(StreamView::named(&text(stored.get("view")?)?)?);
    stream.label = integer(stored.get("label")?)?;
    read(&mut stream.disabled_unix_ms, stored.get("disabled"), integer)?;
    Some(stream)
}

fn decode_index(value: &AttributeValue) -> Option<IndexOptions> {
    let (stored, mut index) = (entry(value)?, IndexOptions::default());
    let list = |name: &str| {
        let AttributeValue::L(all) = stored.get(name)? else { return None };
        all.iter().map(attribute).collect()
    };
    (index.more_partition, index.more_sort) = (list("more_partition")?, list("more_sort")?);
    index.capacity = decode_capacity(stored.get("capacity")?)?;
    read(&mut index.deleted, stored.get("deleted"), |it| global_index(entry(it)?))?;
    Some(index)
}

fn decode_capacity(value: &AttributeValue) -> Option<Capacity> {
    let (stored, mut capacity) = (entry(value)?, Capacity::default());
    let rates = |rates: &mut Rates, reads: &str, writes: &str| {
        read(&mut rates.read, stored.get(reads), integer)?;
        read(&mut rates.write, stored.get(writes), integer)
    };
    rates(&mut capacity.on_demand, "max_read", "max_write")?;
    rates(&mut capacity.warm, "warm_read", "warm_write")?;
    read(&mut capacity.increased_unix_ms, stored.get("increased"), integer)?;
    read(&mut capacity.decreased_unix_ms, stored.get("decreased"), integer)?;
    capacity.decreases = integer(stored.get("decreases")?)?;
    Some(capacity)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_item::{GlobalIndex, IndexProjection, KeyKind, KeySchema};

    #[test]
    fn options_survive_their_record() {
        let key = |name: &str| KeyAttribute { name: name.into(), kind: KeyKind::N };
        let name = IndexName::new("by-day").unwrap();
        let mut options = TableOptions::default();
        assert_eq!(decode(&encode(&options)), Some(options.clone()));
        options.capacity.on_demand = Rates::new(Some(1), Some(2));
        options.capacity.warm = Rates::new(Some(3), Some(i64::MAX));
        options.capacity.increased_unix_ms = Some(5);
        (options.capacity.decreased_unix_ms, options.capacity.decreases) = (Some(6), 7);
        (options.on_demand_since_unix_ms, options.class_changed_unix_ms) = (Some(8), Some(9));
        (options.class_is_explicit, options.creation_token) = (true, Some(u128::MAX));
        (options.security.is_encrypted, options.security.revision) = (true, 14);
        options.security.policies.insert(15, (16, "{}".into()));
        let stream = options.stream.insert(Stream::new(StreamView::OldImage));
        (stream.label, stream.disabled_unix_ms) = (11, Some(12));
        options.added_indexes.insert(name.clone(), AddedIndex::new(13));
        let index = options.indexes.entry(name.clone()).or_default();
        (index.more_partition, index.more_sort) = (vec![key("b"), key("a")], vec![key("c")]);
        index.capacity.warm.write = Some(10);
        let key_schema = KeySchema { partition: key("p"), sort: None };
        let projection = IndexProjection::KeysOnly;
        index.deleted = Some(GlobalIndex { name, key_schema, projection, throughput: None });
        assert_eq!(decode(&encode(&options)), Some(options));
        assert_eq!(decode(&"text".into()), None);
    }
}
