//! The model of a table that is backed up and deleted. The table has a home group and one
//! partition. A client writes, requests a backup, may turn off point-in-time recovery, and deletes
//! the table, in any order. The coordinator may crash between any two of its commands, and the
//! command that it was sending may then arrive at any later time. A backup may encounter a damaged
//! file, and the backup series may be interrupted by a gap.
//!
//! A group's contents are represented by its number of acknowledged writes. A single round
//! represents all the rounds that a backup needs.

use ringleader_engine::Spec;
use ringleader_protocols::backup::deletion::{
    Stage, Step, may_begin_system_backup, may_confirm, may_unguard, next_step, takes_writes,
};
use stateright::{Model, Property};

const HOME: usize = 0;

/// The index of the user's backup in [`BackupCatalog::jobs`]. `SYSTEM` is the index of the system backup.
const USER: usize = 0;
const SYSTEM: usize = 1;

pub(super) fn spec() -> Spec {
    Spec::new("backup-deletion", "whether a deletion can undo a backup, or lose a write that its system backup owes", Deletion { writes: 1, crashes: 2, failpoints: 1 })
        .subject("backups")
        .trigger("BACKUP-4", |_, state: &State| state.is_gone && state.request == Request::Confirmed)
        .trigger("BACKUP-5", |_, state: &State| state.is_gone && state.is_protected)
        .bounds("2 groups, 1 write, 1 backup, 1 deletion, 2 crashes of the coordinator, 1 damaged file or gap")
        .build()
}

struct Deletion {
    writes: u8,
    crashes: u8,
    failpoints: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Group {
    writes: u8,
    series: u8,
    has_journal: bool,
    freezes: bool,
    is_deleting: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Job {
    #[default]
    Absent,
    AwaitsRound,
    /// The backup is being copied, and holds this number of writes.
    Copying(u8),
    Done(u8),
    Failed,
}

/// The backup catalog: the state that survives a crash of the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct BackupCatalog {
    has_recovery: bool,
    series: u8,
    stage: Stage,
    jobs: [Job; 2],
}

/// The progress of the client's `CreateBackup` request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Request {
    Unsent,
    Stored,
    Confirmed,
    /// The request was refused, or its outcome is unknown.
    Over,
}

/// One atomic part of the coordinator's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Part {
    Seal(usize, u8),
    Freeze(usize),
    Close(usize, u8),
    Unguard(u8),
    /// Commits a round for the jobs that were waiting when the round began.
    Commit([bool; 2]),
    BeginSeries,
    BeginClosing,
    BeginSystemBackup,
    SetStage(Stage),
    GiveUp,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    groups: [Group; 2],
    is_guarded: bool,
    is_gone: bool,
    backup_catalog: BackupCatalog,
    /// The parts of its current step that the coordinator has yet to carry out, in order.
    plan: Vec<Part>,
    /// The number of writes that the current round has sealed.
    sealed: u8,
    /// The commands of crashed coordinators that are still in flight.
    late: Vec<Part>,
    request: Request,
    /// Whether the client was told that recovery is on, and has not switched it off.
    is_protected: bool,
    crashes: u8,
    failpoints: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Write(usize),
    CreateBackup,
    Answer,
    SwitchRecoveryOff,
    DeleteTable,
    Decide,
    Proceed,
    Finish(usize),
    /// A job encounters a damaged file.
    Damage(usize),
    Gap,
    Crash,
    Arrive(usize),
}

impl BackupCatalog {
    fn wants_rounds(self) -> bool {
        self.has_recovery || self.jobs.contains(&Job::AwaitsRound)
    }

    fn break_off(&mut self) {
        if self.stage == Stage::Open {
            self.stage = Stage::Closing;
        }
    }
}

impl State {
    fn writes(&self) -> u8 {
        self.groups.iter().map(|it| it.writes).sum()
    }

    /// Returns the parts of the coordinator's next step. The list is empty if it has nothing to do.
    fn decide(&self) -> Vec<Part> {
        let BackupCatalog { series, stage, jobs, .. } = self.backup_catalog;
        let is_running = jobs.iter().any(|it| matches!(it, Job::AwaitsRound | Job::Copying(_)));
        match next_step(stage, self.backup_catalog.wants_rounds(), is_running) {
            Step::Advance => self.advance(),
            Step::BeginClosing => vec![Part::BeginClosing],
            Step::Close => {
                vec![Part::Close(0, series), Part::Close(1, series), Part::SetStage(Stage::Closed)]
            }
            Step::Unguard => vec![Part::Unguard(series), Part::SetStage(Stage::Idle)],
            Step::Wait | Step::Sweep | _ => Vec::new(),
        }
    }

    fn advance(&self) -> Vec<Part> {
        let (BackupCatalog { series, stage, jobs, has_recovery }, home) =
            (self.backup_catalog, self.groups[HOME]);
        let waiting = jobs.map(|it| it == Job::AwaitsRound);
        if self.is_gone {
            vec![Part::GiveUp]
        } else if !home.freezes {
            vec![Part::Freeze(HOME)]
        } else if home.is_deleting && has_recovery {
            let is_frozen = may_begin_system_backup(self.groups.iter().map(|it| it.is_deleting));
            vec![if is_frozen { Part::BeginSystemBackup } else { Part::Freeze(1) }]
        } else if stage != Stage::Open {
            vec![Part::BeginSeries]
        } else if waiting.contains(&true) || home.series < series {
            vec![Part::Seal(0, series), Part::Seal(1, series), Part::Commit(waiting)]
        } else {
            Vec::new()
        }
    }

    /// Applies a command to its group.
    fn apply(&mut self, command: Part) {
        match command {
            _ if self.is_gone => {}
            Part::Seal(at, series) if self.groups[at].series < series => {
                (self.groups[at].series, self.groups[at].has_journal) = (series, true);
                self.is_guarded |= at == HOME;
            }
            Part::Freeze(at) => {
                self.groups[at].freezes = true;
                self.groups[at].is_deleting |= at != HOME;
            }
            Part::Close(at, series) if self.groups[at].series <= series => {
                (self.groups[at].series, self.groups[at].has_journal) = (series, false);
            }
            Part::Unguard(series)
                if may_unguard(self.groups[HOME].series.into(), series.into()) =>
            {
                (self.is_guarded, self.is_gone) = (false, self.groups[HOME].is_deleting);
            }
            Part::Seal(..)
            | Part::Close(..)
            | Part::Unguard(_)
            | Part::Commit(_)
            | Part::BeginSeries
            | Part::BeginClosing
            | Part::BeginSystemBackup
            | Part::SetStage(_)
            | Part::GiveUp => {}
        }
    }

    fn proceed(&mut self) {
        let (part, backup_catalog) = (self.plan.remove(0), &mut self.backup_catalog);
        match part {
            Part::Seal(..) if self.is_gone => (self.plan, self.sealed) = (Vec::new(), 0),
            Part::Seal(at, _) => self.sealed += self.groups[at].writes,
            Part::Commit(waiting) => {
                let held = std::mem::take(&mut self.sealed);
                for (job, has_waited) in backup_catalog.jobs.iter_mut().zip(waiting) {
                    if has_waited && *job == Job::AwaitsRound {
                        *job = Job::Copying(held);
                    }
                }
            }
            Part::BeginSeries => {
                (backup_catalog.series, backup_catalog.stage) =
                    (backup_catalog.series + 1, Stage::Open);
            }
            Part::BeginClosing if !backup_catalog.wants_rounds() => {
                backup_catalog.stage = Stage::Closing;
            }
            Part::BeginSystemBackup if backup_catalog.has_recovery => {
                (backup_catalog.has_recovery, backup_catalog.jobs[SYSTEM]) =
                    (false, Job::AwaitsRound);
            }
            Part::SetStage(stage) => backup_catalog.stage = stage,
            Part::GiveUp => {
                backup_catalog.has_recovery = false;
                backup_catalog.jobs = backup_catalog
                    .jobs
                    .map(|it| if it == Job::AwaitsRound { Job::Failed } else { it });
            }
            Part::Freeze(_)
            | Part::Close(..)
            | Part::Unguard(_)
            | Part::BeginClosing
            | Part::BeginSystemBackup => {}
        }
        self.apply(part);
    }

    fn answer(&mut self) {
        let job = &mut self.backup_catalog.jobs[USER];
        let has_journal = self.groups[HOME].has_journal && !self.is_gone;
        if *job != Job::Failed && may_confirm(*job != Job::AwaitsRound, has_journal) {
            self.request = Request::Confirmed;
        } else {
            (self.request, *job) = (Request::Over, Job::Absent);
        }
    }

    fn crash(&mut self) {
        let is_command = |it: &&Part| {
            matches!(it, Part::Seal(..) | Part::Freeze(_) | Part::Close(..) | Part::Unguard(_))
        };
        self.late.extend(self.plan.first().filter(is_command));
        (self.plan, self.sealed, self.crashes) = (Vec::new(), 0, self.crashes + 1);
        if self.request == Request::Stored {
            self.request = Request::Over;
        }
    }
}

impl Model for Deletion {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let start = |has_recovery: bool| {
            let (series, stage) = if has_recovery { (1, Stage::Open) } else { (0, Stage::Idle) };
            State {
                groups: [Group { series, has_journal: has_recovery, ..Group::default() }; 2],
                is_guarded: has_recovery,
                is_gone: false,
                backup_catalog: BackupCatalog {
                    has_recovery,
                    series,
                    stage,
                    jobs: [Job::Absent; 2],
                },
                plan: Vec::new(),
                sealed: 0,
                late: Vec::new(),
                request: Request::Unsent,
                is_protected: has_recovery,
                crashes: 0,
                failpoints: 0,
            }
        };
        vec![start(false), start(true)]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let mut offer = |is_possible: bool, action| actions.extend(is_possible.then_some(action));
        let is_active = !state.is_gone && !state.groups[HOME].is_deleting;
        let may_fail = state.failpoints < self.failpoints;
        for (at, group) in state.groups.iter().enumerate() {
            let is_taken = !state.is_gone && takes_writes(group.freezes, group.is_deleting);
            offer(is_taken && state.writes() < self.writes, Action::Write(at));
        }
        // Allow this even during a deletion. The server checks the table before it stores the job,
        // so a deletion may begin in between.
        offer(state.request == Request::Unsent, Action::CreateBackup);
        offer(state.request == Request::Stored, Action::Answer);
        offer(is_active && state.is_protected, Action::SwitchRecoveryOff);
        offer(is_active, Action::DeleteTable);
        offer(state.plan.is_empty() && !state.decide().is_empty(), Action::Decide);
        offer(!state.plan.is_empty(), Action::Proceed);
        for (at, job) in state.backup_catalog.jobs.iter().enumerate() {
            offer(matches!(job, Job::Copying(_)), Action::Finish(at));
            offer(matches!(job, Job::Copying(_)) && may_fail, Action::Damage(at));
        }
        offer(
            may_fail && state.plan.is_empty() && state.backup_catalog.stage == Stage::Open,
            Action::Gap,
        );
        offer(state.crashes < self.crashes && !state.plan.is_empty(), Action::Crash);
        actions.extend((0..state.late.len()).map(Action::Arrive));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = state.clone();
        match action {
            Action::Write(at) => state.groups[at].writes += 1,
            Action::CreateBackup => {
                (state.request, state.backup_catalog.jobs[USER]) =
                    (Request::Stored, Job::AwaitsRound);
            }
            Action::Answer => state.answer(),
            Action::SwitchRecoveryOff => {
                (state.is_protected, state.backup_catalog.has_recovery) = (false, false);
            }
            Action::DeleteTable if state.is_guarded => state.groups[HOME].is_deleting = true,
            Action::DeleteTable => state.is_gone = true,
            Action::Decide => state.plan = state.decide(),
            Action::Proceed => state.proceed(),
            Action::Finish(at) => {
                let Job::Copying(held) = state.backup_catalog.jobs[at] else { return None };
                state.backup_catalog.jobs[at] = Job::Done(held);
            }
            Action::Damage(at) => {
                (state.failpoints, state.backup_catalog.jobs[at]) =
                    (state.failpoints + 1, Job::AwaitsRound);
                if state.plan.is_empty() {
                    state.backup_catalog.break_off();
                }
            }
            Action::Gap => {
                state.failpoints += 1;
                state.backup_catalog.break_off();
            }
            Action::Crash => state.crash(),
            Action::Arrive(at) => {
                let command = state.late.remove(at);
                state.apply(command);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("BACKUP-4", |_, state: &State| {
                state.request != Request::Confirmed
                    || state.backup_catalog.jobs[USER] != Job::Failed
            }),
            Property::always("BACKUP-5", |_, state: &State| {
                !(state.is_gone && state.is_protected)
                    || state.backup_catalog.jobs[SYSTEM] == Job::Done(state.writes())
            }),
            Property::eventually("BACKUP-6", |_, state: &State| state.is_gone),
            Property::sometimes(
                "a backup outlasts damage, a crash and its table",
                |_, state: &State| {
                    let is_done = matches!(state.backup_catalog.jobs[USER], Job::Done(_));
                    is_done && state.is_gone && state.crashes > 0 && state.failpoints > 0
                },
            ),
        ]
    }
}
