//! Tests `verify` end to end, with a scripted model checker and the `lonely` example as its server.
//! Checks what it reports when a property is violated, and when a mutant is or is not caught.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

/// A fake model checker that prints the same JSON documents as the real one.
const MODEL: &str = r#"#!/bin/sh
echo "exploring: $*" >&2
model() {
    [ "$3" = refuted ] && printf '{"property":"LINEARIZABLE",' || printf '{'
    [ "$1" = register ] && printf '"served":false,' || printf '"served":true,'
    printf '"name":"%s","protocol":"%s","verdict":"%s","states":%s,' "$@"
    echo '"bounds":"3 replicas","transitions":99,"depth":9,"seconds":0.5,"collision_odds":1e-9}'
}
case "$*" in
"check --bounds quick --json --traces "*)
    echo "{\"models\":[$(model group election holds 1234),$(model log replication holds 20),
        $(model abd dynamo holds 30),$(model move split holds 40),$(model textbook dynamo refuted 5),
        $(model register quorum holds 50),$(model txn transaction holds 60),$(model heal control holds 70)]}" ;;
"check txn --engine stateright "*) echo "{\"models\":[$(model txn transaction holds 60)]}" ;;
"check heal --engine stateright "*) echo "{\"models\":[$(model heal control holds 70)]}" ;;
"check group --engine stateright "*) echo "{\"models\":[$(model group election holds 1234)]}" ;;
"check log --engine stateright "*) echo "{\"models\":[$(model log replication holds 20)]}" ;;
"check abd --engine stateright "*) echo "{\"models\":[$(model abd dynamo holds 30)]}" ;;
"check move --engine stateright "*) echo "{\"models\":[$(model move split holds 41)]}" ;;
"mutants --json planted")
    echo '{"version":1,"mutants":[{"name":"planted","verdict":"killed","property":"READ-1",
        "expected_property":"READ-1","depth":3,"diagram":"0 --> 1","seconds":0.5}]}' ;;
"mutants --json harmless")
    echo '{"version":1,"mutants":[{"name":"harmless","verdict":"survived","property":null,
        "expected_property":"READ-1","depth":null,"diagram":null,"seconds":0.5}]}'
    exit 1 ;;
"mutants --build-server planted")
    echo "{\"version\":1,\"server\":\"$(dirname "$0")/ringleader\"}" ;;
*) exit 2 ;;
esac
"#;

/// A mutant that the clients of a cluster notice.
const PLANTED: &str = "rule = 'a rule'\ncluster = { workload = 'item', faults = 'none' }\n";

/// The exit code and output of a run of `verify`.
struct Ended {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

/// Creates a directory that contains `verify`, the programs that it runs, and a checkout with two
/// mutants.
fn stage() -> TempDir {
    let stage = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let at = |name: &str| stage.path().join(name);
    // Use hard links rather than copies, because a program that is still open for writing cannot be
    // executed.
    fs::hard_link(env!("CARGO_BIN_EXE_verify"), at("verify")).unwrap();
    fs::hard_link(crate::lonely::lonely(), at("ringleader")).unwrap();
    fs::write(at("model"), MODEL).unwrap();
    fs::set_permissions(at("model"), fs::Permissions::from_mode(0o755)).unwrap();
    let mutants = at("checkout/model/mutants");
    fs::create_dir_all(&mutants).unwrap();
    fs::write(mutants.join("planted.toml"), PLANTED).unwrap();
    fs::write(mutants.join("harmless.toml"), "rule = \"a rule\"\n").unwrap();
    stage
}

fn verify(stage: &TempDir, arguments: &[&str]) -> Ended {
    ended(&command(stage, arguments).output().unwrap())
}

fn command(stage: &TempDir, arguments: &[&str]) -> Command {
    let mut command = Command::new(stage.path().join("verify"));
    command
        .args(arguments)
        .args(["--seconds", "4", "--out", "../results"])
        .current_dir(stage.path().join("checkout"))
        // Hide cargo, so that `verify` uses the programs in its own directory.
        .env_remove("CARGO")
        .env_remove("CARGO_MANIFEST_DIR");
    command
}

fn ended(output: &Output) -> Ended {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    Ended { code: output.status.code(), stdout: text(&output.stdout), stderr: text(&output.stderr) }
}

#[test]
#[ignore = "slow"]
fn verdicts_become_documents_and_exit_codes() {
    let stage = stage();

    let clean = verify(&stage, &["--json"]);
    assert_eq!(clean.code, Some(1), "the node is broken: {}", clean.stderr);
    let document: Value = serde_json::from_str(&clean.stdout).unwrap();
    assert_eq!(document["version"], 1);
    assert_eq!(document["verdict"], "violated");
    assert_eq!(document["models"][0]["states"], 1234);
    let verdict_of = |part: &str| {
        let parts = document["parts"].as_array().unwrap();
        parts.iter().find(|row| row["part"] == part).map(|row| row["verdict"].clone()).unwrap()
    };
    assert_eq!(verdict_of("model group"), "holds");
    assert_eq!(verdict_of("item: history is linearizable"), "violated");
    assert!(document["operations"]["acknowledged"].as_u64().unwrap() >= 400);
    assert!(clean.stderr.contains("exploring: check"), "progress is passed through");
    for file in ["report.html", "history-item.jsonl", "node-0.log"] {
        assert!(stage.path().join("results").join(file).is_file(), "{file}");
    }

    let planted = verify(&stage, &["--mutant", "planted"]);
    assert_eq!(planted.code, Some(1), "{}", planted.stderr);
    assert!(planted.stderr.contains("the mutant planted is killed"), "{}", planted.stderr);
    assert!(planted.stdout.contains("0 --> 1"), "the model's counterexample");
    assert!(planted.stdout.contains("process "), "the illegal part of the history");

    let harmless = verify(&stage, &["--mutant", "harmless"]);
    assert_eq!(harmless.code, Some(3), "{}", harmless.stderr);
    assert!(harmless.stderr.contains("the mutant harmless SURVIVED"), "{}", harmless.stderr);
}

#[test]
#[ignore = "slow"]
fn earlier_results_replace_the_check_of_the_models() {
    let stage = stage();
    let results = r#"{"models":[{"name":"group","protocol":"election","verdict":"holds",
        "states":777,"bounds":"3 replicas","depth":9,"seconds":0.5}]}"#;
    let file = stage.path().join("checkout/earlier.json");
    let arguments = ["--json", "--explored", "earlier.json", "--explored-seconds", "1000"];

    fs::write(&file, results).unwrap();
    let ended = verify(&stage, &arguments);
    assert!(!ended.stderr.contains("exploring: check --bounds quick"), "{}", ended.stderr);
    let document: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!(document["models"][0]["states"], 777);
    assert!(document["seconds"].as_f64().unwrap() > 1000.0);

    fs::write(&file, r#"{"models":[]}"#).unwrap();
    let document: Value = serde_json::from_str(&verify(&stage, &arguments).stdout).unwrap();
    assert_eq!(document["parts"][0]["part"], "models");
    assert_eq!(document["parts"][0]["verdict"], "void");
}

#[test]
#[ignore = "slow"]
fn the_summary_groups_models_and_lists_only_what_failed() {
    let stage = stage();
    let words =
        |text: &str| text.split(' ').filter(|it| !it.is_empty()).collect::<Vec<_>>().join(" ");
    // Simulate a call from another project's test, whose cargo must not be asked to build our
    // programs.
    let mut foreign = command(&stage, &[]);
    foreign.env("CARGO", "/nonexistent/cargo").env("CARGO_PKG_NAME", "other");
    let brief = ended(&foreign.output().unwrap());
    let text = words(&brief.stdout);
    for line in [
        "election holds 1 model, 1,234 states\n",
        "quorum holds 1 model, 30 states; also 1 expected counterexample\n",
        "transactions holds 1 model, 60 states\n",
        "control-plane holds 1 model, 70 states\n",
        "not counted above: 1 model of code that no server runs\n",
        "stateright void its own checker counts the same states and transitions on 5 of 6",
        "stateright: split void model move: stateright says holds with 41 states",
        "item violated see below",
        "item: history is linearizable violated",
    ] {
        assert!(text.contains(line), "{line}: {text}\n{}", brief.stderr);
    }
    assert!(!text.contains("model group") && !brief.stderr.contains("fault: "), "{text}");
    let report = fs::read_to_string(stage.path().join("results/report.html")).unwrap();
    assert!(!text.contains("cargo ") && !report.contains("cargo "), "{text}");
    assert!(report.contains(">expected</span>"));

    let text = words(&verify(&stage, &["--verbose"]).stdout);
    assert!(text.contains("model group holds 1,234 states"), "{text}");
    assert!(
        text.contains("model textbook expected expected counterexample to LINEARIZABLE"),
        "{text}"
    );

    let mut outside = command(&stage, &["--mutant", "planted"]);
    let outside = ended(&outside.current_dir("/").output().unwrap());
    assert!(outside.stderr.contains("--mutant needs Ringleader's source"), "{}", outside.stderr);
}

/// A fake cargo. Its build of the server blocks until the test has seen the verdict of the models,
/// and then fails.
const CARGO: &str = r#"#!/bin/sh
stage="$(dirname "$0")"
case "$*" in
*"--workspace --profile "*" --bin model "*)
    echo "{\"target\":{\"name\":\"model\"},\"executable\":\"$stage/model\"}" ;;
*"--workspace --profile "*" --bin ringleader --bin simulate "*)
    for _ in $(seq 600); do [ -e "$stage/seen" ] || sleep 0.1; done
    echo "error: the server does not compile" >&2
    exit 101 ;;
*) exit 2 ;;
esac
"#;

#[test]
fn the_models_are_reported_while_the_server_builds() {
    let stage = stage();
    let cargo = stage.path().join("cargo");
    fs::write(&cargo, CARGO).unwrap();
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).unwrap();
    let mut command = command(&stage, &[]);
    command.env("CARGO", cargo).env("CARGO_PKG_NAME", "jepsen-harness");
    let mut running = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(running.stderr.take().unwrap()).lines().map(Result::unwrap);

    let is_waiting =
        |line: &String| line.ends_with("waiting for cargo to build ringleader, simulate, prove");
    let early: String = lines.by_ref().take_while(|line| !is_waiting(line)).collect();
    assert!(running.try_wait().unwrap().is_none(), "verify has ended: {early}");
    for words in
        ["verdict of the models: void", "1 model, 1,234 states", "stateright says holds with 41"]
    {
        assert!(early.contains(words), "{words}: {early}");
    }

    fs::write(stage.path().join("seen"), "").unwrap();
    let late: Vec<String> = lines.collect();
    assert_eq!(
        late,
        [
            "error: the server does not compile",
            "error: cargo could not build ringleader, simulate, prove"
        ]
    );
    let ended = ended(&running.wait_with_output().unwrap());
    assert_eq!((ended.code, &*ended.stdout), (Some(101), ""));
}

#[test]
fn a_verdict_that_nobody_gets_is_an_error() {
    let stage = stage();
    let into = |stdout: Stdio| {
        let mut command = command(&stage, &["--mutant", "harmless"]);
        let running = command.stdout(stdout).stderr(Stdio::piped()).spawn().unwrap();
        ended(&running.wait_with_output().unwrap())
    };
    let full = into(fs::File::options().write(true).open("/dev/full").unwrap().into());
    assert_eq!(full.code, Some(2));
    assert!(full.stderr.contains("error: cannot write to standard output: "), "{}", full.stderr);

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert_eq!(into(writer.into()).code, Some(3), "the reader has read enough");
}
