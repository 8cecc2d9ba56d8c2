//! The decisions of a request router.
//!
//! A router sends a request to the group that its [`Maps`] name. That is the table's home group
//! until a redirect names a partition. [`Attempts`] decide what to do when that group does not
//! answer, and a [`Backoff`] paces the request as it is routed from one group to the next. A
//! [`Reading`] decides which answers of a lagging replica can be trusted, and a [`Floor`] keeps
//! reads from going back in time.
//!
//! Any part of a map may be stale. Partitions split, and a table or an index may be deleted and its
//! name reused. A recovery, or a start from old disks, rolls the groups back to an earlier state,
//! from which they assign the same ids and epochs again.
//!
//! * `ROUTE-1` a write takes effect at most once.
//! * `ROUTE-2` a write that is reported to have had no effect never has one.
//! * `ROUTE-3` the map of a table or an index names no partition of another table or index with the
//!   same name, unless the groups were rolled back.
//! * `ROUTE-4` a table that exists throughout a request is not reported as missing.
//! * `ROUTE-5` in a quiet cluster every request gets an answer. The only exception is that one
//!   request may fail after the groups were rolled back, because the map names a partition that no
//!   longer exists.
//! * `ROUTE-6` a client's eventual reads do not go back from a table to an earlier table with the
//!   same name, unless the router drops a map.
//! * `ROUTE-7` every request ends.

mod attempts;
mod maps;
mod reading;

pub use attempts::{Attempts, Backoff, Elapsed, Miss, Next, Request};
pub use maps::{Maps, Report, TableMap};
pub use reading::{Finding, Floor, Reading, Verdict};
