//! The commands and queries that clients send to the tables, and the decoding of the answers.

use ringleader_item::capacity::{ReturnCapacity, ReturnMetrics};
use ringleader_item::{
    AttributeValue, BillingMode, Comparator, Condition, Delete, Get, Item, KeyAttribute, KeyKind,
    KeySchema, Number, Operand, PackedItem, Path, Predicate, Put, Refusal, ReturnOld, Step,
    TableDefinition, TableDescription, TableId, TableName,
};
use ringleader_state::{CommandAnswer, ReadAnswer};
use ringleader_table::{self as table, Answer, Found, Read};
use ringleader_wire::limits::ANSWER_LENGTH_MAX;
use ringleader_wire::{Command, codec};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Decodes an answer, which the network must not have changed.
fn decoded<T: DeserializeOwned>(bytes: &Command, limit: usize) -> T {
    match codec::decode(bytes.as_bytes(), limit) {
        Ok(value) => value,
        Err(error) => panic!("WIRE: an answer cannot be decoded: {error}"),
    }
}

fn encoded<T: Serialize>(value: &T) -> Command {
    let bytes = codec::encode(value, ANSWER_LENGTH_MAX);
    Command::from(bytes.expect("commands and answers here are small"))
}

const KEY: &str = "id";
const VALUE: &str = "value";

/// Builds the commands and queries for the items of one table.
pub(crate) struct Workload {
    table: TableName,
    /// The key attributes of each item.
    keys: Vec<Item>,
    /// The two read queries for each item: first the eventually consistent read, then the strong
    /// read.
    reads: Vec<[Command; 2]>,
}

/// A decoded answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// The write succeeded.
    Done,
    /// The item has this value, or is absent.
    Value(Option<i64>),
    /// The write's condition failed. The field is the item's current value, if it exists.
    Refused(Option<i64>),
}

impl Workload {
    /// Creates the workload for `keys` items.
    pub(crate) fn new(keys: u8) -> Self {
        let table = TableName::new("items").expect("a good name");
        let keys: Vec<Item> = (0..keys).map(key_of).collect();
        let reads = keys.iter().map(|key| [false, true].map(|strong| read_of(&table, key, strong)));
        Self { reads: reads.collect(), table, keys }
    }

    pub(crate) fn create_table(&self) -> Command {
        let partition = KeyAttribute { name: KEY.to_owned(), kind: KeyKind::S };
        let schema = KeySchema { partition, sort: None };
        let definition =
            TableDefinition::new(self.table.clone(), schema, BillingMode::PayPerRequest);
        encoded(&table::Command::CreateTable(TableDescription {
            definition,
            id: TableId(1),
            created_unix_ms: 0,
            expiry_attribute: None,
        }))
    }

    pub(crate) fn get(&self, key: u8, consistent_read: bool) -> Command {
        self.reads[usize::from(key)][usize::from(consistent_read)].clone()
    }

    pub(crate) fn put(&self, key: u8, value: i64) -> Command {
        self.put_item(key, value, None)
    }

    pub(crate) fn put_if_absent(&self, key: u8, value: i64) -> Command {
        self.put_item(key, value, Some(Predicate::NotExists(Path::attribute(KEY))))
    }

    pub(crate) fn put_if_equal(&self, key: u8, value: i64, old: i64) -> Command {
        let left = Operand::Path(Path::attribute(VALUE));
        let right = Operand::Value(AttributeValue::N(Number::from(old)));
        self.put_item(
            key,
            value,
            Some(Predicate::Compare { left, comparator: Comparator::Equal, right }),
        )
    }

    fn put_item(&self, key: u8, value: i64, predicate: Option<Predicate>) -> Command {
        let mut item = self.keys[usize::from(key)].clone();
        item.insert(VALUE.to_owned(), AttributeValue::N(Number::from(value)));
        let condition = predicate
            .map(|it| Condition::new(vec![Step::Test(it)]).expect("one test is a condition"));
        encoded(&table::Command::Put(Put {
            condition,
            return_values_on_failure: ReturnOld::AllOld,
            ..Put::new(self.table.clone(), PackedItem::pack(&item))
        }))
    }

    pub(crate) fn delete(&self, key: u8) -> Command {
        encoded(&table::Command::Delete(Delete {
            table: self.table.clone(),
            key: self.keys[usize::from(key)].clone(),
            condition: None,
            return_values: ReturnOld::None,
            return_values_on_failure: ReturnOld::None,
            capacity: ReturnCapacity::None,
            metrics: ReturnMetrics::None,
        }))
    }

    /// Decodes the answer to a command.
    pub(crate) fn of_write(answer: &Command) -> Response {
        let result = decoded::<CommandAnswer>(answer, ANSWER_LENGTH_MAX);
        let CommandAnswer::Applied(answer) = result else { panic!("ANSWER: {result:?}") };
        match answer {
            Answer::Written(_) | Answer::Created(_) | Answer::Refused(Refusal::TableExists(_)) => {
                Response::Done
            }
            Answer::Refused(Refusal::ConditionFailed { ref old }) => {
                Response::Refused(old.as_ref().map(value_of))
            }
            Answer::Refused(_)
            | Answer::Repeated
            | Answer::AllWritten { .. }
            | Answer::Changed(_)
            | Answer::Done => panic!("ANSWER: nobody asked for {answer:?}"),
        }
    }

    /// Decodes the answer to a query.
    pub(crate) fn of_read(answer: &Command) -> Response {
        let result = decoded::<ReadAnswer>(answer, ANSWER_LENGTH_MAX);
        let ReadAnswer::Found(found) = result else { panic!("ANSWER: {result:?}") };
        match *found {
            Found::Item { ref item, .. } => Response::Value(item.as_ref().map(value_of)),
            // The node has not yet applied the creation of the table.
            Found::Refused(Refusal::TableNotFound(_)) => Response::Value(None),
            Found::Table(_)
            | Found::Tables { .. }
            | Found::Page { .. }
            | Found::Items { .. }
            | Found::Moment { .. }
            | Found::Upkeep(_)
            | Found::Refused(_) => panic!("ANSWER: nobody asked for {found:?}"),
        }
    }
}

fn read_of(table: &TableName, key: &Item, consistent_read: bool) -> Command {
    encoded(&Read::Item(Get {
        table: table.clone(),
        key: key.clone(),
        consistent_read,
        projection: None,
        capacity: ReturnCapacity::None,
    }))
}

fn key_of(key: u8) -> Item {
    let mut item = Item::new();
    item.insert(KEY.to_owned(), AttributeValue::S(format!("item-{key}")));
    item
}

/// Converts a number that a client wrote back to an integer.
fn whole(number: &Number) -> Option<i64> {
    let (is_negative, exponent, mantissa) = number.parts();
    let unit = 10_i64.checked_pow(u32::try_from(exponent).ok()?)?;
    let size = i64::try_from(mantissa).ok()?.checked_mul(unit)?;
    Some(if is_negative { -size } else { size })
}

fn value_of(item: &PackedItem) -> i64 {
    let value = match item.get(VALUE) {
        Some(AttributeValue::N(number)) => whole(&number),
        _ => None,
    };
    value.unwrap_or_else(|| panic!("ANSWER: an item without its value: {:?}", item.unpack()))
}
