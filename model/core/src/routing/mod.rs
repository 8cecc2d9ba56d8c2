//! What a request router decides. This module is no part of the stable interface.
//!
//! A router sends a request to the group that its [`Maps`] name, which is the table's home group until a redirect
//! teaches it better. [`Attempts`] decide what follows when that group does not answer, and a [`Backoff`] paces the
//! request from one group to the next. A [`Reading`] decides which answers of a lagging replica may be believed, and a
//! [`Floor`] keeps reads from going back in time.
//!
//! Any part of a map may be stale. Partitions split, a table or an index is deleted and its name is used again, and a
//! recovery or old disks take the groups back to an earlier state, from which they give out the same ids and epochs again.
//!
//! * `ROUTE-1` a write takes effect at most once.
//! * `ROUTE-2` a write that is reported to have had no effect never has one.
//! * `ROUTE-3` the map of a table or an index names no partition of another one with that name, unless the groups have
//!   gone back.
//! * `ROUTE-4` a table that exists throughout a request is not reported as missing.
//! * `ROUTE-5` in a quiet cluster every request gets an answer. Only after the groups have gone back may one request
//!   fail, because the map names a partition that no longer exists.
//! * `ROUTE-6` a client's eventual reads do not go back from a table to an earlier one of its name, unless a map is
//!   forgotten.
//! * `ROUTE-7` every request ends.

mod attempts;
mod maps;
mod reading;

pub use attempts::{Attempts, Backoff, Elapsed, Miss, Next, Request};
pub use maps::{Maps, Report, TableMap};
pub use reading::{Finding, Floor, Reading, Verdict};
