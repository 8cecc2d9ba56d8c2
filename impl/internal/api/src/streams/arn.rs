//! The two names of the default region in the ARN of a stream.
//!
//! AWS's Kinesis adapter accepts only AWS's regions and `ddblocal`, so the streams of the region
//! `local` are shown in `ddblocal`. Requests and policies may use either name. Consumers store the
//! ARN with their checkpoints, so the tables of earlier releases keep `local`. A mark in the id of
//! a table tells the two kinds apart.

use crate::security::stream_arn;
use ringleader_item::TableId;

const LOCAL: &str = "local";
const ALIAS: &str = "ddblocal";

/// The second and third group of a table's UUID, which include the UUID's version.
const MARK_BITS: u128 = 0xffff_ffff << 64;
const MARK: u128 = 0xddb1_4ddb << 64;

/// Marks the id of a new table, whose streams may be shown in `ddblocal`.
#[must_use]
pub fn marked(id: TableId) -> TableId {
    TableId(id.0 & !MARK_BITS | MARK)
}

/// Returns the name that `region` may also have in the ARN of a stream.
#[must_use]
pub fn region_alias(region: &str) -> Option<&'static str> {
    (region == LOCAL).then_some(ALIAS)
}

/// Returns the other spelling of `arn`, if it names a stream and has one.
#[must_use]
pub fn arn_alias(arn: &str) -> Option<String> {
    let (region, rest) = arn.strip_prefix("arn:aws:dynamodb:")?.split_once(':')?;
    let alias = region_alias(region).filter(|_| rest.split('/').nth(2) == Some("stream"))?;
    Some(format!("arn:aws:dynamodb:{alias}:{rest}"))
}

/// Returns the ARN under which responses show a stream of the table `id`.
pub(crate) fn shown_arn(table_arn: &str, id: TableId, label: u64) -> String {
    let arn = stream_arn(table_arn, label);
    arn_alias(&arn).filter(|_| marked(id) == id).unwrap_or(arn)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_streams_of_new_tables_in_the_default_region_are_shown_in_ddblocal() {
        let table = |region| format!("arn:aws:dynamodb:{region}:000000000000:table/stream");
        let (old, new) = (TableId(7), marked(TableId(7)));
        assert_eq!(new.to_string(), "00000000-ddb1-4ddb-0000-000000000007");
        for (region, id, shown) in [(LOCAL, old, LOCAL), (LOCAL, new, ALIAS), ("east", new, "east")]
        {
            assert_eq!(shown_arn(&table(region), id, 0), stream_arn(&table(shown), 0));
        }
        assert_eq!(arn_alias(&table(LOCAL)), None);
    }
}
