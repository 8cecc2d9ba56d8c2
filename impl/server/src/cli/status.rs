//! `ringleader status`: shows the state of the replicas of running nodes.

use super::endpoint::{self, Trust};
use crate::exit::Failure;
use serde_json::Value;
use std::io;

/// Show the role, term and log position of each replica of some nodes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader status --endpoint http://127.0.0.1:8000
  ringleader status --endpoint 127.0.0.1:8000 --endpoint 127.0.0.1:8001 --json
  ringleader status --endpoint https://db.example:8000 --authority authority.pem

Exit codes: 0 all answered, 2 arguments, 3 a node did not answer.")]
pub(crate) struct Arguments {
    /// A node's API address; may be given several times.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8000")]
    endpoint: Vec<String>,
    /// Print one JSON document.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    trust: Trust,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let answers: Vec<(&str, io::Result<Value>)> = arguments
        .endpoint
        .iter()
        .map(|it| (it.as_str(), endpoint::status(it, &arguments.trust)))
        .collect();
    if arguments.json {
        println!("{}", document(&answers));
    } else {
        for (endpoint, answer) in &answers {
            match answer {
                Ok(status) => {
                    println!("{endpoint}  {}", in_words(status));
                    let others = status["groups"].as_array().into_iter().flatten();
                    for (group, status) in (1..).zip(others) {
                        println!("{endpoint}  group {group}  {}", in_words(status));
                    }
                }
                Err(error) => println!("{endpoint}  no answer: {error}"),
            }
        }
    }
    let silent: Vec<&str> =
        answers.iter().filter(|(_, answer)| answer.is_err()).map(|&(it, _)| it).collect();
    if silent.is_empty() {
        return Ok(());
    }
    Err(Failure::NoAnswer(format!("no answer from {}", silent.join(", "))))
}

fn document(answers: &[(&str, io::Result<Value>)]) -> Value {
    let nodes: Vec<Value> = answers
        .iter()
        .map(|(endpoint, answer)| match answer {
            Ok(status) => serde_json::json!({ "endpoint": endpoint, "status": status }),
            Err(error) => serde_json::json!({ "endpoint": endpoint, "error": error.to_string() }),
        })
        .collect();
    serde_json::json!({ "version": 1, "nodes": nodes })
}

fn in_words(status: &Value) -> String {
    let field = |name: &str| match &status[name] {
        Value::String(text) => text.clone(),
        Value::Null => "none".to_owned(),
        value @ (Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
            value.to_string()
        }
    };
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
