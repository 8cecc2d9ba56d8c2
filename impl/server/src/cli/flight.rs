//! `ringleader debug flight`: replays the recorded inputs of a replica's state machine, outside the
//! node's process.

use ringleader_core::machine::{Effect, Input};
use ringleader_node::CRASH_DUMP_LABEL;
use ringleader_replica::flight::retell;
use ringleader_storage::encryption::KeyId;
use ringleader_system::MasterKeys;
use ringleader_system::exit::Failure;
use ringleader_wire::recording::{self, Recording, Replicated};
use std::fs::File;
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

/// Replay a replica's flight recording.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "A flight recording holds the latest inputs of a replica. A node writes one to its data \
directory when a replica halts on a broken invariant, and serves the current one on request.

Examples:
  curl -s http://127.0.0.1:8000/ringleader/flight | ringleader debug flight
  curl -s 'http://127.0.0.1:8000/ringleader/flight?group=1' > one.flight
  ringleader debug flight one.flight --last 20 --state

The inputs are replayed on the protocol's own code. Times are microseconds since the node's start.
Exit codes: 0 the replay ended in the recorded state, 2 the file cannot be read, 4 the replay diverged."
)]
pub(crate) struct Command {
    #[command(flatten)]
    arguments: Arguments,
    /// The master key, for the crash dump of an encrypted node.
    #[arg(long, value_name = "FILE", env = "RINGLEADER_ENCRYPTION_KEY_FILE")]
    encryption_key_file: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The file with the recording. By default, standard input is read.
    #[arg(value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// Show only the last N inputs.
    #[arg(long, value_name = "N")]
    pub(crate) last: Option<usize>,
    /// Also show the replica's final state.
    #[arg(long)]
    pub(crate) state: bool,
}

pub(crate) fn run(Command { arguments, encryption_key_file }: &Command) -> Result<(), Failure> {
    let bytes = read(arguments.file.as_deref())?;
    let bytes = decrypt(bytes, encryption_key_file.as_deref()).map_err(Failure::Configuration)?;
    let recording =
        recording::decode(&bytes).map_err(|it| Failure::Configuration(it.to_string()))?;
    let mut out = BufWriter::new(io::stdout().lock());
    match replay(&recording, arguments, &mut out) {
        // A closed pipe only means that the reader has stopped reading.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(error) => Err(Failure::Configuration(format!("cannot write: {error}"))),
        Ok(ended) => ended,
    }
}

fn decrypt(bytes: Vec<u8>, key_file: Option<&Path>) -> Result<Vec<u8>, String> {
    if KeyId::of_envelope(&bytes).is_none() {
        return Ok(bytes);
    }
    let keys = MasterKeys::read(key_file)?
        .ok_or("the recording is encrypted: name its key with --encryption-key-file")?;
    keys.open(CRASH_DUMP_LABEL, &bytes).map_err(|it| format!("the recording {it}"))
}

fn read(file: Option<&Path>) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let (name, read) = match file {
        Some(file) => {
            let read = File::open(file).and_then(|mut it| it.read_to_end(&mut bytes));
            (file.display().to_string(), read)
        }
        None => ("standard input".to_owned(), io::stdin().lock().read_to_end(&mut bytes)),
    };
    read.map_err(|error| Failure::Configuration(format!("cannot read {name}: {error}")))?;
    Ok(bytes)
}

/// Replays a recording and prints its steps. The outer error is a failure to write. The inner error
/// means that the replay diverged from the recording.
pub(crate) fn replay(
    recording: &Recording,
    arguments: &Arguments,
    out: &mut impl Write,
) -> io::Result<Result<(), Failure>> {
    let inputs: usize = recording.stretches.iter().map(|it| it.inputs.len()).sum();
    let skipped = arguments.last.map_or(0, |last| inputs.saturating_sub(last));
    let (mut number, mut written, mut broken) = (0, Ok(()), None);
    let ended = retell(recording, &mut |now, input, effects| {
        number += 1;
        if number > skipped && written.is_ok() {
            written = print_step(now.0, input, effects, out);
        }
        if let Some(Effect::Halt { invariant }) = effects.last() {
            broken = Some(*invariant);
        }
    });
    written?;
    if arguments.state
        && let Some(end) = &recording.end
    {
        writeln!(out, "{end:#?}")?;
    }
    match (ended, broken) {
        (Ok(inputs), None) => writeln!(out, "{inputs} inputs led to the same state again")?,
        (Ok(inputs), Some(broken)) => {
            writeln!(out, "{inputs} inputs led to a broken invariant again: {broken}")?;
        }
        (Err(deviation), _) => return Ok(Err(Failure::Storage(deviation.to_string()))),
    }
    out.flush()?;
    Ok(Ok(()))
}

fn print_step(
    now: u64,
    input: &Input<Replicated>,
    effects: &[Effect<Replicated>],
    out: &mut impl Write,
) -> io::Result<()> {
    write!(out, "{now:>12}  ")?;
    match input {
        Input::Timer(timer) => writeln!(out, "timer: {timer:?}")?,
        Input::Receive { from, message } => writeln!(out, "from {}: {message:?}", from.0)?,
        Input::Request { id, request } => writeln!(out, "request {}: {request:?}", id.0)?,
        Input::Persisted(io) => writeln!(out, "durable up to I/O {}", io.0)?,
        Input::Told(told) => writeln!(out, "told: {told:?}")?,
    }
    for effect in effects {
        write!(out, "{:>14}", "")?;
        match effect {
            Effect::Write { io, write } => writeln!(out, "I/O {}: {write:?}", io.0)?,
            Effect::Send { to, message, after } => {
                writeln!(out, "to {} after I/O {}: {message:?}", to.0, after.0)?;
            }
            Effect::Answer { id, answer, after } => {
                writeln!(out, "answer {} after I/O {}: {answer:?}", id.0, after.0)?;
            }
            Effect::Arm { timer, delay, jitter } => {
                writeln!(out, "arm {timer:?} in {} to {}", delay.0, delay.0 + jitter.0)?;
            }
            Effect::Disarm { timer } => writeln!(out, "disarm {timer:?}")?,
            Effect::Ask(ask) => writeln!(out, "ask: {ask:?}")?,
            Effect::Halt { invariant } => writeln!(out, "halt: {invariant}")?,
        }
    }
    Ok(())
}
