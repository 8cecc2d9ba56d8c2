//! Checks the results of the nodes' flight recorder replays. When a node is asked to stop, it
//! replays its recording, compares the effects and states, and logs the result. The recording of a
//! killed process is lost.

use std::path::PathBuf;
use std::{env, fs};

use crate::verdict::{Row, Verdict, grouped};

const PART: &str = "flight recordings replay";
const EQUAL: &str = "flight replay is equal inputs=";
const DIFFERS: &str = "flight replay differs";

/// The environment variable that holds a node's log filter.
pub(crate) const LOG_FILTER: &str = "RINGLEADER_LOG";

/// Returns the user's log filter, extended so that the result of the replay is always logged.
pub(crate) fn log_filter() -> String {
    let asked = env::var(LOG_FILTER).unwrap_or_else(|_| "info".to_owned());
    format!("{asked},ringleader_node::driver::crash_dump=info")
}

/// Checks the replay results in the logs of nodes that have stopped.
pub(crate) fn row(logs: &[PathBuf]) -> Row {
    let read = |log| String::from_utf8_lossy_owned(fs::read(log).unwrap_or_default());
    judge(&logs.iter().map(read).collect::<Vec<_>>())
}

fn judge(logs: &[String]) -> Row {
    for (node, log) in logs.iter().enumerate() {
        if let Some(line) = log.lines().find(|line| line.contains(DIFFERS)) {
            return Row::new(PART, Verdict::Violated, format!("node {node}: {line}"));
        }
    }
    let count = |line: &str| line.split_once(EQUAL)?.1.parse::<u64>().ok();
    let inputs: Vec<u64> = logs.iter().map(|log| log.lines().filter_map(count).sum()).collect();
    // A replica drops its recording when it goes to sleep, so an idle node may have no inputs.
    let is_all_idle = inputs.iter().all(|&inputs| inputs == 0);
    if let Some(node) = logs.iter().position(|log| is_all_idle || !log.contains(EQUAL)) {
        return Row::new(PART, Verdict::Void, format!("node {node} replayed nothing"));
    }
    let (nodes, inputs) = (logs.len(), grouped(inputs.iter().sum()));
    let detail = format!("{inputs} inputs on {nodes} nodes, equal effects and states");
    Row::new(PART, Verdict::Holds, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_must_replay_and_none_may_differ() {
        let equal = format!("INFO {EQUAL}600\n");
        let check = |log: &str| judge(&[equal.clone(), log.to_owned()]).verdict;
        assert_eq!(check(&equal), Verdict::Holds);
        assert_eq!(check("INFO stopped"), Verdict::Void);
        assert_eq!(check(&format!("{DIFFERS}\n{equal}")), Verdict::Violated);
    }
}
