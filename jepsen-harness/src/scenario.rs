//! Scenarios: how a run's cluster is configured, and what it holds beside the data of the workloads.

pub(crate) mod large_tables;

use std::path::Path;
use std::process::{Command, Stdio};

/// What a run adds to its [`crate::run::Plan`]. The default adds nothing: one group, and default settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scenario {
    /// Each node runs several groups, and each table is larger than the node's memory budget.
    pub large_tables: bool,
}

impl Scenario {
    /// The lines that it adds to each node's configuration.
    pub(crate) fn settings(&self) -> String {
        if self.large_tables { large_tables::settings() } else { String::new() }
    }

    /// Whether a server knows the settings that it needs. An earlier release does not.
    #[must_use]
    pub fn is_supported_by(&self, server: &Path) -> bool {
        let help = Command::new(server).args(["serve", "--help"]).stdin(Stdio::null()).output();
        let help = help.map(|it| String::from_utf8_lossy(&it.stdout).into_owned());
        !self.large_tables || help.is_ok_and(|help| help.contains("--memory-bytes"))
    }
}
