//! The one list of what the checks excuse.
//!
//! A check may let an outcome pass only if the manual allows it, and only for the keys and the time that a fault has
//! touched. The simulator must know the cause itself. What a server logs or answers may narrow an exemption further,
//! but never opens one. Every excuse goes through [`Record::excuses`], which counts it.

use super::record::Record;

/// What the manual allows, so that a check lets it pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Allowance {
    /// Its name in [`Report::counts`](super::Report::counts).
    pub event: &'static str,
    /// The page of the manual, below `docs`.
    pub page: &'static str,
    /// The words of that page which allow it.
    pub sentence: &'static str,
}

macro_rules! exemptions {
    ($($(#[$scope:meta])* $variant:ident $name:literal, $page:literal, $sentence:literal;)*) => {
        /// The outcomes that a check may excuse. The comment of each says for which keys and times.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Exemption {
            $($(#[$scope])* $variant,)*
        }

        /// Everything that the checks of a run may excuse.
        pub const EXEMPTIONS: &[Allowance] = &[
            $(Allowance { event: concat!("exemption: ", $name), page: $page, sentence: $sentence },)*
        ];
    };
}

exemptions! {
    /// Any request may get no answer, 500 or 503. `SERVED-1` and `LIVENESS` bound for how long.
    Unavailable "a request is not served", "reference/consistency.md",
        "HTTP 500 or a broken connection means that its outcome is unknown";
    /// Any request for items may meet a lock.
    Conflict "a request meets a lock", "reference/consistency.md",
        "A transaction whose items lie in several groups [locks them](../internals/transactions.md) for a moment";
    /// Only with admission control.
    Throttled "a request is throttled", "operations/admission.md",
        "requests beyond it are throttled as DynamoDB throttles them";
    /// A request that overlaps a change of its table may meet the table from before or after that change.
    ChangingTable "a request overlaps a change of its table", "reference/consistency.md",
        "Table operations and tags | Linearizable.";
    /// An eventual read may show a table or an index that is gone.
    OldSchema "an eventual read shows a deleted table or index", "reference/consistency.md",
        "Each page is a snapshot, possibly an old one.";
    /// A consistent page is not ordered against the transactions that write its items at the same time.
    PartOfTransaction "a page overlaps a transaction", "reference/consistency.md",
        "They may see a part of a transaction that has not returned yet";
    /// A global index may lack any write until the cluster has settled.
    IndexLag "a global index lags", "reference/consistency.md",
        "Each page is a snapshot of the index, which [may lag](api-support.md#global-indexes) behind its table.";
    /// Between two reads, a fault was in force or a table was changed, and that same process has logged a lapse.
    LapsedFloor "an eventual read goes back", "internals/routing.md",
        "Reads may go back after a restart, a recovery or a forgotten map, with replicas of earlier releases, or if no leader answers in time.";
    /// A transaction may take effect twice if one of its attempts runs after the table of its first item was deleted.
    TokenOfDeletedTable "a token goes with its table", "reference/api-support.md",
        "Runs as a new request if that table had partitions, because the token is kept with the first item.";
    /// A transaction that is repeated across a jump of days may take effect twice.
    ExpiredToken "a token expires", "reference/consistency.md",
        "A request token that repeats within ten minutes has no second effect.";
    /// For `access_grace` after a grant or a revocation.
    AccessGrace "a right changes late", "operations/access.md",
        "`access_grace` is therefore the longest time for which a revoked right can work.";
    /// The records and shards from before a jump of days may be gone, or may stay while an index needs them.
    TrimmedStream "old stream records go", "reference/streams.md",
        "A record is removed about a minute after it is 24 hours old, once its partition can write.";
    /// Once a disk has been full, the command that trims streams may be dated up to a day ahead. The streams of the tables
    /// that exist must stay complete.
    EarlyTrim "a deleted table's stream ends early", "reference/streams.md",
        "Deleting a table disables its stream, which may end early on [a full disk](../operations/storage.md#a-full-disk).";

    /// A write with `w=1` may be lost if a node has lost its data between that write and the read.
    OnlyCopyLost "the only copy of a /kv write is lost", "guide/dynamo-mode.md",
        "Only with the disks of all W nodes that acknowledged it";
    /// The earlier of two writes may win if they are closer than the clocks, without the steps of those clocks.
    ClockSkew "an earlier /kv write wins", "guide/dynamo-mode.md",
        "Yes: to a concurrent write, or to an earlier one from a node whose clock is ahead";
    /// A read with the context of a write that is nearly as old as the grace period, or was made under a wrong time.
    OldContext "a /kv context is too old", "reference/kv-api.md",
        "A get ignores a context that is older than `kv_tombstone_grace`.";
    /// The requests for a table of Dynamo mode, once its deletion has begun.
    DeletedKvTable "a /kv table is being deleted", "reference/kv-api.md",
        "Nodes that are cut off during a deletion go on serving the table.";
    /// Only a key that has had as many writes as it may have siblings.
    FullKey "a /kv key is full", "reference/kv-api.md",
        "The key is full. A put with the context of a fresh read replaces its siblings.";

    /// A process has started while most clocks were set. Until seven seconds after their correction, a write may get
    /// any time, and what has such a time may keep it until ten seconds after the last fault.
    WrongTime "data is dated by a wrong time", "operations/clocks.md",
        "They are wrong until the cluster [recovers](#after-a-wrong-time)";
    /// The writes of a key of `/kv` or of a global table that was written under such a time.
    WrongStamp "a write with a wrong time wins or loses", "operations/clocks.md",
        "Of two concurrent writes, the earlier can win.";
    /// The history around such a time may have a gap, and its times may stop being restorable.
    WrongTimeGap "a wrong time leaves a gap", "operations/clocks.md",
        "The history has a gap from the last correctly archived time on, and begins again with a new copy.";
    /// An iterator that was in use under such a time.
    EarlyIterator "an iterator ends early", "operations/clocks.md",
        "A believed step ends them early.";
    /// A request that was signed before a jump of days, or sent while a clock was set.
    UndatedSignature "a signature has another time", "operations/clocks.md",
        "The cluster time. A signature may also have the time that most machines show";
    /// A process has started after a jump of days or under a wrong time, and a node has logged that it doubts the time.
    Doubt "nothing expires during a doubt", "operations/clocks.md",
        "Meanwhile data is dated by the later time and expires by the earlier one.";

    /// With a backlog of 6,000 bytes, a history may have a gap around a write of its table.
    FullBacklog "a full backlog leaves a gap", "guide/backups.md",
        "Beyond that the history has a *gap*, and begins again with a new copy.";
    /// For a while after a fault of the object store, a pause or a slow disk.
    ArchiveAway "the archive cannot be used", "operations/disaster-recovery.md",
        "An archive cannot be used, or needs another key";
    /// A restore or an export whose table has been deleted, or has had its recovery switched, since the job began.
    HistoryDeleted "a history is deleted", "guide/backups.md",
        "Switching recovery off deletes it";
    /// The times, system backups and tokens of imports from before a jump of days.
    HistoryExpired "a history expires", "guide/backups.md",
        "For `RecoveryPeriodInDays`, 35 by default.";
    /// A backup whose table's deletion began before `CreateBackup` returned.
    BackupOfDeletedTable "a deletion overtakes a backup", "guide/backups.md",
        "Once `CreateBackup` has succeeded, a deletion of the table waits until the backup is complete.";
    /// Disaster recovery may split transactions between tables if it says so.
    WarnedRestore "a restore warns of split transactions", "operations/disaster-recovery.md",
        "a transaction across tables is whole or absent, unless the command warns of one of its tables";
    /// It may do so without a word if a replica has been down, slow, cut off or lagging in the six seconds before.
    IdleByMistake "a table is taken for idle", "operations/disaster-recovery.md",
        "A table can be taken for idle by mistake, if the replica that was asked is cut off or over two seconds behind.";

    /// Only the machine whose log or store a fault has damaged, until its repair.
    DamagedNode "a damaged node exits", "operations/repair.md",
        "A node whose store is damaged refuses to start.";
    /// Only the process whose disk has failed or was full.
    FailedDisk "a node with a failed disk exits", "operations/storage.md",
        "A node also exits with code 4 if its disk fails a write or a sync";
    /// A router, a repair, `init`, or a node that joins.
    UnreachedCluster "a process gives up on its cluster", "operations/joining.md",
        "It exits with code 3 after `join_timeout`";
    /// Once, for a node that has missed a change of the master key.
    RefusedKey "a node with an old key is refused", "operations/encryption.md",
        "A node that it refuses exits with code 2.";
    /// A clone, which no check of Raft follows, and its original once the clone has run.
    Clone "a clone stands for its node", "operations/repair.md",
        "A copy that starts while its original is stopped counts as that node at a new address, and the original is then the outdated one.";
    /// The node with an old disk, or any node during a disaster.
    ForgottenData "a node with an old disk joins again", "operations/repair.md",
        "If a peer remembers more than the node has, then or later, the node logs `this node has forgotten data` and restarts itself.";
    /// A repair may set aside the last copy of a table or an index whose deletion a client has begun.
    UnwantedCopy "a repair discards a deleted table", "operations/repair.md",
        "A store that seems sound stays while any group needs it";

    /// From a disaster until the cluster has settled, Raft's invariants may break in the groups that lost a majority.
    RewoundLog "a disaster takes entries back", "operations/recovery.md",
        "The survivors cannot know how many entries came after it.";
    /// For that time after old disks on several nodes, a replica may halt because a leader contradicts it.
    OverwrittenEntries "old disks overwrite entries", "operations/repair.md",
        "A replica that has committed those entries halts with `COMMIT-3`, and the overwritten writes are lost.";
    /// The writes from before a disaster that no surviving replica had applied.
    LostWrites "a disaster loses writes", "operations/recovery.md",
        "The latest ones may be gone.";
    /// A write that was refused before a disaster, if no surviving replica had applied a later one.
    RevivedWrite "a disaster applies a refused write", "operations/recovery.md",
        "One that got no answer, or was refused while the survivors were cut off, may take effect";
    /// The tables, streams, keys and backups that were created, changed or withdrawn before a disaster.
    LostChanges "a disaster undoes changes", "operations/recovery.md",
        "The latest ones may be undone";
    /// Until the tables from before a disaster are deleted, a commit record may go before its locks.
    TornTransaction "a disaster tears a transaction", "operations/recovery.md",
        "A transaction over several groups may be applied in part";
    /// For that time, a check may find differences.
    Rebuilding "an index differs after a disaster", "operations/recovery.md",
        "While health says `rebuilding`, an index may lack updates or show lost ones";
    /// For that time, a history may break off.
    RewoundArchive "a disaster leaves a gap", "operations/check.md",
        "The history has a gap. The files with lost writes stay for 35 days";
    /// The stream of a table that has lost all replicas of some item.
    LostPartition "a disaster takes a whole partition", "operations/recovery.md",
        "Its range is empty and takes writes.";

    /// A replica that faults have cut off for ten seconds keeps its table, and the writes above its floor may be lost.
    SilentReplica "a silent replica is removed", "guide/global-tables.md",
        "`Delete` removes a replica without its undelivered writes if it has been silent for 10 s";
    /// The writes above the floor of a region that is lost for good.
    LostRegion "a lost region takes writes along", "guide/global-tables.md",
        "That region may lack the latest writes until the failed one returns";
    /// A change of the throughput in a replica that is removed later.
    LeavingSetting "a removed replica takes a setting along", "guide/global-tables.md",
        "It does not wait for its last changes of shared settings to arrive.";
}

impl Exemption {
    pub(super) fn event(self) -> &'static str {
        EXEMPTIONS[self as usize].event
    }
}

impl Record {
    /// Returns `applies`, and counts the exemption if so. Ask only about an outcome that would otherwise be a violation,
    /// or about a check that would otherwise be made.
    pub(super) fn excuses(&self, exemption: Exemption, applies: bool) -> bool {
        self.add(exemption.event(), applies.into());
        applies
    }

    /// Counts an exemption that is known to apply.
    pub(super) fn excuse(&self, exemption: Exemption) {
        self.count(exemption.event());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a page of the manual, without its line breaks.
    fn text_of(page: &str) -> String {
        let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(path).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_manual_allows_each_exemption() {
        let missing: Vec<_> =
            EXEMPTIONS.iter().filter(|it| !text_of(it.page).contains(it.sentence)).collect();
        assert!(missing.is_empty(), "{missing:#?}");
    }

    #[test]
    fn the_manual_lists_each_exemption() {
        let page = text_of("internals/simulator.md");
        let names = EXEMPTIONS.iter().map(|it| it.event.trim_start_matches("exemption: "));
        let missing: Vec<_> = names.filter(|it| !page.contains(&format!("| {it} |"))).collect();
        assert!(missing.is_empty(), "{missing:#?}");
    }
}
