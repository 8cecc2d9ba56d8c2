//! Nodes as processes that encrypt what clients say, and what they say to each other.

use crate::port;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use std::fmt::Write as _;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, Stdio};

const IDS: [u8; 3] = [0, 1, 2];

/// Writes the certificate of an authority, `NAME.pem`, and one for this machine that it signed, with its
/// key, `NAME-node.pem` and `NAME-node.key`.
fn issue(directory: &Path, name: &str, change: fn(&mut CertificateParams)) {
    let write = |file: String, text: String| std::fs::write(directory.join(file), text).unwrap();
    let mut authority = CertificateParams::new([]).unwrap();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    write(format!("{name}.pem"), authority.self_signed(&key).unwrap().pem());
    let issuer = Issuer::new(authority, key);
    let names = ["localhost".to_owned(), "127.0.0.1".to_owned()];
    let key = KeyPair::generate().unwrap();
    let mut node = CertificateParams::new(names).unwrap();
    change(&mut node);
    let node = node.signed_by(&key, &issuer).unwrap();
    write(format!("{name}-node.pem"), node.pem());
    write(format!("{name}-node.key"), key.serialize_pem());
}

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
    api: Vec<u16>,
    peers: Vec<u16>,
}

impl Cluster {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        for name in ["ours", "theirs"] {
            issue(directory.path(), name, |_| ());
        }
        let ports = || IDS.iter().map(|_| port::free()).collect();
        Self { directory, api: ports(), peers: ports() }
    }

    /// Starts a node whose peers must have a certificate of an authority, as it has.
    fn start(&self, id: u8, authority: &str, arguments: &[&str]) -> Node {
        let at = usize::from(id);
        let mut text = format!(
            "id = {id}\ndata_dir = \"data-{id}\"\n\
             api_address = \"127.0.0.1:{}\"\npeer_address = \"127.0.0.1:{}\"\n\
             [api_tls]\ncertificate = \"ours-node.pem\"\nkey = \"ours-node.key\"\n\
             [peer_tls]\ncertificate = \"{authority}-node.pem\"\nkey = \"{authority}-node.key\"\n\
             authority = \"{authority}.pem\"\n",
            self.api[at], self.peers[at]
        );
        for (id, port) in IDS.iter().zip(&self.peers) {
            writeln!(text, "[[replicas]]\nid = {id}\naddress = \"127.0.0.1:{port}\"").unwrap();
        }
        std::fs::write(self.directory.path().join(format!("{id}.toml")), text).unwrap();
        let mut process = ringleader(self.directory.path())
            .args(["serve", "--stop-with-stdin", "--config", &format!("{id}.toml")])
            .args(arguments)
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

    /// Whom a node takes for the leader, asked through an encrypted connection.
    fn leader(&self, id: u8) -> Option<u64> {
        let (code, said) = self.status("https", id, &["--authority", "ours.pem", "--json"]);
        assert_eq!(code, 0, "{said}");
        let document: serde_json::Value = serde_json::from_str(&said).unwrap();
        document["nodes"][0]["status"]["leader"].as_u64()
    }

    fn status(&self, scheme: &str, id: u8, arguments: &[&str]) -> (i32, String) {
        let port = self.api[usize::from(id)];
        let output = ringleader(self.directory.path())
            .args(["status", "--endpoint", &format!("{scheme}://localhost:{port}")])
            .args(arguments)
            .output()
            .unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    }
}

fn ringleader(directory: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringleader"));
    command.current_dir(directory);
    command
}

#[test]
fn only_nodes_with_a_certificate_of_the_group_take_part() {
    let cluster = Cluster::new();
    let _nodes = [0, 1].map(|id| cluster.start(id, "ours", &["--bootstrap"]));
    let stranger = cluster.start(2, "theirs", &["--bootstrap"]);
    while cluster.leader(0).is_none() || cluster.leader(0) != cluster.leader(1) {}
    assert_eq!(cluster.leader(2), None, "nobody hears it, and it hears nobody");
    drop(stranger);
    let _node = cluster.start(2, "ours", &[]);
    while cluster.leader(2).is_none() {}
}

#[test]
fn clients_find_out_whom_they_speak_to() {
    let cluster = Cluster::new();
    let _node = cluster.start(0, "ours", &["--bootstrap"]);
    let ask = |scheme, arguments: &[&str]| cluster.status(scheme, 0, arguments);
    assert_eq!(ask("https", &["--authority", "ours.pem"]).0, 0);
    for (scheme, arguments, complaint) in [
        ("http", &[][..], "no answer"),
        ("https", &[][..], "https needs --authority FILE"),
        ("https", &["--authority", "theirs.pem"][..], "invalid peer certificate"),
        ("https", &["--authority", "0.toml"][..], "it holds no certificate"),
    ] {
        let (code, said) = ask(scheme, arguments);
        assert!(code == 3 && said.contains(complaint), "{scheme} {arguments:?}: {said}");
    }
}

#[test]
fn a_key_of_another_certificate_is_noticed_before_the_start() {
    let cluster = Cluster::new();
    drop(cluster.start(0, "ours", &["--bootstrap"]));
    let path = cluster.directory.path();
    let text = std::fs::read_to_string(path.join("0.toml")).unwrap();
    for (key, complaint) in [
        ("theirs-node.key", "theirs-node.key: keys may not be consistent"),
        ("nobody.key", "nobody.key: "),
        ("ours-node.pem", "ours-node.pem: "),
    ] {
        let text = text.replacen("ours-node.key", key, 1);
        std::fs::write(path.join("wrong.toml"), text).unwrap();
        let output = ringleader(path).args(["config", "--config", "wrong.toml"]).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{said}");
        assert!(said.contains(complaint), "{said}");
    }
}

#[test]
fn config_check_rejects_certificates_that_peers_or_clients_would_refuse() {
    let cluster = Cluster::new();
    drop(cluster.start(0, "ours", &["--bootstrap"]));
    let path = cluster.directory.path();
    issue(path, "expired", |it| it.not_after = rcgen::date_time_ymd(2020, 1, 1));
    issue(path, "early", |it| it.not_before = rcgen::date_time_ymd(4000, 1, 1));
    issue(path, "elsewhere", |it| *it = CertificateParams::new(["db.example".into()]).unwrap());
    let text = std::fs::read_to_string(path.join("0.toml")).unwrap();
    let (api, peer) = text.split_at(text.find("[peer_tls]").unwrap());
    let of_peers = |name| format!("{api}{}", peer.replace("ours", name));
    let of_clients = |name| format!("{}{peer}", api.replace("ours", name));
    let by_name = |text: String| text.replacen("127.0.0.1", "localhost", 1);
    for (text, code, words) in [
        (text.clone(), 0, ""),
        (of_peers("expired"), 2, "peer_tls: expired-node.pem: certificate expired"),
        (of_peers("early"), 2, "peer_tls: early-node.pem: certificate not valid yet"),
        (of_peers("elsewhere"), 2, "not valid for name \"127.0.0.1\""),
        (text.replace("ours.pem", "theirs.pem"), 2, "the authority did not sign this certificate"),
        (of_clients("expired"), 2, "api_tls: expired-node.pem: certificate expired"),
        (by_name(of_clients("elsewhere")), 2, "not valid for name \"localhost\""),
        // Clients may know this address by a name.
        (of_clients("elsewhere"), 0, "warning: api_tls: "),
    ] {
        std::fs::write(path.join("checked.toml"), text).unwrap();
        let arguments = ["config", "check", "--config", "checked.toml"];
        let output = ringleader(path).args(arguments).output().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.code() == Some(code) && said.contains(words), "{words}: {said}");
    }
}
