//! Tests that the gallery's models find what their papers report, and that `main!` gives the
//! gallery the whole command line.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod refinement;

use ringleader_engine::Spec;
use ringleader_engine::spec::Outcome;
use ringleader_gallery::two_phase::TwoPhase;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

const GALLERY: &str = env!("CARGO_BIN_EXE_gallery");

/// Runs the program in a directory, asserts its exit code, and returns all its output.
#[track_caller]
fn gallery(directory: &TempDir, arguments: &str, code: i32) -> String {
    let output =
        Command::new(GALLERY).args(arguments.split(' ')).current_dir(directory).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{said}");
    said
}

#[test]
fn each_model_holds_or_finds_its_published_bug() {
    let directory = TempDir::new().unwrap();
    let said = gallery(&directory, "check --threads 1 --junit report.xml", 0);
    assert!(said.contains("9 models             as expected"), "{said}");
    let report = std::fs::read_to_string(directory.path().join("report.xml")).unwrap();
    assert!(report.contains("tests=\"9\" skipped=\"0\" errors=\"0\" failures=\"0\""), "{report}");
    for (model, end) in [
        ("2pc-blocks", "the run may stop after 3 steps: NON-BLOCKING"),
        ("chord", "after 11 steps: ONE-RING"),
        ("lease", "token: 2 → 1"),
    ] {
        let said =
            gallery(&directory, &format!("replay target/model/{model}.trace --html page.html"), 1);
        assert!(said.starts_with("initially:") && said.contains(end), "{said}");
        assert!(
            std::fs::read_to_string(directory.path().join("page.html")).unwrap().contains("<svg")
        );
    }
}

#[test]
#[ignore = "slow"]
fn paxos_chooses_a_second_value_if_a_vote_is_no_promise() {
    let directory = TempDir::new().unwrap();
    gallery(&directory, "check --bounds standard --threads 1", 0);
    let said = gallery(&directory, "replay target/model/paxos-made-simple.trace", 1);
    assert!(
        said.matches("abstractly, + ").count() == 2 && said.contains("after 17 steps"),
        "{said}"
    );
}

/// The repository of TLA+ examples gives 288 states, 1,146 generated states and a depth of 11 for three RMs. TLC counts
/// the initial state among those that it generates. Stateright's example gives 8,832 states for five.
#[test]
fn two_phase_commit_has_its_published_counts() {
    let check = |rms| Spec::new("2pc", "", TwoPhase(rms)).build().check(None, 2, &mut |_, _| true);
    let Outcome { states, transitions, depth, .. } = check(3);
    assert_eq!((states, transitions + 1, depth, check(5).states), (288, 1_146, 11, 8_832));
}

#[test]
fn each_model_is_short() {
    for name in ["two_phase", "paxos", "chord", "lease"] {
        let source =
            std::fs::read_to_string(format!("{}/src/{name}.rs", env!("CARGO_MANIFEST_DIR")))
                .unwrap();
        assert!(source.lines().count() < 200, "{name}");
    }
}

#[test]
fn the_command_line_lists_samples_resumes_and_refuses() {
    let directory = TempDir::new().unwrap();
    let run = |arguments, code, says| {
        let said = gallery(&directory, arguments, code);
        assert!(said.contains(says), "{said}");
    };
    run("list", 0, "CONSISTENT, DECIDES[0], DECIDES[1], DECIDES[2]");
    run("list --json", 0, "\"name\": \"lease-fenced\"");
    run("check lease --json", 0, "\"node 1: Store { token: 0 }\"");
    run("random paxos --steps 1000", 0, "no violation found");
    run("check paxos --wide --time-limit 0 --checkpoint saved", 3, "ran out of time");
    run("check paxos --checkpoint saved", 2, "is of another search");
    run("check paxos --wide --checkpoint saved", 0, "3,921 states");
    run("check paxos --engine stateright", 0, "3,921 states");
    run("check paxso", 2, "no model is called \"paxso\"");
    run("check paxos --property AGREMENT", 2, "has no property");
    run("check --bounds deep", 2, "no model is in the tier deep");
    run("completions bash", 0, "_gallery");
}

#[test]
fn the_explorer_serves_a_users_model() {
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut child = Command::new(GALLERY)
        .args(["explore", "2pc", "--address", &address])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    let fetch = || {
        std::thread::sleep(Duration::from_millis(20));
        let (mut stream, mut page) = (TcpStream::connect(&address).ok()?, String::new());
        stream.write_all(b"GET /.states/0 HTTP/1.0\r\n\r\n").ok()?;
        stream.read_to_string(&mut page).ok().map(|_| page)
    };
    let page = (0..500).find_map(|_| fetch());
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(page.as_ref().is_some_and(|it| it.contains("Prepare(5)")), "{page:?}");
}
