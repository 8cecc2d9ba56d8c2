//! `ringleader backup`: disaster recovery. Each action has its own module, and the actions share
//! these helper modules:
//!
//! | module | holds |
//! |---|---|
//! | `sources` | the flags that name an archive and some of its content |
//! | `cluster` | requests to a node, and following a job |
//! | `output` | lines, tables and progress |

mod cluster;
mod create;
mod job;
mod list;
mod output;
mod restore;
mod rotate_key;
mod sources;
mod status;
mod verify;

use output::Output;
use ringleader_item::TableName;
use ringleader_system::exit::Failure;
use std::process::ExitCode;

/// Create, list, verify, copy and restore backups, also those of a lost cluster.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader backup create orders
  ringleader backup list --archive s3://backups/prod
  ringleader backup restore --archive s3://backups/prod

`list`, `verify`, `copy` and `rotate-key` need no cluster. A node takes the other actions only from
its own machine, and with `credentials` only if they are signed.

Exit codes: 0 done, 1 damage or a table has failed, 2 refused or bad arguments, 3 no answer,
4 an archive cannot be used.")]
pub(crate) struct Arguments {
    #[command(subcommand)]
    action: Action,
    /// Print the result as one JSON document.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Back up a table into the cluster's archive.
    Create(create::Arguments),
    /// Show a cluster's recovery windows and jobs.
    Status(status::Arguments),
    /// Show the backups and the restorable times in an archive.
    List(list::Arguments),
    /// Read everything that a restore could need, and report what is damaged or missing.
    Verify(verify::Arguments),
    /// Copy backups and series to another archive.
    Copy(verify::CopyArguments),
    /// Restore all tables in an archive, or some of them.
    Restore(restore::Arguments),
    /// Move an encrypted archive to a new master key.
    RotateKey(rotate_key::Arguments),
}

/// Validates the name of a table or a backup. A valid name needs no escaping in a URL.
fn name(text: &str) -> Result<String, &'static str> {
    let is_valid = (1..=255).contains(&text.len()) && text.bytes().all(TableName::allows);
    is_valid.then(|| text.to_owned()).ok_or("a name has up to 255 characters of a-z A-Z 0-9 _ . -")
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    ringleader_system::process::create_private_files();
    let is_good = super::serve::runtime()?.block_on(perform(arguments))?;
    Ok(ExitCode::from(u8::from(!is_good)))
}

/// Runs the action. Returns `false` if it finds damage or fails for some table.
pub(super) async fn perform(arguments: &Arguments) -> Result<bool, Failure> {
    let output = &Output::new(arguments.json);
    match &arguments.action {
        Action::Create(arguments) => create::run(arguments, output).await,
        Action::Status(arguments) => status::run(arguments, output),
        Action::List(arguments) => list::run(arguments, output).await,
        Action::Verify(arguments) => verify::run(arguments, output).await,
        Action::Copy(arguments) => verify::copy(arguments, output).await,
        Action::RotateKey(arguments) => rotate_key::run(arguments, output).await,
        Action::Restore(arguments) => restore::run(arguments, output).await,
    }
}
