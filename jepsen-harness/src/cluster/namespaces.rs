//! Runs each node in its own network namespace, joined by a bridge. Taking a node's interface down
//! drops all of its packets silently.
//!
//! This needs root and `ip` (iproute2). Each bridge is labelled with its owner's process id, so a later
//! run can remove what a killed harness left behind.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// Where the nodes listen; each has all ports to itself.
const API: u16 = 8_000;
const PEER: u16 = 7_000;
/// Networks `10.213.N.0/24`, so many at a time.
const NETWORKS: u8 = 250;
/// What a bridge says of its owner, before the number of the process.
const OWNER: &str = "jepsen ";

/// A network and the namespaces on it. Dropping it removes them.
#[derive(Debug)]
pub(super) struct Namespaces {
    number: u8,
    nodes: usize,
}

impl Namespaces {
    /// Creates the namespaces.
    ///
    /// # Errors
    ///
    /// Without the privilege or the program for it.
    pub(super) fn make(nodes: usize) -> Result<Self> {
        remove_orphans();
        let number = (0..NETWORKS).find(|number| !has_bridge(*number));
        let number = number.context("every network of the harness is taken")?;
        let bridge = bridge(number);
        ip(&["link", "add", &bridge, "type", "bridge"]).context("a network of its own")?;
        // From here on dropping it cleans up.
        let made = Self { number, nodes };
        ip(&["link", "set", &bridge, "alias", &format!("{OWNER}{}", std::process::id())])?;
        ip(&["addr", "add", &format!("10.213.{number}.254/24"), "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])?;
        for node in 0..nodes {
            let name = made.name(node);
            let address = format!("{}/24", made.api(node).ip());
            ip(&["netns", "add", &name])?;
            ip(&["link", "add", &name, "type", "veth", "peer", "name", "eth0", "netns", &name])?;
            ip(&["link", "set", &name, "master", &bridge, "up"])?;
            ip(&["-n", &name, "addr", "add", &address, "dev", "eth0"])?;
            for link in ["eth0", "lo"] {
                ip(&["-n", &name, "link", "set", link, "up"])?;
            }
        }
        Ok(made)
    }

    /// Where the clients of a node connect.
    #[must_use]
    pub(super) fn api(&self, node: usize) -> SocketAddr {
        self.at(node, API)
    }

    /// Where the peers of a node connect.
    #[must_use]
    pub(super) fn peer(&self, node: usize) -> SocketAddr {
        self.at(node, PEER)
    }

    fn at(&self, node: usize, port: u16) -> SocketAddr {
        let host = u8::try_from(node + 1).unwrap_or(u8::MAX);
        SocketAddr::from(([10, 213, self.number, host], port))
    }

    /// What comes before the program of a node, so that it runs there.
    #[must_use]
    pub(super) fn runner(&self, node: usize) -> Vec<String> {
        ["ip", "netns", "exec", &self.name(node)].map(str::to_owned).into()
    }

    /// Pulls a node's plug, or puts it back.
    ///
    /// # Errors
    ///
    /// If it cannot be done.
    pub(super) fn plug(&self, node: usize, is_in: bool) -> Result<()> {
        ip(&["link", "set", &self.name(node), if is_in { "up" } else { "down" }])
    }

    /// Names a namespace, and the end of its cable at the bridge.
    fn name(&self, node: usize) -> String {
        format!("{}-{node}", bridge(self.number))
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        remove(self.number, self.nodes);
    }
}

fn bridge(number: u8) -> String {
    format!("jh{number}")
}

fn has_bridge(number: u8) -> bool {
    Path::new("/sys/class/net").join(bridge(number)).exists()
}

/// Removes networks whose process is gone.
fn remove_orphans() {
    for number in (0..NETWORKS).filter(|number| has_bridge(*number)) {
        let alias = Path::new("/sys/class/net").join(bridge(number)).join("ifalias");
        let alias = std::fs::read_to_string(alias).unwrap_or_default();
        let owner = alias.trim().strip_prefix(OWNER);
        if owner.is_some_and(|process| !Path::new("/proc").join(process).exists()) {
            remove(number, 16);
        }
    }
}

/// What is not there need not go.
fn remove(number: u8, nodes: usize) {
    let bridge = bridge(number);
    for node in 0..nodes {
        let name = format!("{bridge}-{node}");
        if Path::new("/run/netns").join(&name).exists() {
            let _ = ip(&["netns", "del", &name]);
        }
    }
    let _ = ip(&["link", "del", &bridge]);
}

fn ip(arguments: &[&str]) -> Result<()> {
    let output = Command::new("ip").args(arguments).stdin(Stdio::null()).output();
    let output = output.context("cannot start ip (package iproute2)")?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!("ip {}: {}", arguments.join(" "), said.trim());
    }
    Ok(())
}
