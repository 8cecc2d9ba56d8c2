//! Cuts the links between nodes that reach each other directly, and not through proxies.

use std::time::Duration;

use anyhow::Result;

use super::commands::Call;
use super::nodes::Nodes;
use crate::nemesis::Effect;

/// The commands for a network namespace of the harness, in which no other route can be harmed.
const CUT: &str = "ip route replace blackhole \"$OTHER_HOST\"";
const UNCUT: &str = "ip route flush exact \"$OTHER_HOST\"";
const REACHES: &str = "timeout 2 bash -c ': >\"/dev/tcp/$OTHER_HOST/$OTHER_PORT\"'";

/// The time limit of a probe, which includes opening a shell on another host.
const PROBE_MAX: Duration = Duration::from_secs(15);

impl Nodes<'_> {
    fn link_call(&self, setting: &str, script: &str, (from, to): (usize, usize)) -> Call {
        let address = self.all[to].address;
        let call = Call::new(setting, script, from).privileged().with("OTHER_ID", to.to_string());
        call.with("OTHER_HOST", address.ip().to_string())
            .with("OTHER_PORT", address.port().to_string())
    }

    /// Returns over how many of these links a connection can be opened.
    async fn count_open(&self, links: &[(usize, usize)]) -> Result<usize> {
        let script = self.config.node.reaches.as_deref().unwrap_or(REACHES);
        let probe = |link: &(usize, usize)| self.link_call("node.reaches", script, *link).quiet();
        let answers = self.ask_all(&links.iter().map(probe).collect::<Vec<_>>(), PROBE_MAX).await?;
        Ok(answers.iter().filter(|it| **it).count())
    }

    /// Drops the packets on each link that `chosen` picks by its sender and its receiver, until the
    /// change is undone. The cut has an effect if it closes every link, of which some were open.
    pub(super) async fn cut(&mut self, chosen: impl Fn(usize, usize) -> bool) -> Result<Effect> {
        let (count, node) = (self.all.len(), &self.config.node);
        let all = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        let links: Vec<_> = all.filter(|(from, to)| from != to && chosen(*from, *to)).collect();
        let before = self.count_open(&links).await?;
        for link in &links {
            let cut = self.link_call("node.cut", node.cut.as_deref().unwrap_or(CUT), *link);
            let uncut = self.link_call("node.uncut", node.uncut.as_deref().unwrap_or(UNCUT), *link);
            self.change(&cut, Some(uncut)).await?;
        }
        let after = self.count_open(&links).await?;
        let text = format!(
            "node.reaches succeeded on {before} links before the cut, and on {after} after"
        );
        Ok(Effect::of(before > 0 && after == 0, text))
    }
}
