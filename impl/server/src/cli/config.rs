//! `ringleader config`: checks a node's configuration and prints it.

use crate::config::flags::Flags;
use crate::config::{Config, tls};
use crate::exit::Failure;
use std::path::PathBuf;

/// Check a node's configuration and print the settings in effect.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ringleader config check --config node-0.toml
  ringleader config --config node-0.toml --data-dir /var/lib/ringleader
  RINGLEADER_DATA_DIR=/var/lib/ringleader ringleader config --config node-0.toml

Exit codes: 0 the configuration is usable, 2 it is not.")]
pub(crate) struct Arguments {
    /// `check`, which is also the default.
    #[arg(value_name = "ACTION", value_parser = ["check"])]
    _action: Option<String>,
    /// The node's configuration, in TOML.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    #[command(flatten)]
    flags: Flags,
}

/// Prints the command line, the environment, the file and the defaults as one file.
pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let config = Config::load(&arguments.config, &arguments.flags)?;
    config.api_address.resolve("api_address")?;
    config.peer_address.resolve("peer_address")?;
    let problems = tls::problems(&config)?;
    if !problems.is_empty() {
        return Err(Failure::Configuration(problems.join("; ")));
    }
    for warning in config.open_peer_port().into_iter().chain(tls::doubt(&config)?) {
        eprintln!("ringleader: warning: {warning}");
    }
    print!("{}", toml::to_string(&config).expect("a configuration is TOML"));
    Ok(())
}
