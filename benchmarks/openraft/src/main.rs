//! Measures writes through three members of Ringleader's library, and through three of openraft.
//!
//! Both clusters run the same state machine in this process, talk over loopback TCP, and sync the same write-ahead log
//! before they acknowledge. The arguments are the seconds of one run and the number of rounds.

mod peer;

use ringleader_node::embed::{BoxError, Config, Member, Report, StateMachine};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::{JoinSet, LocalSet};

const CLIENTS: [u64; 3] = [1, 64, 1024];
const KEYS: u64 = 10_000;
const VALUE_BYTES: usize = 100;
const WARM_UP: Duration = Duration::from_secs(1);

/// A map. A command is a key of 8 bytes and its new value, and the answer is the length of the old value.
#[derive(Default)]
struct Map(BTreeMap<[u8; 8], Vec<u8>>);

impl StateMachine for Map {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        let (key, value) = command.split_first_chunk().expect("the clients send a key");
        self.0.insert(*key, value.to_vec()).map_or(0, |old| old.len()).to_le_bytes().to_vec()
    }

    fn query(&self, _: &[u8]) -> Vec<u8> {
        self.0.len().to_le_bytes().to_vec()
    }

    fn snapshot(&self) -> Vec<u8> {
        bincode::serde::encode_to_vec(&self.0, bincode::config::standard()).expect("a map encodes")
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = bincode::serde::decode_from_slice(snapshot, bincode::config::standard())?.0;
        Ok(())
    }
}

/// Three running members.
trait Cluster: Sized + 'static {
    const NAME: &str;

    /// Returns once a member leads.
    async fn start(directory: &Path, addresses: &[String]) -> Result<Self, BoxError>;

    /// Has the leader apply a command.
    async fn write(&self, command: Vec<u8>) -> Result<(), BoxError>;

    fn term(&self) -> u64;

    async fn stop(&self) -> Result<(), BoxError>;
}

struct Ringleader(Vec<Member>);

impl Cluster for Ringleader {
    const NAME: &str = "Ringleader";

    async fn start(directory: &Path, addresses: &[String]) -> Result<Self, BoxError> {
        let mut members = Vec::new();
        for id in 0..3 {
            let config = Config::new("benchmark", addresses, id, directory.join(id.to_string()));
            config.init()?;
            members.push(Member::start(config, Map::default())?);
        }
        members[0].transfer_leadership(0).await?;
        members[0].wait_for(Report::is_leader).await?;
        Ok(Self(members))
    }

    async fn write(&self, command: Vec<u8>) -> Result<(), BoxError> {
        Ok(self.0[0].apply(command).await.map(drop)?)
    }

    fn term(&self) -> u64 {
        self.0[0].report().term
    }

    async fn stop(&self) -> Result<(), BoxError> {
        self.0.iter().rev().try_for_each(|it| Ok(it.stop().wait()?))
    }
}

/// Writes a second, and the median and the 99th percentile of their latency in milliseconds.
type Figures = [f64; 3];

/// Runs a new cluster with clients that each wait for one write before they send the next. A failed write or an election
/// is an error.
#[expect(clippy::cast_precision_loss, reason = "the counts are small")]
async fn measure<C: Cluster>(clients: u64, duration: Duration) -> Result<Figures, BoxError> {
    let directory = tempfile::tempdir()?;
    let ports = (0..3).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    let addresses = ports.into_iter().map(|it| Ok(it.local_addr()?.to_string()));
    let addresses = addresses.collect::<Result<Vec<_>, BoxError>>()?;
    let cluster = Rc::new(C::start(directory.path(), &addresses).await?);
    let (term, start, mut tasks) = (cluster.term(), Instant::now() + WARM_UP, JoinSet::new());
    for client in 0..clients {
        let cluster = Rc::clone(&cluster);
        tasks.spawn_local(async move {
            let (mut latencies, mut key) = (Vec::new(), client);
            loop {
                let sent = Instant::now();
                if sent > start + duration {
                    return Ok::<_, BoxError>(latencies);
                }
                key = (key + 7919) % KEYS;
                cluster.write([&key.to_be_bytes()[..], &[7; VALUE_BYTES]].concat()).await?;
                latencies.extend((sent >= start).then(|| sent.elapsed()));
            }
        });
    }
    let mut all = tasks.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
    if cluster.term() != term {
        return Err(format!("{} had an election", C::NAME).into());
    }
    cluster.stop().await?;
    all.sort_unstable();
    let percentile = |percent: usize| all[all.len() * percent / 100].as_secs_f64() * 1e3;
    Ok([all.len() as f64 / duration.as_secs_f64(), percentile(50), percentile(99)])
}

/// Prints the median of each figure over the rounds, and the range of the rates.
fn print_row(clients: u64, name: &str, rounds: &[Figures]) {
    let sorted = |at: usize| {
        let mut values: Vec<_> = rounds.iter().map(|it| it[at]).collect();
        values.sort_by(f64::total_cmp);
        values
    };
    let [rate, p50, p99] = [0, 1, 2].map(|at| sorted(at)[rounds.len() / 2]);
    let (least, most) = (sorted(0)[0], sorted(0)[rounds.len() - 1]);
    println!("| {clients} | {name} | {rate:.0} ({least:.0} to {most:.0}) | {p50:.2} | {p99:.2} |");
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let argument = |at, default| {
        std::env::args()
            .nth(at)
            .map_or(Ok(default), |it| it.parse::<std::num::NonZeroU64>().map(u64::from))
    };
    let (duration, rounds) = (Duration::from_secs(argument(1, 5)?), argument(2, 3)?);
    println!("| Clients | Library | Writes a second | p50, ms | p99, ms |\n|---|---|---|---|---|");
    for clients in CLIENTS {
        let (mut ours, mut theirs, local) = (Vec::new(), Vec::new(), LocalSet::new());
        for _ in 0..rounds {
            ours.push(local.run_until(measure::<Ringleader>(clients, duration)).await?);
            theirs.push(local.run_until(measure::<peer::Openraft>(clients, duration)).await?);
        }
        print_row(clients, Ringleader::NAME, &ours);
        print_row(clients, peer::Openraft::NAME, &theirs);
    }
    Ok(())
}
