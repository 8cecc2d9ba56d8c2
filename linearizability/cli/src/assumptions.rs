//! Command-line options for facts that a history does not record: initial values, and the meaning
//! of ambiguous responses.

use std::time::Duration;

use clap::{Args, ValueEnum};
use lincheck::format::datum::Datum;
use lincheck::format::edn;
use lincheck::workloads::log::Rebalances;

use crate::check::seconds;
use crate::order::Order;
use crate::pairs::Pairs;

#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Assumptions")]
pub(crate) struct Assumptions {
    /// The initial value of every register, string or counter, in JSON or EDN; for multi-register,
    /// also a map from registers to values
    #[arg(long, value_name = "VALUE", value_parser = value, allow_hyphen_values = true)]
    pub(crate) initial: Option<Datum>,
    /// What a read of nil means [default: both are checked for registers in Jepsen histories, else absent]
    #[arg(long, value_enum, value_name = "MEANING")]
    pub(crate) nil_reads: Option<NilReads>,
    /// How to order events whose times are equal or go backward [default: both are checked]
    #[arg(long, value_enum, value_name = "BY")]
    pub(crate) order: Option<Order>,
    /// The most by which the clocks of two clients may differ
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub(crate) clock_skew: Option<Duration>,
    /// Fields that say nothing about what an operation did. Other fields that the model cannot judge
    /// are refused
    #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
    pub(crate) annotations: Vec<String>,
    /// The meaning of values of the form [a b] in a Jepsen history [default: both are checked,
    /// unless the operations show which is meant]
    #[arg(long, value_enum, value_name = "MEANING")]
    pub(crate) pairs: Option<Pairs>,
    /// The meaning of a cas that fails without an error
    #[arg(long, value_enum, value_name = "MEANING", default_value_t)]
    pub(crate) failed_cas: FailedCas,
    /// Who may release a mutex [default: both are checked in Jepsen histories, else holder]
    #[arg(long, value_enum, value_name = "WHO")]
    pub(crate) release: Option<Release>,
    /// When a subscribed consumer of a log may be moved [default: both are checked]
    #[arg(long, value_enum, value_name = "WHEN")]
    pub(crate) rebalances: Option<Rebalances>,
    /// The total of a bank's accounts [default: that of a read before all transfers]
    #[arg(long, value_name = "AMOUNT", alias = "total-amount", allow_negative_numbers = true)]
    pub(crate) total: Option<i64>,
    /// Allow a bank's balances to be negative
    #[arg(long, alias = "allow-negative-balances")]
    pub(crate) negative_balances: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum NilReads {
    /// The value is unknown, so the read is legal in every state, as in Knossos
    Unknown,
    /// The register was empty
    Absent,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum FailedCas {
    /// The cas had no effect and says nothing about the register, as in Jepsen
    #[default]
    NoEffect,
    /// The register held a different value, as in Porcupine's model of etcd
    Mismatch,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Release {
    /// Any process, as in Knossos
    Anyone,
    /// Only the process that acquired it
    Holder,
}

impl Assumptions {
    /// Returns the initial value, unless it is nil, which is the default.
    pub(crate) fn initial(&self) -> Option<&Datum> {
        self.initial.as_ref().filter(|value| **value != Datum::Nil)
    }
}

/// Parses a value given as JSON or EDN. A bare word is parsed as a string.
fn value(text: &str) -> Result<Datum, String> {
    if let Some(value) = Datum::of_json(text) {
        return Ok(value);
    }
    match edn::parse(text) {
        Err(error) if text.starts_with(['[', '{', '(', '"']) => Err(error.message),
        Ok(Datum::Other(_)) | Err(_) => Ok(Datum::Text(text.to_owned())),
        Ok(value) => Ok(value),
    }
}

/// Formats `--initial VALUE` with shell quoting. `value` is in the form in which lincheck prints
/// values.
pub(crate) fn initial_flag(value: &str) -> String {
    let value = value.strip_prefix('#').filter(|it| !it.contains(['{', ' '])).unwrap_or(value);
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.:".contains(it);
    if !value.is_empty() && value.chars().all(is_plain) {
        format!("--initial {value}")
    } else {
        format!("--initial '{}'", value.replace('\'', "'\\''"))
    }
}
