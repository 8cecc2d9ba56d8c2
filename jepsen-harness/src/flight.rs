//! The verdict on the flight recorders. A node replays its recording when it is asked to stop, compares
//! effects and states, and logs the result. The recording of a killed process is lost with it.

use std::path::PathBuf;
use std::{env, fs};

use crate::verdict::{Row, Verdict, grouped};

const PART: &str = "flight recordings replay";
const EQUAL: &str = "flight replay is equal inputs=";
const DIFFERS: &str = "flight replay differs";

/// The variable that says what a node logs.
pub(crate) const LOG_FILTER: &str = "RINGLEADER_LOG";

/// What the user asked for, and the result of the replay in any case.
pub(crate) fn log_filter() -> String {
    let asked = env::var(LOG_FILTER).unwrap_or_else(|_| "info".to_owned());
    format!("{asked},ringleader_node::evidence=info")
}

/// Judges the logs of nodes that have stopped.
pub(crate) fn row(logs: &[PathBuf]) -> Row {
    let read = |log| String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned();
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
    // A replica drops its recording when it falls asleep, so an idle node may have no inputs.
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
