//! The application under test, without its types: its releases, the effects of its commands, and
//! the functions that show and compare its values.
//!
//! The search and the simulation are not generic, which keeps the build of a user's test short.

use super::show::show;
use ringleader_replica::embed::typed::{self, Encoded, decode, decode_output};
use ringleader_replica::embed::{BoxError, Context, Halt, StateMachine, micros_of};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::any::Any;
use std::fmt::Write as _;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time at which each run begins, in microseconds since the Unix epoch. It is no whole
/// second or millisecond, so that a machine which truncates times shows it.
pub(super) const START: u64 = 1_800_000_000_987_654;

pub(super) fn time_of(micros: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(micros)
}

/// Shows a time as its distance from the start of the run.
pub(super) fn show_time(micros: u64) -> String {
    let sign = if micros < START { "-" } else { "" };
    format!("{sign}{:?}", Duration::from_micros(micros.abs_diff(START)))
}

/// A machine in memory, of any type.
pub(super) trait Machine: StateMachine + Any {}

impl<M: StateMachine> Machine for M {}

type Restate = fn(&[u8]) -> Result<Vec<u8>, BoxError>;

/// One release of the application.
pub(super) struct Release<'a> {
    pub(super) version: u64,
    pub(super) create: Box<dyn Fn() -> Box<dyn Machine> + 'a>,
    /// Present for the older of two releases.
    pub(super) reader: Option<Reader>,
}

/// How an old release reads what a client of the new release sends.
#[derive(Clone, Copy)]
pub(super) struct Reader {
    pub(super) restate: Restate,
    pub(super) knows_query: fn(&[u8]) -> bool,
}

impl<'a> Release<'a> {
    pub(super) fn new<M: StateMachine>(create: impl Fn() -> M + 'a) -> Self {
        Self { version: 0, create: Box::new(move || Box::new(create())), reader: None }
    }
}

/// What a machine is given at one index.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Input {
    Command(Vec<u8>),
    Migration(RangeInclusive<u64>),
}

impl Input {
    pub(super) fn length(&self) -> usize {
        if let Self::Command(command) = self { command.len() } else { 0 }
    }

    pub(super) fn run(&self, machine: &mut dyn Machine, cx: &mut Context) -> Result<Vec<u8>, Halt> {
        match self {
            Self::Command(command) => machine.apply(cx, command),
            Self::Migration(versions) => machine.migrate(cx, versions.clone()).map(|()| Vec::new()),
        }
    }
}

/// An input, its context, and all that it has caused outside the state.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Effect {
    pub(super) input: Input,
    pub(super) index: u64,
    now: SystemTime,
    pub(super) version: u64,
    pub(super) answer: Vec<u8>,
    pub(super) events: Vec<Vec<u8>>,
    pub(super) timers: Vec<(SystemTime, Vec<u8>)>,
}

impl Effect {
    pub(super) fn new(input: Input, answer: Vec<u8>, cx: &Context) -> Self {
        let (events, timers) = (cx.events().to_vec(), cx.timers().to_vec());
        Self {
            input,
            index: cx.index(),
            now: cx.now(),
            version: cx.version(),
            answer,
            events,
            timers,
        }
    }

    /// Returns the length of the command or of its answer, whichever is greater.
    pub(super) fn longest(&self) -> usize {
        self.input.length().max(self.answer.len())
    }

    /// Returns a context in which the input can be applied to another copy.
    pub(super) fn context(&self) -> Context {
        Context::new(self.index, self.now, self.version)
    }
}

type Show = fn(&[u8]) -> String;

/// Shows each kind of encoded value. Two encodings hold the same value if they are shown alike.
#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub(super) command: Show,
    pub(super) answer: Show,
    pub(super) query: Show,
    pub(super) reply: Show,
    event: Show,
    pub(super) state: fn(&dyn Any) -> String,
}

fn shown<T: Serialize>(value: Result<T, BoxError>) -> String {
    value.map_or_else(|error| format!("<{error}>"), |it| show(&it))
}

fn input<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> String {
    shown(decode::<T>(bytes))
}

fn output<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> String {
    shown(decode_output::<T>(bytes))
}

/// Returns the typed machine within a [`Machine`].
pub(super) fn typed_state<M: 'static>(machine: &dyn Any) -> &M {
    &machine.downcast_ref::<Encoded<M>>().expect("the newest release has this type").0
}

impl Dialect {
    pub(super) fn of_bytes() -> Self {
        let it: Show = |bytes| format!("\"{}\"", bytes.escape_ascii());
        Self { command: it, answer: it, query: it, reply: it, event: it, state: |_| String::new() }
    }

    pub(super) fn of<M: typed::StateMachine>() -> Self {
        Self {
            command: input::<M::Command>,
            answer: output::<M::Answer>,
            query: input::<M::Query>,
            reply: output::<M::Reply>,
            event: output::<M::Event>,
            state: |machine| show(typed_state::<M>(machine)),
        }
    }

    pub(super) fn input(&self, input: &Input) -> String {
        match input {
            Input::Command(command) => format!("the command {}", (self.command)(command)),
            Input::Migration(versions) => format!("the migration to version {}", versions.end()),
        }
    }

    /// Shows the answer, the events and the timers of an effect.
    pub(super) fn results(&self, effect: &Effect) -> String {
        let mut text = match effect.input {
            Input::Command(_) => (self.answer)(&effect.answer),
            Input::Migration(_) => "no answer".to_owned(),
        };
        for event in &effect.events {
            let _ = write!(text, ", the event {}", (self.event)(event));
        }
        for (time, command) in &effect.timers {
            let (command, time) = ((self.command)(command), show_time(micros_of(*time)));
            let _ = write!(text, ", the timer {command} at {time}");
        }
        text
    }

    /// Says how a copy's effect differs from the expected one, if it does.
    pub(super) fn effects_differ(&self, found: &Effect, expected: &Effect) -> Option<String> {
        if found == expected {
            return None;
        }
        differ(&self.input(&expected.input), &self.results(found), &self.results(expected))
    }

    /// Says how a copy's reply to a query differs from the expected one, if it does.
    pub(super) fn replies_differ(
        &self,
        query: &[u8],
        found: &[u8],
        expected: &[u8],
    ) -> Option<String> {
        if found == expected {
            return None;
        }
        let query = format!("the query {}", (self.query)(query));
        differ(&query, &(self.reply)(found), &(self.reply)(expected))
    }
}

fn differ(input: &str, found: &str, expected: &str) -> Option<String> {
    (found != expected).then(|| {
        format!("answers {input:.400} with {found:.400}; another copy with {expected:.400}")
    })
}
