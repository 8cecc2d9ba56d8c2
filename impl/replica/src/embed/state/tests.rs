//! Tests of the adapter for in-memory machines: sessions, batches, application versions and the
//! exact bytes of each format version.

use super::*;
use crate::embed::bookkeeping::MALFORMED;
use crate::embed::{
    Amendment, BoxError, Call, Caller, Context, Halt, Items, NEEDS_TABLE, Request, Response,
    TableEdit, Watched,
};
use machine::StateMachine as _;
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::NodeId;
use ringleader_protocols::host::member_table::Edit;
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::store::StoreOptions;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::{Duration, UNIX_EPOCH};

/// A machine that appends each command to a text, and answers with the whole text. The command
/// `@` sets a timer for `!` in ten microseconds, and `!` emits the time.
struct Text(Vec<u8>);

impl StateMachine for Text {
    fn apply(&mut self, cx: &mut Context, command: &[u8]) -> Result<Vec<u8>, Halt> {
        match command {
            b"@" => cx.wake_at(cx.now() + Duration::from_micros(10), "!")?,
            b"!" => cx.emit(cx.now().duration_since(UNIX_EPOCH).unwrap().as_micros().to_string()),
            _ => {}
        }
        self.0.extend(command);
        Ok(self.0.clone())
    }

    fn migrate(&mut self, _: &mut Context, versions: RangeInclusive<u64>) -> Result<(), Halt> {
        self.0.extend(format!("{versions:?}").bytes());
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        Some(self.0.len() as u64)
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

/// The id of the local member's caller in these tests.
const OWN: u64 = 7;

fn open(store: &Store, version: u64) -> Result<Embedded<Text>, StateError> {
    let bridge = Rc::new(Bridge::new(version, Arc::default(), OWN, || ()));
    let bookkeeping = Bookkeeping::new(Kind::InMemory, store.view(0), LIMITS, bridge);
    store.blocking(|| with_text(Vec::new(), bookkeeping))
}

fn with_text(text: Vec<u8>, bookkeeping: Bookkeeping) -> Result<Embedded<Text>, StateError> {
    let place = Place::new(Box::new(InMemory(Text(text))));
    Embedded::open(Keeper::new(place, Workers::new(|job| job())), bookkeeping, Rc::default())
}

fn empty() -> Embedded<Text> {
    empty_of_version(2)
}

fn empty_of_version(version: u64) -> Embedded<Text> {
    let disk: Arc<dyn Disk> = Arc::new(SimulatedDisk::new());
    let store = Store::open_on(&disk, StoreOptions::default()).unwrap();
    let mut state = open(&store, version).unwrap();
    state.set_members(Membership { voters: ReplicaSet::first(2), ..Membership::default() });
    state
}

fn write(state: &mut Embedded<Text>, request: &Command) -> Command {
    try_write(state, request).unwrap()
}

/// Applies the next entry as a replica does.
fn try_write(state: &mut Embedded<Text>, request: &Command) -> Result<Command, StateError> {
    let entry = state.applied().next();
    while crate::state::unless_pending(state.advance(entry, request, &mut || true))? != Some(true) {
    }
    state.apply(entry, request)
}

/// Checkpoints the state, and returns it as a restart would find it.
fn restarted(mut state: Embedded<Text>) -> Embedded<Text> {
    let store = state.bookkeeping.view.store().clone();
    store.blocking(|| state.checkpoint()).unwrap();
    open(&store, 2).unwrap()
}

impl Embedded<Text> {
    fn text(&self) -> Vec<u8> {
        self.keeper.place.with(|it| Ok(it.0.0.clone())).unwrap()
    }

    fn set_text(&self, text: Vec<u8>) {
        self.keeper.place.put_back(Box::new(InMemory(Text(text))));
    }

    fn image(&self) -> Vec<u8> {
        self.bookkeeping.head().image(self.text())
    }

    fn restore(&mut self, image: &[u8]) -> Result<(), StateError> {
        let text = self.bookkeeping.restore(image)?.to_vec();
        self.set_text(text);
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
    assert_eq!(state.text(), b"ba");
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
    assert_eq!(state.text().len(), 301);
}

/// One of the two members replays the commands without running its machine, so it stores different
/// answers.
#[test]
fn members_on_disk_accept_the_same_commands_whichever_answers_they_hold() {
    let store = empty().bookkeeping.view.store().clone();
    let mut caller = Caller::new(1);
    let calls: Vec<_> = (0..9).map(|_| call(&mut caller, b"")).collect();
    let accepted = [0, u64::MAX].map(|held| {
        let mut bookkeeping =
            Bookkeeping::new(Kind::OnDisk, store.new_view(), LIMITS, Rc::default());
        bookkeeping.held = held;
        let (mut state, mut accepted) = (with_text(vec![0; 500], bookkeeping).unwrap(), Vec::new());
        for at in [1, 2, 3, 0, 5, 6, 7, 8, 4, 8] {
            let response = write(&mut state, &calls[at].1);
            if !matches!(Response::decode(&response), Some(Response::Expired(_))) {
                accepted.push(at);
            }
            assert!(state.bookkeeping.head().image(Vec::new()).len() < 4 * LIMITS.answer_bytes);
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
    state.set_text(Vec::new());
    write(&mut state, &call(&mut Caller::new(2), b"a").1);
    assert_eq!(restarted(state).text(), b"a");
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

/// Returns the recorded requests and image of format version 1.
fn fixture() -> Vec<Vec<u8>> {
    lines_of(include_str!("../fixture-v1.hex"))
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
    let on_disk = Bookkeeping::new(
        Kind::OnDisk,
        state.bookkeeping.view.store().view(1),
        LIMITS,
        Rc::default(),
    );
    found.push(on_disk.head().image(7_u64.to_le_bytes().into()));
    assert_eq!(found, lines_of(include_str!("../fixture-v2.hex")));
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
        damaged[at] ^= 4;
        let error = state.restore(&damaged).unwrap_err().to_string();
        assert!(error.contains(if at == 0 { "version 5" } else { "damaged" }), "{error}");
        assert!(state.restore(&image[..at]).is_err());
    }
    assert_eq!(write(&mut state, &Command::new(*b"junk")), MALFORMED.encode());
    assert!(try_write(&mut state, &Command::new([b'E', 5, 0])).is_err());
}

fn batch(caller: &mut Caller, required: u64, commands: &[&[u8]]) -> (Call, Command) {
    let call = caller.begin();
    let request = caller.batch(&call, required, commands.iter().copied());
    (call, request)
}

fn answers(response: &Command) -> Vec<Vec<u8>> {
    let Some(Response::Answers(_, items)) = Response::decode(response) else {
        panic!("{response:?}")
    };
    items.map(|it| it[1..].to_vec()).collect()
}

#[test]
fn a_batch_that_has_overtaken_another_waits_for_it() {
    let (mut state, mut caller) = (empty(), Caller::new(1));
    let [(_, first), (_, second)] =
        [[&b"a"[..], b"b"], [b"c", b"d"]].map(|it| batch(&mut caller, 0, &it));
    assert_eq!(write(&mut state, &second), Response::Early.encode());
    assert_eq!(answers(&write(&mut state, &first)), [&b"a"[..], b"ab"]);
    let mut state = restarted(state);
    for _ in 0..2 {
        assert_eq!(answers(&write(&mut state, &second)), [&b"abc"[..], b"abcd"]);
    }
    assert_eq!((state.text(), state.bookkeeping.held()), (b"abcd".to_vec(), 8));
}

#[test]
fn a_batch_that_was_given_up_is_not_applied_after_a_later_one() {
    let (mut state, mut caller) = (empty(), Caller::new(1));
    let (given_up, late) = batch(&mut caller, 0, &[b"a"]);
    caller.end(given_up);
    write(&mut state, &batch(&mut caller, 0, &[b"b"]).1);
    assert_eq!(write(&mut state, &late), Response::Expired(2).encode());
    assert_eq!(state.text(), b"b");
}

#[test]
fn a_checkpoint_waits_for_the_end_of_a_batch_that_is_applied_in_slices() {
    let (mut state, entry) = (empty(), LogIndex(2));
    write(&mut state, &Request::Compare.encode());
    let request = batch(&mut Caller::new(OWN), 0, &[b"a", b"b", b"c"]).1;
    for text in [&b"a"[..], b"ab"] {
        assert!(state.advance(entry, &request, &mut || false).unwrap_err().is_pending());
        state.begin_checkpoint().unwrap();
        state.checkpointed().unwrap();
        assert_eq!((state.text(), state.view().applied()), (text.to_vec(), 0));
    }
    let lent = state.keeper.place.take(Errand::Call).unwrap();
    assert!(state.advance(entry, &request, &mut || false).unwrap_err().is_pending());
    state.keeper.place.put_back(lent);
    let response = write(&mut state, &request);
    state.checkpointed().unwrap();
    assert_eq!(state.view().applied(), entry.0);
    assert_eq!(state.bookkeeping.bridge.take_answers(), [(1, answers(&response))]);
    assert_eq!(restarted(state).text(), b"abc");
}

#[test]
fn only_the_callers_own_member_gets_the_answers_that_a_response_leaves_out() {
    let (mut state, long) = (empty(), vec![0; crate::embed::ANSWERS_BYTES_MAX]);
    for (caller, kept) in [(1, 0), (OWN, 1)] {
        let response = write(&mut state, &batch(&mut Caller::new(caller), 0, &[&long, b"", b""]).1);
        let own = state.bookkeeping.bridge.take_answers();
        assert_eq!((answers(&response).len(), own.len()), (1, kept));
        assert!(own.iter().all(|it| it.1.len() == 3));
    }
}

#[test]
fn a_command_waits_for_the_version_of_every_member_and_then_stops_an_older_one() {
    let (mut new, mut old, mut caller) = (empty(), empty_of_version(1), Caller::new(1));
    let announce = |node, version| Request::Announce(NodeId(node), version).encode();
    let (call, refused) = batch(&mut caller, 2, &[b"a"]);
    for state in [&mut new, &mut old] {
        write(state, &announce(0, 2));
        write(state, &announce(1, 1));
        let response = write(state, &refused);
        let words = "it needs version 2 of the application, and member 1 has version 1";
        assert_eq!(response, Response::NeedsUpgrade(words).encode());
        write(state, &announce(1, 2));
        assert_eq!(write(state, &refused), response, "a late copy is refused too");
    }
    caller.end(call);
    let accepted = batch(&mut caller, 2, &[b"b"]).1;
    assert_eq!(answers(&write(&mut new, &accepted)), [b"b"]);
    let halt = try_write(&mut old, &accepted).unwrap_err().to_string();
    assert!(halt.contains("needs version 2") && old.text().is_empty(), "{halt}");

    write(&mut new, &announce(1, 1));
    assert_eq!(answers(&write(&mut new, &batch(&mut caller, 2, &[b"c"]).1)), [b"bc"]);
    let store = restarted(new).bookkeeping.view.store().clone();
    assert!(open(&store, 1).err().unwrap().to_string().contains("needs version 2"));
}

#[test]
fn a_malformed_batch_applies_nothing() {
    let (mut state, whole) = (empty(), batch(&mut Caller::new(1), 0, &[b"a", b"b"]).1);
    for length in 3..whole.len() {
        assert_eq!(
            write(&mut state, &Command::new(&whole.as_bytes()[..length])),
            MALFORMED.encode()
        );
    }
    assert_eq!((state.text(), Items(&[9, 0, 0, 0, 1]).count()), (Vec::new(), 0));
}

#[test]
fn version_3_keeps_its_bytes() {
    let (mut state, founders, added) = (empty(), ReplicaSet::first(2), NodeId(5));
    let requests = [
        Request::Found([9; 16]).encode(),
        Request::Announce(NodeId(0), 2).encode(),
        Request::Announce(NodeId(1), 3).encode(),
        batch(&mut Caller::new(OWN), 2, &[b"a", b"bc"]).1,
        Request::Compare.encode(),
        Request::Register(ReplicaId(5), "a:1").encode(),
        Request::Amend(founders, added, Amendment::Move("b:2")).encode(),
        Request::Amend(founders, NodeId(1), Amendment::Demote).encode(),
        Request::Amend(founders, NodeId(1), Amendment::Reinstate).encode(),
    ];
    let mut found = Vec::new();
    for request in requests {
        assert!(matches!(write(&mut state, &request).as_bytes(), [0 | 5, ..]), "{request:?}");
        found.push(request.as_bytes().to_vec());
    }
    found.push(state.image());
    assert_eq!(found, lines_of(include_str!("../fixture-v3.hex")));
    let mut restored = empty();
    restored.restore(&state.image()).unwrap();
    assert_eq!((restored.image(), restored.bookkeeping.cluster()), (state.image(), Some([9; 16])));
    assert_eq!(restored.members().added()[&added], "b:2");
}

fn write_at(state: &mut Embedded<Text>, time: u64, request: &Command) -> Command {
    write(state, &Request::stamped(request, time))
}

#[test]
fn a_timer_fires_once_and_not_early_by_a_time_that_never_goes_back() {
    let (mut state, mut caller, fire) = (empty(), Caller::new(1), Request::Fire(3).encode());
    write_at(&mut state, 100, &batch(&mut caller, 0, &[b"@"]).1);
    write_at(&mut state, 50, &batch(&mut caller, 0, &[b"@"]).1);
    write_at(&mut state, 109, &fire);
    assert_eq!(state.text(), b"@@");
    let mut state = restarted(state);
    for time in [110, 120] {
        write_at(&mut state, time, &fire);
    }
    assert_eq!(state.text(), b"@@!!");
    let after = |index| state.bookkeeping.bridge.feed.poll(0, index, Waker::noop());
    assert_eq!(after(0), Poll::Ready(Some(Watched::Skipped(5))));
    for index in [6, 7] {
        assert_eq!(
            after(index - 1),
            Poll::Ready(Some(Watched::Events(index, vec![b"110".into()])))
        );
    }
    assert_eq!(after(7), Poll::Pending);
}

#[test]
fn the_state_migrates_once_before_the_first_command_that_needs_it_and_only_then_is_compared() {
    let (mut state, migrate) = (empty(), Request::Migrate(2).encode());
    for node in [0, 1] {
        write_at(&mut state, 1, &migrate);
        write_at(&mut state, 1, &Request::Announce(NodeId(node), 2).encode());
    }
    write_at(&mut state, 1, &Request::Compare.encode());
    write_at(&mut state, 1, &batch(&mut Caller::new(1), 2, &[b"a"]).1);
    write_at(&mut state, 1, &Request::Compare.encode());
    assert_eq!(state.bookkeeping.bridge.digests(), [(7, 6)]);
    let mut state = restarted(state);
    write_at(&mut state, 1, &migrate);
    assert_eq!(state.text(), b"1..=2a");
}

#[test]
fn version_4_keeps_its_bytes() {
    let (mut state, mut caller) = (empty(), Caller::new(OWN));
    let requests = [
        Request::Announce(NodeId(0), 2).encode(),
        Request::Announce(NodeId(1), 2).encode(),
        Request::Migrate(2).encode(),
        batch(&mut caller, 0, &[b"@"]).1,
        Request::Leap(1 << 40).encode(),
        batch(&mut caller, 0, &[b"@"]).1,
        Request::Fire(2).encode(),
    ];
    let mut found = Vec::new();
    for (time, request) in (1..).zip(requests) {
        let request = Request::stamped(&request, 4 * time);
        assert!(matches!(write(&mut state, &request).as_bytes(), [0 | 5, ..]), "{request:?}");
        found.push(request.as_bytes().to_vec());
    }
    found.push(state.image());
    assert_eq!(found, lines_of(include_str!("../fixture-v4.hex")));
    assert_eq!((state.text(), state.bookkeeping.held()), (b"1..=2@@!".to_vec(), (1 << 40) + 3));
    let mut restored = empty();
    restored.restore(&state.image()).unwrap();
    assert_eq!(restored.image(), state.image());
    assert!(restored.bookkeeping.timeline().timers().eq([34]));
}

#[test]
fn shrinking_images_leave_no_rows_behind_although_none_is_flushed() {
    let mut state = empty();
    for length in [900, 500, 100] {
        write(&mut state, &Request::Compare.encode());
        state.set_text(vec![1; length]);
        state
            .save(encode(state.bookkeeping.head(), Ok(Box::new(move || vec![1; length]))))
            .unwrap();
        if length == 900 {
            state = restarted(state);
        }
    }
    assert_eq!(restarted(state).text(), [1; 100]);
}
