//! A model check of how the production router resends writes. It uses the groups of the catalog's
//! `resend` model, each with room for one session, but the real [`Router`] sends the writes.
//!
//! A router's behavior is a function of the replies that it has received. The checker finds its
//! next step by running it again from the start, in paused time, with one more reply. [`intercept`]
//! stands in for the node that would carry the commands.
//!
//! | property | statement |
//! |---|---|
//! | `RESEND-1` | No write is executed twice, in one group or in two. |
//! | `RESEND-2` | A client gets the answer to its own write. |
//! | `RESEND-3` | A write that is reported to have had no effect is never executed. |

use super::{Key, Router, Target};
use ringleader_api::ErrorKind;
use ringleader_engine::Spec;
use ringleader_group_state::CommandAnswer;
use ringleader_item::{
    BillingMode, Item, KeyAttribute, KeyKind, KeySchema, PackedItem, Put, TableDefinition,
    TableDescription, TableId, TableName, TableOptions,
};
use ringleader_node::{Cluster, Node, Outcome, RefusedBecause};
use ringleader_protocols::host::{GroupId, NodeId};
use ringleader_protocols::keyspace::Descriptor;
use ringleader_protocols::resend::{Sessions, Verdict};
use ringleader_table::partition::{Redirect, Schema, Source};
use ringleader_table::request::{Operation, TableAnswer, Written};
use ringleader_wire::cluster::{FeatureLevel, Identity};
use ringleader_wire::{Command, codec};
use stateright::{Model, Property};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::LocalSet;

/// The table's home group, and the group that it moves to.
const GROUPS: [GroupId; 2] = [GroupId(0), GroupId::FIRST_PARTITION];

/// The first sequence number of a router's commands. It is above any clock reading, so the clock
/// does not affect the numbers.
const SEQUENCE_BASE: u64 = 1 << 62;

/// The maximum number of failed attempts in one run.
const FAILURES_MAX: u8 = 2;

const WRITES: usize = 2;
const LENGTH_MAX: usize = 1 << 16;

/// A command as it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Sent {
    write: usize,
    group: usize,
    /// The number of the router, and how many sessions it had used before this one. This replaces
    /// the real session id, which is random.
    session: (usize, usize),
    sequence: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Reply {
    Executed(usize),
    Moved,
    Expired(u64),
    Failed(Failure),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Failure {
    Unknown,
    /// The outcome is unknown, and the router's time for retries has run out.
    Late,
    /// The client has gone, and its request is dropped.
    Cancelled,
    NoLeader,
    Overloaded,
    /// The group is not found, and another request has made the router forget its map.
    Gone,
}

/// The result that a client receives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Told {
    Done(usize),
    NoEffect,
    Unknown,
}

/// The observable state of a router after some replies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Progress {
    /// The command that is waiting for a reply, or `None` once all writes have ended.
    sending: Option<Sent>,
    told: Vec<(usize, Told)>,
}

/// One run of a router.
struct Script {
    number: usize,
    router: Router,
    replies: RefCell<VecDeque<Reply>>,
    sessions: RefCell<Vec<u128>>,
    unanswered: Cell<Option<Sent>>,
    /// Notified when the current write will get no reply.
    stopped: Notify,
}

thread_local! {
    static SCRIPT: RefCell<Option<Rc<Script>>> = const { RefCell::new(None) };
}

/// Returns the scripted outcome of a command, or `None` if no script is running on this thread.
pub(super) async fn intercept(group: GroupId, entry: &Command) -> Option<Outcome> {
    let script = SCRIPT.with_borrow(Clone::clone)?;
    let (sent, reply) = (script.parse(group, entry), script.replies.borrow_mut().pop_front());
    Some(match reply {
        None | Some(Reply::Failed(Failure::Cancelled)) => {
            script.unanswered.set(reply.is_none().then_some(sent));
            script.stopped.notify_one();
            std::future::pending().await
        }
        Some(Reply::Executed(write)) => done(TableAnswer::Written(Written {
            attributes: Some(item(write)),
            ..Written::default()
        })),
        Some(Reply::Moved) => done(TableAnswer::Moved(Box::new(redirect()))),
        Some(Reply::Expired(floor)) => {
            done(TableAnswer::SessionExpired { floor: SEQUENCE_BASE + floor })
        }
        Some(Reply::Failed(Failure::Unknown)) => Outcome::Unknown,
        Some(Reply::Failed(Failure::Late)) => {
            tokio::time::sleep(Duration::from_secs(4)).await;
            Outcome::Unknown
        }
        Some(Reply::Failed(Failure::NoLeader)) => Outcome::Refused(RefusedBecause::NoLeader),
        Some(Reply::Failed(Failure::Overloaded)) => Outcome::Refused(RefusedBecause::Overloaded),
        Some(Reply::Failed(Failure::Gone)) => {
            script.router.forget(&table());
            Outcome::Refused(RefusedBecause::NoReplica)
        }
    })
}

fn done(answer: TableAnswer) -> Outcome {
    Outcome::Done(
        codec::encode(&CommandAnswer::AppliedV3(answer.into()), LENGTH_MAX).unwrap().into(),
    )
}

fn table() -> TableName {
    TableName::new("songs").unwrap()
}

/// Returns the item of a write. All writes put the same key, and each answer echoes the item, which
/// identifies the write.
fn item(write: usize) -> PackedItem {
    PackedItem::pack(&Item::from([("id", "a".into()), ("write", ["0", "1"][write].into())]))
}

fn write_of(found: &PackedItem) -> usize {
    (0..WRITES).find(|write| item(*write) == *found).unwrap()
}

/// Returns the redirect that the home group sends once the table has moved.
fn redirect() -> Redirect {
    let key =
        KeySchema { partition: KeyAttribute { name: "id".into(), kind: KeyKind::S }, sort: None };
    let definition = TableDefinition::new(table(), key, BillingMode::PayPerRequest);
    let description =
        TableDescription { definition, id: TableId(1), created_unix_ms: 1, expiry_attribute: None };
    // `Placement` has no constructor outside the tables, so decode one from its fields.
    let children = vec![(GROUPS[1], Descriptor::WHOLE, Vec::<NodeId>::new())];
    let fields =
        codec::encode(&(Source::table(TableId(1)), None::<Descriptor>, children), LENGTH_MAX);
    let placement = codec::decode(&fields.unwrap(), LENGTH_MAX).unwrap();
    Redirect::new(Schema::new(description, TableOptions::default()), placement)
}

impl Script {
    fn run(number: usize, writes: &[usize], replies: &[Reply]) -> Progress {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        LocalSet::new().block_on(&runtime, async {
            let cluster = Cluster::new(Identity::new(None, FeatureLevel::SUPPORTED), None);
            let router = Router::new(Node::client(Vec::new(), cluster, None), 1, Duration::ZERO);
            router.0.sequence.set(SEQUENCE_BASE);
            let replies = RefCell::new(replies.iter().copied().collect());
            let (sessions, unanswered, stopped) = Default::default();
            let script = Rc::new(Self { number, router, replies, sessions, unanswered, stopped });
            SCRIPT.set(Some(Rc::clone(&script)));
            let mut progress = Progress::default();
            for &write in writes {
                let told = tokio::select! {
                    biased;
                    told = script.write(write) => told,
                    () = script.stopped.notified() => Told::Unknown,
                };
                progress.sending = script.unanswered.get();
                if progress.sending.is_some() {
                    break;
                }
                progress.told.push((write, told));
            }
            SCRIPT.set(None);
            progress
        })
    }

    /// Sends a write through the router. The first write takes the path for single items, and the
    /// second takes the path for all other commands.
    async fn write(&self, write: usize) -> Told {
        let (table, item) = (table(), item(write));
        let put = Operation::Put(Put::new(table.clone(), item.clone()));
        let answer = if write == 0 {
            self.router.write_item(put).await
        } else {
            self.router.write_at(&Target::new(&table, Key::Item(&item)), &put).await
        };
        match answer {
            Ok(TableAnswer::Written(written)) => Told::Done(write_of(&written.attributes.unwrap())),
            Err(error) if error.kind() == ErrorKind::ServiceUnavailable => Told::NoEffect,
            Err(error) if error.kind() == ErrorKind::InternalServer => Told::Unknown,
            other => panic!("{other:?}"),
        }
    }

    fn parse(&self, group: GroupId, entry: &Command) -> Sent {
        let command = ringleader_group_state::codec::decode_command(entry.as_bytes()).unwrap();
        let (Operation::Put(put), Some(session)) = (&command.operation, command.session) else {
            panic!("{command:?}")
        };
        let mut sessions = self.sessions.borrow_mut();
        let nth = sessions.iter().position(|id| *id == session.id).unwrap_or_else(|| {
            sessions.push(session.id);
            sessions.len() - 1
        });
        Sent {
            write: write_of(&put.item),
            group: GROUPS.iter().position(|it| *it == group).unwrap(),
            session: (self.number, nth),
            sequence: session.sequence - SEQUENCE_BASE,
        }
    }
}

struct Resending {
    /// The writes of each router, which it sends one after the other.
    writes: &'static [&'static [usize]],
    runs: Mutex<BTreeMap<(usize, Vec<Reply>), Progress>>,
}

#[derive(Clone, Debug, Hash)]
struct State {
    groups: [Sessions<Reply>; 2],
    owner: usize,
    /// The progress of each router, and the replies that it has received. The replies are dropped
    /// once the router has finished.
    routers: Vec<(Progress, Vec<Reply>)>,
    /// Copies of commands that no router is waiting for, and that may reach their group at any
    /// time.
    delayed: BTreeSet<Sent>,
    failures: u8,
    executions: [u8; WRITES],
    repeated_after_split: bool,
}

#[derive(Clone, Debug)]
enum Action {
    Split,
    Answered(usize),
    Failed(usize, Failure),
    Arrives(Sent),
}

impl State {
    fn apply(&mut self, sent: Sent) -> Reply {
        let session = (sent.session.0 as u128) << 64 | sent.session.1 as u128;
        match self.groups[sent.group].judge(session, sent.sequence) {
            Verdict::Repeat(reply) => {
                self.repeated_after_split |= sent.group < self.owner && *reply != Reply::Moved;
                *reply
            }
            Verdict::Expired(floor) => Reply::Expired(floor),
            Verdict::Execute | _ => {
                let owns = sent.group == self.owner;
                let reply = if owns { Reply::Executed(sent.write) } else { Reply::Moved };
                self.executions[sent.write] += u8::from(owns);
                self.groups[sent.group].record(session, sent.sequence, reply);
                reply
            }
        }
    }

    fn told(&self) -> impl Iterator<Item = (usize, Told)> {
        self.routers.iter().flat_map(|(progress, _)| progress.told.iter().copied())
    }
}

impl Resending {
    fn after(&self, router: usize, replies: Vec<Reply>) -> (Progress, Vec<Reply>) {
        let mut runs = self.runs.lock().unwrap();
        let run = || Script::run(router, self.writes[router], &replies);
        let progress = runs.entry((router, replies.clone())).or_insert_with(run).clone();
        let has_ended = progress.sending.is_none();
        (progress, if has_ended { Vec::new() } else { replies })
    }

    fn reply(&self, state: &mut State, router: usize, reply: Reply) {
        let replies = [&state.routers[router].1[..], &[reply]].concat();
        state.routers[router] = self.after(router, replies);
    }
}

impl Model for Resending {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            groups: [Sessions::new(1, 0), Sessions::new(1, 0)],
            owner: 0,
            routers: (0..self.writes.len()).map(|router| self.after(router, Vec::new())).collect(),
            delayed: BTreeSet::new(),
            failures: 0,
            executions: [0; WRITES],
            repeated_after_split: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        use Failure::{Cancelled, Gone, Late, NoLeader, Overloaded, Unknown};
        actions.extend((state.owner == 0).then_some(Action::Split));
        actions.extend(state.delayed.iter().copied().map(Action::Arrives));
        for (router, (progress, replies)) in state.routers.iter().enumerate() {
            let Some(sent) = progress.sending else { continue };
            actions.push(Action::Answered(router));
            if state.failures < FAILURES_MAX {
                // `Late` needs an earlier failure, because the time for retries starts at the first
                // one. `Gone` needs a partition, because a home group never leaves the map.
                let late = matches!(replies.last(), Some(Reply::Failed(_))).then_some(Late);
                let all = [Unknown, Cancelled, NoLeader, Overloaded].into_iter().chain(late);
                let all = all.chain((sent.group > 0).then_some(Gone));
                actions.extend(all.map(|failure| Action::Failed(router, failure)));
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = state.clone();
        match action {
            Action::Split => state.owner = 1,
            Action::Arrives(sent) => _ = state.apply(sent),
            Action::Answered(router) => {
                let sent = state.routers[router].0.sending?;
                let reply = state.apply(sent);
                self.reply(&mut state, router, reply);
            }
            Action::Failed(router, failure) => {
                let sent = state.routers[router].0.sending?;
                let has_left =
                    matches!(failure, Failure::Unknown | Failure::Late | Failure::Cancelled);
                state.failures += 1;
                state.delayed.extend(has_left.then_some(sent));
                self.reply(&mut state, router, Reply::Failed(failure));
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("RESEND-1", |_, it: &State| it.executions.iter().all(|it| *it <= 1)),
            Property::always("RESEND-2", |_, it: &State| {
                it.told().all(|(write, told)| !matches!(told, Told::Done(other) if other != write))
            }),
            Property::always("RESEND-3", |_, it: &State| {
                it.told().all(|(write, told)| told != Told::NoEffect || it.executions[write] == 0)
            }),
            Property::sometimes("a parent repeats an answer after the split", |_, it: &State| {
                it.repeated_after_split
            }),
        ]
    }
}

fn check(name: &'static str, writes: &'static [&'static [usize]], states: usize) {
    let model = Resending { writes, runs: Mutex::default() };
    Spec::new(name, "whether a write that the served router resends takes effect once", model)
        .trust_hash()
        .trigger("RESEND-2", |_, state| state.told().any(|it| matches!(it.1, Told::Done(_))))
        .trigger("RESEND-3", |_, state| state.told().any(|it| it.1 == Told::NoEffect))
        .states(states)
        .build()
        .assert();
}

#[test]
fn writes_that_share_a_session_take_effect_once() {
    check("router-two-writes", &[&[0, 1]], 756);
}

#[test]
fn routers_that_displace_each_others_sessions_write_once() {
    check("router-two-routers", &[&[0], &[1]], 2_522);
}

#[tokio::test(start_paused = true)]
async fn a_map_that_no_redirect_corrects_is_forgotten() {
    let test = async {
        let cluster = Cluster::new(Identity::new(None, FeatureLevel::SUPPORTED), None);
        let router = Router::new(Node::client(Vec::new(), cluster, None), 1, Duration::ZERO);
        let (table, item) = (table(), item(0));
        let target = Target::new(&table, Key::Item(&item));
        router.redirected(GROUPS[0], redirect());
        let mut retries = super::Retries::default();
        while retries.redirected(&router).await.is_ok() {
            assert_eq!(router.group_of(&target), GROUPS[1]);
        }
        assert_eq!(router.group_of(&target), GROUPS[0]);
    };
    LocalSet::new().run_until(test).await;
}
