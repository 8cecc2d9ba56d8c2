//! Who may import whom. The table is a design decision: an edge that is missing here is missing
//! on purpose, and adding one takes a page in `docs/internals/decisions`.

use crate::packages::{Graph, metadata, package};
use crate::{assert_none, assert_one};
use cargo_metadata::{DependencyKind, Metadata};
use std::collections::BTreeSet;

/// A package, and what it may import from the workspace.
struct Rule {
    package: &'static str,
    imports: &'static [&'static str],
    /// What it must not reach, not even through others.
    never: &'static [&'static str],
}

const CORE: &str = "ringleader-core";
const TRACE: &str = "ringleader-trace";
const ENGINE: &str = "ringleader-engine";
const WORLD: &str = "ringleader-world";
const SPECS: &str = "ringleader-specs";
const CHECKER: &str = "ringleader-catalog";
const PROOF: &str = "ringleader-proof";
const WIRE: &str = "ringleader-wire";
const STORAGE: &str = "ringleader-storage";
const ITEM: &str = "ringleader-item";
const TABLE: &str = "ringleader-table";
const REPLICA: &str = "ringleader-replica";
const STATE: &str = "ringleader-state";
const DYNAMO: &str = "ringleader-dynamo";
const SIM: &str = "ringleader-simulator";
const MAELSTROM: &str = "ringleader-maelstrom";
const HANDOFF: &str = "ringleader-handoff";
const NODE: &str = "ringleader-node";
const API: &str = "ringleader-api";
const CLIENT: &str = "ringleader-client";
const PLATFORM: &str = "ringleader-platform";
const ARCHIVE: &str = "ringleader-archive";
const CLUSTER: &str = "ringleader-cluster";
const SUBSYSTEMS: &str = "ringleader-subsystems";
const FRONTEND: &str = "ringleader-frontend";
const SERVER: &str = "ringleader";
const LINCHECK: &str = "ringleader-lincheck";
const FEATURES: &str = "ringleader-features";
const HARNESS: &str = "jepsen-harness";

const RULES: &[Rule] = &[
    // It is built before everything else, alone.
    Rule { package: "ringleader-launcher", imports: &[], never: &[] },
    Rule { package: FEATURES, imports: &[], never: &[] },
    Rule { package: "ringleader-tidy", imports: &[], never: &[] },
    Rule { package: CORE, imports: &[], never: &["tokio", "rand", "getrandom"] },
    // An oracle that shares code with the accused proves little.
    Rule { package: LINCHECK, imports: &[], never: &["tokio"] },
    Rule { package: TRACE, imports: &[CORE], never: &["tokio"] },
    // Users depend on these two, and should not compile our models.
    Rule { package: ENGINE, imports: &[TRACE], never: &["tokio", CORE] },
    Rule { package: WORLD, imports: &[CORE, TRACE, ENGINE], never: &["tokio"] },
    Rule { package: "ringleader-gallery", imports: &[ENGINE, WORLD], never: &["tokio"] },
    Rule { package: SPECS, imports: &[CORE, ENGINE, LINCHECK], never: &["tokio"] },
    Rule {
        package: CHECKER,
        imports: &[CORE, TRACE, ENGINE, WORLD, SPECS, LINCHECK],
        never: &["tokio"],
    },
    Rule { package: PROOF, imports: &[], never: &["tokio"] },
    // It needs the wire format only to read the recordings of a cluster.
    Rule {
        package: "ringleader-refinement",
        imports: &[CORE, ENGINE, WORLD, SPECS, CHECKER, PROOF, WIRE],
        never: &["tokio"],
    },
    Rule { package: WIRE, imports: &[CORE], never: &["tokio"] },
    Rule { package: STORAGE, imports: &[CORE], never: &["tokio", "bincode"] },
    Rule { package: ITEM, imports: &[CORE], never: &IO },
    Rule { package: TABLE, imports: &[CORE, STORAGE, ITEM], never: &["tokio", API] },
    Rule { package: REPLICA, imports: &[CORE, TRACE, WIRE, STORAGE], never: &["tokio", TABLE] },
    Rule {
        package: STATE,
        imports: &[CORE, WIRE, STORAGE, ITEM, TABLE, REPLICA],
        never: &["tokio"],
    },
    Rule { package: DYNAMO, imports: &[CORE, STORAGE], never: &["tokio"] },
    Rule {
        package: SIM,
        imports: &[
            CORE, TRACE, WIRE, STORAGE, REPLICA, STATE, TABLE, ITEM, DYNAMO, LINCHECK, NODE, API,
            SERVER,
        ],
        never: &[CHECKER, "stateright"],
    },
    // Shows that the core needs nothing else.
    Rule { package: MAELSTROM, imports: &[CORE], never: &["tokio"] },
    Rule { package: HANDOFF, imports: &[], never: &["tokio"] },
    Rule {
        package: NODE,
        imports: &[CORE, TRACE, WIRE, STORAGE, REPLICA, HANDOFF],
        never: &[TABLE, API, "stateright"],
    },
    Rule { package: API, imports: &[CORE, ITEM], never: &IO },
    Rule { package: CLIENT, imports: &[API, ITEM, WIRE], never: &[STORAGE, NODE, SERVER] },
    Rule {
        package: PLATFORM,
        imports: &[API, CLIENT, CORE, ITEM, NODE, REPLICA, STATE, STORAGE, WIRE],
        never: &CHECKS,
    },
    Rule {
        package: ARCHIVE,
        imports: &[API, CORE, ITEM, NODE, PLATFORM, STORAGE, TABLE, WIRE],
        never: &CHECKS,
    },
    Rule {
        package: CLUSTER,
        imports: &[API, CORE, DYNAMO, ITEM, NODE, PLATFORM, REPLICA, STATE, STORAGE, TABLE, WIRE],
        never: &CHECKS,
    },
    Rule {
        package: SUBSYSTEMS,
        imports: &[
            API, ARCHIVE, CLIENT, CLUSTER, CORE, DYNAMO, ITEM, NODE, PLATFORM, REPLICA, STATE,
            STORAGE, TABLE, WIRE,
        ],
        never: &CHECKS,
    },
    Rule {
        package: FRONTEND,
        imports: &[
            API, ARCHIVE, CLUSTER, CORE, HANDOFF, ITEM, NODE, PLATFORM, REPLICA, STATE, STORAGE,
            SUBSYSTEMS, TABLE, WIRE,
        ],
        never: &CHECKS,
    },
    Rule {
        package: SERVER,
        imports: &[
            API, ARCHIVE, CLIENT, CLUSTER, CORE, DYNAMO, FRONTEND, ITEM, NODE, PLATFORM, REPLICA,
            STATE, STORAGE, SUBSYSTEMS, WIRE,
        ],
        never: &CHECKS,
    },
    Rule {
        package: HARNESS,
        imports: &[CLIENT, LINCHECK],
        // The client brings the core with it, whose types are in the frames of the native protocol.
        never: &[CHECKER, SERVER, NODE, REPLICA, STORAGE, TABLE],
    },
];

/// The packages that check the server, which no crate of the server may reach.
const CHECKS: [&str; 4] = [CHECKER, LINCHECK, SIM, "stateright"];

/// What a package brings in that reads files, opens sockets or waits.
const IO: [&str; 6] = ["tokio", "mio", "socket2", "hyper", "redb", STORAGE];

/// The only packages with an event loop: the node, who listens, who dials and who simulates them. The machines, their
/// interpreter, the storage and the checkers run without one.
const MAY_REACH_TOKIO: [&str; 10] =
    [NODE, PLATFORM, ARCHIVE, CLUSTER, SUBSYSTEMS, FRONTEND, SERVER, CLIENT, HARNESS, SIM];

fn complaints(graph: &Graph) -> Vec<String> {
    let mut found = Vec::new();
    for package in &graph.ours {
        let Some(rule) = RULES.iter().find(|rule| rule.package == package) else {
            found.push(format!("{package} is not in the import table"));
            continue;
        };
        let direct = graph.needs.get(package).into_iter().flatten();
        for import in direct.filter(|it| graph.ours.contains(*it)) {
            if !rule.imports.contains(&import.as_str()) {
                found.push(format!("{package} must not import {import}"));
            }
        }
        // That package names every third-party crate, and contains no code.
        if rule.package == FEATURES {
            continue;
        }
        let reached = graph.reached_from(package);
        let no_tokio = !MAY_REACH_TOKIO.contains(&rule.package);
        let never = rule.never.iter().chain(no_tokio.then_some(&"tokio"));
        for name in never.copied().collect::<BTreeSet<&str>>() {
            if let Some(through) = reached.get(name) {
                found
                    .push(format!("{package} must never reach {name}, but does through {through}"));
            }
        }
    }
    found
}

/// Core takes nothing but serde, if asked to. Core and lincheck take no package of the workspace
/// even for their tests.
fn complaints_about_pure_packages(metadata: &Metadata) -> Vec<String> {
    let mut found = Vec::new();
    for name in [CORE, LINCHECK] {
        let package = package(metadata, name).expect("a package of this workspace");
        for dependency in &package.dependencies {
            let (kind, what) = (dependency.kind, &dependency.name);
            if dependency.path.is_some() {
                found.push(format!(
                    "{name} must not take {what} from the workspace, not even in tests"
                ));
            }
            let optional_serde =
                what == "serde" && dependency.optional && !dependency.uses_default_features;
            if name == CORE && kind != DependencyKind::Development && !optional_serde {
                found.push(format!("{name} must not depend on {what}"));
            }
        }
    }
    found
}

/// bincode is a detail of a format. Only the packages that define one name it: the wire format, the
/// records of partitions, and the messages and records of Dynamo mode.
fn complaints_about_bincode(graph: &Graph) -> Vec<String> {
    const OWNERS: [&str; 4] = [WIRE, TABLE, DYNAMO, FEATURES];
    let names = |it: &&String| graph.needs.get(*it).is_some_and(|needs| needs.contains("bincode"));
    let others = graph.ours.iter().filter(names).filter(|it| !OWNERS.contains(&it.as_str()));
    others.map(|it| format!("{it} must leave bincode to {WIRE}")).collect()
}

#[test]
fn packages_import_only_what_the_table_allows() {
    assert_none(&complaints(&Graph::of(&metadata())));
}

#[test]
fn core_and_lincheck_stand_alone() {
    assert_none(&complaints_about_pure_packages(&metadata()));
}

#[test]
fn only_the_owners_of_formats_know_bincode() {
    assert_none(&complaints_about_bincode(&Graph::of(&metadata())));
}

#[test]
fn a_new_edge_is_noticed() {
    assert_one(
        &complaints(&Graph::parse(
            "ringleader-wire -> ringleader-core\n ringleader-core -> ringleader-wire",
        )),
        "ringleader-core must not import ringleader-wire",
    );
    assert_one(&complaints(&Graph::parse("ringleader-new ->")), "not in the import table");
}

#[test]
fn a_forbidden_package_is_noticed_through_others() {
    let graph = "ringleader-storage -> pool
                 ringleader-replica -> ringleader-storage";
    let mut graph = Graph::parse(graph);
    graph.needs.insert("pool".to_owned(), ["tokio".to_owned()].into());
    let found = complaints(&graph);
    assert_eq!(found.len(), 2, "{found:#?}");
    assert!(found.iter().all(|it| it.ends_with("must never reach tokio, but does through pool")));
}

#[test]
fn a_second_user_of_bincode_is_noticed() {
    assert_one(
        &complaints_about_bincode(&Graph::parse("ringleader-storage -> bincode")),
        "leave bincode",
    );
}

#[test]
fn every_rule_is_about_another_package() {
    let mut names: Vec<_> = RULES.iter().map(|rule| rule.package).collect();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), RULES.len());
}
