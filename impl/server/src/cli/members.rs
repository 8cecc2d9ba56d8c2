//! `ringleader members`: adds a replica to every group of a cluster, or removes one.
//!
//! Each group is changed independently, so the command may end with only some groups done. Running
//! it again continues with the remaining groups.

use super::endpoint::{self, Trust};
use super::key::Key;
use super::received::{Received, overlay, reason};
use hyper::Method;
use ringleader_cluster::reply::Outcome;
use ringleader_frontend::reply::members::Document;
use ringleader_frontend::reply::status::ReplicaRole;
use ringleader_sigv4::Signer;
use ringleader_system::exit::Failure;
use serde_json::json;
use std::thread;
use std::time::{Duration, Instant};

/// The timeout of a request. It is longer than a node waits for a change to finish before it
/// answers that the change has begun.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How long a temporary refusal is retried. This is long enough for several elections.
const RETRY_FOR: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Add a replica to the cluster, or remove one.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader members --remove 2 --endpoint http://127.0.0.1:8000 --endpoint http://127.0.0.1:8001
  ringleader members --add 3 --endpoint http://127.0.0.1:8000 --credentials /etc/ringleader/keys

This command changes the home groups, which hold the tables that are not partitioned. To replace a
node without editing any file, start another with `serve --join` and run `ringleader drain`.

A node whose disk is lost needs no change of members: see `ringleader repair`.
To replace a node whose machine is gone: give the new one an id that was never used, add it to
`replicas` in every node's configuration (`members` keeps naming the first members), restart the
nodes one at a time, start the new one with --bootstrap, add it, then remove the lost one.
An id that is listed in `log_replicas` joins as a log replica: it copies no tables.

Only a group's leader changes it, and a node takes this request only from its own machine: name all
endpoints on this machine. A new replica first catches up as a learner. Run the command again to wait
for it or to reach further groups; --remove of the learner cancels the add.

A node with `credentials` needs a signed request. The key comes from --credentials, or else from
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or else from AWS's shared credentials file.

Exit codes: 0 done in all groups, 2 refused or bad arguments, 3 not done yet, or no leader answered.")]
pub(crate) struct Arguments {
    /// The replica to add.
    #[arg(long, value_name = "ID")]
    #[arg(required_unless_present = "remove", conflicts_with = "remove")]
    add: Option<u64>,
    /// The replica to remove, or the learner whose add is to be cancelled.
    #[arg(long, value_name = "ID")]
    remove: Option<u64>,
    /// A node's API address; may be given several times.
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8000")]
    endpoint: Vec<String>,
    /// Print the answer of each group's leader as one JSON document.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    key: Key,
    #[command(flatten)]
    trust: Trust,
}

/// The membership change that is applied to every group.
struct Change<'a> {
    arguments: &'a Arguments,
    is_add: bool,
    id: u64,
    signer: Option<Signer>,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let id = arguments.add.or(arguments.remove).expect("clap demands one of them");
    let statuses: Vec<_> = (arguments.endpoint.iter())
        .filter_map(|it| endpoint::status(it, &arguments.trust).ok())
        .collect();
    let groups = statuses.iter().map(|it| 1 + it.groups.len()).max();
    let groups = groups.unwrap_or(1);
    let wants_key = statuses.iter().find(|it| it.node.as_ref().is_some_and(|it| it.signatures));
    let signer = wants_key.map_or(Ok(None), |it| arguments.key.signer_for(it))?;
    let change = Change { arguments, is_add: arguments.add.is_some(), id, signer };
    let answers: Vec<_> = thread::scope(|scope| {
        let change = &change;
        let asking: Vec<_> = (0..groups).map(|it| scope.spawn(move || change.ask(it))).collect();
        asking.into_iter().map(|it| it.join().expect("asking does not panic")).collect()
    });
    let (mut left, mut is_refused) = (Vec::new(), false);
    for (group, answer) in answers.into_iter().enumerate() {
        if let Err(failure) = answer.and_then(|it| change.report(it)) {
            is_refused |= matches!(failure, Failure::Configuration(_));
            left.push(if groups > 1 {
                format!("group {group}: {failure}")
            } else {
                failure.to_string()
            });
        }
    }
    match left.join("\n  ") {
        left if left.is_empty() => Ok(()),
        left if is_refused => Err(Failure::Configuration(left)),
        left => Err(Failure::NoAnswer(left)),
    }
}

impl Change<'_> {
    /// Requests the change from one group's leader, retries temporary refusals, and returns the
    /// leader's answer.
    fn ask(&self, group: usize) -> Result<Received<Document>, Failure> {
        let verb = if self.is_add { "add" } else { "remove" };
        let path = format!("/ringleader/members?{verb}={}&group={group}", self.id);
        let deadline = Instant::now() + RETRY_FOR;
        loop {
            let answer = match self.ask_leader(&path) {
                Err(silence @ Failure::NoAnswer(_)) => self.seen_done(group).ok_or(silence),
                answer => answer,
            }?;
            if !answer.retry || Instant::now() >= deadline {
                return Ok(answer);
            }
            thread::sleep(RETRY_DELAY);
        }
    }

    fn ask_leader(&self, path: &str) -> Result<Received<Document>, Failure> {
        let Arguments { endpoint: endpoints, trust, .. } = self.arguments;
        let (mut silent, mut forbidden) = (Vec::new(), None);
        for at in endpoints {
            match endpoint::exchange(at, (Method::POST, path), TIMEOUT, trust, self.signer.as_ref())
            {
                Ok((403, answer)) => forbidden = reason(&answer),
                Ok((_, answer)) => {
                    let answer = Received::<Document>::new(answer)?;
                    if answer.outcome != Outcome::NotLeader {
                        return Ok(answer);
                    }
                    silent.push(match answer.leader {
                        Some(leader) => format!("{at} does not lead (node {leader} does)"),
                        None => format!("{at} does not lead"),
                    });
                }
                Err(error) => silent.push(format!("{at}: {error}")),
            }
        }
        // An endpoint on another machine always refuses the request. Report that refusal only if
        // there is no other failure, because otherwise it is not the real cause.
        Err(match forbidden.filter(|_| silent.is_empty()) {
            Some(reason) => Failure::Configuration(reason),
            None => Failure::NoAnswer(format!("no leader answered: {}", silent.join(", "))),
        })
    }

    /// Returns a "done" answer if a follower at one of the endpoints shows that the change is
    /// committed. This covers a group whose leader is on another machine.
    fn seen_done(&self, group: usize) -> Option<Received<Document>> {
        self.arguments.endpoint.iter().find_map(|at| {
            let status = endpoint::status(at, &self.arguments.trust).ok()?;
            let status = group
                .checked_sub(1)
                .map_or(Some(&status.reply), |other| status.groups.get(other))?;
            let leader = status.leader.filter(|_| status.role == Some(ReplicaRole::Follower))?;
            let is_member = status.members.as_ref()?.contains(&self.id);
            // A follower does not know about learners, so it cannot tell whether an add is in
            // progress.
            let reason = if self.is_add {
                "already a member".to_owned()
            } else {
                format!("not a member; to cancel an add, ask the leader, node {leader}")
            };
            (is_member == self.is_add && status.commit == status.last).then(|| {
                let mut reply = Document::new(Outcome::Done, Some(reason));
                reply.leader = Some(leader);
                Received { json: json!(reply), reply }
            })
        })
    }

    fn report(&self, answer: Received<Document>) -> Result<(), Failure> {
        let Received { reply: mut answer, mut json } = answer;
        // A refusal lists the members only if it comes from a leader that has evaluated the change.
        let is_member = answer.members.as_ref().map(|all| all.contains(&self.id));
        let is_so_already =
            answer.outcome == Outcome::Refused && !answer.retry && is_member == Some(self.is_add);
        if is_so_already {
            answer.outcome = Outcome::Done;
            answer.reason =
                Some(if self.is_add { "already a member" } else { "not a member" }.into());
            overlay(&mut json, &answer);
        }
        let reason = answer.reason.as_deref().unwrap_or("unknown");
        if self.arguments.json {
            println!("{json}");
        } else if answer.outcome == Outcome::Done {
            println!(
                "done{}",
                answer.reason.as_ref().map(|it| format!(": {it}")).unwrap_or_default()
            );
        }
        match &answer.outcome {
            Outcome::Done => Ok(()),
            Outcome::Begun => Err(Failure::NoAnswer(
                "begun: the learner is catching up; run this again to wait for it".to_owned(),
            )),
            Outcome::Refused if answer.retry => Err(Failure::NoAnswer(reason.to_owned())),
            Outcome::Refused | Outcome::NotUnderstood => {
                Err(Failure::Configuration(reason.to_owned()))
            }
            other @ (Outcome::Planned
            | Outcome::NotNeeded
            | Outcome::NotLeader
            | Outcome::Unknown
            | Outcome::Other(_)) => Err(Failure::NoAnswer(format!("the leader answered: {other}"))),
        }
    }
}
