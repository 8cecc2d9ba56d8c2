//! A replicated counter. Run `counter init ID DIRECTORY ADDRESS...` once for each member, and then
//! `counter run` with the same arguments. It reads lines: a number to add, `get` or `leader`.

use ringleader_node::embed::{BoxError, Config, Member, StateMachine};

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let Ok(amount) = String::from_utf8_lossy(command).parse() else {
            return b"not a number".to_vec();
        };
        self.0 = self.0.saturating_add(amount);
        self.0.to_string().into_bytes()
    }

    fn query(&self, _query: &[u8]) -> Vec<u8> {
        self.0.to_string().into_bytes()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = u64::from_le_bytes(snapshot.try_into()?);
        Ok(())
    }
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
        let answer = match line?.as_str() {
            "get" => member.query("").wait(),
            "leader" => member.status().wait().map(|it| format!("{:?}", it.leader).into()),
            amount => member.apply(amount).wait(),
        };
        match answer {
            Ok(answer) => println!("{}", String::from_utf8(answer)?),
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
