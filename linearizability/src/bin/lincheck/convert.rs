//! The `convert` command, which writes the entries of a history in another format, regardless of
//! the model.

use clap::{Args, ValueEnum};
use lincheck::format::record::Entry;
use lincheck::format::{Format, binary, json_lines};

use crate::input::read;
use crate::json_origin;
use crate::output::{complain, write};
use crate::pairs::{Pairs, Reading};
use crate::source::Source;

#[derive(Args)]
pub(crate) struct Convert {
    /// The format to write
    #[arg(long, value_enum)]
    to: Target,
    /// The format of the input [default: detected from its content]
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// The meaning of values of the form [a b] in a Jepsen history [default: they stay as they are,
    /// unless the operations show that they hold keys]
    #[arg(long, value_enum, value_name = "MEANING")]
    pairs: Option<Pairs>,
    /// The history; - is standard input
    #[arg(value_name = "FROM")]
    from: String,
    /// The output file; - is standard output
    #[arg(value_name = "TO")]
    into: String,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Target {
    /// One JSON object per event and line
    JsonLines,
    /// The compact binary form
    Binary,
}

/// Runs `convert` and returns the exit code.
pub(crate) fn run(arguments: &Convert) -> u8 {
    match convert(arguments) {
        Ok(()) => 0,
        Err(error) => {
            complain(&error);
            2
        }
    }
}

fn convert(arguments: &Convert) -> Result<(), String> {
    let Convert { to, format, pairs, from, into } = arguments;
    let bytes = read(from).map_err(|error| format!("{from}: {error}"))?;
    let sink = json_origin::with_format(*format, &bytes, |format| {
        let mut sink = Sink::new(*to);
        let source = Source::Bytes(&bytes);
        let reading = Reading::of(*pairs, false, format, source);
        // If the meaning of the pairs is only a guess, leave them as values, so that the new file
        // does not record the guess as a fact.
        let pairs = if reading.is_guessed { Pairs::Values } else { reading.first };
        let read = source.read(format, pairs, &mut |_, entry| {
            sink.add(&entry);
            Ok(())
        });
        read.map(|()| sink).map_err(|error| error.to_string())
    });
    let sink = sink.map_err(|error| format!("{from}: {error}"))?;
    write(into, &sink.finish()).map_err(|error| format!("{into}: {error}"))
}

/// Encodes entries into the contents of a file in the target format.
pub(crate) enum Sink {
    JsonLines(String),
    Binary(binary::Writer),
}

impl Sink {
    pub(crate) fn new(target: Target) -> Self {
        match target {
            Target::JsonLines => Self::JsonLines(String::new()),
            Target::Binary => Self::Binary(binary::Writer::default()),
        }
    }

    pub(crate) fn add(&mut self, entry: &Entry) {
        match self {
            Self::JsonLines(text) => {
                text.push_str(&match entry {
                    Entry::Event(record) => json_lines::line_of(record),
                    Entry::Fault(fault) => json_lines::line_of_fault(fault),
                });
                text.push('\n');
            }
            Self::Binary(writer) => writer.add(entry),
        }
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        match self {
            Self::JsonLines(text) => text.into_bytes(),
            Self::Binary(writer) => writer.finish(),
        }
    }
}
