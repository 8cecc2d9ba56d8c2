//! Keeps a command that an older release would misread out of the log.
//!
//! A typed member stops at a command that it cannot decode whole. That is safe, but would stop all
//! old members in the middle of an upgrade. So an upgraded member first shows each command to a
//! member of each lower version, which *restates* it: it encodes as much as it has understood. If
//! the restated command means the same to the sender, it is sent in that form. Otherwise the call
//! fails. A new field that has its default value thus does no harm.

use super::commands::Command;
use super::error::Error;
use super::lane::{Queued, Work};
use super::service::{Service, State};
use crate::outcome::CallError;
use bytes::Bytes;
use ringleader_protocols::host::NodeId;
use ringleader_replica::embed::{BYTES_MAX, BoxError, Items, Response, guarded};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::task::spawn_blocking;

/// The service that restates commands. The request holds the commands as [`Items`], and the answer
/// holds the responses to a prefix of them.
pub(super) const VETTING_SERVICE: u8 = 11;

/// No more commands are added to a call, or responses to its answer, once it has this many bytes.
const CALL_BYTES: usize = 256 << 10;
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The functions that read the commands of a typed machine.
#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub(super) restate: fn(&[u8]) -> Result<Vec<u8>, BoxError>,
    pub(super) are_equal: fn(&[u8], &[u8]) -> bool,
}

/// Which commands may be sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cleared {
    All,
    Vetted,
}

impl<S: State> Service<S> {
    /// Returns a running member of each lower version. Returns `None` while this member does not
    /// know the versions, or while the members of a lower version that it cannot reach are enough
    /// to block a majority.
    fn older_members(&self) -> Option<BTreeMap<u64, NodeId>> {
        let versions = self.versions();
        let (own, report) = (self.agreement.version, versions.borrow());
        // This member knows all that was announced before its own announcement.
        report.members.get(&report.id).filter(|it| it.version == own)?;
        let older = || report.members.iter().filter(|it| it.1.version < own);
        let running = older().map(|(&id, it)| (it.version, NodeId(id)));
        let running: BTreeMap<_, _> = running.filter(|it| self.node.answers(it.1)).collect();
        let unasked = older().filter(|it| it.1.votes && !running.contains_key(&it.1.version));
        (2 * unasked.count() < report.members.values().filter(|it| it.votes).count())
            .then_some(running)
    }

    /// Vets the first commands of a queue, and fails those that an older member would misread.
    pub(super) async fn vet(&self, queue: &mut VecDeque<Queued<Command>>) -> Cleared {
        let Some(dialect) = self.dialect.filter(|_| self.agreement.version > 0) else {
            return Cleared::All;
        };
        let Some(older) = self.older_members() else { return Cleared::Vetted };
        if older.is_empty() {
            return Cleared::All;
        }
        let mut bytes = 0;
        let fits = |it: &&Queued<Command>| {
            let before = bytes;
            bytes += size_of::<u32>() + it.work.bytes.len();
            !it.work.is_vetted && before < CALL_BYTES
        };
        let mut count = queue.iter().take_while(fits).count();
        for (version, member) in older.into_iter().rev() {
            if count > 0 {
                count = self
                    .vet_at(dialect, (version, member), &mut queue.make_contiguous()[..count])
                    .await;
            }
        }
        let vetted: Vec<_> = queue.drain(..count).filter(|it| !it.work.reply.has_ended()).collect();
        for mut command in vetted.into_iter().rev() {
            command.work.is_vetted = true;
            queue.push_front(command);
        }
        Cleared::Vetted
    }

    /// Has one member restate commands. Returns how many of them, from the first on, are settled.
    async fn vet_at(
        &self,
        dialect: Dialect,
        (version, member): (u64, NodeId),
        commands: &mut [Queued<Command>],
    ) -> usize {
        let mut request = Vec::new();
        for command in &*commands {
            Items::push(&mut request, &[&command.work.bytes]);
        }
        let request = Bytes::from(request);
        let answer = match self.ask(member, (VETTING_SERVICE, request.clone()), CALL_TIMEOUT).await
        {
            Ok(answer) => answer,
            // Release 3d75ac93 lacks this service, and so does a machine on bytes.
            Err(CallError::NotSent) if self.node.answers(member) => return commands.len(),
            Err(_) => return 0,
        };
        let judge = move |(own, response): (&[u8], &[u8])| match Response::from_bytes(response) {
            Some(Response::Done(restated)) if (dialect.are_equal)(own, restated) => {
                Ok(restated.to_vec())
            }
            Some(Response::Refused(why)) => Err(format!("cannot decode it: {why}")),
            _ => Err("would not read all of it".to_owned()),
        };
        let judged =
            spawn_blocking(move || Items(&request).zip(Items(&answer)).map(judge).collect());
        let verdicts: Vec<_> = judged.await.unwrap_or_default();
        let count = verdicts.len();
        for (Queued { work: command, .. }, verdict) in commands.iter_mut().zip(verdicts) {
            match verdict {
                // The log decides about a command that requires a version.
                _ if command.required > version => {}
                Ok(restated) => command.bytes = restated,
                Err(why) => command.fail(Error::NeedsUpgrade(format!(
                    "member {member} has version {version} of the application, and {why}"
                ))),
            }
        }
        count
    }
}

/// Serves a call of [`VETTING_SERVICE`].
pub(super) async fn restate_all(dialect: Dialect, request: Bytes) -> Bytes {
    let restate = move || {
        let (mut commands, mut responses) = (Items(&request), Vec::new());
        while responses.len() < CALL_BYTES
            && let Some(command) = commands.next()
        {
            match guarded("deserialize", || (dialect.restate)(command))
                .unwrap_or_else(|it| Err(it.into()))
            {
                Ok(restated) if restated.len() <= BYTES_MAX => {
                    Response::Done(&restated).push_to(&mut responses);
                }
                Ok(_) => Response::Refused("it would be too long").push_to(&mut responses),
                Err(error) => Response::Refused(&format!("{:.1000}", error.to_string()))
                    .push_to(&mut responses),
            }
        }
        responses
    };
    spawn_blocking(restate).await.unwrap_or_default().into()
}
