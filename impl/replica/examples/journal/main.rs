//! A replicated journal in a runtime of threads, channels and files: the least that embedding the
//! replication group takes. Of this workspace `host.rs` imports the core alone; copy it.
//!
//! ```text
//! cargo run -p ringleader-replica --example journal -- 1000
//! ```
//!
//! It starts three replicas, writes that many lines, and kills the leader halfway, which then
//! restarts from its file. Then every line that was acknowledged must be in the journal.
//! The log file only grows: a real runtime would drop the entries that a `Write::Trim` names.
//! `tests/replica/conformance.rs` tests the same host under thousands of fault schedules.

mod host;

use host::{Action, Event, Host, Line, Stored};
use ringleader_core::group::{
    AnnounceCommit, Answer, AtElection, Config, Request, Timing, Trim, Write,
};
use ringleader_core::ids::{ReplicaId, RequestId, Tick};
use ringleader_core::quorum::ReplicaSet;
use std::error::Error;
use std::fs::{self, File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

const NODES: u8 = 3;
const CHECKPOINT_INTERVAL: Duration = Duration::from_millis(100);

type Failure = Box<dyn Error + Send + Sync>;

/// What comes to a replica's thread.
enum Letter {
    Event(Event),
    /// End at once, as a process that is killed.
    Die,
}

/// A request that ended.
struct Ended {
    id: RequestId,
    outcome: Result<Vec<Line>, Answer>,
}

fn config(id: ReplicaId) -> Config {
    const MS: u64 = 1_000;
    Config {
        id,
        voters: ReplicaSet::first(NODES),
        log_replicas: ReplicaSet::default(),
        election_timeout: Tick(200 * MS),
        heartbeat_interval: Tick(40 * MS),
        append_entries_max: 256,
        inflight_entries_max: 1_024,
        at_election: AtElection::AppendNoOp,
        announce_commit: AnnounceCommit::WithNextAppend,
        timing: Timing {
            evidence: Some(Tick(100 * MS)),
            quorum_timeout: Some(Tick(400 * MS)),
            lease: None, // every read asks a majority: no clock has to be right
            promise: None,
        },
        trim: Trim::BelowEveryCheckpoint,
    }
}

/// Reads the writes of a file, one on each line; a torn last one was never reported as durable.
fn read_log(path: &Path) -> Result<Vec<Write<Line>>, Failure> {
    let text = if path.exists() { fs::read_to_string(path)? } else { String::new() };
    let whole = text.rfind('\n').map_or("", |end| &text[..=end]);
    if whole.len() < text.len() {
        OpenOptions::new().write(true).open(path)?.set_len(whole.len() as u64)?;
    }
    Ok(whole.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Replaces the file at `path` atomically and durably.
fn save(path: &Path, stored: &Stored) -> Result<(), Failure> {
    let new = path.with_extension("new");
    fs::write(&new, serde_json::to_vec(stored)?)?;
    File::open(&new)?.sync_all()?;
    fs::rename(&new, path)?;
    Ok(File::open(path.parent().ok_or("no directory")?)?.sync_all()?)
}

/// The runtime: runs a replica until it is told to die.
fn run(
    id: ReplicaId,
    path: &Path,
    letters: &Receiver<Letter>,
    peers: &[Sender<Letter>],
    client: &Sender<Ended>,
) -> Result<(), Failure> {
    let started = Instant::now();
    let now = || Tick(u64::try_from(started.elapsed().as_micros()).unwrap_or(u64::MAX));
    let disk = read_log(path)?;
    let mut file: File = OpenOptions::new().create(true).append(true).open(path)?;
    let state = path.with_extension("state");
    let stored = if state.exists() {
        serde_json::from_slice(&fs::read(&state)?)?
    } else {
        Stored::default()
    };
    let mut host = Host::start(&config(id), &disk, stored, now());
    let mut checkpointed = Instant::now();
    loop {
        if checkpointed.elapsed() > CHECKPOINT_INTERVAL {
            checkpointed = Instant::now();
            host.handle(now(), Event::Checkpoint);
        }
        let mut saved = 0;
        let mut written = 0;
        for action in host.take() {
            match action {
                Action::Write(write) => {
                    serde_json::to_writer(&file, &write)?;
                    file.write_all(b"\n")?;
                    written += 1;
                }
                Action::Save(stored) => {
                    save(&state, &stored)?;
                    saved += 1;
                }
                // A peer that is dead does not listen; messages may be lost.
                Action::Send { to, message } => drop(
                    peers[usize::from(to.0)]
                        .send(Letter::Event(Event::Received { from: id, message })),
                ),
                Action::Done { id, journal } => client.send(Ended { id, outcome: Ok(journal) })?,
                Action::Ended { id, answer } => client.send(Ended { id, outcome: Err(answer) })?,
                Action::Halted(invariant) => return Err(format!("broken: {invariant}").into()),
            }
        }
        if written > 0 {
            // Messages have left before; what rests on these writes is only now handed out.
            file.sync_data()?;
            host.handle(now(), Event::Synced(written));
        }
        (0..saved).for_each(|_| host.handle(now(), Event::Saved));
        if written + saved > 0 {
            continue;
        }
        let wait = host.wakes().map_or(u64::MAX, |due| due.0.saturating_sub(now().0));
        match letters.recv_timeout(Duration::from_micros(wait)) {
            Ok(Letter::Event(event)) => host.handle(now(), event),
            Ok(Letter::Die) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(RecvTimeoutError::Timeout) => host.handle(now(), Event::Woken),
        }
    }
}

/// Three replicas, each on a thread of its own.
struct Cluster {
    directory: PathBuf,
    peers: Vec<Sender<Letter>>,
    inboxes: Vec<thread::JoinHandle<Receiver<Letter>>>,
    client: Sender<Ended>,
    answers: Receiver<Ended>,
    requests: u64,
    leader: usize,
}

impl Cluster {
    fn start(directory: PathBuf) -> Self {
        let (client, answers) = channel();
        let (peers, letters): (Vec<_>, Vec<_>) = (0..NODES).map(|_| channel()).unzip();
        let mut cluster =
            Self { directory, peers, inboxes: Vec::new(), client, answers, requests: 0, leader: 0 };
        for (node, letters) in (0..NODES).zip(letters) {
            let running = cluster.spawn(ReplicaId(node), letters);
            cluster.inboxes.push(running);
        }
        cluster
    }

    /// Runs a replica; its thread gives back the inbox, which outlives it.
    fn spawn(
        &self,
        id: ReplicaId,
        letters: Receiver<Letter>,
    ) -> thread::JoinHandle<Receiver<Letter>> {
        let path = self.directory.join(format!("{}.log", id.0));
        let (peers, client) = (self.peers.clone(), self.client.clone());
        thread::spawn(move || {
            if let Err(error) = run(id, &path, &letters, &peers, &client) {
                eprintln!("replica {} ends: {error}", id.0);
            }
            letters
        })
    }

    /// Asks until a replica answers; returns the journal as it then is.
    fn ask(&mut self, request: &Request<Line>) -> Result<Vec<Line>, Failure> {
        let deadline = Instant::now() + Duration::from_secs(20);
        while Instant::now() < deadline {
            self.requests += 1;
            let id = RequestId(self.requests);
            let event = Event::Asked { id, request: request.clone() };
            self.peers[self.leader].send(Letter::Event(event))?;
            let timeout = Instant::now() + Duration::from_millis(500);
            let mut next = (self.leader + 1) % usize::from(NODES);
            while let Ok(ended) =
                self.answers.recv_timeout(timeout.saturating_duration_since(Instant::now()))
            {
                match ended.outcome {
                    _ if ended.id != id => {} // late: of an attempt before
                    Ok(journal) => return Ok(journal),
                    Err(Answer::NotLeader { leader: Some(leader) }) => {
                        next = usize::from(leader.0);
                        break;
                    }
                    Err(_) => break,
                }
            }
            self.leader = next;
            thread::sleep(Duration::from_millis(5));
        }
        Err("no replica answers for 20 s".into())
    }

    /// Ends the leader and starts it again on its file.
    fn crash_leader(&mut self) -> Result<(), Failure> {
        let node = self.leader;
        self.peers[node].send(Letter::Die)?;
        let running = self.inboxes.remove(node);
        let letters = running.join().map_err(|_| "a replica panicked")?;
        letters.try_iter().for_each(drop); // what came while it was dead is lost
        let id = ReplicaId(u8::try_from(node)?);
        self.inboxes.insert(node, self.spawn(id, letters));
        println!("replica {node} has led, crashed, and is back");
        Ok(())
    }
}

fn main() -> Result<(), Failure> {
    let count: usize = std::env::args().nth(1).map_or(Ok(1_000), |text| text.parse())?;
    let directory = std::env::temp_dir().join(format!("journal-{}", std::process::id()));
    fs::create_dir_all(&directory)?;
    let mut cluster = Cluster::start(directory.clone());
    let start = Instant::now();
    for number in 0..count {
        if number == count / 2 {
            cluster.crash_leader()?;
        }
        cluster.ask(&Request::Write(format!("line {number}")))?;
    }
    let took = start.elapsed();
    let journal = cluster.ask(&Request::Read)?;
    fs::remove_dir_all(&directory)?;
    // A write whose answer was lost was asked again, and may stand there twice.
    let there = |number| journal.contains(&format!("line {number}"));
    if let Some(lost) = (0..count).find(|number| !there(*number)) {
        return Err(format!("line {lost} was acknowledged and is lost").into());
    }
    println!("{count} lines in {took:.1?}, on three disks; {} stand in the journal", journal.len());
    Ok(())
}
