//! Nodes as processes: their logs stay short under load, and a node whose disk is lost is replaced by
//! a new one, which gets the state instead of a log that nobody has any more; or it is repaired;
//! or a log replica stands in.

use crate::port;

use ringleader_client::Outcome;
use rustix::process::{Pid, Signal, kill_process};
use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::time::{Duration, Instant};

/// The first members, and the one that comes later.
const IDS: [u8; 4] = [0, 1, 2, 3];

struct Node {
    process: Child,
    /// Ends the node when it is dropped.
    stdin: Option<ChildStdin>,
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.stdin.take());
        // A node that stops replays its flight recording, and panics if that deviates.
        let code = self.process.wait().unwrap().code();
        assert!(code != Some(101) || std::thread::panicking(), "a node has panicked");
    }
}

struct Cluster {
    directory: tempfile::TempDir,
    /// Where each node serves its clients.
    ports: Vec<u16>,
}

impl Cluster {
    /// Configurations in which all four know each other, and three are the group's first members.
    fn configured(settings: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let ports: Vec<u16> = IDS.iter().map(|_| port::free()).collect();
        let mut replicas = String::new();
        let peers: Vec<u16> = IDS.iter().map(|_| port::free()).collect();
        for (id, port) in IDS.iter().zip(&peers) {
            writeln!(replicas, "[[replicas]]\nid = {id}\naddress = \"127.0.0.1:{port}\"").unwrap();
        }
        for id in IDS {
            let at = usize::from(id);
            let (port, peer) = (ports[at], peers[at]);
            let text = format!(
                "id = {id}\ndata_dir = \"data-{id}\"\nmembers = [0, 1, 2]\n\
                 api_address = \"127.0.0.1:{port}\"\npeer_address = \"127.0.0.1:{peer}\"\n\
                 checkpoint_bytes = 1048576\n{settings}\n{replicas}"
            );
            std::fs::write(directory.path().join(format!("{id}.toml")), text).unwrap();
        }
        Self { directory, ports }
    }

    fn start(&self, id: u8, arguments: &[&str]) -> Node {
        let mut process = ringleader(self.directory.path())
            .args(["serve", "--stop-with-stdin", "--config", &format!("{id}.toml")])
            .args(arguments)
            // A node that says little runs all the same.
            .env("RINGLEADER_LOG", "warn")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert!(line.contains("ready"), "{line}");
        let stdin = process.stdin.take();
        Node { process, stdin }
    }

    /// Asks a node, and gives the status and the body of its answer.
    fn ask(&self, id: u8, line: &str, operation: &str, body: &str) -> (u16, String) {
        let port = self.ports[usize::from(id)];
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        let length = body.len();
        let request = format!(
            "{line} HTTP/1.1\r\nhost: test\r\nconnection: close\r\ncontent-length: {length}\r\n\
             x-amz-target: DynamoDB_20120810.{operation}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        (head[9..12].parse().unwrap(), body.to_owned())
    }

    /// Asks until it works: there may be no leader yet.
    fn call(&self, id: u8, operation: &str, body: &str) -> String {
        loop {
            let (status, answer) = self.ask(id, "POST /", operation, body);
            match status {
                200 => return answer,
                500.. => {}
                _ => panic!("{operation}: {answer}"),
            }
        }
    }

    fn status(&self, id: u8) -> serde_json::Value {
        let (_, status) = self.ask(id, "GET /ringleader/status", "", "");
        serde_json::from_str(&status).unwrap()
    }

    /// Runs the program, and demands its exit code and some of its words.
    fn ends(&self, line: &str, code: i32, words: &str) {
        let output = ringleader(self.directory.path()).args(line.split(' ')).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && said.contains(words), "{line}: {said}");
    }

    fn members(&self, change: &str, id: u8) -> String {
        let mut command = ringleader(self.directory.path());
        command.args(["members", change, &id.to_string()]);
        for id in IDS.iter().take(3) {
            command.args(["--endpoint", &format!("127.0.0.1:{}", self.ports[usize::from(*id)])]);
        }
        let output = command.output().unwrap();
        let said = String::from_utf8(output.stdout).unwrap();
        said + &String::from_utf8(output.stderr).unwrap()
    }

    /// Asks for a change until it is done.
    fn change(&self, change: &str, id: u8) {
        // A newcomer has to get 100 MB first.
        let deadline = Instant::now() + Duration::from_mins(3);
        while Instant::now() < deadline {
            let said = self.members(change, id);
            if said.starts_with("done") {
                return;
            }
            assert!(said.starts_with("ringleader: "), "{said}");
        }
        panic!("{change} {id} does not get done");
    }

    fn put(&self, node: u8, key: u32, fill: usize) {
        let value = "v".repeat(fill);
        let item = format!(r#"{{"id":{{"S":"song {key}"}},"text":{{"S":"{value}"}}}}"#);
        self.call(node, "PutItem", &format!(r#"{{"TableName":"songs","Item":{item}}}"#));
    }

    /// Whether this very node has applied an item.
    fn holds(&self, node: u8, key: u32) -> bool {
        let get = format!(r#"{{"TableName":"songs","Key":{{"id":{{"S":"song {key}"}}}}}}"#);
        let (status, answer) = self.ask(node, "POST /", "GetItem", &get);
        status == 200 && answer.contains("\"Item\"")
    }

    fn forget_log_replicas(&self, id: u8) {
        let path = self.directory.path().join(format!("{id}.toml"));
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(path, text.replace("log_replicas", "# log_replicas")).unwrap();
    }

    fn segments(&self, id: u8) -> usize {
        let log: PathBuf = self.directory.path().join(format!("data-{id}")).join("log");
        let names = std::fs::read_dir(log).unwrap().map(|it| it.unwrap().file_name());
        names.filter(|name| Path::new(name).extension().is_some_and(|it| it == "wal")).count()
    }
}

fn ringleader(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringleader"));
    command.current_dir(directory);
    command
}

const TABLE: &str = r#"{"TableName":"songs","BillingMode":"PAY_PER_REQUEST",
    "AttributeDefinitions":[{"AttributeName":"id","AttributeType":"S"}],
    "KeySchema":[{"AttributeName":"id","KeyType":"HASH"}]}"#;

#[test]
fn a_node_that_lost_its_disk_is_replaced_and_logs_stay_short() {
    let cluster = Cluster::configured("");
    let mut nodes: Vec<Node> = (0..3).map(|id| cluster.start(id, &["--bootstrap"])).collect();
    cluster.call(0, "CreateTable", TABLE);
    // Some 100 MB of log: six segments of 16 MiB, if none went.
    let count = 340;
    for key in 0..count {
        cluster.put(0, key, 300_000);
    }
    for id in 0..3 {
        while cluster.status(id)["log_start"] == 0 {
            std::thread::yield_now();
        }
        let segments = cluster.segments(id);
        assert!(segments <= 5, "node {id} has {segments} segments");
    }
    // Node 2 and its disk are gone, for good.
    nodes.pop();
    std::fs::remove_dir_all(cluster.directory.path().join("data-2")).unwrap();
    cluster.put(0, count, 10);
    // Before it is asked in, the new one waits and leads nothing.
    nodes.push(cluster.start(3, &["--bootstrap"]));
    assert_eq!(cluster.status(3)["term"], 0);
    cluster.change("--add", 3);
    cluster.change("--remove", 2);
    cluster.put(1, count + 1, 10);
    while !(cluster.holds(3, count + 1) && cluster.holds(3, count)) {
        std::thread::yield_now();
    }
    let status = cluster.status(3);
    assert_eq!(status["members"], serde_json::json!([0, 1, 3]));
    let start = status["log_start"].as_u64().unwrap();
    assert!(start > u64::from(count / 2), "its log begins with a state, after {start}");
    assert!((0..count).step_by(17).all(|key| cluster.holds(3, key)), "the state is there");
    // It counts: without another one there is still a majority, also after a restart.
    drop(nodes.pop());
    nodes.push(cluster.start(3, &[]));
    drop(nodes.remove(0));
    cluster.put(3, count + 2, 10);
    assert!(cluster.call(1, "ListTables", "{}").contains("songs"));
    // The lost one must not just start again.
    cluster.ends("serve --config 2.toml", 4, "there is no store");
}

#[test]
fn each_node_in_turn_is_damaged_and_repaired_and_nothing_is_lost() {
    let cluster = Cluster::configured("groups = 2");
    let data = |name: &str| cluster.directory.path().join(name);
    let mut nodes = [0, 1, 2].map(|id| Some(cluster.start(id, &["--bootstrap"])));
    cluster.call(0, "CreateTable", TABLE);
    // A state of several parts.
    for key in 0..10 {
        cluster.put(0, key, 200_000);
    }
    while !cluster.holds(0, 9) {
        std::thread::yield_now();
    }
    cluster.ends("repair --config 0.toml", 2, "stop the node first");
    for id in 0..3_u8 {
        nodes[usize::from(id)] = None;
        match id {
            0 => flip_a_bit(&data("data-0/log/000000000000.wal")),
            1 => std::fs::write(data("data-1/node.toml"), "?").unwrap(),
            _ => std::fs::remove_dir_all(data("data-2")).unwrap(),
        }
        let found = ["damaged at byte", "node.toml", "there is no store"][usize::from(id)];
        cluster.ends(&format!("serve --config {id}.toml"), 4, found);
        // From the second turn on this needs the vote and the copy of a node that was repaired.
        cluster.put((id + 1) % 3, 10 + u32::from(id), 10);
        cluster.ends(&format!("repair --config {id}.toml"), 0, "is repaired");
        nodes[usize::from(id)] = Some(cluster.start(id, &[]));
        assert!((0..=10 + u32::from(id)).all(|key| cluster.holds(id, key)));
    }
    assert!(data("data-0/damaged-1/log").exists());
    // With fewer groups than its peers it would look for tables where they are not.
    nodes[2] = None;
    let text = std::fs::read_to_string(data("2.toml")).unwrap().replace("data-2", "new");
    std::fs::write(data("wrong.toml"), text.replace("groups = 2", "groups = 1")).unwrap();
    cluster.ends("repair --config wrong.toml", 2, "has groups = 2 and members = [0, 1, 2]");
    assert!(!data("new/repair").exists());
    // One peer is no majority, even if it still leads. The old store stays as it is.
    nodes[1] = None;
    cluster.ends("repair --config 2.toml --wait 0", 3, "a majority must run");
    nodes[2] = Some(cluster.start(2, &[]));
    cluster.put(2, 13, 10);
}

#[test]
fn a_node_that_was_down_pulls_from_a_log_replica_what_nobody_else_has() {
    let cluster = Cluster::configured("log_replicas = [2]");
    let mut nodes = [0, 1, 2].map(|id| Some(cluster.start(id, &["--bootstrap"])));
    cluster.call(2, "CreateTable", TABLE);
    while cluster.status(2)["log_start"] == 0 {
        cluster.put(2, 0, 300_000);
    }
    nodes[1] = None;
    // More than a frame takes.
    (1..30).for_each(|key| cluster.put(2, key, 300_000));
    (nodes[0], nodes[2]) = (None, None);
    (nodes[1], nodes[2]) = (Some(cluster.start(1, &[])), Some(cluster.start(2, &[])));
    cluster.put(1, 30, 10);
    assert!((0..=30).all(|key| cluster.holds(1, key)));
    assert!(cluster.holds(2, 30), "the leader answers for it");
    assert_eq!(cluster.status(2)["applied"], 0);
    // Its repair copies no tables, and it counts afterwards.
    nodes[2] = None;
    nodes[0] = Some(cluster.start(0, &[]));
    cluster.ends("repair --config 2.toml", 0, "is repaired");
    nodes[2] = Some(cluster.start(2, &[]));
    nodes[1] = None;
    cluster.put(2, 31, 10);
    let files = crate::damage::store_files(&cluster.directory.path().join("data-2"));
    let bytes: u64 = files.iter().map(|it| it.metadata().unwrap().len()).sum();
    assert!((1..4 << 20).contains(&bytes), "{bytes} bytes");
    nodes[2] = None;
    cluster.forget_log_replicas(2);
    cluster.ends("serve --config 2.toml", 2, "with log_replicas [2], the configuration says");
}

#[test]
fn a_log_replica_takes_the_place_of_a_node_that_is_gone() {
    let cluster = Cluster::configured("log_replicas = [3]");
    let mut nodes = IDS.map(|id| Some(cluster.start(id, &["--bootstrap"])));
    cluster.call(0, "CreateTable", TABLE);
    while (0..2).any(|id| cluster.status(id)["log_start"] == 0) {
        cluster.put(0, 0, 300_000);
    }
    nodes[2] = None;
    cluster.change("--add", 3);
    cluster.change("--remove", 2);
    nodes[0] = None;
    cluster.put(3, 1, 10);
    let line = format!("status --endpoint 127.0.0.1:{}", cluster.ports[3]);
    cluster.ends(&line, 0, "leader 1, members [0,1,3] (log only: [3])");
}

#[test]
fn a_node_that_is_added_as_another_kind_says_so_and_can_be_removed() {
    let cluster = Cluster::configured("log_replicas = [3]");
    (0..3).for_each(|id| cluster.forget_log_replicas(id));
    let _nodes = [0, 1, 3].map(|id| cluster.start(id, &["--bootstrap"]));
    cluster.change("--add", 3);
    while !cluster.ask(3, "GET /readyz", "", "").1.contains("the other kind") {
        std::thread::yield_now();
    }
    cluster.change("--remove", 3);
}

#[tokio::test]
async fn a_client_leaves_a_leader_that_is_frozen() {
    let cluster = Cluster::configured("");
    let nodes = [0, 1, 2].map(|id| cluster.start(id, &["--bootstrap"]));
    cluster.call(0, "CreateTable", TABLE);
    let addresses = cluster.ports[..3].iter().map(|&port| (Ipv4Addr::LOCALHOST, port).into());
    // Less time than it would give one node to answer.
    let client = ringleader_client::Cluster::new(addresses, Duration::from_millis(400));
    let put = serde_json::json!({"TableName": "songs", "Item": {"id": {"S": "a"}}});
    let store = async || while !matches!(client.call("PutItem", &put).await, Outcome::Ok(_)) {};
    tokio::time::timeout(Duration::from_secs(30), store()).await.unwrap();
    let mut in_turn = (0..3).cycle().take(100_000);
    let leader = in_turn.find(|&id| cluster.status(id)["role"] == "leader").unwrap();
    let leader = Pid::from_child(&nodes[usize::from(leader)].process);
    kill_process(leader, Signal::STOP).unwrap();
    let stored = tokio::time::timeout(Duration::from_secs(30), store()).await;
    kill_process(leader, Signal::CONT).unwrap();
    stored.unwrap();
}

/// In the first item that a segment holds.
fn flip_a_bit(segment: &Path) {
    let mut bytes = std::fs::read(segment).unwrap();
    let at = bytes.windows(4).position(|it| it == b"vvvv").unwrap();
    bytes[at] ^= 1;
    std::fs::write(segment, bytes).unwrap();
}
