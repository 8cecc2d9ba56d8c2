//! The Ringleader server: a node, a stand-alone router, and the commands that operate a cluster.
//!
//! The modules form layers. A module imports only from the rows below its own, and a test enforces that.
//!
//! | layer | job |
//! |---|---|
//! | `cli` | parses arguments, opens ports and handles signals |
//! | `node` | assembles a node or a router from the layers below |
//! | `frontend` | speaks HTTP and the native protocol, and dispatches each call |
//! | `cache` | answers reads from the memory of a router |
//! | `access` | decides whether a caller may make a request, and what is audited |
//! | `audit`, `check`, `policy` | write the audit log; compare replicas, indexes and regions; parse and evaluate policies |
//! | `backup`, `global`, `health` | run backups, restores, exports and imports; replicate between regions; check the cluster and this node |
//! | `admission`, `kv`, `recovery`, `rotation`, `settings` | throttle requests; serve Dynamo mode; recover from the loss of a majority; reload keys and certificates; keep the settings of the cluster |
//! | `service` | turns a request into commands and reads, and runs the leaders' background work |
//! | `router` | finds the group that owns a key, sends to it, and retries |
//! | `archive`, `control`, `store` | read and write the archive; run the control plane; open the data directory |
//! | `clock`, `config`, `metrics` | provide the checked time of day, the settings and the counters |
//! | `auth`, `faults`, `workers` | verify signatures, inject faults, and bound the work on other threads |
//! | `system` | reaches the operating system: clocks, randomness, sockets, files, tasks and process limits |
//! | `exit`, `limits`, `peer_service` | name exit codes, bounds and the services between nodes |

#![forbid(unsafe_code)]

mod access;
mod admission;
mod archive;
mod audit;
mod auth;
mod backup;
mod cache;
mod check;
mod cli;
mod clock;
mod config;
mod control;
mod exit;
mod faults;
mod frontend;
mod global;
mod health;
mod kv;
mod limits;
mod metrics;
mod node;
mod peer_service;
mod policy;
mod recovery;
mod rotation;
mod router;
mod service;
mod settings;
mod store;
mod system;
mod workers;

#[doc(hidden)]
pub use cli::simulated;

use std::process::ExitCode;

/// Runs the subcommand given on the process's command line.
///
/// The exit code is 0 for success or a requested stop, 2 for bad arguments or configuration, 3 if the cluster did
/// not answer, and 4 if the storage failed. `validate` exits with 1 for a violation, and with 3 if it has no verdict.
/// `status --check` and `safe-to-stop` exit with 1 if their answer is no.
#[must_use]
pub fn run() -> ExitCode {
    match cli::run() {
        Ok(code) => code,
        Err(failure) => {
            eprintln!("ringleader: {failure}");
            failure.code()
        }
    }
}
