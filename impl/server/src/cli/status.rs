//! `ringleader status`: shows the home groups of running nodes, and the nodes, partitions and health of
//! their cluster.

use super::endpoint::{self, Trust};
use hyper::Method;
use ringleader_platform::exit::Failure;
use serde_json::Value;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

pub(super) const REGIONS: &str = "/ringleader/regions";

/// The timeout of a request for the replication report. It is longer than a node waits for the
/// other nodes to report their lag.
const REGIONS_TIMEOUT: Duration = Duration::from_secs(10);

/// Show the state of some nodes, and the nodes and partitions of their cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader status --endpoint http://127.0.0.1:8000
  ringleader status --endpoint 127.0.0.1:8000 --endpoint 127.0.0.1:8001 --json
  ringleader status --endpoint https://db.example:8000 --authority authority.pem
  ringleader status --check

Exit codes: 0 all answered, 1 with --check: the cluster is not healthy, 2 arguments, 3 a node did not answer.")]
pub(crate) struct Arguments {
    /// A node's API address; may be given several times.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8000")]
    endpoint: Vec<String>,
    /// Print only the cluster's health, and exit with 1 if anything is unavailable or short of copies.
    #[arg(long)]
    check: bool,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
    // This command needs no signature. It accepts the key flags so that a script can pass the same
    // flags to every command.
    #[command(flatten)]
    _key: super::key::Key,
    #[command(flatten)]
    trust: Trust,
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let answers: Vec<(&str, io::Result<Value>)> = arguments
        .endpoint
        .iter()
        .map(|it| (it.as_str(), endpoint::status(it, &arguments.trust)))
        .collect();
    // The control plane exists from feature level 3 on.
    let has_control = |status: &Value| status["feature_level"].as_u64() >= Some(3);
    let asked = answers.iter().find(|(_, answer)| answer.as_ref().is_ok_and(has_control));
    let asked = asked.filter(|_| !arguments.check);
    let cluster = asked.map(|(endpoint, _)| endpoint::cluster(endpoint, &arguments.trust));
    let replication = asked.and_then(|(endpoint, _)| regions(endpoint, &arguments.trust).ok());
    let replication = replication.filter(|it| {
        it["regions"] != serde_json::json!({}) || it["cut"] == true || it["evacuated"] == true
    });
    let health = health(&answers, arguments);
    let lines = if arguments.json {
        let mut document = document(&answers, cluster);
        if let Some(report) = replication {
            document["replication"] = report;
        }
        match &health {
            Ok(health) => document["health"] = health.clone(),
            Err(error) => document["health_error"] = error.to_string().into(),
        }
        vec![document.to_string()]
    } else if arguments.check {
        health_lines(&health)
    } else {
        let nodes = answers.iter().flat_map(|(endpoint, answer)| node_lines(endpoint, answer));
        let lines = nodes.chain(cluster.iter().flat_map(cluster_lines));
        let lines =
            lines.chain(replication.map(|it| format!("\n{}", region_lines(&it).join("\n"))));
        let has_answer = answers.iter().any(|(_, answer)| answer.is_ok());
        let health = [String::new()].into_iter().chain(health_lines(&health));
        lines.chain(health.filter(|_| has_answer)).collect()
    };
    // Ignore a write error, because the reader may have closed the pipe.
    let _ = writeln!(io::stdout(), "{}", lines.join("\n"));
    let silent: Vec<&str> =
        answers.iter().filter(|(_, answer)| answer.is_err()).map(|&(it, _)| it).collect();
    match health {
        _ if !silent.is_empty() => {
            Err(Failure::NoAnswer(format!("no answer from {}", silent.join(", "))))
        }
        Err(error) if arguments.check => Err(Failure::NoAnswer(error.to_string())),
        Ok(health) if arguments.check && health["status"] != "healthy" => Ok(ExitCode::FAILURE),
        Ok(_) | Err(_) => Ok(ExitCode::SUCCESS),
    }
}

/// Returns the first health report that an endpoint provides. With `--check`, prefers an unhealthy
/// report from any endpoint, because nodes that are cut off from each other may disagree.
fn health(answers: &[(&str, io::Result<Value>)], arguments: &Arguments) -> io::Result<Value> {
    let cause = answers.iter().find_map(|(_, answer)| answer.as_ref().err());
    let cause = cause.filter(|_| arguments.check).map(|it| format!(": {it}")).unwrap_or_default();
    let mut found = Err(io::Error::other(format!("no node answers{cause}")));
    for (endpoint, _) in answers.iter().filter(|(_, answer)| answer.is_ok()) {
        match endpoint::health(endpoint, &arguments.trust) {
            Ok(health) if !arguments.check || health["status"] != "healthy" => return Ok(health),
            other => found = found.or(other),
        }
    }
    found
}

fn health_lines(health: &io::Result<Value>) -> Vec<String> {
    let health = match health {
        Ok(health) => health,
        Err(error) => return vec![format!("the health of the cluster is unknown: {error}")],
    };
    let problem = |it: &Value| {
        let remedy = it["remedy"].as_str().map(|remedy| format!("\n    remedy: {remedy}"));
        format!(
            "  {}: {}{}",
            text(&it["severity"]),
            text(&it["message"]),
            remedy.unwrap_or_default()
        )
    };
    let verdict = format!("the cluster is {}", text(&health["status"]));
    let survives = health["survives"].as_u64().map(|losses| match losses {
        0 => "it does not survive the loss of a node".to_owned(),
        1 => "it survives the loss of any one node".to_owned(),
        _ => format!("it survives the loss of any {losses} nodes"),
    });
    [verdict].into_iter().chain(survives).chain(all(&health["problems"]).map(problem)).collect()
}

fn document(answers: &[(&str, io::Result<Value>)], cluster: Option<io::Result<Value>>) -> Value {
    let nodes: Vec<Value> = answers
        .iter()
        .map(|(endpoint, answer)| match answer {
            Ok(status) => serde_json::json!({ "endpoint": endpoint, "status": status }),
            Err(error) => serde_json::json!({ "endpoint": endpoint, "error": error.to_string() }),
        })
        .collect();
    let mut document = serde_json::json!({ "version": 1, "nodes": nodes });
    match cluster {
        Some(Ok(mut cluster)) => {
            document["partitions"] = cluster["partitions"].take();
            document["cluster_nodes"] = cluster["nodes"].take();
        }
        Some(Err(error)) => document["control_plane_error"] = error.to_string().into(),
        None => {}
    }
    document
}

fn node_lines(endpoint: &str, answer: &io::Result<Value>) -> Vec<String> {
    let status = match answer {
        Ok(status) => status,
        Err(error) => return vec![format!("{endpoint}  no answer: {error}")],
    };
    let others = (1..).zip(all(&status["groups"]));
    let others = others.map(|(group, it)| format!("{endpoint}  group {group}  {}", in_words(it)));
    [format!("{endpoint}  {}", in_words(status))].into_iter().chain(others).collect()
}

fn cluster_lines(cluster: &io::Result<Value>) -> Vec<String> {
    let cluster = match cluster {
        Ok(cluster) => cluster,
        Err(error) => return vec![format!("\nno list of nodes and partitions: {error}")],
    };
    let columns = ["id", "zone", "state", "health", "replicas", "leaders", "api_address"];
    let mut lines = table("node", &columns, all(&cluster["nodes"]).cloned().collect());
    let mut partitions: Vec<Value> = all(&cluster["partitions"]).cloned().collect();
    let refusals = partitions.iter().filter_map(|it| {
        Some(format!("partition {} is not split: {}", it["id"], it["not_split"].as_str()?))
    });
    let refusals: Vec<String> = refusals.collect();
    for partition in &mut partitions {
        let replica = |it: &Value| {
            let zone = it["zone"].as_str().filter(|it| !it.is_empty());
            let zone = zone.map(|it| format!("@{it}")).unwrap_or_default();
            format!("{}{zone}{}", it["node"], if it["kind"] == "log" { "(log)" } else { "" })
        };
        let replicas: Vec<String> = all(&partition["replicas"]).map(replica).collect();
        partition["replicas"] = replicas.join(" ").into();
        // Show only the first eight digits, which are enough to tell tokens apart.
        for end in ["start", "end"] {
            partition[end] = text(&partition[end]).chars().take(8).collect::<String>().into();
        }
    }
    let columns = ["id", "table", "index", "start", "end", "epoch", "leader", "bytes", "replicas"];
    lines.extend(table("partition", &columns, partitions));
    lines.extend(refusals);
    lines
}

/// Fetches a node's replication report, which says how far the other regions lag behind the node's
/// region.
pub(super) fn regions(at: &str, trust: &Trust) -> io::Result<Value> {
    match endpoint::exchange(at, (Method::GET, REGIONS), REGIONS_TIMEOUT, trust, None) {
        Ok((200, report)) => Ok(report),
        Err(error) if error.kind() != io::ErrorKind::Other => Err(error),
        Ok(_) | Err(_) => {
            Err(io::Error::other("the node reports no regions; it may run an earlier release"))
        }
    }
}

pub(super) fn region_lines(report: &Value) -> Vec<String> {
    let clients = if report["evacuated"] == true { "is evacuated" } else { "serves clients" };
    let cut = if report["cut"] == true { ", and is cut off from the others" } else { "" };
    let mut lines = vec![format!("region {} {clients}{cut}", text(&report["region"]))];
    let rows = report["regions"].as_object().into_iter().flatten().map(|(name, lag)| {
        let mut row = lag.clone();
        row["name"] = name.as_str().into();
        row["tables"] = all(&lag["tables"]).count().into();
        row
    });
    let columns = ["name", "tables", "lag_ms", "backlog_bytes", "seeding", "error"];
    lines.extend(table("to_region", &columns, rows.collect()));
    if let Some(silent @ 1..) = report["silent_nodes"].as_u64() {
        lines.push(format!("nodes that did not report their backlog: {silent}"));
    }
    lines
}

/// Formats the fields `columns` of each row as an aligned table, preceded by an empty line. `title`
/// replaces the heading of the first column.
fn table(title: &str, columns: &[&str], rows: Vec<Value>) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let head = [title].into_iter().chain(columns[1..].iter().copied()).map(str::to_uppercase);
    let rows = rows.into_iter().map(|row| columns.iter().map(|&it| text(&row[it])).collect());
    let rows: Vec<Vec<String>> = [head.collect()].into_iter().chain(rows).collect();
    let width = |column: usize| rows.iter().map(|it| it[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns.len()).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    [String::new()].into_iter().chain(rows.iter().map(line)).collect()
}

fn all(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) if !text.is_empty() => text.clone(),
        Value::Null | Value::String(_) => "none".to_owned(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

fn in_words(status: &Value) -> String {
    let field = |name: &str| text(&status[name]);
    // A router's id is a random number with the highest bit set.
    if status["id"].as_u64() >= Some(1 << 63) {
        return "router  holds no replicas".to_owned();
    }
    if status["role"] == "none" {
        return format!("node {}  holds no replica of this home group", field("id"));
    }
    let [id, role, term, leader] = ["id", "role", "term", "leader"].map(field);
    let [commit, applied, last] = ["commit", "applied", "last"].map(field);
    let [start, members] = ["log_start", "members"].map(field);
    let logs = status.get("log_replicas").map(|ids| format!(" (log only: {ids})"));
    let members = members + &logs.unwrap_or_default();
    let learner = status.get("learner").map(|id| format!(", learner {id}")).unwrap_or_default();
    let cluster = status
        .get("feature_level")
        .map(|level| format!(", cluster {} at feature level {level}", field("cluster")));
    let cluster = cluster.unwrap_or_default();
    format!(
        "node {id}  {role} in term {term}, leader {leader}, members {members}{learner}, \
         commit {commit}, applied {applied}, log after {start} up to {last}{cluster}"
    )
}
