//! HTTP and the native protocol refuse the same items, conditions and projections.

use crate::dialogue::{name, refused, request};
use ringleader_api::native::NativeRequest;
use ringleader_item::{
    AttributeValue, Comparator, Condition, Delete, Get, Item, Operand, PackedItem, Path, Predicate,
    Projection, Put, Step,
};

fn map(name: &str, value: AttributeValue) -> AttributeValue {
    AttributeValue::M([(name.to_owned(), value)].into())
}

fn nested(levels: usize) -> AttributeValue {
    (0..levels).fold(AttributeValue::Null, |inner, _| AttributeValue::L(vec![inner]))
}

#[test]
fn both_protocols_and_an_import_judge_an_item_alike() {
    let [longest, long] = [65_535, 65_536].map(|length| "n".repeat(length));
    for (attribute, value, fault) in [
        ("", AttributeValue::Null, Some("Empty attribute name")),
        (&long, AttributeValue::Null, Some("Attribute name is too large")),
        ("m", map(&long, AttributeValue::Null), Some("Attribute name is too large")),
        ("m", nested(32), Some("Nesting")),
        (&longest, map("", map(&longest, nested(29))), None),
    ] {
        let item = PackedItem::pack(&Item::from([(attribute, value)]));
        let mut json = String::new();
        ringleader_api::lines::push_item(&mut json, &item);
        let body = format!(r#"{{"TableName":"shelf","Item":{json}}}"#);
        assert_eq!(request("PutItem", &body).is_err(), fault.is_some(), "{fault:?}");
        let imported = ringleader_api::lines::parse_item(body.as_bytes()).map(drop);
        let native = NativeRequest::Put(Put::new(name("shelf"), item)).check();
        assert_eq!(native, imported);
        assert_eq!(native.is_err(), fault.is_some());
        assert!(native.err().zip(fault).is_none_or(|(it, fault)| it.message().contains(fault)));
    }
}

#[test]
fn a_long_name_in_a_map_is_refused_in_every_kind_of_value() {
    let value = format!(r#"{{"L":[{{"M":{{"{}":{{"N":"1"}}}}}}]}}"#, "n".repeat(65_536));
    let (table, key) = (r#""TableName":"shelf""#, r#""Key":{"id":{"S":"a"}}"#);
    let update = format!(
        r#"{{{table},{key},"UpdateExpression":"SET a = :v","ExpressionAttributeValues":{{":v":{value}}}}}"#
    );
    let put = format!(r#"{{"PutRequest":{{"Item":{{"a":{value}}}}}}}"#);
    for (operation, body) in [
        ("TransactWriteItems", format!(r#"{{"TransactItems":[{{"Update":{update}}}]}}"#)),
        ("UpdateItem", update),
        ("BatchWriteItem", format!(r#"{{"RequestItems":{{"shelf":[{put}]}}}}"#)),
    ] {
        assert!(refused(operation, &body).contains("Attribute name is too large"), "{operation}");
    }
}

#[test]
fn a_native_condition_or_projection_obeys_the_rules_of_expressions() {
    let path = |name: &str| Operand::Path(Path::attribute(name));
    let compare = |comparator, right| Predicate::Compare { left: path("a"), comparator, right };
    let [one, two] = [1_u64, 2].map(|it| Operand::Value(it.into()));
    let key = Item::from([("id", "a".into())]);
    for (predicate, fault) in [
        (Predicate::Exists(Path::attribute("")), "Empty attribute name"),
        (compare(Comparator::Less, Operand::Value(true.into())), "Incorrect operand type"),
        (compare(Comparator::Equal, path("a")), "must be distinct"),
        (compare(Comparator::Equal, Operand::Value(nested(32))), "Nesting"),
        (Predicate::HasType { path: Path::attribute("a"), type_name: "X".into() }, "type name"),
        (Predicate::Between { operand: path("a"), low: two, high: one.clone() }, "upper bound"),
        (Predicate::In { operand: path("a"), candidates: vec![one; 101] }, "too many operands"),
    ] {
        let condition = Some(Condition::new(vec![Step::Test(predicate)]).unwrap());
        let delete = Delete { condition, ..Delete::new(name("shelf"), key.clone()) };
        let error = NativeRequest::Delete(delete).check().unwrap_err();
        assert!(error.message().contains(fault), "{error}");
    }
    for paths in [&[][..], &[Path::attribute("")]] {
        let projection = Some(Projection::new(paths).unwrap());
        let get = Get { projection, ..Get::new(name("shelf"), key.clone()) };
        assert!(NativeRequest::Get(get).check().is_err());
    }
}
