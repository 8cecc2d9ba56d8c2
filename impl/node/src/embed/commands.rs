//! Sends a member's commands to the leader. One task packs the queued commands into batches, sends
//! the batches, and retries them.
//!
//! A batch is one log entry, and has one sequence number in the member's session. The session
//! applies its batches once and in order, so several may be in flight and any of them may be
//! resent. A command's answer is taken from the leader's response or from this member's own copy of
//! the state machine, whichever comes first. Answers therefore survive a lost response, and need
//! not all fit in the response.
//!
//! Commands wait until the cluster has its final id, whose entry allows batches in the log.

use super::error::Error;
use super::lane::{Deadline, Lane, Queued, Work};
use super::pending::Reply;
use super::progress::Progress;
use super::service::{RETRY_DELAY, Service, State, no_leader, refused, removed, result_of};
use super::vetting::Cleared;
use super::window::{Gathering, Window};
use crate::client::Pipe;
use crate::limits::REQUEST_TIMEOUT;
use crate::outcome::Outcome;
use ringleader_core::ids::Term;
use ringleader_protocols::host::NodeId;
use ringleader_replica::embed::{BYTES_MAX, Call, Caller, Response};
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::time::{Duration, Instant};

/// Once a batch has reached this many bytes, no more commands are added to it.
const BATCH_BYTES: usize = 256 << 10;

/// The maximum number of batches in flight. `OPEN_BYTES_MAX` limits the bytes of their commands.
const BATCHES_MAX: usize = 32;
const OPEN_BYTES_MAX: usize = 4 << 20;

/// While a batch is in flight, the next batch is sent once it has enough commands, or this long
/// after the previous batch. This keeps batches large when the cluster's throughput is the
/// bottleneck, while a high-latency link adds little to a command's time in the queue.
const PACE: Duration = Duration::from_millis(2);

/// How often calls are checked for timeouts.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// How long a command that requires a version waits for the members to announce their versions,
/// before it is refused. Members that have just started need some time with a leader to do so.
const ANNOUNCEMENTS: Duration = Duration::from_secs(1);

/// The number of low bits in a pipe write's number that hold the attempt count. The other bits hold
/// the batch's number.
const ATTEMPT_BITS: u32 = 16;

/// A command that has not been answered.
pub(super) struct Command {
    pub(super) bytes: Vec<u8>,
    /// The minimum application version that the command requires.
    pub(super) required: u64,
    /// Whether the members of lower versions have understood the command.
    pub(super) is_vetted: bool,
    pub(super) reply: Reply<Vec<u8>>,
}

impl Work for Command {
    /// Only a command from a waiting handle can be abandoned. A program may drop the `Pending` of
    /// an ordinary command and still expect the command to be applied.
    fn is_abandoned(&self, waits: bool) -> bool {
        waits && self.reply.is_abandoned()
    }

    fn fail(&mut self, error: Error) {
        self.reply.send(Err(error));
    }
}

type Leadership = Option<(Term, NodeId)>;

/// A batch that has been sent, and has not ended.
struct Batch {
    commands: Vec<Queued<Command>>,
    /// The batch's call in the session, or `None` once the batch will not be sent again.
    call: Option<Call>,
    stage: Stage,
    /// The answers of a leader with another version, in case the own copy supplies none.
    spare: Vec<Result<Vec<u8>, Error>>,
    attempts: u16,
    first_sent: Instant,
}

enum Stage {
    /// An attempt is in flight. The value is the term and leader at the time that it was sent.
    Sent(Leadership),
    /// The last attempt failed with this error, and the batch is to be sent again.
    Failed(Error),
    /// The batch's session was evicted at this log entry, and the batch has definitely had no
    /// effect.
    Expired(u64),
    /// Only this member's own copy of the state machine can still supply the answers. If that copy
    /// applies this entry without supplying them, the batch fails with this error.
    Awaited(u64, Error),
}

impl Batch {
    fn bytes(&self) -> usize {
        self.commands.iter().map(|it| it.work.bytes.len()).sum()
    }

    fn doubt(&mut self) {
        self.call.iter_mut().for_each(Call::doubt);
        self.stage = Stage::Failed(Error::Unknown);
    }

    fn use_spare_answers(&mut self) {
        for (command, answer) in self.commands.iter_mut().zip(self.spare.drain(..)) {
            command.work.reply.send(answer);
        }
    }

    fn is_in_doubt(&self) -> bool {
        self.call.as_ref().is_some_and(Call::is_in_doubt)
    }
}

struct Pipeline<'a, S: State> {
    service: &'a Service<S>,
    pipe: Pipe,
    caller: Caller,
    /// The commands that have not been sent, oldest first.
    queue: VecDeque<Queued<Command>>,
    /// The open batches, keyed by their sequence number in the session.
    open: BTreeMap<u64, Batch>,
    open_commands: usize,
    open_bytes: usize,
    window: Window,
    gathering: Gathering,
    /// Whether the queued commands are being held back, because callers that were just answered may
    /// soon submit more.
    is_gathering: bool,
    deadline: Deadline,
    progress: Progress,
    leadership: Leadership,
    /// The time at which this member first learned of a leader.
    led_since: Option<Instant>,
    now: Instant,
    last_sent: Instant,
    /// The time at which failed and expired batches are retried. No new batch is sent until then.
    retry_at: Option<Instant>,
}

impl<S: State> Service<S> {
    /// Serves the commands of a lane for as long as the member runs.
    pub(super) async fn serve_commands(&self, lane: &Lane<Command>, caller: u64) {
        let now = Instant::now();
        let mut pipeline = Pipeline {
            service: self,
            pipe: Pipe::into(&[self.node.group(self.group, &[]).handle]),
            caller: Caller::new(caller),
            queue: VecDeque::new(),
            open: BTreeMap::new(),
            open_commands: 0,
            open_bytes: 0,
            window: Window::new(now),
            gathering: Gathering::new(),
            is_gathering: false,
            deadline: self.deadline(),
            progress: Progress::default(),
            leadership: None,
            led_since: None,
            now,
            last_sent: now,
            retry_at: None,
        };
        pipeline.run(lane).await;
    }
}

impl<S: State> Pipeline<'_, S> {
    async fn run(&mut self, lane: &Lane<Command>) {
        let (mut outcomes, mut sweep_at) = (Vec::new(), self.now);
        let mut alarm = pin!(tokio::time::sleep(Duration::ZERO));
        loop {
            self.now = Instant::now();
            lane.take(&mut self.queue);
            for (number, answers) in self.service.bridge.take_answers() {
                self.on_own_answers(number, answers);
            }
            if self.now >= sweep_at {
                sweep_at = self.now + SWEEP_INTERVAL;
                self.sweep();
            }
            self.pipe.take_ended(&mut outcomes);
            for (write, outcome) in outcomes.drain(..) {
                self.on_outcome(write, outcome);
            }
            self.follow_leadership();
            if self.retry_at.take_if(|at| *at <= self.now).is_some() {
                self.retry().await;
            }
            lane.take(&mut self.queue);
            let held_until = self.send_new().await;
            let is_idle = self.queue.is_empty() && self.open.is_empty();
            // If the queue is held back only by a delay, wake up early once it has enough commands
            // for a batch.
            let wanted = if self.queue.is_empty() {
                Some(1)
            } else {
                held_until.and(self.enough().checked_sub(self.queue.len())).filter(|&it| it > 0)
            };
            let due = [held_until, self.retry_at].into_iter().flatten().fold(sweep_at, Ord::min);
            // Reset the timer only if it has fired or would fire too late.
            if !is_idle && (alarm.is_elapsed() || due < alarm.deadline().into_std()) {
                alarm.as_mut().reset(due.into());
            }
            tokio::select! {
                biased;
                () = self.pipe.some_ended() => {}
                () = self.service.stirred.notified() => {}
                () = lane.filled(wanted.unwrap_or(1)), if wanted.is_some() => {}
                () = &mut alarm, if !is_idle => {}
            }
        }
    }

    /// Ends a batch. Its commands that have no answer yet fail with `error`.
    fn end(&mut self, number: u64, error: &Error) {
        self.open.get_mut(&number).into_iter().for_each(Batch::use_spare_answers);
        for mut command in self.close(number) {
            command.work.fail(error.clone());
        }
    }

    /// Takes a batch out of the window and the session, and returns its commands.
    fn close(&mut self, number: u64) -> Vec<Queued<Command>> {
        let Some(batch) = self.open.remove(&number) else { return Vec::new() };
        self.open_commands -= batch.commands.len();
        self.open_bytes -= batch.bytes();
        if let Some(call) = batch.call {
            self.caller.end(call);
        }
        batch.commands
    }

    /// Delivers `results` to the first commands of a batch. If every command then has its answer,
    /// ends the batch and returns `true`.
    fn answer(
        &mut self,
        number: u64,
        results: impl Iterator<Item = Result<Vec<u8>, Error>>,
    ) -> bool {
        let Some(batch) = self.open.get_mut(&number) else { return true };
        let (mut count, mut longest) = (0, 0);
        for (command, result) in batch.commands.iter_mut().zip(results) {
            longest = longest.max(result.as_ref().map_or(0, Vec::len));
            command.work.reply.send(result);
            count += 1;
        }
        self.deadline.progress = self.now;
        let is_whole = count == batch.commands.len();
        if is_whole {
            self.window.on_answers(self.now, batch.first_sent, count, longest);
            self.gathering.on_answers(self.now, self.open_commands + self.queue.len());
            self.close(number);
        }
        is_whole
    }

    fn on_own_answers(&mut self, number: u64, answers: Vec<Vec<u8>>) {
        let checked = |answer: Vec<u8>| match answer.len() {
            ..=BYTES_MAX => Ok(answer),
            length => Err(Error::AnswerTooLong(length as u64)),
        };
        self.answer(number, answers.into_iter().map(checked));
    }

    fn on_outcome(&mut self, write: u64, outcome: Outcome) {
        let number = write >> ATTEMPT_BITS;
        let is_latest = |it: &&mut Batch| {
            matches!(it.stage, Stage::Sent(_))
                && write == number << ATTEMPT_BITS | u64::from(it.attempts)
        };
        let Some(batch) = self.open.get_mut(&number).filter(is_latest) else { return };
        match outcome {
            Outcome::Done(response) => {
                return self.on_response(number, Response::decode(&response));
            }
            Outcome::Refused(why) => batch.stage = Stage::Failed(refused(why)),
            Outcome::Unknown => batch.doubt(),
        }
        self.retry_soon();
    }

    fn on_response(&mut self, number: u64, response: Option<Response<'_>>) {
        let batch = self.open.get_mut(&number).expect("the batch is open");
        match response {
            // The answers of another version may not suit this one, so take them from the own copy.
            Some(Response::Answers(entry, items))
                if self.service.dialect.is_some()
                    && self.leadership.is_some_and(|it| !self.service.speaks_like(it.1))
                    && self.service.with_replica(|it| it.status().applied.0 < entry)
                        == Some(true)
                    && self.service.has_own_copy() =>
            {
                batch.spare = items.map(|it| result_of(Response::from_bytes(it))).collect();
                self.await_own_copy(number, entry, Error::AnswerLost);
            }
            Some(Response::Answers(entry, items)) => {
                if !self.answer(number, items.map(|it| result_of(Response::from_bytes(it)))) {
                    self.await_own_copy(number, entry, Error::AnswerLost);
                }
            }
            Some(Response::Expired(entry)) if batch.is_in_doubt() => {
                self.await_own_copy(number, entry, Error::Unknown);
            }
            Some(Response::Expired(entry)) => {
                batch.stage = Stage::Expired(entry);
                self.retry_soon();
            }
            Some(Response::Early) => {
                let why = "an earlier command of this member has not reached the leader";
                batch.stage = Stage::Failed(Error::Unavailable(why.to_owned()));
                // The earlier batches were lost in transit, so resend them without waiting for
                // their timeouts.
                let earlier = self.open.range_mut(..number).map(|(_, batch)| batch);
                earlier.filter(|it| matches!(it.stage, Stage::Sent(_))).for_each(Batch::doubt);
                self.retry_soon();
            }
            response => match result_of(response) {
                Ok(answer) => drop(self.answer(number, std::iter::once(Ok(answer)))),
                Err(error) => self.end(number, &error),
            },
        }
    }

    fn await_own_copy(&mut self, number: u64, entry: u64, error: Error) {
        let batch = self.open.get_mut(&number).expect("the batch is open");
        if !self.service.has_own_copy() {
            return self.end(number, &error);
        }
        batch.stage = Stage::Awaited(entry, error);
        if let Some(call) = batch.call.take() {
            self.caller.end(call);
        }
    }

    fn retry_soon(&mut self) {
        self.retry_at.get_or_insert(self.now + RETRY_DELAY);
    }

    /// Detects a change of leader, and schedules an immediate resend of the batches that went to
    /// the former leader instead of waiting for their timeouts.
    fn follow_leadership(&mut self) {
        let term = self.service.with_replica(|it| it.group().term());
        let leadership = term.zip(self.service.node.leader(self.service.group));
        if std::mem::replace(&mut self.leadership, leadership) == leadership || leadership.is_none()
        {
            return;
        }
        self.window.on_new_leader();
        self.led_since.get_or_insert(self.now);
        for batch in self.open.values_mut() {
            if matches!(batch.stage, Stage::Sent(under @ Some(_)) if under != leadership) {
                batch.doubt();
                self.retry_at = Some(self.now);
            }
        }
    }

    /// Resends the failed batches in order. Once only expired batches are left, their commands go
    /// back to the queue, to be sent in a new session.
    async fn retry(&mut self) {
        self.give_up_failed();
        let numbers_of = |open: &BTreeMap<u64, Batch>, is_wanted: fn(&Stage) -> bool| -> Vec<u64> {
            open.iter().filter(|(_, it)| is_wanted(&it.stage)).map(|(&number, _)| number).collect()
        };
        for number in numbers_of(&self.open, |it| matches!(it, Stage::Failed(_))) {
            self.send(number).await;
        }
        let expired = numbers_of(&self.open, |it| matches!(it, Stage::Expired(_)));
        if !expired.is_empty() && self.open.values().any(|it| matches!(it.stage, Stage::Sent(_))) {
            return self.retry_soon();
        }
        for number in expired.into_iter().rev() {
            if let Some(Batch { call: Some(call), stage: Stage::Expired(entry), .. }) =
                self.open.get_mut(&number)
            {
                assert!(self.caller.renew(call, *entry), "an expired batch is not in doubt");
            }
            for mut command in self.close(number).into_iter().rev() {
                command.work.reply.is_in_doubt = false;
                // Do not requeue a command whose caller has already been told that the outcome is
                // unknown: it has lost its place in the order.
                if !command.work.reply.has_ended() {
                    self.queue.push_front(command);
                }
            }
        }
    }

    /// Ends the oldest batches if they have failed, and their commands have timed out or the member is stopping.
    fn give_up_failed(&mut self) {
        while let Some((&number, batch)) = self.open.iter().find(|(_, it)| it.call.is_some())
            && let Stage::Failed(error) = &batch.stage
            && (*error == Error::Stopped
                || self.service.has_left()
                || batch.commands.iter().all(|it| it.overdue_by(self.deadline, self.now).is_some()))
        {
            let error = if batch.is_in_doubt() { Error::Unknown } else { error.clone() };
            self.end(number, &error);
        }
    }

    async fn send(&mut self, number: u64) {
        let batch = self.open.get_mut(&number).expect("the batch is open");
        let call = batch.call.as_ref().expect("a batch that is sent has a call");
        let commands = batch.commands.iter().map(|it| &*it.work.bytes);
        let request = self.caller.batch(call, batch.commands[0].work.required, commands);
        batch.stage = Stage::Sent(self.leadership);
        batch.attempts = batch.attempts.wrapping_add(1);
        self.pipe.write(0, number << ATTEMPT_BITS | u64::from(batch.attempts), request).await;
    }

    /// Sends as many queued commands as the window allows. If commands are held back only by a
    /// delay, returns the time at which to call this again.
    async fn send_new(&mut self) -> Option<Instant> {
        if !self.queue.is_empty() && self.service.has_left() {
            self.queue.drain(..).for_each(|mut it| it.work.fail(removed()));
        }
        if self.queue.is_empty() || self.retry_at.is_some() || !self.service.is_founded() {
            return None;
        }
        let has_copy = self.service.has_own_copy();
        // A member without its own copy of the state sends one command per batch, because it could
        // not recover any answers that a response omits.
        let batch_max = if has_copy { self.window.batch_commands() } else { 1 };
        let batches_max = match self.leadership {
            None if !has_copy => BATCHES_MAX,
            // Without a leader, one batch is enough to find the next leader. The other commands
            // stay queued, so that if they time out, they are known to have had no effect.
            None => 1,
            Some(_) => BATCHES_MAX,
        };
        while !self.queue.is_empty()
            && self.open.len() < batches_max
            && self.open_bytes < OPEN_BYTES_MAX
        {
            if self.awaits_announcements(has_copy) {
                return Some(self.now + RETRY_DELAY);
            }
            let room = self.window.commands(self.now).saturating_sub(self.open_commands);
            if room == 0 {
                break;
            }
            let cleared = self.service.vet(&mut self.queue).await;
            if cleared == Cleared::Vetted && !self.queue.front()?.work.is_vetted {
                return Some(self.now + RETRY_DELAY);
            }
            let mut first_commands = self.queue.iter().take(batch_max.min(room));
            let mut bytes = 0;
            let is_full = self.queue.len() >= batch_max.min(self.enough())
                || first_commands.any(|it| {
                    bytes += it.work.bytes.len();
                    bytes >= BATCH_BYTES
                });
            if !is_full && self.open.is_empty() {
                if let Some(until) = self.gathering.waits_until(self.now) {
                    self.is_gathering = true;
                    return Some(until);
                }
            } else if !is_full && self.now < self.last_sent + PACE {
                return Some(self.last_sent + PACE);
            }
            self.gathering.on_send(std::mem::take(&mut self.is_gathering) && !is_full);
            if let Some(number) = self.begin_batch(batch_max.min(room), cleared) {
                self.send(number).await;
            }
        }
        None
    }

    fn enough(&self) -> usize {
        self.gathering.enough().min(self.window.batch_commands())
    }

    /// Returns whether the next command requires a version that the members may be about to
    /// announce.
    fn awaits_announcements(&self, has_copy: bool) -> bool {
        let Some(next) = self.queue.front() else { return false };
        // A member without a copy of the state may have just been added, and announces its version
        // only once it learns of that. Its wait therefore starts with the command.
        let since = if has_copy { self.led_since } else { Some(next.began) };
        let required = next.work.required;
        required > 0
            && since.is_none_or(|since| self.now < since + crate::system::paced(ANNOUNCEMENTS))
            && required > self.service.versions().borrow().cluster_version
    }

    /// Takes up to `count` commands from the queue, opens a batch for them, and returns its number.
    /// Returns `None` if all of them have failed or been abandoned.
    fn begin_batch(&mut self, count: usize, cleared: Cleared) -> Option<u64> {
        let (required, late) = (self.queue.front()?.work.required, self.timed_out());
        let (mut commands, mut bytes) = (Vec::with_capacity(count.min(self.queue.len())), 0);
        while commands.len() < count
            && bytes < BATCH_BYTES
            && let Some(mut command) = self.queue.pop_front_if(|it| {
                it.work.required == required && (it.work.is_vetted || cleared == Cleared::All)
            })
        {
            if command.goes_on(self.deadline.of_unsent(), self.now, &late) {
                command.work.reply.is_in_doubt = true;
                bytes += command.work.bytes.len();
                commands.push(command);
            }
        }
        if commands.is_empty() {
            return None;
        }
        self.open_commands += commands.len();
        self.open_bytes += bytes;
        self.last_sent = self.now;
        let call = self.caller.begin();
        let number = call.number();
        let (call, stage, first_sent) = (Some(call), Stage::Sent(None), self.now);
        self.open.insert(
            number,
            Batch { commands, call, stage, spare: Vec::new(), attempts: 0, first_sent },
        );
        Some(number)
    }

    /// Returns the error for a command that has timed out in the queue.
    fn timed_out(&self) -> Error {
        if self.leadership.is_none() || !self.service.is_founded() {
            return no_leader();
        }
        Error::Unavailable("the commands before this one have taken all of its time".to_owned())
    }

    /// Ends the calls that have timed out or were abandoned. The caller must first have collected
    /// the answers from this member's own copy of the state machine.
    fn sweep(&mut self) {
        if let Some(oldest) = self.open.values().next() {
            let timeout_at = oldest.first_sent.max(self.deadline.progress) + self.deadline.timeout;
            if self.progress.observe(self.service.position(), self.now, timeout_at) {
                self.deadline.restarted = Some(self.now);
            }
        }
        let (deadline, now, late) = (self.deadline, self.now, self.timed_out());
        self.queue.retain_mut(|it| it.goes_on(deadline.of_unsent(), now, &late));
        let report = self.service.reports.borrow();
        self.window.on_applied(now, report.applied, report.members.len());
        drop(report);
        let applied = self.service.with_replica(|it| it.status().applied.0);
        let (mut ended, mut is_first) = (Vec::new(), true);
        for (&number, batch) in &mut self.open {
            if batch.commands[0].overdue_by(deadline, now).is_some() {
                batch.use_spare_answers();
            }
            // A command that has been sent gets the duration of one attempt in addition to its
            // timeout.
            let error = match &batch.stage {
                Stage::Awaited(entry, error) if applied.is_none_or(|it| it >= *entry) => {
                    ended.push((number, error.clone()));
                    continue;
                }
                Stage::Awaited(_, error) => error.clone(),
                Stage::Sent(_) | Stage::Failed(_) | Stage::Expired(_) => Error::Unknown,
            };
            let mut has_ended = true;
            for command in &mut batch.commands {
                if command.overdue_by(deadline, now).is_some_and(|it| it >= REQUEST_TIMEOUT) {
                    command.work.fail(error.clone());
                }
                has_ended &= command.work.reply.has_ended();
            }
            // Give up batches only in order, because a gap in the sequence numbers would block the
            // later batches.
            if has_ended && (is_first || batch.call.is_none()) {
                ended.push((number, error));
            } else {
                is_first &= batch.call.is_none();
            }
        }
        for (number, error) in ended {
            self.end(number, &error);
        }
    }
}
