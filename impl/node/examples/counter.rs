//! A replicated counter. Run `counter init ID DIRECTORY ADDRESS...` once for each member, and then `counter run` with the
//! same arguments. It reads lines: a number is added, `get` prints the count, and `leader` the leader's id.

use ringleader_node::embed::typed::{Context, Member, StateMachine};
use ringleader_node::embed::{BoxError, Config, Halt};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Counter {
    count: u64,
}

impl StateMachine for Counter {
    type Command = u64;
    type Answer = u64;
    type Query = ();
    type Reply = u64;
    type Event = ();

    fn apply(&mut self, _cx: &mut Context<'_, Self>, amount: u64) -> Result<u64, Halt> {
        self.count = self.count.saturating_add(amount);
        Ok(self.count)
    }

    fn query(&self, (): ()) -> u64 {
        self.count
    }
}

fn answer(member: &Member<Counter>, line: &str) -> Result<String, BoxError> {
    Ok(match line {
        "get" => member.query(&()).wait()?.to_string(),
        "leader" => format!("{:?}", member.report().leader),
        amount => member.apply(&amount.parse()?).wait()?.to_string(),
    })
}

pub(crate) fn run(arguments: &[String]) -> Result<(), BoxError> {
    let [action, id, directory, founders @ ..] = arguments else {
        return Err("usage: counter init|run ID DIRECTORY ADDRESS...".into());
    };
    let config = Config::new("counter", founders, id.parse()?, directory);
    let member = match action.as_str() {
        "init" => return Ok(config.init()?),
        "run" => Member::start(config, Counter::default())?,
        _ => return Err(format!("`{action}` is neither `init` nor `run`").into()),
    };
    println!("ready");
    for line in std::io::stdin().lines() {
        match answer(&member, &line?) {
            Ok(answer) => println!("{answer}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(member.stop().wait()?)
}

fn main() {
    if let Err(error) = run(&std::env::args().skip(1).collect::<Vec<_>>()) {
        eprintln!("{error}");
        std::process::exit(1);
    }
}
