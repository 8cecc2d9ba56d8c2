//! Loading a restored table on a store whose reads are pending.

use crate::partitions::groups::{Groups, HOME};
use crate::shop::shop;
use ringleader_item::{
    AttributeValue, Item, KeyAttribute, KeyKind, PackedItem, TableId, TableName, TableOptions,
};
use ringleader_table::backup;
use ringleader_table::request::{Command, Operation, TableAnswer};
use ringleader_table::wire::v2;

#[test]
fn a_load_fetches_what_its_indexes_need_together() {
    let (mut groups, mut table, mut options) = (Groups::new(), shop(), TableOptions::default());
    (table.id, table.definition.name) = (TableId(99), TableName::new("restored").unwrap());
    options.origin.get_or_insert_default().is_loading = true;
    groups.run(HOME, v2::Operation::CreateTable(Box::new((table.clone(), options.clone()))));
    groups.restart();
    let item = |number: u64| {
        let mut item = Item::new();
        for KeyAttribute { name, kind } in table.definition.key_attributes(&options) {
            let value = if *kind == KeyKind::N {
                number.into()
            } else {
                AttributeValue::S(number.to_string())
            };
            item.insert(name.clone(), value);
        }
        PackedItem::pack(&item)
    };
    let load = backup::Operation::Load(
        table.definition.name.clone(),
        table.id,
        (0..200).map(item).collect(),
    );
    let (command, tables) =
        (Command::new(Operation::Backup(load), 0), groups.all.get_mut(&HOME).unwrap());
    let answer = (0..20).find_map(|_| {
        groups.store.run_jobs().unwrap();
        tables.execute(tables.applied().next(), &command).ok()
    });
    assert_eq!(answer, Some(TableAnswer::Backup(backup::BackupAnswer::Done)));
}
