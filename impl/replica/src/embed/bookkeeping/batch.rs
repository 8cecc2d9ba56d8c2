//! Applies the commands of a batch, spread over as many time slices as they need.
//!
//! A batch may take seconds to apply, so the replica can pause between two commands to handle its
//! peers' messages. A query may then see a partly applied batch. That is safe, because the state
//! still reflects a prefix of the committed commands.

use super::{Bookkeeping, MALFORMED};
use crate::embed::application::{Application, apply_batch};
use crate::embed::encoding::{ANSWERS_BYTES_MAX, CommandId, Commands, Items, Request, Response};
use crate::state::StateError;
use ringleader_core::ids::LogIndex;
use ringleader_wire::Command;

/// How far the batch of one entry has been applied.
pub(super) struct Progress {
    entry: LogIndex,
    verdict: Verdict,
    /// The index of the next command.
    index: u64,
    /// The encoded size of the remaining commands, in bytes.
    left: usize,
    /// The responses so far, encoded as `Items`. `is_cut` is set once a response did not fit.
    responses: Vec<u8>,
    is_cut: bool,
    /// All answers so far. `None` if the batch came from another member, or if an answer was lost.
    own: Option<Vec<Vec<u8>>>,
}

enum Verdict {
    /// Apply the batch's commands.
    Apply,
    /// Refuse the batch with this response, and record the response in its session.
    Refuse(Command),
    /// Skip the batch and return this response without recording it. The response is either
    /// recorded already or valid only for this attempt.
    Skip(Command),
}

impl Progress {
    pub(super) fn last_index(&self) -> u64 {
        self.index - 1
    }

    /// Records the answer to the next command. `answer` is `None` if the machine already held the
    /// command, which was therefore not run.
    fn answer(&mut self, answer: Option<Vec<u8>>) {
        let length = self.responses.len() + answer.as_ref().map_or(0, Vec::len);
        self.is_cut |= !self.responses.is_empty() && length > ANSWERS_BYTES_MAX;
        if !self.is_cut {
            answer
                .as_deref()
                .map_or(Response::Lost, Response::of_answer)
                .push_to(&mut self.responses);
        }
        match (&mut self.own, answer) {
            (Some(own), Some(answer)) => own.push(answer),
            (own, _) => *own = None,
        }
        self.index += 1;
    }
}

impl Bookkeeping {
    /// Applies at least one command of a batch, and continues while `more` returns true. Returns
    /// whether all of its commands have been applied.
    pub(in crate::embed) fn advance(
        &mut self,
        entry: LogIndex,
        request: &Command,
        machine: &mut (impl Application + ?Sized),
        more: &mut dyn FnMut() -> bool,
    ) -> Result<bool, StateError> {
        let Some(Request::Batch(id, commands)) = Request::decode(request.as_bytes())? else {
            return Ok(true);
        };
        if self.progress.is_none() {
            self.progress = Some(self.begin_batch(entry, id, commands)?);
        }
        let progress = self.progress.as_mut().expect("the batch has begun");
        assert_eq!(progress.entry, entry, "another entry is partly applied");
        let mut rest = Items(&commands.items.0[commands.items.0.len() - progress.left..]);
        while progress.index <= self.held && rest.next().is_some() {
            progress.answer(None);
        }
        if !rest.0.is_empty() {
            apply_batch(machine, |apply| {
                for command in rest.by_ref() {
                    progress.answer(Some(apply(progress.index, command)?));
                    if !more() {
                        break;
                    }
                }
                Ok(progress.last_index())
            })?;
        }
        progress.left = rest.0.len();
        Ok(progress.left == 0)
    }

    fn begin_batch(
        &mut self,
        entry: LogIndex,
        id: CommandId,
        commands: Commands<'_>,
    ) -> Result<Progress, StateError> {
        let verdict = if !commands.is_well_formed() {
            Verdict::Skip(MALFORMED.encode())
        } else if let Some(response) = self.sessions.admit(entry.0, id, true) {
            Verdict::Skip(response)
        } else if let Err(why) = self.facts.require(&self.members, commands.required) {
            Verdict::Refuse(Response::NeedsUpgrade(&why).encode())
        } else {
            self.require_version(commands.required)?;
            Verdict::Apply
        };
        let applies = matches!(verdict, Verdict::Apply);
        let count = if applies { usize::try_from(commands.count).unwrap_or_default() } else { 0 };
        Ok(Progress {
            entry,
            verdict,
            index: entry.0 + self.facts.extra_indexes,
            left: if applies { commands.items.0.len() } else { 0 },
            responses: Vec::with_capacity(16 * count),
            is_cut: false,
            own: self.bridge.is_own(id.session.caller).then(|| Vec::with_capacity(count)),
        })
    }

    /// Finishes a batch that has no commands left to apply, and returns its response.
    pub(super) fn finish_batch(&mut self, id: CommandId, commands: Commands<'_>) -> Command {
        let progress = self.progress.take().expect("the batch has begun");
        assert_eq!(progress.left, 0, "commands of the batch are left");
        let response = match progress.verdict {
            Verdict::Skip(response) => response,
            Verdict::Refuse(response) => {
                self.sessions.record(id, response.clone());
                response
            }
            Verdict::Apply => {
                let response =
                    Response::Answers(progress.entry.0, Items(&progress.responses)).encode();
                self.sessions.record(id, response.clone());
                if let Some(own) = progress.own {
                    self.bridge.deliver((id.number, own));
                }
                response
            }
        };
        self.facts.extra_indexes += commands.count.saturating_sub(1);
        self.evict();
        response
    }
}
