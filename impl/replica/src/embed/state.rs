//! The adapter between a [`StateMachine`] and the host. The machine's snapshot is part of the ledger's image.

use super::encoding::Response;
use super::ledger::{EmbeddedState, Kind, Ledger, Limits, failed};
use super::machine::{StateMachine, attempted, guarded};
use super::members::Members;
use crate::host::States;
use crate::state::{ReplicatedState, SentState, Staging, StateError};
use ringleader_core::group::Membership;
use ringleader_core::ids::LogIndex;
use ringleader_core::machine;
use ringleader_storage::engine::Engine;
use ringleader_storage::store::{Store, View, ViewSnapshot};
use ringleader_wire::Command;
use std::cell::Cell;
use std::rc::Rc;

/// A [`StateMachine`] as the state of a replica.
pub struct Embedded<M> {
    lent: Lent<M>,
    ledger: Ledger,
}

/// The machine, and the place to which it returns if its replica ends without having used it. A new member with an id
/// below 64 starts with a replica in the slot of that id, which the member table may replace.
struct Lent<M> {
    machine: Option<M>,
    unused: Option<Rc<Cell<Option<M>>>>,
}

impl<M> Lent<M> {
    fn get(&self) -> &M {
        self.machine.as_ref().expect("only `drop` takes it")
    }

    fn get_mut(&mut self) -> &mut M {
        self.unused = None;
        self.machine.as_mut().expect("only `drop` takes it")
    }
}

impl<M> Drop for Lent<M> {
    fn drop(&mut self) {
        if let Some(place) = &self.unused {
            place.set(self.machine.take());
        }
    }
}

impl<M: StateMachine + 'static> Embedded<M> {
    /// The states of a host with this one machine. It is restored from the store, if that has a snapshot.
    pub fn states(machine: M, store: Store, limits: Limits) -> States<Self> {
        let place = Rc::new(Cell::new(Some(machine)));
        let open = move |_, view| {
            let machine = place.take().ok_or_else(|| StateError::new("a second group"))?;
            let mut state = Self::open(machine, view, limits)?;
            state.lent.unused = (state.ledger.applied == LogIndex::ZERO).then(|| Rc::clone(&place));
            Ok(state)
        };
        States::Stored { store, home_groups: 1, open: Box::new(open) }
    }
}

impl<M: StateMachine> Embedded<M> {
    fn open(machine: M, view: View, limits: Limits) -> Result<Self, StateError> {
        let lent = Lent { machine: Some(machine), unused: None };
        let mut state = Self { lent, ledger: Ledger::new(Kind::InMemory, view, limits) };
        if state.ledger.view.applied() > 0 {
            state.load()?;
        }
        Ok(state)
    }

    /// The state machine.
    pub fn machine(&self) -> &M {
        self.lent.get()
    }

    /// The members.
    pub fn members(&self) -> &Members {
        &self.ledger.members
    }

    fn save(&mut self) -> Result<(), StateError> {
        if !self.ledger.has_changed() {
            return Ok(());
        }
        self.ledger.save(guarded("snapshot", || self.lent.get().snapshot())?)
    }

    fn load(&mut self) -> Result<(), StateError> {
        self.ledger.load(|snapshot| attempted("restore", || self.lent.get_mut().restore(snapshot)))
    }
}

impl<M: StateMachine + 'static> EmbeddedState for Embedded<M> {
    fn members(&self) -> &Members {
        &self.ledger.members
    }
}

impl<M: StateMachine> machine::StateMachine for Embedded<M> {
    type Command = Command;
    type Answer = Result<Command, StateError>;

    fn apply(&mut self, index: LogIndex, request: &Command) -> Self::Answer {
        self.ledger.apply(index, request, |command| {
            let answer = guarded("apply", || self.lent.get_mut().apply_at(index.0, command));
            answer.map(|answer| Response::of_answer(&answer).encode())
        })
    }
}

impl<M: StateMachine> ReplicatedState for Embedded<M> {
    type Snapshot = SentState<ViewSnapshot>;

    fn set_members(&mut self, members: Membership) {
        self.ledger.members.voters = members.voters;
    }

    fn read(&self, request: &Command) -> Result<Command, StateError> {
        self.ledger.read(request, |query| guarded("query", || self.machine().query(query)))
    }

    fn applied(&self) -> LogIndex {
        self.ledger.applied
    }

    fn begin_checkpoint(&mut self) -> Result<(), StateError> {
        self.save()?;
        self.ledger.view.begin_checkpoint().map_err(failed)
    }

    fn checkpointed(&mut self) -> Result<LogIndex, StateError> {
        self.ledger.view.checkpointed().map(LogIndex).map_err(failed)
    }

    fn checkpoint(&mut self) -> Result<(), StateError> {
        self.save()?;
        self.ledger.view.checkpoint().map(drop).map_err(failed)
    }

    fn snapshot(&self) -> Result<Self::Snapshot, StateError> {
        self.ledger.snapshot()
    }

    fn stage(&mut self, part: u32, content: &Command) -> Result<Staging, StateError> {
        self.ledger.stage(part, content.as_bytes())
    }

    fn finish_staging(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.ledger.view.finish_staging(upto.0).map_err(failed)
    }

    fn install(&mut self, upto: LogIndex) -> Result<(), StateError> {
        self.ledger.view.install(upto.0).map_err(failed)?;
        self.load()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::embed::ledger::MALFORMED;
    use crate::embed::{BoxError, Call, Caller, NEEDS_TABLE, Request, TableEdit};
    use machine::StateMachine as _;
    use ringleader_core::host::NodeId;
    use ringleader_core::host::member_table::Edit;
    use ringleader_core::ids::ReplicaId;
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
        state.apply(state.applied().next(), request).unwrap()
    }

    /// The state that a restart would find after a checkpoint.
    fn restarted(mut state: Embedded<Text>) -> Embedded<Text> {
        let store = state.ledger.view.store().clone();
        store.blocking(|| state.checkpoint()).unwrap();
        Embedded::open(Text(Vec::new()), store.view(0), LIMITS).unwrap()
    }

    impl Embedded<Text> {
        fn image(&self) -> Vec<u8> {
            self.ledger.image(&self.machine().0)
        }

        fn restore(&mut self, image: &[u8]) -> Result<(), StateError> {
            self.lent.get_mut().0 = self.ledger.restore(image)?.to_vec();
            Ok(())
        }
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
        assert_eq!(state.machine().0, b"ba");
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
        assert_eq!(state.machine().0.len(), 301);
    }

    /// One member has replayed the commands without its machine, and so has other answers.
    #[test]
    fn members_on_disk_accept_the_same_commands_whichever_answers_they_hold() {
        let store = empty().ledger.view.store().clone();
        let mut caller = Caller::new(1);
        let calls: Vec<_> = (0..9).map(|_| call(&mut caller, b"")).collect();
        let accepted = [Response::Done(&[0; 500]), Response::Lost].map(|answer| {
            let (mut ledger, mut accepted) =
                (Ledger::new(Kind::OnDisk, store.new_view(), LIMITS), Vec::new());
            for at in [1, 2, 3, 0, 5, 6, 7, 8, 4, 8] {
                let run = |_: &[u8]| {
                    accepted.push(at);
                    Ok(answer.encode())
                };
                ledger.apply(ledger.applied.next(), &calls[at].1, run).unwrap();
                assert!(ledger.image(&[]).len() < 4 * LIMITS.answer_bytes);
            }
            accepted
        });
        assert_eq!(accepted[0], accepted[1]);
        assert_eq!(accepted[0][..4], [1, 2, 3, 0]);
    }

    #[test]
    fn a_shorter_image_leaves_no_old_chunks() {
        let mut state = empty();
        write(&mut state, &call(&mut Caller::new(1), &[7; 300]).1);
        let mut state = restarted(state);
        state.lent.get_mut().0.clear();
        write(&mut state, &call(&mut Caller::new(2), b"a").1);
        assert_eq!(restarted(state).machine().0, b"a");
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

    /// The requests and the image of format version 1.
    fn fixture() -> Vec<Vec<u8>> {
        lines_of(include_str!("fixture-v1.hex"))
    }

    fn lines_of(hex: &str) -> Vec<Vec<u8>> {
        let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
        hex.lines().map(|line| line.as_bytes().chunks(2).map(byte).collect()).collect()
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
        assert_eq!(state.image(), fixture[3]);
        let mut restored = empty();
        restored.restore(&fixture[3]).unwrap();
        assert_eq!(restored.image(), fixture[3]);
    }

    /// Version 2 begins with the first edit of the member table.
    #[test]
    fn version_2_keeps_its_bytes() {
        let (mut state, founders) = (empty(), ReplicaSet::first(2));
        state.restore(&fixture()[3]).unwrap();
        let (first, second) = (NodeId(1 << 40), NodeId(7));
        let edits = [
            (Edit::Admit { node: first, store: 9, votes: false }, "b:2"),
            (Edit::Admit { node: second, store: 10, votes: true }, "c:3"),
            (Edit::Retire(second), ""),
            (Edit::Unlist(second), ""),
            (Edit::Release { version: 4, upto: LogIndex(1) }, ""),
        ];
        let mut found = Vec::new();
        for (edit, address) in edits {
            let request = Request::Edit(TableEdit { founders, edit, address }).encode();
            assert_eq!(write(&mut state, &request), Response::Done(&[]).encode());
            found.push(request.as_bytes().to_vec());
        }
        let edit = Edit::KeepOnly(first);
        found.push(
            Request::Edit(TableEdit { founders, edit, address: "" }).encode().as_bytes().to_vec(),
        );
        found.push(state.image());
        let on_disk = Ledger::new(Kind::OnDisk, state.ledger.view.store().view(1), LIMITS);
        found.push(on_disk.image(&7_u64.to_le_bytes()));
        assert_eq!(found, lines_of(include_str!("fixture-v2.hex")));
        let mut restored = empty();
        restored.restore(&state.image()).unwrap();
        assert_eq!(restored.members(), state.members());
        let late = write(&mut restored, &Request::Retire(ReplicaId(5)).encode());
        assert_eq!(late, Response::Refused(NEEDS_TABLE).encode());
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
        assert!(state.apply(LogIndex(2), &Command::new([b'E', 3, 0])).is_err());
    }
}
