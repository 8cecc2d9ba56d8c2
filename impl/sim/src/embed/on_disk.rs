//! Simulates a state machine that keeps its state in its own files.
//!
//! The files are real and live in a temporary directory, so that any database can be simulated. A
//! crash replaces them with a copy. For a killed process, the copy is made just before the process
//! is dropped. For a power loss, the copy is made after the last `sync`.
//!
//! Some databases hand each commit to the kernel, and others keep commits in memory until a sync.
//! To get both behaviors from every database, the simulation occasionally calls `sync` without the
//! member's knowledge.

use super::application::{Effect, Input};
use super::member::failure;
use super::oracle::{Answering, Observed, SharedOracle, encode, fresh};
use super::subject::{Subject, Surroundings};
use crate::random::Random;
use crate::violation::Violation;
use ringleader_replica::embed::{Batch, BoxError, Context, DiskStateMachine, OnDisk, Records};
use ringleader_replica::host::States;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};
use tempfile::TempDir;

/// The error with which the simulation aborts a restore, in order to crash the member partway
/// through it.
pub(super) const INTERRUPTED: &str = "the simulation interrupts this restore";

type Open<'a, M> = &'a dyn Fn(&Path) -> Result<M, BoxError>;

/// Opens a [`DiskStateMachine`] in the directories of one run.
pub(super) struct WithFiles<'a, M> {
    open: Open<'a, M>,
    root: TempDir,
}

impl<'a, M> WithFiles<'a, M> {
    pub(super) fn new(open: Open<'a, M>) -> Result<Self, Violation> {
        Ok(Self { open, root: TempDir::new().map_err(failure)? })
    }

    /// Returns the directory of a machine's live files, and the directory of their copy from the
    /// last sync.
    fn directories(&self, name: &str) -> [PathBuf; 2] {
        [name, &format!("{name}.synced")].map(|it| self.root.path().join(it))
    }

    fn open(&self, name: &str) -> Result<DiskMachine<M>, Violation> {
        let [live, _] = self.directories(name);
        fs::create_dir_all(&live).map_err(failure)?;
        let opened = (self.open)(&live);
        opened
            .map(DiskMachine)
            .map_err(|it| failure(format!("the state machine does not open: {it}")))
    }
}

/// Makes `to` a copy of the directory `from`. If `from` does not exist, `to` is left empty.
fn mirror(from: &Path, to: &Path) -> io::Result<()> {
    if to.try_exists()? {
        fs::remove_dir_all(to)?;
    }
    fs::create_dir(to)?;
    for entry in from.try_exists()?.then(|| fs::read_dir(from)).transpose()?.into_iter().flatten() {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            mirror(&entry.path(), &to.join(entry.file_name()))?;
        } else {
            fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

fn command_of(input: &Input) -> &[u8] {
    let Input::Command(command) = input else { unreachable!("a state on disk has no `migrate`") };
    command
}

pub(super) struct DiskMachine<M>(M);

impl<M: DiskStateMachine> Answering for DiskMachine<M> {
    fn apply(&mut self, cx: &mut Context, input: &Input) -> Vec<u8> {
        let command = command_of(input);
        let (index, mut answer) = (cx.index(), Vec::new());
        let applied = self.0.apply(Batch::new(&mut |apply| {
            answer = apply(cx, command)?;
            Ok(index)
        }));
        applied.unwrap_or_else(|it| panic!("it failed: {it}"));
        assert!(cx.timers().is_empty(), "a state on disk cannot set timers");
        let applied = self.0.applied().unwrap_or_else(|it| panic!("`applied` failed: {it}"));
        assert!(applied == index, "after the command {index}, `applied` returns {applied}");
        answer
    }

    fn query(&self, query: &[u8]) -> Option<Vec<u8>> {
        Some(self.0.query(query).unwrap_or_else(|it| panic!("`query` failed: {it}")))
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest().unwrap_or_else(|it| panic!("`digest` failed: {it}"))
    }
}

impl<M: DiskStateMachine> Subject for WithFiles<'_, M> {
    type Machine = DiskMachine<M>;
    type State = OnDisk;

    fn references(&self) -> Result<[Self::Machine; 2], Violation> {
        Ok([self.open("reference")?, self.open("twin")?])
    }

    fn states(
        &self,
        it: Surroundings,
        oracle: &SharedOracle<Self::Machine>,
    ) -> Result<States<OnDisk>, Violation> {
        let name = it.member.to_string();
        let observed = Observed::new(self.open(&name)?, oracle, &it.position);
        let (directories, random) = (self.directories(&name), Random::fork(it.seed, 0));
        let mut machine = Member { observed, directories, random, is_checked: false };
        // An interrupted restore may have left the files in any state, so the state is compared
        // with the reference only once it is used.
        let applied = machine.observed.machine.0.applied().map_err(failure)?;
        machine.is_checked = applied == 0;
        machine.observed.set_position(machine.position_at(applied));
        let settings = (it.limits, it.seed, Rc::default());
        Ok(OnDisk::states(Box::new(machine), (it.store, it.disk), settings, it.workers))
    }

    fn crash(&self, member: u8, random: &mut Random, kill: impl FnOnce()) -> Result<(), Violation> {
        let ([live, synced], killed) =
            (self.directories(&member.to_string()), self.root.path().join("killed"));
        let left = if random.chance(500_000) { &synced } else { &live };
        mirror(left, &killed).map_err(failure)?;
        kill();
        mirror(&killed, &live).map_err(failure)
    }
}

/// A member's machine.
struct Member<M> {
    observed: Observed<DiskMachine<M>>,
    directories: [PathBuf; 2],
    random: Random,
    /// Whether the state found at startup has been compared with the reference, or has been
    /// replaced by a restore.
    is_checked: bool,
}

impl<M: DiskStateMachine> Member<M> {
    fn position_at(&self, index: u64) -> usize {
        self.observed
            .oracle
            .lock()
            .indexes
            .range(..=index)
            .next_back()
            .map_or(0, |(_, &position)| position)
    }
}

impl<M: DiskStateMachine> DiskStateMachine for Member<M> {
    fn applied(&self) -> Result<u64, BoxError> {
        self.observed.machine.0.applied()
    }

    /// Applies a batch to the application's machine, and checks the answers. The reference gets each
    /// command as a batch of its own, so this also checks that the ends of batches do not matter.
    fn apply(&mut self, batch: Batch<'_>) -> Result<(), BoxError> {
        if !std::mem::replace(&mut self.is_checked, true) {
            self.observed.observe_restore(self.observed.position());
            self.observed.oracle.lock().reopens += 1;
        }
        let (mut commands, mut answers) = (Vec::new(), Vec::new());
        let last = batch.run(|cx, command| {
            let (number, position) = self.observed.before_apply(cx, command);
            commands.push((fresh(cx), self.observed.oracle.lock().commands[number].clone()));
            Ok(encode(position, 0))
        })?;
        let machine = &mut self.observed.machine.0;
        machine.apply(Batch::new(&mut |apply| {
            for (cx, input) in &mut commands {
                answers.push(Effect::new(input.clone(), apply(cx, command_of(input))?, cx));
            }
            Ok(last)
        }))?;
        let applied = machine.applied()?;
        if applied != last || answers.len() != commands.len() {
            return Err(format!(
                "after a batch up to the command {last}, `applied` returns {applied}"
            )
            .into());
        }
        if self.random.chance(200_000) {
            machine.sync()?;
        }
        self.observed.observe_batch(answers);
        Ok(())
    }

    fn query(&self, _: &[u8]) -> Result<Vec<u8>, BoxError> {
        Ok(self.observed.observe_query())
    }

    fn sync(&mut self) -> Result<(), BoxError> {
        self.observed.machine.0.sync()?;
        Ok(mirror(&self.directories[0], &self.directories[1])?)
    }

    fn snapshot(&self) -> Result<Records, BoxError> {
        self.observed.machine.0.snapshot()
    }

    fn restore(&mut self, index: u64, records: Records) -> Result<(), BoxError> {
        if self.random.chance(250_000) {
            let cut = records.take(self.random.index(4)).chain([Err(INTERRUPTED.into())]);
            drop(self.observed.machine.0.restore(index, Box::new(cut)));
            return Err(INTERRUPTED.into());
        }
        self.observed.machine.0.restore(index, records)?;
        self.is_checked = true;
        self.observed.observe_restore(self.position_at(index));
        self.observed.oracle.lock().restores += 1;
        Ok(())
    }
}
