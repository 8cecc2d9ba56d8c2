//! Every bound on items and expressions, as `DynamoDB` documents them.

/// Largest item, names and values together, in bytes.
pub const ITEM_SIZE_MAX: usize = 409_600;
/// Largest partition key value in bytes.
pub(crate) const PARTITION_KEY_SIZE_MAX: usize = 2_048;
/// Largest sort key value in bytes.
pub const SORT_KEY_SIZE_MAX: usize = 1_024;
/// Maximum nesting depth of an attribute. Each list or map counts as one level, and so does the
/// innermost value.
pub const NESTING_MAX: usize = 32;
/// Significant digits of a number.
pub(crate) const DIGITS_MAX: u32 = 38;
/// Decimal exponent of the first digit of the largest number, 9.99..e125.
pub(crate) const MAGNITUDE_MAX: i64 = 125;
/// Decimal exponent of the first digit of the smallest number, 1e-130.
pub(crate) const MAGNITUDE_MIN: i64 = -130;
/// Longest expression text in bytes.
pub const EXPRESSION_SIZE_MAX: usize = 4_096;
/// Maximum total size in bytes of an expression's placeholders and the names and values they stand
/// for.
pub const SUBSTITUTIONS_SIZE_MAX: usize = 2 * 1_048_576;
/// Operators and functions in one expression, at most.
pub const OPERATORS_MAX: usize = 300;
/// Maximum number of steps in a condition program. Each operator and each function is one step.
pub(crate) const CONDITION_STEPS_MAX: usize = OPERATORS_MAX;
/// Operands of one IN, at most.
pub const IN_OPERANDS_MAX: usize = 100;
/// Names and indexes in one document path, at most.
pub const PATH_LENGTH_MAX: usize = NESTING_MAX;
/// Maximum number of paths in one projection or update. Each path takes at least two bytes of the
/// expression. The same limit applies to a legacy list of attributes.
pub(crate) const PATHS_MAX: usize = EXPRESSION_SIZE_MAX / 2;
/// Bytes of items that one page of a query or a scan looks at, before filter and projection.
pub const PAGE_SIZE_MAX: usize = 1_048_576;
/// Segments of a parallel scan, at most.
pub(crate) const SEGMENTS_MAX: u32 = 1_000_000;
/// Keys in one batch of reads, over all tables.
pub const BATCH_GET_MAX: usize = 100;
/// Bytes of items in the answer to one batch of reads.
pub const BATCH_GET_SIZE_MAX: usize = 16 * 1_048_576;
/// Puts and deletes in one batch of writes, over all tables.
pub const BATCH_WRITE_MAX: usize = 25;
/// Bytes of items in one transaction.
pub const TRANSACTION_SIZE_MAX: usize = 4 * 1_048_576;
/// Local secondary indexes of a table.
pub const LOCAL_INDEXES_MAX: usize = 5;
/// Global secondary indexes of a table.
pub const GLOBAL_INDEXES_MAX: usize = 20;
/// Maximum number of attributes that a table's indexes project by name, summed over all indexes.
pub const INCLUDED_ATTRIBUTES_MAX: usize = 100;
/// Maximum number of partition attributes of a global index. The same limit applies to its sort
/// attributes.
pub const KEY_ATTRIBUTES_MAX: usize = 4;
/// Tags of a table.
pub const TAGS_MAX: usize = 50;
/// Maximum memory in bytes for the maps, lists, sets and paths of one native request. This limit is
/// Ringleader's own. It is below the 1 MiB that any frame may take.
pub const STRUCTURE_SIZE_MAX: usize = 768 * 1_024;
/// Maximum memory in bytes for the maps, lists, sets and paths of one HTTP request, counting a copy
/// of a placeholder's value for each use. This limit is Ringleader's own. It leaves room for one
/// use of a placeholder that holds a list of 80,000 maps, which is as large as an item.
pub const HTTP_STRUCTURE_SIZE_MAX: usize = 512 * 1_048_576;
/// Shortest table name.
pub(crate) const TABLE_NAME_LENGTH_MIN: usize = 3;
/// Longest table name.
pub(crate) const TABLE_NAME_LENGTH_MAX: usize = 255;

// The order-preserving key form of a number has one byte for the magnitude.
const _: () = assert!(MAGNITUDE_MAX - MAGNITUDE_MIN == 255);
// Mantissas are a `u128`, which holds 38 digits and not 39.
const _: () = assert!(10_u128.pow(DIGITS_MAX) < u128::MAX);
