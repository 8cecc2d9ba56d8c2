//! The `explore` command.

use super::Catalog;
use super::bounds::Bounds;
use super::origin::Origin;
use super::output::say;
use anyhow::{Context, Result};
use clap::Args;
use std::net::{SocketAddr, TcpListener};
use std::process::ExitCode;

#[derive(Args)]
pub struct Explore {
    /// The model to explore.
    #[arg(required_unless_present = "from")]
    name: Option<String>,
    #[command(flatten)]
    origin: Origin,
    /// The address on which to serve the explorer.
    #[arg(long, default_value = "127.0.0.1:3000")]
    address: SocketAddr,
    #[command(flatten)]
    changes: Bounds,
}

impl Explore {
    pub(super) fn run(self, catalog: &Catalog) -> Result<ExitCode> {
        let from = self.origin.read()?;
        let name = self.name.as_deref().or(from.as_ref().map(|it| &*it.0.model));
        let model = catalog.choose(name.unwrap_or_default(), &self.changes.choices())?;
        let mut place = String::new();
        if let Some((trace, steps)) = &from {
            let path: Vec<_> = model.locate(trace, *steps)?.iter().map(usize::to_string).collect();
            place = format!("#/steps/{}", path.join("/"));
        }
        // The explorer panics if it cannot listen, so try the address first to give a clear error.
        let free = TcpListener::bind(self.address);
        drop(free.with_context(|| format!("cannot listen on {}", self.address))?);
        say(&format!("explore {} at http://{}/{place}\n", model.title, self.address))?;
        model.explore(self.address);
        Ok(ExitCode::SUCCESS)
    }
}
