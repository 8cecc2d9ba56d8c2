//! The model of a router's retries: two routers write one key while it moves from a parent group to its
//! child. Each group is one log, and remembers one session, so the routers displace each other.

use crate::Spec;
use ringleader_core::resend::{Delivery, Failure, Next, Sessions, Verdict};
use stateright::{Model, Property};
use std::collections::BTreeSet;

/// The commands of each router, which it sends one after the other in one session.
const COMMANDS: [&[usize]; 2] = [&[0, 1], &[2]];

/// Attempts that may fail in one run.
const FAILURES_MAX: u8 = 2;

pub(crate) fn specs() -> Vec<Spec> {
    let question = "whether a write that a router resends takes effect once, also across a split";
    let bounds = "2 routers, 3 writes, 1 split, 2 failed attempts, room for 1 session";
    vec![
        Spec::new("resend", question, Resending)
            .subject("partitions")
            .trigger("RESEND-2", |_, state| state.told().any(|it| matches!(it.1, Told::Done(_))))
            .trigger("RESEND-3", |_, state| state.told().any(|it| it.1 == Told::NoEffect))
            .bounds(bounds)
            .build(),
    ]
}

struct Resending;

/// A command as it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Sent {
    router: usize,
    command: usize,
    group: usize,
    sequence: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Answer {
    Executed(usize),
    Moved,
}

/// What is returned to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Told {
    Done(usize),
    NoEffect,
    Unknown,
}

#[derive(Clone, Debug, Hash)]
struct State {
    groups: [Sessions<Answer>; 2],
    owner: usize,
    /// What each router is sending.
    routers: [Option<(Sent, Delivery)>; 2],
    /// Copies that no router waits for, and that may reach their group at any time.
    delayed: BTreeSet<Sent>,
    failures: u8,
    executions: [u8; 3],
    told: [Option<Told>; 3],
    /// Whether a parent has repeated an answer for a key that it no longer owns.
    repeated_after_split: bool,
}

#[derive(Clone, Debug)]
enum Action {
    Split,
    Answered(usize),
    Failed(usize, Failure),
    GivesUp(usize),
    Arrives(Sent),
}

impl State {
    /// The group's answer, or the floor if the session has expired.
    fn apply(&mut self, sent: Sent) -> Result<Answer, u64> {
        let (sessions, session) = (&mut self.groups[sent.group], sent.router as u128);
        match sessions.judge(session, sent.sequence) {
            Verdict::Repeat(answer) => {
                self.repeated_after_split |= sent.group < self.owner && *answer != Answer::Moved;
                Ok(*answer)
            }
            Verdict::Expired(floor) => Err(floor),
            Verdict::Execute | _ => {
                let owns = sent.group == self.owner;
                let answer = if owns { Answer::Executed(sent.command) } else { Answer::Moved };
                self.executions[sent.command] += u8::from(owns);
                sessions.record(session, sent.sequence, answer);
                Ok(answer)
            }
        }
    }

    fn reroute(&mut self, sent: Sent, floor: u64) {
        let sent = Sent { group: self.owner, sequence: sent.sequence.max(floor) + 1, ..sent };
        self.routers[sent.router] = Some((sent, Delivery::default()));
    }

    fn fail(&mut self, (sent, mut delivery): (Sent, Delivery), failure: Failure, floor: u64) {
        match delivery.after(failure) {
            Next::Resend => self.routers[sent.router] = Some((sent, delivery)),
            Next::Reroute => self.reroute(sent, floor),
            Next::Fail | _ => self.give_up(sent, delivery),
        }
    }

    fn give_up(&mut self, sent: Sent, delivery: Delivery) {
        self.tell(sent, if delivery.is_unknown() { Told::Unknown } else { Told::NoEffect });
    }

    /// Ends a command, and begins the router's next one.
    fn tell(&mut self, sent: Sent, told: Told) {
        self.told[sent.command] = Some(told);
        let next = COMMANDS[sent.router].iter().find(|command| **command > sent.command);
        let next = next.map(|&command| Sent { command, sequence: sent.sequence + 1, ..sent });
        self.routers[sent.router] = next.map(|sent| (sent, Delivery::default()));
    }

    fn told(&self) -> impl Iterator<Item = (usize, Told)> {
        self.told.iter().enumerate().filter_map(|(command, told)| Some((command, (*told)?)))
    }
}

impl Model for Resending {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let first =
            |router: usize| Sent { router, command: COMMANDS[router][0], group: 0, sequence: 1 };
        vec![State {
            groups: [Sessions::new(1, 0), Sessions::new(1, 0)],
            owner: 0,
            routers: [0, 1].map(|router| Some((first(router), Delivery::default()))),
            delayed: BTreeSet::new(),
            failures: 0,
            executions: [0; 3],
            told: [None; 3],
            repeated_after_split: false,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        actions.extend((state.owner == 0).then_some(Action::Split));
        actions.extend(state.delayed.iter().copied().map(Action::Arrives));
        for router in (0..2).filter(|router| state.routers[*router].is_some()) {
            actions.extend([Action::Answered(router), Action::GivesUp(router)]);
            if state.failures < FAILURES_MAX {
                let all =
                    [Failure::Unknown, Failure::Unavailable, Failure::Overloaded, Failure::Gone];
                actions.extend(all.map(|failure| Action::Failed(router, failure)));
            }
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = state.clone();
        match action {
            Action::Split => state.owner = 1,
            Action::Arrives(sent) => drop(state.apply(sent)),
            Action::Answered(router) => {
                let (sent, delivery) = state.routers[router]?;
                match state.apply(sent) {
                    Ok(Answer::Executed(command)) => state.tell(sent, Told::Done(command)),
                    Ok(Answer::Moved) => state.reroute(sent, 0),
                    Err(floor) => state.fail((sent, delivery), Failure::Expired, floor),
                }
            }
            Action::Failed(router, failure) => {
                let sending = state.routers[router]?;
                state.failures += 1;
                state.delayed.extend((failure == Failure::Unknown).then_some(sending.0));
                state.fail(sending, failure, 0);
            }
            Action::GivesUp(router) => {
                let (sent, delivery) = state.routers[router]?;
                state.give_up(sent, delivery);
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("RESEND-1", |_, state: &State| {
                state.executions.iter().all(|it| *it <= 1)
            }),
            Property::always("RESEND-2", |_, state: &State| {
                state.told().all(|(command, told)| !matches!(told, Told::Done(it) if it != command))
            }),
            Property::always("RESEND-3", |_, state: &State| {
                state.told().all(|(at, told)| told != Told::NoEffect || state.executions[at] == 0)
            }),
            Property::sometimes(
                "a parent repeats an answer after the split",
                |_, state: &State| state.repeated_after_split,
            ),
        ]
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_model_holds() {
        super::specs().iter().for_each(crate::Spec::assert);
    }
}
