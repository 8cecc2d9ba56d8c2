//! The options that say what a history cannot: initial values, and what ambiguous answers mean.

use clap::{Args, ValueEnum};
use lincheck::format::datum::Datum;
use lincheck::format::edn;

use crate::order::Order;
use crate::pairs::Pairs;

#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Assumptions")]
pub(crate) struct Assumptions {
    /// What every register, string or counter holds at first, in JSON or EDN; for multi-register also
    /// a map from registers to values
    #[arg(long, value_name = "VALUE", value_parser = value, allow_hyphen_values = true)]
    pub(crate) initial: Option<Datum>,
    /// What a read of nil means [default: both are checked for registers in Jepsen histories, else absent]
    #[arg(long, value_enum, value_name = "MEANING")]
    pub(crate) nil_reads: Option<NilReads>,
    /// What orders the events where times are equal or step back [default: both are checked]
    #[arg(long, value_enum, value_name = "BY")]
    pub(crate) order: Option<Order>,
    /// What values of the form [a b] are in a Jepsen history [default: both are checked, unless the
    /// operations show it]
    #[arg(long, value_enum, value_name = "MEANING")]
    pub(crate) pairs: Option<Pairs>,
    /// What a cas means that fails without an error
    #[arg(long, value_enum, value_name = "MEANING", default_value_t)]
    pub(crate) failed_cas: FailedCas,
    /// Who may release a mutex [default: both are checked in Jepsen histories, else holder]
    #[arg(long, value_enum, value_name = "WHO")]
    pub(crate) release: Option<Release>,
    /// The total of a bank's accounts [default: the total that most reads have]
    #[arg(long, value_name = "AMOUNT", alias = "total-amount", allow_negative_numbers = true)]
    pub(crate) total: Option<i64>,
    /// Allow a bank's balances to be negative
    #[arg(long, alias = "allow-negative-balances")]
    pub(crate) negative_balances: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum NilReads {
    /// Nothing: it is legal in every state, as in Knossos
    Unknown,
    /// The register was empty
    Absent,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum FailedCas {
    /// Only that it had no effect, as in Jepsen
    #[default]
    NoEffect,
    /// That the register held another value, as in Porcupine's model of etcd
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
    /// The initial value, unless it is the usual nil.
    pub(crate) fn initial(&self) -> Option<&Datum> {
        self.initial.as_ref().filter(|value| **value != Datum::Nil)
    }
}

/// JSON, or EDN, or a bare word, which is a string.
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

/// `--initial VALUE` as it is typed in a shell, for a value as lincheck prints it.
pub(crate) fn initial_flag(value: &str) -> String {
    let value = value.strip_prefix('#').unwrap_or(value);
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.:".contains(it);
    if !value.is_empty() && value.chars().all(is_plain) {
        format!("--initial {value}")
    } else {
        format!("--initial '{}'", value.replace('\'', "'\\''"))
    }
}
