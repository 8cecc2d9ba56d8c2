//! Pipelines the writes of one connection, without a separate task, channel or wake-up for each
//! write.

use super::handle::{Handle, Route};
use crate::input::{Asked, Ended, Input, PipedReply, Reply};
use crate::outcome::{Outcome, RefusedBecause};
use ringleader_replica::Refusal;
use ringleader_wire::Command;
use ringleader_wire::limits::COMMAND_LENGTH_MAX;
use std::rc::Rc;
use tokio::sync::mpsc;

/// Sends many concurrent writes or strong reads to the replicas of one node. Outcomes are collected in batches, in
/// the order in which the requests complete.
#[derive(Debug)]
pub struct Pipe {
    routes: Vec<Route>,
    ended: Rc<Ended>,
}

impl Pipe {
    /// Creates a pipe that writes to the given replicas.
    #[must_use]
    pub fn into(replicas: &[Handle]) -> Self {
        let routes = replicas.iter().map(|replica| replica.route.clone()).collect();
        Self { routes, ended: Rc::default() }
    }

    /// Submits a command, like [`Handle::write`] on the replica at index `to`. The outcome is
    /// reported later, tagged with `number`.
    ///
    /// # Panics
    /// Panics if `to` is not the index of one of the pipe's replicas.
    pub async fn write(&self, to: usize, number: u64, command: Command) {
        self.send(&self.routes[to], number, command).await;
    }

    /// Like [`Pipe::write`], but writes through any handle of the same node.
    pub async fn write_to(&self, to: &Handle, number: u64, command: Command) {
        self.send(&to.route, number, command).await;
    }

    /// Like [`Pipe::write_to`], but does not wait for room in the node's input queue.
    ///
    /// # Errors
    /// Returns the command if the node cannot accept it now. In that case, no outcome is reported
    /// for `number`.
    pub fn try_write_to(&self, to: &Handle, number: u64, command: Command) -> Result<(), Command> {
        self.try_send(&to.route, Asked::Write, number, command)
    }

    /// Like [`Pipe::try_write_to`], but runs a query as [`Handle::read`] does.
    ///
    /// # Errors
    /// The same as for [`Pipe::try_write_to`].
    pub fn try_read_from(&self, from: &Handle, number: u64, query: Command) -> Result<(), Command> {
        self.try_send(&from.route, Asked::Read, number, query)
    }

    fn try_send(
        &self,
        route: &Route,
        asked: Asked,
        number: u64,
        command: Command,
    ) -> Result<(), Command> {
        match route.inputs.try_reserve() {
            Ok(room) if command.len() <= COMMAND_LENGTH_MAX => {
                let reply = Reply::Piped(PipedReply::new(number, Rc::clone(&self.ended)));
                room.send(Input::Request { request: route.request(asked, command), reply });
                Ok(())
            }
            Ok(_) | Err(_) => Err(command),
        }
    }

    async fn send(&self, route: &Route, number: u64, command: Command) {
        let reply = Reply::Piped(PipedReply::new(number, Rc::clone(&self.ended)));
        if command.len() > COMMAND_LENGTH_MAX {
            return reply.send(Outcome::Refused(Refusal::TooLong.into()));
        }
        let request = route.request(Asked::Write, command);
        let sent = route.inputs.send(Input::Request { request, reply }).await;
        if let Err(mpsc::error::SendError(Input::Request { reply, .. })) = sent {
            // The driver never received the write, so it has definitely had no effect.
            reply.send(Outcome::Refused(RefusedBecause::Stopping));
        }
    }

    /// Waits until at least one write has completed.
    pub async fn some_ended(&self) {
        // `Notify` stores a permit if no task is waiting, so no notification is missed.
        while self.ended.outcomes.borrow().is_empty() {
            self.ended.some.notified().await;
        }
    }

    /// Moves the outcomes of the completed writes into `outcomes`, which must be empty. The pipe
    /// reuses the allocation of the vector that was passed in.
    pub fn take_ended(&self, outcomes: &mut Vec<(u64, Outcome)>) {
        debug_assert_eq!(outcomes.first(), None);
        std::mem::swap(&mut *self.ended.outcomes.borrow_mut(), outcomes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringleader_protocols::host::GroupId;

    fn pipe() -> (Pipe, mpsc::Receiver<Input>) {
        let (inputs, receiver) = mpsc::channel(8);
        let route = Route { inputs, group: GroupId(0), hints: None };
        (Pipe { routes: vec![route], ended: Rc::default() }, receiver)
    }

    fn ended(pipe: &Pipe) -> Vec<(u64, Outcome)> {
        let mut outcomes = Vec::new();
        pipe.take_ended(&mut outcomes);
        outcomes
    }

    #[tokio::test]
    async fn answers_come_as_requests_end_and_all_at_once() {
        let (pipe, mut inputs) = pipe();
        pipe.write(0, 1, Command::default()).await;
        pipe.write(0, 2, Command::default()).await;
        let mut replies = Vec::new();
        while let Ok(Input::Request { reply, .. }) = inputs.try_recv() {
            replies.push(reply);
        }
        assert_eq!(replies.len(), 2);
        for reply in replies.into_iter().rev() {
            reply.send(Outcome::Done(Command::default()));
        }
        pipe.some_ended().await;
        let done = Outcome::Done(Command::default());
        assert_eq!(ended(&pipe), [(2, done.clone()), (1, done)]);
    }

    #[test]
    fn a_write_that_finds_no_room_is_handed_back_and_never_ends() {
        let (pipe, inputs) = pipe();
        let send =
            |number| pipe.try_send(&pipe.routes[0], Asked::Write, number, Command::default());
        assert_eq!((0..9).position(|number| send(number).is_err()), Some(8));
        drop(inputs);
        assert_eq!(ended(&pipe), (0..8).map(|it| (it, Outcome::Unknown)).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_node_that_stops_answers_every_write() {
        let (pipe, inputs) = pipe();
        pipe.write(0, 1, Command::default()).await;
        pipe.write(0, 2, Command::default()).await;
        drop(inputs);
        assert_eq!(ended(&pipe), [(1, Outcome::Unknown), (2, Outcome::Unknown)]);
        pipe.write(0, 3, Command::default()).await;
        let stopping = Outcome::Refused(RefusedBecause::Stopping);
        assert_eq!(ended(&pipe), [(3, stopping)], "the driver never saw it");
    }
}
