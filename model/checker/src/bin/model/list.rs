//! `model list`, and the look-up of a model by name.

use crate::output::{grouped, say};
use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use ringleader_checker::models::{self, Listed};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::process::ExitCode;

#[derive(Args)]
pub(crate) struct List {
    /// Print one JSON document on standard output.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tier {
    /// Takes seconds per model. Run it for every change.
    Quick,
    /// Takes minutes per model. Run it after changing a protocol.
    Standard,
    /// Takes hours.
    Deep,
}

impl Tier {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Quick => "quick",
            Self::Standard => "standard",
            Self::Deep => "deep",
        }
    }

    pub(crate) fn models(self) -> Vec<Box<dyn Listed>> {
        match self {
            Self::Quick => models::quick(),
            Self::Standard => models::standard(),
            Self::Deep => models::deep(),
        }
    }
}

impl List {
    pub(crate) fn run(self) -> Result<ExitCode> {
        let tiers = Tier::value_variants();
        if self.json {
            let of_tier = |&tier: &Tier| tier.models().into_iter().map(move |it| value(&*it, tier));
            let models: Vec<_> = tiers.iter().flat_map(of_tier).collect();
            say(&format!("{:#}\n", json!({ "version": 1, "models": models })))?;
        } else {
            for tier in tiers {
                say(&format!("--bounds {}\n\n{}\n", tier.name(), describe_tier(*tier)))?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn value(entry: &dyn Listed, tier: Tier) -> Value {
    json!({
        "name": entry.name(),
        "question": entry.question(),
        "tier": tier.name(),
        "protocol": entry.subject(),
        "served": entry.is_served(),
        "bounds": entry.describe_bounds(),
        "properties": claimed(entry),
        "not_exercised": entry.disclaimed(),
        "expected": entry.expected(),
        "pinned_states": entry.pinned(),
    })
}

fn describe_tier(tier: Tier) -> String {
    let mut text = String::new();
    for entry in tier.models() {
        let states = match (entry.expected(), entry.pinned()) {
            (Some(property), _) => format!("expected counterexample to {property}"),
            (None, 0) => "states not counted".to_owned(),
            (None, pinned) => format!("{} states", grouped(pinned)),
        };
        let served = if entry.is_served() { "" } else { "; no server runs this code" };
        let _ = writeln!(text, "{:<20} {}", entry.name(), entry.question());
        let _ = writeln!(text, "{:<20} {}; {states}{served}", "", entry.describe_bounds());
        let _ = writeln!(text, "{:<20} {}", "", claimed(&*entry).join(", "));
    }
    text
}

/// The properties on which a check of this model gives a verdict.
pub(crate) fn claimed(entry: &dyn Listed) -> Vec<&'static str> {
    entry.expected().map_or_else(|| entry.properties(), |it| vec![it])
}

/// The properties that `--property` and a trace may name.
pub(crate) fn evaluated(entry: &dyn Listed) -> Vec<&'static str> {
    [entry.properties(), entry.disclaimed()].concat()
}

/// The entry with a name.
pub(crate) fn find(name: &str) -> Result<Box<dyn Listed>> {
    let mut entries = models::all();
    let Some(position) = entries.iter().position(|entry| entry.name() == name) else {
        let known: Vec<_> = entries.iter().map(|entry| entry.name()).collect();
        bail!("no model is called {name:?}; there are {}", known.join(", "));
    };
    Ok(entries.swap_remove(position))
}
