//! Drives one client program. Each request is one line of JSON on its standard input, and each
//! reply is one line of JSON on its standard output.

use std::fs::File;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use super::Unusable;
use super::process::{Process, tail};
use super::traffic::Locks;
use crate::generator::Operation;
use crate::history::{Fields, Function};
use crate::judge::Data;
use crate::recorder::Completion;

/// The maximum size of a reply. `QUOTED_MAX` is the number of characters of a text that an error
/// message quotes.
const REPLY_BYTES_MAX: u64 = 16 << 20;
const QUOTED_MAX: usize = 200;

pub(super) struct Client {
    name: String,
    process: Process,
    requests: ChildStdin,
    replies: BufReader<ChildStdout>,
    log: PathBuf,
    time_limit: Duration,
    last_id: u64,
}

/// A parsed reply from a client program.
#[derive(Debug, PartialEq)]
pub(super) enum Reply {
    Completion(Completion),
    /// The system returned a value that no operation can have produced.
    Garbage(String),
}

impl Client {
    /// Starts the program, with its standard error in `log`.
    pub(super) fn start(
        name: String,
        mut command: Command,
        log: PathBuf,
        time_limit: Duration,
    ) -> Result<Self> {
        let file = File::create(&log).with_context(|| format!("cannot write {}", log.display()))?;
        // Disable Python's output buffering, because a buffered reply would look like a hang.
        command
            .env("PYTHONUNBUFFERED", "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(file);
        let mut process =
            Process::spawn_watched(&mut command).with_context(|| format!("cannot start {name}"))?;
        let pipes = process.input.take().zip(process.child.stdout.take());
        let (requests, replies) = pipes.context("the client has no pipes")?;
        Ok(Self {
            name,
            process,
            requests,
            replies: BufReader::new(replies),
            log,
            time_limit,
            last_id: 0,
        })
    }

    /// Sends one request and waits for its reply. Also returns the node that has served it, if the
    /// client names one of the system's `nodes`.
    pub(super) async fn ask(
        &mut self,
        operation: &Operation,
        data: Data,
        nodes: usize,
    ) -> Result<(Reply, Option<usize>)> {
        self.last_id += 1;
        let mut request = json!({"id": self.last_id, "f": operation.f});
        for (name, value) in operation
            .key
            .iter()
            .map(|key| ("key".to_owned(), key.as_str().into()))
            .chain(operation.fields.clone())
        {
            request[name] = value;
        }
        let mut line = Vec::new();
        let exchange = async {
            self.requests.write_all(format!("{request}\n").as_bytes()).await?;
            (&mut self.replies).take(REPLY_BYTES_MAX).read_until(b'\n', &mut line).await
        };
        let problem = match timeout(self.time_limit, exchange).await {
            Err(_) => format!(
                "hangs: no reply within {} s. A client must flush each reply with a newline, and give up \
                 on the system after $TIMEOUT_MS",
                self.time_limit.as_secs()
            ),
            Ok(Ok(0) | Err(_)) => {
                match timeout(Duration::from_secs(2), self.process.child.wait()).await {
                    Ok(Ok(status)) if matches!(status.code(), Some(126 | 127)) => {
                        format!("exited ({status}): sh cannot run client.command")
                    }
                    Ok(Ok(status)) => format!(
                        "exited ({status}). A client must catch errors, and reply fail or info"
                    ),
                    Ok(Err(_)) | Err(_) => "closed its standard input or output".to_owned(),
                }
            }
            Ok(Ok(length)) if length as u64 == REPLY_BYTES_MAX => {
                "printed a line of more than 16 MiB".to_owned()
            }
            Ok(Ok(_)) => match reply(&line, self.last_id, operation, data, nodes) {
                Ok(reply) => return Ok(reply),
                Err(expected) => format!(
                    "printed {:?}; expected {expected}",
                    quoted(String::from_utf8_lossy(&line).trim())
                ),
            },
        };
        Err(Unusable(format!(
            "{} {problem}\n  the request was {request}\n  {}",
            self.name,
            tail(&self.log)
        ))
        .into())
    }
}

fn quoted(text: &str) -> String {
    let start: String = text.chars().take(QUOTED_MAX).collect();
    if start.len() < text.len() { start + ".." } else { start }
}

/// Parses a reply. On error, returns a description of what was expected instead.
fn reply(
    line: &[u8],
    id: u64,
    operation: &Operation,
    data: Data,
    nodes: usize,
) -> Result<(Reply, Option<usize>), String> {
    let Ok(Value::Object(reply)) = serde_json::from_slice(line) else {
        return Err("one JSON object on each line; write logs to standard error".to_owned());
    };
    if reply.get("id") != Some(&id.into()) {
        return Err(format!("\"id\": {id}, as in the request"));
    }
    let node = reply.get("node").filter(|it| !it.is_null()).map(|node| {
        let node = node.as_u64().and_then(|it| usize::try_from(it).ok()).filter(|it| *it < nodes);
        node.ok_or_else(|| format!("a \"node\" from 0 to {}", nodes - 1))
    });
    Ok((outcome(&reply, operation, data)?, node.transpose()?))
}

fn outcome(reply: &Fields, operation: &Operation, data: Data) -> Result<Reply, String> {
    let error = || match reply.get("error") {
        Some(Value::String(text)) => quoted(text),
        other => quoted(&other.map_or("no reason given".to_owned(), Value::to_string)),
    };
    let (reads, writes) = super::workload::access(operation);
    Ok(Reply::Completion(match reply.get("type").and_then(Value::as_str) {
        Some("ok") if data == Data::Own => Completion::Done(own_answer(reply, operation)?),
        Some("ok") => return answer(reply, operation, data),
        Some("info") if writes || !reads => Completion::Unknown(error()),
        Some("fail" | "info") => Completion::NoEffect(error()),
        _ => return Err("\"type\": \"ok\", \"fail\" or \"info\"".to_owned()),
    }))
}

/// Extracts what the model of a user's workload gets of an `ok` reply, which is all but the members
/// of the protocol.
fn own_answer(reply: &Fields, operation: &Operation) -> Result<Fields, String> {
    let mut fields = reply.clone();
    for (name, asked) in [("f", json!(operation.f)), ("key", json!(operation.key))] {
        if fields.remove(name).is_some_and(|it| it != asked) {
            return Err(format!("no member \"{name}\", or that of the request"));
        }
    }
    if let Some(name) = ["process", "time", "index"].iter().find(|it| fields.contains_key(**it)) {
        return Err(format!("no member \"{name}\", which the history uses itself"));
    }
    fields.retain(|name, _| !["id", "type", "node"].contains(&name.as_str()));
    match fields.get("failed") {
        None | Some(Value::Bool(true)) => {}
        Some(Value::Null | Value::Bool(false)) => drop(fields.remove("failed")),
        Some(_) => return Err("\"failed\": true or false".to_owned()),
    }
    fields.entry("value").or_insert(Value::Null);
    Ok(fields)
}

/// Extracts the fields of an `ok` reply that belong in the history.
fn answer(reply: &Fields, operation: &Operation, data: Data) -> Result<Reply, String> {
    let is_conditional = matches!(
        operation.f,
        Function::Cas | Function::PutIf | Function::Acquire | Function::Release
    );
    let is_refused = match reply.get("failed") {
        None | Some(Value::Null | Value::Bool(false)) => false,
        Some(Value::Bool(true)) if is_conditional => true,
        Some(_) => {
            return Err(
                "\"failed\": true only for a cas, put_if, acquire or release whose condition did not hold".to_owned()
            );
        }
    };
    let mut fields = Fields::new();
    let mut keep =
        |name: &str| fields.extend(reply.get(name).map(|it| (name.to_owned(), it.clone())));
    let garbage = |value: &Value| {
        let subject = operation.key.as_deref().unwrap_or("a transaction");
        Ok(Reply::Garbage(format!("{subject} returned {}", quoted(&value.to_string()))))
    };
    if is_refused && operation.f == Function::Release {
        return Ok(Reply::Completion(Completion::NoEffect(Locks::NOT_HELD.to_owned())));
    } else if is_refused {
        keep("failed");
        if data != Data::Locks {
            keep("old");
        }
    } else if operation.f == Function::Dequeue {
        match reply.get("value").ok_or("a \"value\", which is null for an empty queue")? {
            value if value.is_null() || value.is_i64() => keep("value"),
            other => return garbage(other),
        }
    } else if operation.f == Function::Send {
        match reply.get("offset").ok_or("the \"offset\" of the record")? {
            offset if is_offset(offset) => keep("offset"),
            other => return garbage(other),
        }
    } else if operation.f == Function::Poll {
        let expected = "a \"value\" with a pair [offset, value] for each record";
        let records = reply.get("value").and_then(Value::as_array).ok_or(expected)?;
        for record in records {
            match record.as_array().map(Vec::as_slice) {
                Some([offset, value]) if is_offset(offset) && value.is_i64() => {}
                Some([_, _]) => return garbage(record),
                Some(_) | None => return Err(expected.to_owned()),
            }
        }
        keep("value");
    } else if data == Data::Counters && operation.f == Function::Add {
        match reply.get("sum") {
            None | Some(Value::Null) => {}
            Some(sum) if sum.is_i64() => keep("sum"),
            Some(other) => return garbage(other),
        }
    } else if matches!(operation.f, Function::Get | Function::Read) {
        let value =
            match (reply.get("value").ok_or("a \"value\", which is null for an absent key")?, data)
            {
                (Value::Null, Data::Counters) => 0.into(),
                (Value::Null, Data::Sets | Data::GrowingSets) => json!([]),
                (value, Data::Counters) if !value.is_i64() => return garbage(value),
                (value, Data::Sets | Data::GrowingSets) if !is_list(value) => {
                    return garbage(value);
                }
                (value, _) => value.clone(),
            };
        fields.insert("value".to_owned(), value);
    } else if operation.f == Function::Txn {
        let steps = steps(reply, operation, data)?;
        let is_wrong = |step: &&Value| {
            data == Data::Lists && step[0] == "r" && !step[2].is_null() && !is_list(&step[2])
                || data == Data::Accounts
                    && step[3].as_i64().is_none_or(|version| version < i64::from(step[0] == "w"))
        };
        if let Some(step) = steps.iter().find(is_wrong) {
            return garbage(step);
        }
        keep("value");
        if data == Data::Accounts && !operation.writes() {
            match reply.get("total").ok_or("the \"total\" of all balances")? {
                total if total.is_i64() => keep("total"),
                other => return garbage(other),
            }
        }
    }
    Ok(Reply::Completion(Completion::Done(fields)))
}

fn is_offset(value: &Value) -> bool {
    value.as_i64().is_some_and(|it| it >= 0)
}

fn is_list(value: &Value) -> bool {
    value.as_array().is_some_and(|elements| !elements.contains(&Value::Null))
}

/// Returns the steps of a transaction's reply, after checking that they match the steps of its
/// request.
fn steps<'a>(
    reply: &'a Fields,
    operation: &Operation,
    data: Data,
) -> Result<&'a Vec<Value>, String> {
    let (length, versions) =
        if data == Data::Accounts { (4, ", and a version after each step") } else { (3, "") };
    let answers = |(asked, step): (&Value, &Value)| {
        let is_same = |at: usize| asked[at] == step[at];
        step.as_array().is_some_and(|it| it.len() == length)
            && is_same(0)
            && is_same(1)
            && (asked[0] == "r" || is_same(2))
    };
    let asked = operation.fields["value"].as_array().map_or(&[][..], Vec::as_slice);
    let steps = reply.get("value").and_then(Value::as_array);
    let steps =
        steps.filter(|steps| steps.len() == asked.len() && asked.iter().zip(*steps).all(answers));
    steps.ok_or_else(|| {
        format!("a \"value\" with the request's steps, with each read filled in{versions}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str, operation: &Operation, data: Data) -> Result<Reply, String> {
        reply(line.as_bytes(), 7, operation, data, 3).map(|(reply, _)| reply)
    }

    #[test]
    fn a_reply_that_breaks_the_protocol_is_refused_with_what_was_expected() {
        let get = Operation::on(Function::Read, "k");
        let txn = Operation::on(Function::Txn, "k")
            .with("value", json!([["append", "x", 1], ["r", "x", null]]));
        for (line, operation, expected) in [
            ("connecting", &get, "one JSON object"),
            ("[]", &get, "one JSON object"),
            (r#"{"id":6,"type":"ok","value":1}"#, &get, "\"id\": 7"),
            (r#"{"id":7,"type":"ok","value":1,"node":3}"#, &get, "from 0 to 2"),
            (r#"{"id":7,"type":"done"}"#, &get, "\"type\""),
            (r#"{"id":7,"type":"ok"}"#, &get, "null for an absent key"),
            (r#"{"id":7,"type":"ok","value":1,"failed":true}"#, &get, "only for a cas"),
            (r#"{"id":7,"type":"ok","value":[["r","x",[]]]}"#, &txn, "the request's steps"),
            (
                r#"{"id":7,"type":"ok","value":[["append","x",2],["r","x",[]]]}"#,
                &txn,
                "the request's steps",
            ),
        ] {
            let error = read(line, operation, Data::Lists).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }

    #[test]
    fn an_impossible_version_of_an_account_is_the_fault_of_the_system() {
        let write = Operation::on(Function::Txn, "k")
            .with("value", json!([["w", "a", 5]]))
            .with("amount", 1);
        for (version, is_garbage) in [
            ("1", false),
            ("0", true),
            ("-1", true),
            ("null", true),
            ("18446744073709551615", true),
        ] {
            let line = format!(r#"{{"id":7,"type":"ok","value":[["w","a",5,{version}]]}}"#);
            let reply = read(&line, &write, Data::Accounts).unwrap();
            assert_eq!(matches!(reply, Reply::Garbage(_)), is_garbage, "{version}");
        }
    }

    #[test]
    fn a_value_of_the_wrong_type_is_the_fault_of_the_system() {
        let get = Operation::on(Function::Read, "k");
        let line = r#"{"id":7,"type":"ok","value":"x"}"#;
        for data in [Data::Counters, Data::Sets, Data::GrowingSets] {
            assert_eq!(read(line, &get, data), Ok(Reply::Garbage("k returned \"x\"".to_owned())));
        }
        // A register can hold any value, so this wrong value is left for the history checker to
        // find.
        assert_eq!(read(line, &get, Data::Registers), Ok(Reply::Completion(Completion::read("x"))));
    }
}
