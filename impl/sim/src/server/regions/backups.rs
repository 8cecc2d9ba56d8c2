//! The point-in-time recovery of each replica, in runs whose regions have archives.

use super::TABLE;
use super::client::Client;
use crate::server::bucket::ARCHIVE;
use crate::server::operator;
use crate::server::plan::REGION_NAMES;
use serde_json::{Value, json};
use std::time::Duration;

/// The prefix for the name of a restored table.
const PREFIX: &str = "restored-";

impl Client {
    fn has_archive(&self) -> bool {
        self.run.worlds[0].setup.has_archive()
    }

    /// Repeats a request until its answer passes a test.
    async fn ask_until(
        &mut self,
        region: usize,
        (operation, body): (&str, &Value),
        test: impl Fn(&Value) -> bool,
    ) {
        while let answer = self.ask(region, operation, body).await.body
            && !test(&answer)
        {
            self.wait("JOB", format!("{operation} in {} gets {answer}", REGION_NAMES[region]))
                .await;
        }
    }

    pub(super) async fn enable_recovery(&mut self, region: usize) {
        if self.has_archive() {
            let wanted = json!({ "PointInTimeRecoveryEnabled": true });
            let body = json!({ "TableName": TABLE, "PointInTimeRecoverySpecification": wanted });
            self.ask_until(region, ("UpdateContinuousBackups", &body), |it| {
                it.get("__type").is_none()
            })
            .await;
        }
    }

    /// Restores a replica as after the loss of its region. Checks that the command tells the
    /// operator that the restored table does not replicate.
    async fn recover_from_archive(&self, region: usize) {
        let (run, words) =
            (&self.run, format!("restore --archive s3://{ARCHIVE} --no-settings --table {TABLE}"));
        let printed = operator::backup(&run.worlds[region], &words, PREFIX).await;
        let is_global = run.present().len() > 1;
        run.record.add("check: a disaster restore of a replica", is_global.into());
        if !printed.is_done || is_global && !printed.text.contains("global table") {
            let detail =
                format!("the restore of {} prints only: {}", REGION_NAMES[region], printed.text);
            run.record.fail("RESTORE", detail);
        }
    }

    /// Checks that a restore to the current time has exactly the items of a settled replica,
    /// whichever region wrote them.
    pub(super) async fn check_restore(&mut self, region: usize, items: &[Value]) {
        if !self.has_archive() {
            return;
        }
        let now = Duration::from_millis(self.run.fastest_ms()).as_secs_f64();
        let has_caught_up = |it: &Value| {
            let recovery = &it["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"];
            recovery["LatestRestorableDateTime"].as_f64() > Some(now)
        };
        self.ask_until(
            region,
            ("DescribeContinuousBackups", &json!({ "TableName": TABLE })),
            has_caught_up,
        )
        .await;
        let name = format!("{PREFIX}{TABLE}");
        // Use the disaster restore only if the time was never wrong. Otherwise the operator would
        // have to choose among several sources.
        if self.random.below(2) == 0 && !self.run.had_wrong_time(0) {
            self.recover_from_archive(region).await;
        } else {
            let restore = json!({ "SourceTableName": TABLE, "TargetTableName": name, "UseLatestRestorableTime": true });
            self.ask(region, "RestoreTableToPointInTime", &restore).await;
        }
        let copy = json!({ "TableName": name });
        self.ask_until(region, ("DescribeTable", &copy), |it| {
            it["Table"]["TableStatus"] == "ACTIVE"
        })
        .await;
        let restored =
            self.scan_with(region, json!({ "TableName": name, "ConsistentRead": true })).await;
        self.run.record.count("check: a restored replica");
        if restored != items {
            let detail = format!(
                "{} restores {}, and has {}",
                REGION_NAMES[region],
                json!(restored),
                json!(items)
            );
            self.run.record.fail("RESTORE", detail.replace('~', ""));
        }
        self.ask(region, "DeleteTable", &copy).await;
        self.ask_until(region, ("DescribeTable", &copy), |it| it.get("Table").is_none()).await;
    }
}
