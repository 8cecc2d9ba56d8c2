//! The `explore` command.

use super::Catalog;
use super::bounds::Bounds;
use super::output::say;
use anyhow::{Context, Result};
use clap::Args;
use std::net::{SocketAddr, TcpListener};
use std::process::ExitCode;

#[derive(Args)]
pub struct Explore {
    /// The model to explore.
    name: String,
    /// The address on which to serve the explorer.
    #[arg(long, default_value = "127.0.0.1:3000")]
    address: SocketAddr,
    #[command(flatten)]
    changes: Bounds,
}

impl Explore {
    pub(super) fn run(self, catalog: &Catalog) -> Result<ExitCode> {
        let model = catalog.choose(&self.name, &self.changes.choices())?;
        // The explorer panics if it cannot listen, so try the address first to give a clear error.
        let free = TcpListener::bind(self.address);
        drop(free.with_context(|| format!("cannot listen on {}", self.address))?);
        say(&format!("explore {} at http://{}/\n", model.title, self.address))?;
        model.explore(self.address);
        Ok(ExitCode::SUCCESS)
    }
}
