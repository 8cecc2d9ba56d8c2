//! Maps what happens in a world of peers to the actions of `protocols/dynamo.proof`.
//!
//! | Concrete event | Abstract action |
//! |---|---|
//! | A peer accepts a request | `begin` |
//! | An owner creates a `Fetched` reply | `reply` |
//! | The coordinator receives that reply | `collect` |
//! | The coordinator creates its first `Store` | `finish_reading` if it has fetched, then `propose` |
//! | The object on an owner's disk changes | `sync` |
//! | An owner sends `Stored` | `confirm` |
//! | A write or a strong read succeeds | `confirm` for each owner that has replied with the proposal, then `acknowledge` |
//! | A read succeeds | `answer`, and the client must get the abstract request's object |
//!
//! An object that is new to the abstract state is first formed with the action `join`. The quorum
//! passed to an action is the set of owners whose replies have reached the coordinator. The context
//! of a request is the set of puts that its client has actually seen.
//!
//! `siblings.proof` assumes that each put has a unique dot. The mapping therefore also requires
//! that a node sends a dot only after its disk has recorded the dot as issued.

use super::objects::{Dots, EMPTY, Instance, NODES, REQUESTS, hidden, known};
use anyhow::{Context, Result, ensure};
use ringleader_core::causality::Dot;
use ringleader_database_models::dynamo::Event;
use ringleader_proof::State;
use ringleader_protocols::dynamo::{Action, Input, Message, Object, Output, Request, Success};
use std::collections::BTreeSet;

const CAUSAL_READ: &str = "a read of siblings follows an acknowledged write";
const STRONG_READ: &str = "a strong read follows an acknowledged write";
const REPLACEMENT: &str = "a write replaces a sibling";
/// The situations that a check must reach, in addition to taking every action.
pub(crate) const SITUATIONS: [&str; 3] = [CAUSAL_READ, STRONG_READ, REPLACEMENT];

/// The replies that the coordinator of a request has received.
#[derive(Clone, Copy, Default)]
struct Progress {
    /// The coordinator, and the id of the request's messages.
    address: Option<(u8, u64)>,
    has_ended: bool,
    /// The last object that each owner has replied with.
    replies: [Option<u64>; NODES],
    /// The owners whose `Stored` has arrived.
    stored: u64,
}

#[derive(Clone)]
pub(super) struct Abstraction {
    state: State,
    requests: Vec<Progress>,
    dots: Dots,
    /// The last dot that each node's disk has recorded as issued.
    issued: [Option<Dot>; NODES],
    /// For each client, the puts that it had seen when it got its last answer.
    seen: [u64; REQUESTS],
}

impl Abstraction {
    pub(super) fn new(instance: &Instance) -> Self {
        Self {
            state: instance.protocol().initial(),
            requests: vec![Progress::default(); instance.calls.len()],
            dots: Dots::default(),
            issued: [None; NODES],
            seen: [0; REQUESTS],
        }
    }
}

/// One step of the world, for which the matching abstract actions are being taken.
pub(super) struct Edge<'a> {
    pub(super) instance: &'a mut Instance,
    pub(super) abstraction: &'a mut Abstraction,
    pub(super) coverage: &'a mut BTreeSet<&'static str>,
}

impl Edge<'_> {
    fn value(&self, name: &str, arguments: &[u64]) -> u64 {
        self.instance.protocol().value(&self.abstraction.state, self.instance, name, arguments)
    }

    fn of(&self, name: &str, request: usize) -> u64 {
        self.value(name, &[request as u64])
    }

    fn step(&mut self, action: &'static str, arguments: &[u64]) -> Result<()> {
        self.coverage.insert(action);
        self.instance.protocol().step(&mut self.abstraction.state, self.instance, action, arguments)
    }

    /// Returns the request whose messages have this id at this coordinator.
    fn request(&self, coordinator: u8, id: u64) -> Option<usize> {
        self.abstraction.requests.iter().position(|it| it.address == Some((coordinator, id)))
    }

    fn element(&mut self, object: &Object) -> Result<u64> {
        self.instance.element(object, &self.abstraction.dots)
    }

    fn join(&mut self, a: u64, b: u64) -> Result<u64> {
        let joined = self.instance.join(a, b);
        if self.value("formed", &[joined]) == 0 {
            self.step("join", &[a, b, joined])?;
        }
        Ok(joined)
    }

    /// Makes an object known to the abstract state, by joining the proposals that it includes.
    fn form(&mut self, object: u64) -> Result<u64> {
        if self.value("formed", &[object]) == 0 {
            let mut joined = EMPTY;
            for request in 0..self.abstraction.requests.len() {
                let proposal = self.of("proposal", request);
                if self.instance.includes(object, proposal) {
                    joined = self.join(joined, proposal)?;
                }
            }
            self.step("join", &[joined, joined, object])?;
        }
        Ok(object)
    }

    pub(super) fn follow(&mut self, event: &Event) -> Result<()> {
        match event {
            Event::Disk(node, record) => {
                self.abstraction.issued[usize::from(*node)] = record.issued;
                let (node, object) = (u64::from(*node), self.element(&record.object)?);
                if object != self.value("disk", &[node]) {
                    self.form(object)?;
                    self.step("sync", &[node, object])?;
                }
                Ok(())
            }
            Event::Send { from, to, message } => {
                if let Message::Stored { id } = *message
                    && let Some(request) = self.request(*to, id)
                {
                    self.step("confirm", &[(*from).into(), request as u64])?;
                }
                if from == to { Ok(()) } else { self.check_dots(*from, message) }
            }
            Event::Step { node, input, old, issued, outputs } => {
                // A put builds either on an object that another owner has prepared, or on the
                // coordinator's own replica.
                let mut basis = (old, *issued);
                if let Input::Request(number, request) = input {
                    self.begin(*node, usize::try_from(*number)?, request, outputs)?;
                } else if let Input::Receive(from, envelope) = input {
                    self.receive((from.0, *node), &envelope.message)?;
                    if let Message::Prepared { object, dot, .. } = &envelope.message {
                        basis = (object, *dot);
                    }
                }
                outputs.iter().try_for_each(|it| self.follow_output(*node, it, basis))
            }
        }
    }

    fn begin(
        &mut self,
        node: u8,
        number: usize,
        request: &Request,
        outputs: &[Output],
    ) -> Result<()> {
        let (client, _) =
            *self.instance.calls.get(number).context("no client has made this request")?;
        self.abstraction.requests[number].address = outputs.iter().find_map(|output| {
            let Output::Send { envelope, .. } = output else { return None };
            let (Message::Prepare { id, .. } | Message::Fetch { id, .. }) = envelope.message else {
                return None;
            };
            Some((node, id))
        });
        let context = if request.context.is_some() { self.abstraction.seen[client] } else { EMPTY };
        self.step("begin", &[number as u64, (request.action != Action::Get).into(), context])
    }

    fn receive(&mut self, (from, to): (u64, u8), message: &Message) -> Result<()> {
        let (Message::Fetched { id, .. } | Message::Stored { id }) = *message else {
            return Ok(());
        };
        let is_open = |it: &usize| !self.abstraction.requests[*it].has_ended;
        let Some(request) = self.request(to, id).filter(is_open) else { return Ok(()) };
        let Message::Fetched { object, .. } = message else {
            self.abstraction.requests[request].stored |= 1 << from;
            return Ok(());
        };
        if self.of("has_proposal", request) == 1 {
            return Ok(());
        }
        let object = self.element(object).and_then(|it| self.form(it))?;
        self.abstraction.requests[request].replies[usize::try_from(from)?] = Some(object);
        let joined = self.join(self.of("found", request), object)?;
        self.step("collect", &[request as u64, from, object, joined])
    }

    fn follow_output(
        &mut self,
        node: u8,
        output: &Output,
        (old, dot): (&Object, Option<Dot>),
    ) -> Result<()> {
        let (to, message) = match output {
            Output::Send { to, envelope, .. } => (u8::try_from(to.0)?, &envelope.message),
            Output::Answer(number, result) => {
                let request = usize::try_from(*number)?;
                self.abstraction.requests[request].has_ended = true;
                return result.as_ref().map_or(Ok(()), |it| self.succeed(request, it));
            }
        };
        if let Message::Fetched { id, object, .. } = message
            && let Some(request) = self.request(to, *id)
        {
            let object = self.element(object)?;
            self.step("reply", &[node.into(), request as u64, object])?;
        }
        if let Message::Store { id, object, .. } = message
            && let Some(request) = self.request(node, *id)
        {
            if self.of("has_proposal", request) == 0 {
                let old = self.element(old).and_then(|it| self.form(it))?;
                if self.instance.calls[request].1 && !self.instance.is_strong() {
                    // If an earlier put had this dot, a crash has erased that put. `check_dots`
                    // ensures that the dot never left its node.
                    self.abstraction
                        .dots
                        .iter_mut()
                        .filter(|it| **it == dot)
                        .for_each(|it| *it = None);
                    self.abstraction.dots[request] = dot;
                }
                let new = self.element(object)?;
                self.propose(request, old, new)?;
            }
            let is_same = self.element(object)? == self.of("proposal", request);
            ensure!(is_same, "request {request} stores two different objects");
        }
        Ok(())
    }

    /// Takes the action `finish_reading` if the request has collected any reply, and returns
    /// whether it did.
    fn finish_reading(&mut self, request: usize) -> Result<bool> {
        let replies = self.abstraction.requests[request].replies;
        let heard: u64 = (0..NODES).filter(|it| replies[*it].is_some()).map(|it| 1 << it).sum();
        if heard != 0 {
            self.step("finish_reading", &[request as u64, heard])?;
        }
        Ok(heard != 0)
    }

    /// Takes the action `propose`. A request that has fetched builds on the object that it found,
    /// and any other request builds on `prepared`.
    fn propose(&mut self, request: usize, prepared: u64, new: u64) -> Result<()> {
        let old = if self.finish_reading(request)? { self.of("found", request) } else { prepared };
        let replaces = !self.instance.is_strong() && hidden(new) != hidden(old);
        self.coverage.extend(replaces.then_some(REPLACEMENT));
        self.step("propose", &[request as u64, old, new])
    }

    fn succeed(&mut self, request: usize, answer: &Success) -> Result<()> {
        let (is_write, is_strong) = (self.of("is_write", request) == 1, self.instance.is_strong());
        let found = self.of("found", request);
        if is_write || is_strong {
            // A request sends no `Store` if enough owners already have the object that it would
            // store, so it may not have proposed yet.
            if self.of("has_proposal", request) == 0 {
                self.propose(request, found, found)?;
            }
            self.acknowledge(request)?;
        } else {
            self.finish_reading(request)?;
        }
        let seen = if is_write {
            hidden(self.of("proposal", request))
                | u64::from(self.instance.calls[request].1) << request
        } else {
            self.step("answer", &[request as u64])?;
            let given = self.element(&answer.object)?;
            ensure!(given == found, "the client does not get the join of the replies");
            let follows = |it: usize| {
                self.of("is_write", it) == 1
                    && self.value("precedes", &[it as u64, request as u64]) == 1
            };
            let situation = if is_strong { STRONG_READ } else { CAUSAL_READ };
            self.coverage
                .extend((0..self.abstraction.requests.len()).any(follows).then_some(situation));
            known(found) | self.of("context", request)
        };
        if !is_strong {
            self.abstraction.seen[self.instance.calls[request].0] = seen;
        }
        Ok(())
    }

    fn acknowledge(&mut self, request: usize) -> Result<()> {
        let Progress { replies, mut stored, .. } = self.abstraction.requests[request];
        let proposal = self.of("proposal", request);
        for (node, reply) in (0..self.instance.owners.into()).zip(replies) {
            if reply == Some(proposal) || proposal == EMPTY && !self.instance.calls[request].1 {
                self.step("confirm", &[node, request as u64])?;
                stored |= 1 << node;
            }
        }
        self.step("acknowledge", &[request as u64, stored])
    }

    /// Checks that a message carries no dot that its sender could issue again after a crash.
    fn check_dots(&self, sender: u8, message: &Message) -> Result<()> {
        let durable = self.abstraction.issued[usize::from(sender)];
        let is_volatile = |dot: &Dot| {
            dot.actor.store == u64::from(sender) + 1
                && durable.is_none_or(|last| last.actor != dot.actor || last.counter < dot.counter)
        };
        let mut dots = self.abstraction.dots.iter().flatten().filter(|it| is_volatile(it));
        let is_in = |dot: &Dot, object: &Object| object.clock().contains(*dot);
        let leaks = if let Message::Prepared { dot: Some(dot), .. } = message
            && is_volatile(dot)
        {
            true
        } else if let Message::Prepared { object, .. }
        | Message::Fetched { object, .. }
        | Message::Store { object, .. } = message
        {
            dots.any(|dot| is_in(dot, object))
        } else if let Message::Deliver { objects, .. } | Message::Pulled { objects, .. } = message {
            dots.any(|dot| objects.iter().any(|it| is_in(dot, &it.1)))
        } else {
            false
        };
        ensure!(
            !leaks,
            "node {sender} sends a dot that its disk has not recorded, and that another put may get"
        );
        Ok(())
    }
}
