//! A lock service with expiring leases, fencing tokens and watches. It has the counter's command line, and reads lines:
//! `take NAME SECONDS`, `free NAME TOKEN` and `get NAME`.

use ringleader_node::embed::typed::{Context, Member, StateMachine};
use ringleader_node::embed::{BoxError, Config, Halt};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The token of each lock that is held.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Locks(BTreeMap<String, u64>);

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Take { name: String, seconds: u32 },
    Free { name: String, token: u64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Event {
    Taken(String),
    Freed(String),
}

impl StateMachine for Locks {
    type Command = Command;
    /// The token of the lease that has begun or ended, or `None` if nothing has changed.
    type Answer = Option<u64>;
    type Query = String;
    type Reply = Option<u64>;
    type Event = Event;

    fn apply(&mut self, cx: &mut Context<'_, Self>, command: Command) -> Result<Option<u64>, Halt> {
        Ok(match command {
            Command::Take { name, seconds } if !self.0.contains_key(&name) => {
                let (token, end) = (cx.index(), cx.now() + Duration::from_secs(seconds.into()));
                cx.wake_at(end, &Command::Free { name: name.clone(), token })?;
                cx.emit(&Event::Taken(name.clone()));
                self.0.insert(name, token);
                Some(token)
            }
            Command::Free { name, token } if self.0.get(&name) == Some(&token) => {
                cx.emit(&Event::Freed(name.clone()));
                self.0.remove(&name)
            }
            Command::Take { .. } | Command::Free { .. } => None,
        })
    }

    fn query(&self, name: String) -> Option<u64> {
        self.0.get(&name).copied()
    }
}

fn answer(member: &Member<Locks>, line: &str) -> Result<Option<u64>, BoxError> {
    let command = match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["take", name, seconds] => Command::Take { name: name.into(), seconds: seconds.parse()? },
        ["free", name, token] => Command::Free { name: name.into(), token: token.parse()? },
        ["get", name] => return Ok(member.query(&name.into()).wait()?),
        _ => return Err("usage: take NAME SECONDS | free NAME TOKEN | get NAME".into()),
    };
    Ok(member.apply(&command).wait()?)
}

fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [action, id, directory, founders @ ..] = &arguments[..] else {
        return Err("usage: locks init|run ID DIRECTORY ADDRESS...".into());
    };
    let config = Config::new("locks", founders, id.parse()?, directory);
    let member = match action.as_str() {
        "init" => return Ok(config.init()?),
        "run" => Member::start(config, Locks::default())?,
        _ => return Err(format!("`{action}` is neither `init` nor `run`").into()),
    };
    let mut watcher = member.watch(0);
    std::thread::spawn(move || {
        while let Ok(watched) = watcher.recv().wait() {
            println!("{watched:?}");
        }
    });
    for line in std::io::stdin().lines() {
        println!("{:?}", answer(&member, &line?));
    }
    Ok(member.stop().wait()?)
}
