//! The clients of a check.
//!
//! A client is an `async` function, and a future can be neither cloned nor compared. So a client's
//! state is the list of results that it has received, a [`Point`]. To continue from a point, the
//! function runs again from its start, and is given those results.

use super::application::{Dialect, time_of};
use crate::violation::Violation;
use ringleader_replica::embed::micros_of;
use ringleader_replica::embed::typed::{StateMachine, decode_output, encode};
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::{Duration, SystemTime};

/// Why a [`Client`]'s call has failed. Each has the meaning that it has for a real member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Error {
    /// The command may have been applied, may still be applied, or may never be.
    Unknown,
    /// The call has had no effect.
    Unavailable,
    /// The command has had no effect, because a member runs a release that must not or cannot read it.
    NeedsUpgrade,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl std::error::Error for Error {}

/// The user's world outside the service, of any type.
pub(super) trait Outside: Any + fmt::Debug {}

impl<W: Any + fmt::Debug> Outside for W {}

/// What a client waits for.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Want {
    /// A command, and the version that it requires.
    Apply(Vec<u8>, u64),
    Query(Vec<u8>),
    Stale(Vec<u8>),
    Act(String),
    Now,
    Until(u64),
    Choose(u64),
}

impl Want {
    pub(super) fn show(&self, dialect: &Dialect) -> String {
        match self {
            Self::Apply(command, _) => (dialect.command)(command),
            Self::Query(query) => format!("query {}", (dialect.query)(query)),
            Self::Stale(query) => format!("stale query {}", (dialect.query)(query)),
            Self::Act(name) => name.clone(),
            Self::Now => "reads the clock".to_owned(),
            Self::Until(_) => "wakes up".to_owned(),
            Self::Choose(_) => "chooses".to_owned(),
        }
    }
}

/// The result of a [`Want`].
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Got {
    Output(Vec<u8>),
    Error(Error),
    Number(u64),
    /// The world as the action at this point has left it.
    World(usize),
    Nothing,
}

/// A result, and the world that an action has found.
type Outcome = (Got, Option<Rc<dyn Outside>>);

/// One run of a client's function.
pub(super) struct Tape {
    client: usize,
    restarts: u32,
    dialect: Dialect,
    /// The calls so far and their results, latest first.
    past: RefCell<Vec<(Want, Outcome)>>,
    next: Cell<Option<Want>>,
    /// The world after the latest action.
    world: Cell<Option<Rc<dyn Outside>>>,
}

impl Tape {
    async fn call(&self, want: Want) -> Outcome {
        let Some((before, outcome)) = self.past.borrow_mut().pop() else {
            assert!(self.next.replace(Some(want)).is_none(), "a client makes one call at a time");
            return std::future::pending().await;
        };
        assert!(
            want == before || want.show(&self.dialect) == before.show(&self.dialect),
            "a client must be deterministic, but this one has made another call after the same results"
        );
        outcome
    }

    async fn output(&self, want: Want) -> Result<Vec<u8>, Error> {
        match self.call(want).await.0 {
            Got::Output(bytes) => Ok(bytes),
            Got::Error(error) => Err(error),
            Got::Number(_) | Got::World(_) | Got::Nothing => unreachable!("a call has an output"),
        }
    }

    async fn number(&self, want: Want) -> u64 {
        let Got::Number(number) = self.call(want).await.0 else { unreachable!("it is a number") };
        number
    }
}

/// A client's handle to the service `M`, and to the world `W` around it.
///
/// Any time may pass at each `await`, and other clients may run meanwhile. A client must be
/// deterministic, make one call at a time, and await nothing but these methods. Its panic fails the
/// check, and so does a value that the library cannot encode.
pub struct Client<M, W = ()>(Rc<Tape>, PhantomData<fn(M, W)>);

#[expect(clippy::missing_errors_doc, reason = "`Error` describes each error")]
#[expect(clippy::missing_panics_doc, reason = "the type's documentation covers all methods")]
impl<M: StateMachine, W: Clone + fmt::Debug + 'static> Client<M, W> {
    /// Returns this client's number, counted from 0.
    #[must_use]
    pub fn id(&self) -> usize {
        self.0.client
    }

    /// Returns how often this client has [restarted](super::Check::restarts).
    #[must_use]
    pub fn restarts(&self) -> u32 {
        self.0.restarts
    }

    /// Submits a command, and returns its answer.
    pub async fn apply(&self, command: &M::Command) -> Result<M::Answer, Error> {
        let bytes = encode(command).expect("the command is refused");
        let answer = self.0.output(Want::Apply(bytes, M::required_version(command))).await?;
        Ok(decode_output(&answer).expect("the answer is lost"))
    }

    /// Runs a linearizable query.
    pub async fn query(&self, query: &M::Query) -> Result<M::Reply, Error> {
        self.read(Want::Query, query).await
    }

    /// Runs a query on a member that may be any number of commands behind.
    pub async fn query_stale(&self, query: &M::Query) -> Result<M::Reply, Error> {
        self.read(Want::Stale, query).await
    }

    async fn read(&self, kind: fn(Vec<u8>) -> Want, query: &M::Query) -> Result<M::Reply, Error> {
        let reply = self.0.output(kind(encode(query).expect("the query is refused"))).await?;
        Ok(decode_output(&reply).expect("the reply is refused"))
    }

    /// Reads or changes the world in one atomic step, which a diagram shows under this name.
    pub async fn act<T>(&self, name: &str, action: impl FnOnce(&mut W) -> T) -> T {
        let found: Rc<dyn Any> = self.0.call(Want::Act(name.to_owned())).await.1.expect("a world");
        let mut world = found.downcast_ref::<W>().expect("a check has one world").clone();
        let result = action(&mut world);
        self.0.world.set(Some(Rc::new(world)));
        result
    }

    /// Reads the clock, which the clients share with the leaders.
    pub async fn now(&self) -> SystemTime {
        time_of(self.0.number(Want::Now).await)
    }

    /// Waits for at least this long.
    pub async fn sleep(&self, duration: Duration) {
        self.0.call(Want::Until(micros_of(self.now().await + duration))).await;
    }

    /// Returns a number below `bound`. The search tries each one, and a simulation draws one.
    pub async fn choose(&self, bound: u64) -> u64 {
        assert!(bound > 0, "there is no number below 0 to choose");
        self.0.number(Want::Choose(bound)).await
    }
}

/// Runs a client's function until it waits, and returns whether it has ended.
pub(super) type Script<'a> = Rc<dyn Fn(Rc<Tape>) -> bool + 'a>;

pub(super) fn script<'a, M, W>(client: impl AsyncFn(Client<M, W>) + 'a) -> Script<'a> {
    Rc::new(move |tape| {
        let run = pin!(client(Client(tape, PhantomData)));
        run.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    })
}

/// Runs a function of the user's, and returns the message of its panic.
pub(super) fn caught<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
    })
}

/// The state of a client after some results.
#[derive(Default)]
pub(super) struct Point {
    pub(super) client: usize,
    pub(super) restarts: u32,
    /// The number of results.
    pub(super) depth: usize,
    /// The point before the last result, and that result.
    pub(super) last: Option<(usize, Got)>,
    /// `None` if the client has ended.
    pub(super) want: Option<Want>,
    /// The world after the last result, if that was an action.
    pub(super) world: Option<Rc<dyn Outside>>,
    /// The message of the client's panic.
    panic: Option<String>,
}

/// The point of a client that has ended or crashed. It also holds the initial world.
pub(super) const ENDED: usize = 0;

/// The points that the clients have reached, by their numbers. A world is named by the point whose
/// action has produced it.
pub(super) struct Points<'a> {
    scripts: &'a [Script<'a>],
    dialect: Dialect,
    all: Vec<Point>,
    starts: HashMap<(usize, u32), usize>,
    successors: HashMap<(usize, Got), usize>,
}

impl std::ops::Index<usize> for Points<'_> {
    type Output = Point;

    fn index(&self, point: usize) -> &Point {
        &self.all[point]
    }
}

impl<'a> Points<'a> {
    pub(super) fn new(
        scripts: &'a [Script<'a>],
        dialect: Dialect,
        world: &Rc<dyn Outside>,
    ) -> Self {
        let all = vec![Point { world: Some(Rc::clone(world)), ..Point::default() }];
        Self { scripts, dialect, all, starts: HashMap::new(), successors: HashMap::new() }
    }

    pub(super) fn world(&self, point: usize) -> &dyn Outside {
        self[point].world.as_deref().expect("the point follows an action")
    }

    /// Returns the first point of a client.
    pub(super) fn start(&mut self, client: usize, restarts: u32) -> usize {
        if !self.starts.contains_key(&(client, restarts)) {
            self.starts.insert((client, restarts), self.all.len());
            self.add(Point { client, restarts, ..Point::default() });
        }
        self.starts[&(client, restarts)]
    }

    /// Returns the point that follows a result.
    pub(super) fn after(&mut self, point: usize, got: Got) -> usize {
        let key = (point, got);
        if let Some(&known) = self.successors.get(&key) {
            return known;
        }
        let Point { client, restarts, depth, .. } = self[point];
        self.successors.insert(key.clone(), self.all.len());
        self.add(Point { client, restarts, depth: depth + 1, last: Some(key), ..Point::default() });
        self.all.len() - 1
    }

    /// Fails if the client has panicked at this point.
    pub(super) fn check(&self, point: usize) -> Result<(), Violation> {
        let Point { client, panic, .. } = &self[point];
        let fail = |why| Err(Violation::new("CLIENT", format!("client {client} panics: {why}")));
        panic.as_ref().map_or(Ok(()), fail)
    }

    fn add(&mut self, mut point: Point) {
        let results = std::iter::successors(point.last.as_ref(), |it| self[it.0].last.as_ref());
        let past = results.map(|(before, got)| {
            let world = if let Got::World(it) = *got { self[it].world.clone() } else { None };
            (self[*before].want.clone().expect("a result follows a call"), (got.clone(), world))
        });
        let tape = Rc::new(Tape {
            client: point.client,
            restarts: point.restarts,
            dialect: self.dialect,
            past: RefCell::new(past.collect()),
            next: Cell::default(),
            world: Cell::default(),
        });
        let ran = caught(|| self.scripts[point.client](Rc::clone(&tape)));
        point.want = tape.next.take();
        point.world = tape.world.take().filter(|_| matches!(point.last, Some((_, Got::World(_)))));
        point.panic = match ran {
            Ok(has_ended) if has_ended == point.want.is_none() && tape.past.borrow().is_empty() => {
                None
            }
            Ok(_) => Some("a client must be deterministic, and await only its calls".to_owned()),
            Err(why) => Some(why),
        };
        self.all.push(point);
    }
}
