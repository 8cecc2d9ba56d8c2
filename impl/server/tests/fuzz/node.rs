//! Nodes of one group, each a process of its own.

use crate::{port, signer};
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};

/// A running `ringleader serve`.
pub(crate) struct Node {
    process: Child,
    /// The node ends when this does.
    _stdin: ChildStdin,
    pub(crate) address: SocketAddr,
    said: PathBuf,
}

/// Where the nodes of a group live, and how often they have started.
pub(crate) struct Home {
    directory: tempfile::TempDir,
    addresses: Vec<SocketAddr>,
    starts: u32,
}

impl Home {
    /// For so many nodes, which take any request, or only signed ones.
    pub(crate) fn new(nodes: usize, signed: bool, settings: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory can be made");
        let local = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut ports: Vec<SocketAddr> = Vec::new();
        while ports.len() < 2 * nodes {
            let port = local(port::free());
            if !ports.contains(&port) {
                ports.push(port);
            }
        }
        let peers = ports.split_off(nodes);
        let write = |name: &str, text: &str| {
            fs::write(directory.path().join(name), text).expect("a file can be written");
        };
        write("credentials", signer::CREDENTIALS);
        let credentials = directory.path().join("credentials");
        let credentials = format!("credentials = \"{}\"\n", credentials.display());
        let mut replicas = String::new();
        for (id, peer) in peers.iter().enumerate() {
            let line = writeln!(replicas, "[[replicas]]\nid = {id}\naddress = \"{peer}\"");
            line.expect("a String takes every text");
        }
        for (id, (api, peer)) in ports.iter().zip(&peers).enumerate() {
            let config = format!(
                "id = {id}\ndata_dir = \"{}\"\napi_address = \"{api}\"\npeer_address = \"{peer}\"\n\
                 {}{settings}{replicas}",
                directory.path().join(format!("node-{id}")).display(),
                if signed { credentials.as_str() } else { "" },
            );
            write(&format!("node-{id}.toml"), &config);
        }
        Self { directory, addresses: ports, starts: 0 }
    }

    /// Starts all nodes.
    pub(crate) fn start(&mut self) -> Vec<Node> {
        self.starts += 1;
        (0..self.addresses.len()).map(|id| self.start_one(id)).collect()
    }

    fn start_one(&self, id: usize) -> Node {
        let said = self.directory.path().join(format!("said-{id}-{}", self.starts));
        let log = File::create(&said).expect("a file can be made");
        let mut command = Command::new(env!("CARGO_BIN_EXE_ringleader"));
        command.args(["serve", "--stop-with-stdin", "--config"]);
        command.arg(self.directory.path().join(format!("node-{id}.toml")));
        if self.starts == 1 {
            command.arg("--bootstrap");
        }
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .expect("the server starts");
        let stdin = process.stdin.take().expect("it is piped");
        let stdout = process.stdout.take().expect("it is piped");
        let first = BufReader::new(stdout).lines().next();
        assert!(first.is_some(), "the server says that it is ready: {}", read(&said));
        Node { process, _stdin: stdin, address: self.addresses[id], said }
    }
}

impl Node {
    /// Asserts that the process lives and nothing in it panicked.
    pub(crate) fn check(&mut self) {
        let ended = self.process.try_wait().expect("it is our child");
        let said = read(&self.said);
        assert!(ended.is_none(), "the server ended, {ended:?}, and said: {said}");
        assert!(!said.contains("panicked"), "the server said: {said}");
    }

    /// The most memory that the process has had, in MiB.
    pub(crate) fn peak_mib(&self) -> u64 {
        let status = read(&PathBuf::from(format!("/proc/{}/status", self.process.id())));
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
        kib.expect("Linux tells it").parse::<u64>().expect("it is a number") / 1_024
    }

    pub(crate) fn stop(self) {
        let Self { mut process, _stdin: stdin, .. } = self;
        drop(stdin);
        let status = process.wait().expect("it is our child");
        assert!(status.success(), "the server stopped when it was told to: {status}");
    }
}

fn read(path: &PathBuf) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| format!("{}: {error}", path.display()))
}
