//! The adapter between a [`StateMachine`] and the host.
//!
//! The machine, the sessions and the members live in memory. A checkpoint encodes them as one image, and
//! puts that into the store in chunks. The store then flushes, sends, stages and installs those rows as it
//! does the rows of a table.

use super::StateMachine;
use super::encoding::{Members, Reader, Request, Response, VERSION, Writer, later_version};
use super::sessions::Sessions;
use crate::host::States;
use crate::state::{ReplicatedState, SentState, Staging, StateError};
use ringleader_core::group::Membership;
use ringleader_core::ids::{LogIndex, ReplicaId};
use ringleader_core::machine;
use ringleader_storage::engine::{Change, Engine, StageError};
use ringleader_storage::store::{Store, StoreError, View, ViewSnapshot};
use ringleader_wire::Command;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The bounds of an [`Embedded`] state. Those of sessions decide what a command does, so all members need
/// the same ones. Only a simulation changes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Sessions in the table. Each start of a member takes one.
    pub sessions: usize,
    /// Bytes of the answers that all sessions keep for retries.
    pub answer_bytes: usize,
    /// Bytes of one row of an image, and of one part of a snapshot transfer.
    pub chunk_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { sessions: 1024, answer_bytes: 16 << 20, chunk_bytes: 256 << 10 }
    }
}

/// A [`StateMachine`] as the state of a replica.
pub struct Embedded<M> {
    machine: M,
    sessions: Sessions,
    members: Members,
    applied: LogIndex,
    view: View,
    /// The rows of the image in the view.
    chunks: u64,
    limits: Limits,
}

impl<M: StateMachine + 'static> Embedded<M> {
    /// The states of a host with this one machine. It is restored from the store, if that has a snapshot.
    pub fn states(machine: M, store: Store, limits: Limits) -> States<Self> {
        let machine = Cell::new(Some(machine));
        let open = move |_, view| {
            let machine = machine.take().ok_or_else(|| StateError::new("a second group"))?;
            Self::open(machine, view, limits)
        };
        States::Stored { store, home_groups: 1, open: Box::new(open) }
    }
}

impl<M: StateMachine> Embedded<M> {
    fn open(machine: M, view: View, limits: Limits) -> Result<Self, StateError> {
        let (sessions, members, applied, chunks) = Default::default();
        let mut state = Self { machine, sessions, members, applied, view, chunks, limits };
        if state.view.applied() > 0 {
            state.load()?;
        }
        Ok(state)
    }

    /// The state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// The members.
    pub fn members(&self) -> &Members {
        &self.members
    }

    fn register(&mut self, id: ReplicaId, address: &str) -> Response<'static> {
        let Members { voters, retired, addresses } = &mut self.members;
        let is_other = addresses.get(&id).map_or(voters.contains(id), |known| known != address);
        if is_other || retired.contains(id) {
            return Response::Refused("another member has or had this id; choose an unused one");
        }
        addresses.insert(id, address.to_owned());
        Response::Done(&[])
    }

    fn retire(&mut self, id: ReplicaId) -> Response<'static> {
        let Members { voters, retired, addresses } = &mut self.members;
        if !(voters.contains(id) || retired.contains(id) || addresses.contains_key(&id)) {
            return Response::Refused("no member has or had this id");
        }
        if voters.without(id).iter().all(|other| retired.contains(other)) {
            return Response::Refused("no member would be left");
        }
        *retired = retired.with(id);
        Response::Done(&[])
    }

    /// The version, a checksum of the rest, the members, the sessions and the machine's snapshot.
    fn image(&self) -> Result<Vec<u8>, StateError> {
        let mut image = Writer(vec![VERSION, 0, 0, 0, 0]);
        self.sessions.encode(image.bytes(&self.members.encode()));
        image.rest(&guarded("snapshot", || self.machine.snapshot())?);
        let checksum = crc32c::crc32c(&image.0[5..]);
        image.0[1..5].copy_from_slice(&checksum.to_le_bytes());
        Ok(image.0)
    }

    fn restore(&mut self, image: &[u8]) -> Result<(), StateError> {
        let damaged = || StateError::new("the snapshot is damaged");
        let (&[version, checksum @ ..], body) =
            image.split_first_chunk::<5>().ok_or_else(damaged)?;
        if version != VERSION {
            return Err(later_version("snapshot", version));
        }
        if crc32c::crc32c(body) != u32::from_le_bytes(checksum) {
            return Err(damaged());
        }
        let mut body = Reader(body);
        self.members = body.bytes().and_then(Members::decode).ok_or_else(damaged)?;
        self.sessions = Sessions::decode(&mut body).ok_or_else(damaged)?;
        guarded("restore", || self.machine.restore(body.0))?.map_err(|error| {
            StateError::new(format!("the state machine's `restore` failed: {error}"))
        })
    }

    /// Replaces the image in the view by the current one.
    fn save(&mut self) -> Result<(), StateError> {
        if self.applied.0 <= self.view.applied() {
            return Ok(());
        }
        let key = |number: u64| number.to_be_bytes().to_vec();
        let put =
            |(number, chunk): (u64, &[u8])| Change::Put { key: key(number), value: chunk.into() };
        let mut changes: Vec<_> =
            (0..).zip(self.image()?.chunks(self.limits.chunk_bytes)).map(put).collect();
        let before = std::mem::replace(&mut self.chunks, changes.len() as u64);
        changes.extend((self.chunks..before).map(|number| Change::Delete { key: key(number) }));
        self.view.apply(self.applied.0, &changes).map_err(failed)
    }

    /// Restores the image in the view. It waits for the disk, because nothing can be applied or read
    /// before it has ended.
    fn load(&mut self) -> Result<(), StateError> {
        let (mut image, mut chunks) = (Vec::new(), 0_u64);
        let read =
            |number: u64| self.view.store().blocking(|| self.view.get(&number.to_be_bytes()));
        while let Some(chunk) = read(chunks).map_err(failed)? {
            image.extend(chunk);
            chunks += 1;
        }
        (self.chunks, self.applied) = (chunks, LogIndex(self.view.applied()));
        self.restore(&image)
    }
}

/// Runs a method of the state machine, and turns its panic into an error.
fn guarded<T>(method: &str, run: impl FnOnce() -> T) -> Result<T, StateError> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let text = formatted.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        StateError::new(format!("the state machine's `{method}` panicked: {text:.1000}"))
    })
}

fn failed(error: StoreError) -> StateError {
    if View::is_pending(&error) { StateError::pending() } else { StateError::new(error) }
}

const MALFORMED: Response<'static> = Response::Refused("the request is malformed");

impl<M: StateMachine> machine::StateMachine for Embedded<M> {
    type Command = Command;
    type Answer = Result<Command, StateError>;

    fn apply(&mut self, index: LogIndex, command: &Command) -> Self::Answer {
        assert!(index > self.applied, "entry {} is applied again", index.0);
        let response = match Request::decode(command.as_bytes())? {
            Some(Request::Apply(id, command)) => {
                let response = self.sessions.once(index.0, id, || {
                    let answer = guarded("apply", || self.machine.apply(command));
                    answer.map(|answer| Response::of_answer(&answer).encode())
                })?;
                self.sessions.evict(self.limits.sessions, self.limits.answer_bytes);
                response
            }
            Some(Request::Register(id, address)) => self.register(id, address).encode(),
            Some(Request::Retire(id)) => self.retire(id).encode(),
            Some(Request::Query(_) | Request::Members) | None => MALFORMED.encode(),
        };
        self.applied = index;
        Ok(response)
    }
}

impl<M: StateMachine> ReplicatedState for Embedded<M> {
    type Snapshot = SentState<ViewSnapshot>;

    fn set_members(&mut self, members: Membership) {
        self.members.voters = members.voters;
    }

    fn read(&self, query: &Command) -> Result<Command, StateError> {
        let answer = match Request::decode(query.as_bytes()) {
            Ok(Some(Request::Query(query))) => guarded("query", || self.machine.query(query)),
            Ok(Some(Request::Members)) => Ok(self.members.encode()),
            Ok(_) => return Ok(MALFORMED.encode()),
            Err(error) => Err(error),
        };
        Ok(match answer {
            Ok(answer) => Response::of_answer(&answer).encode(),
            Err(error) => Response::Refused(&error.to_string()).encode(),
        })
    }

    fn applied(&self) -> LogIndex {
        self.applied
    }

    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        self.save()?;
        self.view.begin_checkpoint().map_err(failed)
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        self.view.checkpointed().map(LogIndex).map_err(failed)
    }

    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.save()?;
        self.view.checkpoint().map(drop).map_err(failed)
    }

    fn snapshot(&self) -> Result<Self::Snapshot, StateError> {
        let snapshot =
            SentState::new(self.view.snapshot().map_err(failed)?, self.limits.chunk_bytes);
        Ok(snapshot.pending_if(|error| error.downcast_ref().is_some_and(View::is_pending)))
    }

    fn stage(&mut self, part: u32, content: &Command) -> Result<Staging, StateError> {
        match self.view.stage(part, content.as_bytes()) {
            Ok(()) => Ok(Staging::Done),
            Err(StageError::Part(_)) => Ok(Staging::Refused),
            Err(StageError::Engine(error)) => Err(failed(error)),
        }
    }

    fn finish_staging(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.view.finish_staging(upto.0).map_err(failed)
    }

    fn install(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.view.install(upto.0).map_err(failed)?;
        self.load()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embed::{BoxError, Call, Caller};
    use machine::StateMachine as _;
    use ringleader_core::quorum::ReplicaSet;
    use ringleader_storage::disk::{Disk, SimulatedDisk};
    use ringleader_storage::store::StoreOptions;
    use std::sync::Arc;

    /// Appends each command, and answers with all of them.
    struct Text(Vec<u8>);

    impl StateMachine for Text {
        fn apply(&mut self, command: &[u8]) -> Vec<u8> {
            self.0.extend(command);
            self.0.clone()
        }

        fn query(&self, _: &[u8]) -> Vec<u8> {
            self.0.clone()
        }

        fn snapshot(&self) -> Vec<u8> {
            self.0.clone()
        }

        fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
            self.0 = snapshot.to_vec();
            Ok(())
        }
    }

    const LIMITS: Limits = Limits { sessions: 2, answer_bytes: 300, chunk_bytes: 16 };

    fn empty() -> Embedded<Text> {
        let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
        let store = Store::open_on(&disk, StoreOptions::default()).unwrap();
        let mut state = Embedded::open(Text(Vec::new()), store.view(0), LIMITS).unwrap();
        state.set_members(Membership { voters: ReplicaSet::first(2), ..Membership::default() });
        state
    }

    fn write(state: &mut Embedded<Text>, request: &Command) -> Command {
        state.apply(state.applied.next(), request).unwrap()
    }

    /// The state that a restart would find after a checkpoint.
    fn restarted(mut state: Embedded<Text>) -> Embedded<Text> {
        let store = state.view.store().clone();
        store.blocking(|| state.checkpoint()).unwrap();
        Embedded::open(Text(Vec::new()), store.view(0), LIMITS).unwrap()
    }

    fn call(caller: &mut Caller, command: &[u8]) -> (Call, Command) {
        let call = caller.begin();
        let request = caller.request(&call, command);
        (call, request)
    }

    #[test]
    fn a_retry_gets_the_first_answer_also_after_a_snapshot() {
        let (mut state, mut caller) = (empty(), Caller::new(1));
        let [(_, first), (_, second)] = [b"a", b"b"].map(|it| call(&mut caller, it));
        assert_eq!(write(&mut state, &second), Response::Done(b"b").encode());
        assert_eq!(write(&mut state, &first), Response::Done(b"ba").encode());
        let mut state = restarted(state);
        assert_eq!(write(&mut state, &second), Response::Done(b"b").encode());
        assert_eq!(state.machine.0, b"ba");
    }

    #[test]
    fn an_evicted_session_applies_nothing_again() {
        let (mut state, mut caller) = (empty(), Caller::new(1));
        let (mut doubted, first) = call(&mut caller, b"a");
        let (mut unsent, _) = call(&mut caller, b"b");
        write(&mut state, &first);
        for other in [2, 3] {
            write(&mut state, &call(&mut Caller::new(other), b"-").1);
        }
        let mut state = restarted(state);
        assert_eq!(write(&mut state, &first), Response::Expired(4).encode());
        doubted.doubt();
        assert!(!caller.renew(&mut doubted, 4) && caller.renew(&mut unsent, 4));
        let answer = write(&mut state, &caller.request(&unsent, b"b"));
        assert_eq!(answer, Response::Done(b"a--b").encode());
    }

    #[test]
    fn an_evicted_or_acknowledged_answer_is_not_computed_again() {
        let (mut state, mut caller) = (empty(), Caller::new(1));
        let (ended, first) = call(&mut caller, b"a");
        write(&mut state, &first);
        caller.end(ended);
        let (_, long) = call(&mut caller, &[0; 300]);
        write(&mut state, &long);
        assert_eq!(write(&mut state, &first), Response::Expired(3).encode());
        assert_eq!(write(&mut state, &long), Response::Expired(4).encode());
        assert_eq!(state.machine.0.len(), 301);
    }

    #[test]
    fn a_shorter_image_leaves_no_old_chunks() {
        let mut state = empty();
        write(&mut state, &call(&mut Caller::new(1), &[7; 300]).1);
        let mut state = restarted(state);
        state.machine.0.clear();
        write(&mut state, &call(&mut Caller::new(2), b"a").1);
        assert_eq!(restarted(state).machine.0, b"a");
    }

    #[test]
    fn an_id_is_used_once_and_one_member_stays() {
        let mut state = empty();
        let [zero, one, new] = [0, 1, 5].map(ReplicaId);
        for (request, is_done) in [
            (Request::Register(one, "a:1"), false),
            (Request::Retire(new), false),
            (Request::Register(new, "a:1"), true),
            (Request::Register(new, "a:1"), true),
            (Request::Register(new, "b:1"), false),
            (Request::Retire(new), true),
            (Request::Register(new, "a:1"), false),
            (Request::Retire(zero), true),
            (Request::Retire(one), false),
            (Request::Retire(ReplicaId(64)), false),
        ] {
            let answer = write(&mut state, &request.encode());
            assert_eq!(answer == Response::Done(&[]).encode(), is_done, "{request:?}");
            state = restarted(state);
        }
    }

    /// The requests and the image of format version 1, one on each line.
    fn fixture() -> Vec<Vec<u8>> {
        let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
        let lines = include_str!("fixture-v1.hex").lines();
        lines.map(|line| line.as_bytes().chunks(2).map(byte).collect()).collect()
    }

    #[test]
    fn version_1_keeps_its_bytes() {
        let (mut state, fixture) = (empty(), fixture());
        let requests = [
            call(&mut Caller::new(7), b"ab").1,
            Request::Register(ReplicaId(5), "a:1").encode(),
            Request::Retire(ReplicaId(1)).encode(),
        ];
        for (request, bytes) in requests.iter().zip(&fixture) {
            assert_eq!(request.as_bytes(), bytes);
            write(&mut state, request);
        }
        assert_eq!(state.image().unwrap(), fixture[3]);
        let mut restored = empty();
        restored.restore(&fixture[3]).unwrap();
        assert_eq!(restored.image().unwrap(), fixture[3]);
    }

    #[test]
    fn damage_and_later_versions_are_refused() {
        let (mut state, image) = (empty(), fixture().remove(3));
        for at in 0..image.len() {
            let mut damaged = image.clone();
            damaged[at] ^= 2;
            let error = state.restore(&damaged).unwrap_err().to_string();
            assert!(error.contains(if at == 0 { "version 3" } else { "damaged" }), "{error}");
            assert!(state.restore(&image[..at]).is_err());
        }
        assert_eq!(write(&mut state, &Command::new(*b"junk")), MALFORMED.encode());
        assert!(state.apply(LogIndex(2), &Command::new([b'E', 2, 0])).is_err());
    }
}
