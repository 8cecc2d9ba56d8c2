//! The options that change a model's bounds, and the model that results.

use crate::check::Listed;
use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::Args;
use std::collections::BTreeMap;
use std::ops::Deref;

/// Separates a model's name from its changed bounds, as in `replication@replicas=4,terms=3`.
const WITH: char = '@';

/// Bounds by name, with the values that the user has chosen.
pub(super) type Choices = Vec<(String, u64)>;

#[derive(Args)]
#[command(next_help_heading = "Bounds (`list` shows those of each model)")]
pub(super) struct Bounds {
    /// The number of replicas. Short for `--set replicas=N`.
    #[arg(long, value_name = "N")]
    replicas: Option<u64>,
    /// The number of terms. Short for `--set terms=N`.
    #[arg(long, value_name = "N")]
    terms: Option<u64>,
    /// The number of commands. Short for `--set commands=N`.
    #[arg(long, value_name = "N")]
    commands: Option<u64>,
    /// The number of crashes in a run. Short for `--set crashes=N`.
    #[arg(long, value_name = "N")]
    crashes: Option<u64>,
    /// Change any bound that the model has. May be repeated.
    #[arg(long, value_name = "NAME=N", value_parser = choice, value_delimiter = ',')]
    set: Vec<(String, u64)>,
}

impl Bounds {
    pub(super) fn choices(&self) -> Choices {
        let Self { replicas, terms, commands, crashes, set } = self;
        let short = [
            ("replicas", replicas),
            ("terms", terms),
            ("commands", commands),
            ("crashes", crashes),
        ];
        let short =
            short.into_iter().filter_map(|(name, value)| Some((name.to_owned(), (*value)?)));
        short.chain(set.iter().cloned()).collect()
    }
}

fn choice(text: &str) -> Result<(String, u64), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=N, such as replicas=4")?;
    let value = value
        .trim()
        .parse()
        .map_err(|_| format!("{value:?} is not a whole number of at least 0"))?;
    Ok((name.trim().to_owned(), value))
}

/// Splits a name such as `replication@replicas=4` into the model's own name and the choices.
pub(super) fn split_name(name: &str) -> Result<(&str, Choices)> {
    let Some((model, choices)) = name.rsplit_once(WITH) else { return Ok((name, Vec::new())) };
    let choices = choices.split(',').map(|it| choice(it).map_err(|error| anyhow!(error)));
    Ok((
        model,
        choices
            .collect::<Result<_>>()
            .with_context(|| format!("cannot read the bounds in {name:?}"))?,
    ))
}

/// Lists a model's adjustable bounds with their values.
pub(super) fn describe_parameters(model: &dyn Listed) -> String {
    let all: Vec<_> =
        model.parameters().iter().map(|it| format!("{}={}", it.name, it.value)).collect();
    all.join(", ")
}

/// A model of the catalog, with the bounds that the user has chosen.
pub(super) struct Chosen<'c> {
    listed: &'c dyn Listed,
    /// The model with the changed bounds, or `None` if the bounds are the catalog's defaults.
    adjusted: Option<Box<dyn Listed>>,
    /// The name in reports and traces. It includes the changed bounds, so that a trace can be replayed.
    pub(super) title: String,
}

impl<'c> Chosen<'c> {
    /// Applies the user's chosen bounds to a model.
    pub(super) fn new(listed: &'c dyn Listed, choices: &[(String, u64)]) -> Result<Self> {
        let (name, mut changes) = (listed.name(), BTreeMap::new());
        let parameters = if choices.is_empty() { Vec::new() } else { listed.parameters() };
        for (bound, value) in choices {
            if parameters.iter().all(|it| it.name != bound) {
                match describe_parameters(listed).as_str() {
                    "" => bail!(
                        "model {name} has no bound {bound:?}; none of its bounds can be changed"
                    ),
                    known => bail!("model {name} has no bound {bound:?}; it has {known}"),
                }
            }
            let earlier = changes.insert(bound.clone(), *value);
            ensure!(
                earlier.is_none_or(|it| it == *value),
                "the bound {bound:?} is given two values"
            );
        }
        let changes: Choices = changes.into_iter().collect();
        let is_default = |it: &&(String, u64)| {
            parameters.iter().any(|own| (own.name, own.value) == (&it.0, it.1))
        };
        let words: Vec<_> = changes
            .iter()
            .filter(|it| !is_default(it))
            .map(|it| format!("{}={}", it.0, it.1))
            .collect();
        if words.is_empty() {
            return Ok(Self { listed, adjusted: None, title: name.to_owned() });
        }
        let adjusted =
            listed.adjusted(&changes).map_err(|error| anyhow!("model {name}: {error}"))?;
        Ok(Self {
            listed,
            adjusted: Some(adjusted),
            title: format!("{name}{WITH}{}", words.join(",")),
        })
    }

    /// Returns whether the bounds differ from the catalog's defaults.
    pub(super) fn is_adjusted(&self) -> bool {
        self.adjusted.is_some()
    }

    /// Returns the expected number of states, or 0 if it is unknown.
    pub(super) fn pinned(&self) -> usize {
        if self.is_adjusted() { 0 } else { self.listed.pinned() }
    }
}

impl<'c> Deref for Chosen<'c> {
    type Target = dyn Listed + 'c;

    fn deref(&self) -> &Self::Target {
        self.adjusted.as_deref().unwrap_or(self.listed)
    }
}
