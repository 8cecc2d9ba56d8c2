//! Applies the entries that need the machine: commands, timers, migrations and comparisons.
//!
//! A batch may take seconds to apply, so it is spread over as many [`Run`]s as it needs. A query
//! may then see a partly applied batch. That is safe, because the state still reflects a prefix of
//! the committed commands.

use super::run::{Answers, Ran, Run};
use super::timeline::TimerKey;
use super::{Bookkeeping, Kind, MALFORMED};
use crate::embed::context::{Context, micros_of};
use crate::embed::encoding::{CommandId, Commands, Items, Request, Response};
use crate::state::StateError;
use ringleader_core::ids::LogIndex;
use ringleader_wire::Command;
use std::collections::VecDeque;

/// How far one entry has been applied.
pub(super) struct Progress {
    entry: LogIndex,
    verdict: Verdict,
    run: Run,
    /// The timers whose commands have not been applied yet.
    timers: VecDeque<TimerKey>,
    answers: Answers,
}

enum Verdict {
    /// Apply the commands of a batch.
    Batch(CommandId),
    /// Apply a single command, as the first format version has them.
    Single(CommandId),
    /// Refuse the batch with this response, and record the response in its session.
    Refuse(CommandId, Command),
    /// Skip the commands and return this response without recording it. The response is either
    /// recorded already or valid only for this attempt.
    Skip(Command),
    /// The entry belongs to no session.
    Own,
}

impl Progress {
    pub(super) fn last_index(&self) -> u64 {
        self.run.index - 1
    }
}

impl Bookkeeping {
    /// Returns the next call of the machine that an entry needs, or `None` if it needs no more. Pass
    /// its result to [`Bookkeeping::absorb`].
    pub(in crate::embed) fn next_run(
        &mut self,
        entry: LogIndex,
        request: &Command,
    ) -> Result<Option<Run>, StateError> {
        if self.progress.is_none() {
            self.progress = self.begin(entry, request)?;
        }
        let Some(progress) = &self.progress else { return Ok(None) };
        assert_eq!(progress.entry, entry, "another entry is partly applied");
        let run = Some(&progress.run).filter(|it| !it.is_over());
        Ok(run.map(|it| Run { answers: progress.answers.sequel(), ..it.clone() }))
    }

    fn begin(&mut self, entry: LogIndex, bytes: &Command) -> Result<Option<Progress>, StateError> {
        let Some(request) = Request::decode(bytes.as_bytes())? else { return Ok(None) };
        self.timeline.advance(Request::stamp_of(bytes.as_bytes()));
        let mut run = Run {
            index: entry.0 + self.facts.extra_indexes,
            time: self.timeline.time(),
            version: self.timeline.version,
            has_timers: self.kind == Kind::InMemory,
            count: usize::MAX,
            ..Run::default()
        };
        let (mut timers, mut items, mut answers) =
            (VecDeque::new(), Vec::new(), Answers::default());
        let verdict = if let Request::Batch(id, commands) = request {
            let verdict = self.judge(entry, id, commands, &mut run)?;
            if matches!(verdict, Verdict::Batch(_)) {
                (run.commands, run.left) = (bytes.clone(), commands.items.0.len());
                answers.own = self.bridge.is_own(id.session.caller).then(Vec::new);
            }
            verdict
        } else if let Request::Apply(id, command) = request {
            self.sessions.admit(entry.0, id, false).map_or_else(
                || {
                    Items::push(&mut items, &[command]);
                    Verdict::Single(id)
                },
                Verdict::Skip,
            )
        } else if let Request::Fire(count) = request {
            for (_, (timer, command)) in (0..count).zip(self.timeline.due()) {
                timers.push_back(timer);
                Items::push(&mut items, &[command]);
            }
            Verdict::Own
        } else if let Request::Migrate(version) = request {
            // The leader tries again if a member has gone back to an earlier version meanwhile.
            drop(self.require(version, &mut run)?);
            Verdict::Own
        } else if request == Request::Compare {
            // A machine that is already past this entry cannot compute the digest for it.
            run.wants_digest = run.index > self.held;
            Verdict::Own
        } else {
            return Ok(None);
        };
        if !items.is_empty() {
            (run.left, run.commands) = (items.len(), items.into());
        }
        if run.index <= self.held {
            self.bridge.note_missed_outputs();
        }
        let mut progress = Progress { entry, verdict, run, timers, answers };
        while progress.run.index <= self.held
            && let Some(command) = progress.run.rest().next()
        {
            progress.run.left -= size_of::<u32>() + command.len();
            progress.run.index += 1;
            progress.answers.push(None);
        }
        Ok(Some(progress))
    }

    fn judge(
        &mut self,
        entry: LogIndex,
        id: CommandId,
        commands: Commands<'_>,
        run: &mut Run,
    ) -> Result<Verdict, StateError> {
        Ok(if !commands.is_well_formed() {
            Verdict::Skip(MALFORMED.encode())
        } else if let Some(response) = self.sessions.admit(entry.0, id, true) {
            Verdict::Skip(response)
        } else if let Err(why) = self.require(commands.required, run)? {
            Verdict::Refuse(id, Response::NeedsUpgrade(&why).encode())
        } else {
            Verdict::Batch(id)
        })
    }

    /// Moves the cluster to a version of the application, unless it is there already. The inner
    /// error names a member whose version is too low, and the outer error stops this member.
    fn require(&mut self, version: u64, run: &mut Run) -> Result<Result<(), String>, StateError> {
        let allowed = self.facts.require(&self.members, version);
        if allowed.is_ok() {
            self.require_version(version)?;
            // Until the log has a stamp, it may be read by a library that knows no migrations.
            if version > run.version && run.time > 0 {
                (run.migration, run.version) = (Some(run.version + 1..=version), version);
            }
        }
        Ok(allowed)
    }

    /// Takes in the result of the call that [`Bookkeeping::next_run`] has returned.
    pub(in crate::embed) fn absorb(&mut self, ran: Ran) {
        let mut progress = self.progress.take().expect("the entry has begun");
        let run = &mut progress.run;
        if run.wants_digest {
            self.bridge.note_comparison((run.index, run.version), ran.digest);
        } else {
            self.bridge.note_change(ran.outputs);
        }
        (run.left, run.migration, run.wants_digest) = (ran.left, None, false);
        self.timeline.version = run.version;
        run.index += ran.count as u64;
        progress.answers.append(ran.answers);
        for timer in progress.timers.drain(..ran.count.min(progress.timers.len())) {
            self.timeline.remove(timer);
        }
        ran.effects.into_iter().for_each(|it| self.keep_effects(it));
        self.progress = Some(progress);
    }

    fn keep_effects(&mut self, context: Context) {
        let index = context.index();
        for (time, command) in context.timers {
            self.timeline.set_timer(micros_of(time), command);
        }
        if !context.events.is_empty() {
            self.bridge.feed.push(index, context.events);
        }
    }

    /// Finishes an entry that needs no more calls of the machine, and returns its response.
    pub(super) fn finish(&mut self) -> Command {
        let progress = self.progress.take().expect("the entry has begun");
        assert!(progress.run.is_over(), "work of the entry is left");
        let mut responses = Items(&progress.answers.responses);
        let (id, response) = match progress.verdict {
            Verdict::Own => return Response::Done(&[]).encode(),
            Verdict::Skip(response) => (None, response),
            Verdict::Refuse(id, response) => (Some(id), response),
            Verdict::Single(id) => (Some(id), Command::new(responses.next().unwrap_or_default())),
            Verdict::Batch(id) => {
                if let Some(own) = progress.answers.own {
                    self.bridge.deliver((id.number, own));
                }
                (Some(id), Response::Answers(progress.entry.0, responses).encode())
            }
        };
        if let Some(id) = id {
            self.sessions.record(id, response.clone());
        }
        self.evict();
        response
    }
}
