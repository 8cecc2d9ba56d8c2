//! Tells a run in the user's own types, as a sequence diagram.

use super::application::{Effect, Input, Machine, show_time};
use super::check::Description;
use super::script::{Got, Points, Want};
use ringleader_replica::embed::guarded;
use ringleader_trace::{Step, Trace, VERSION, diagram};

/// The most steps that a diagram shows. It leaves out the earlier ones.
const STEPS_MAX: usize = 80;

/// Something that a client or the clock does.
#[derive(Clone, Copy)]
pub(super) enum Deed {
    /// The client at this point sends its command or its query.
    Sends(usize),
    /// A client gets the result that takes it to this point.
    Gets(usize),
    Crashes(usize),
    Clock(u64),
    /// The service does something that applies no command.
    Service(&'static str),
}

/// The steps so far. The service is node 0, and the clients follow.
pub(super) struct Story<'a> {
    description: &'a Description<'a>,
    /// A copy of the machine that has applied the effects so far.
    pub(super) machine: Box<dyn Machine>,
    steps: Vec<Step>,
}

fn node_of(client: usize) -> u8 {
    u8::try_from(client + 1).expect("a check has at most 254 clients")
}

impl<'a> Story<'a> {
    pub(super) fn new(description: &'a Description<'a>) -> Self {
        Self { description, machine: (description.new.create)(), steps: Vec::new() }
    }

    fn push(&mut self, from: Option<u8>, node: u8, what: &str) {
        self.steps.push(Step { node, from, what: format!("{what:.300}"), notes: Vec::new() });
    }

    fn note(&mut self, note: &str) {
        self.steps.last_mut().expect("there is a step").notes.push(format!("{note:.300}"));
    }

    pub(super) fn tell(&mut self, deed: Deed, points: &Points<'_>) {
        let dialect = self.description.dialect;
        let want = |point: usize| points[point].want.as_ref().expect("the client waits");
        let (from, node, what) = match deed {
            Deed::Sends(point) => {
                (Some(node_of(points[point].client)), 0, want(point).show(&dialect))
            }
            Deed::Crashes(client) if self.description.restarts => {
                (None, node_of(client), "crashes and restarts".to_owned())
            }
            Deed::Crashes(client) => (None, node_of(client), "crashes".to_owned()),
            Deed::Clock(time) => (None, 0, format!("the clock reaches {}", show_time(time))),
            Deed::Service(what) => (None, 0, what.to_owned()),
            Deed::Gets(point) => {
                let (before, got) = points[point].last.as_ref().expect("it has a result");
                let (want, node) = (want(*before), node_of(points[point].client));
                let name = want.show(&dialect);
                let (from, what) = match (want, got) {
                    (Want::Apply(..), Got::Output(it)) => (Some(0), (dialect.answer)(it)),
                    (_, Got::Output(it)) => (Some(0), (dialect.reply)(it)),
                    (_, Got::Error(error)) => (Some(0), format!("Err({error})")),
                    (Want::Now, Got::Number(time)) => {
                        (None, format!("{name}: {}", show_time(*time)))
                    }
                    (_, Got::Number(number)) => (None, format!("{name} {number}")),
                    (_, Got::World(_) | Got::Nothing) => (None, name),
                };
                (from, node, what)
            }
        };
        self.push(from, node, &what);
        if let Deed::Gets(point) = deed
            && let Some(world) = &points[point].world
        {
            self.note(&format!("= {world:?}"));
        }
    }

    /// Tells that the service applies a command or a migration.
    pub(super) fn apply(&mut self, effect: &Effect) {
        let dialect = self.description.dialect;
        // The comparison of the copies reports a failure of the machine.
        drop(guarded("apply", || effect.input.run(&mut *self.machine, &mut effect.context())));
        let is_sent = |step: &Step| {
            let is_call = step.node == 0 && step.from.is_some() && step.notes.is_empty();
            is_call
                && matches!(&effect.input, Input::Command(it) if step.what == (dialect.command)(it))
        };
        if !self.steps.last().is_some_and(is_sent) {
            self.push(None, 0, &format!("applies {}", dialect.input(&effect.input)));
        }
        self.note(&format!("index {}: {}", effect.index, dialect.results(effect)));
        self.note(&format!("= {}", (dialect.state)(&*self.machine)));
    }

    /// Draws the story of a run that fails this check.
    pub(super) fn draw(mut self, check: &str) -> String {
        let clients = self.description.clients.len();
        if let Some(cut) = self.steps.len().checked_sub(STEPS_MAX).filter(|&it| it > 0) {
            self.steps.drain(..cut);
            let what = format!("{cut} earlier steps are left out");
            self.steps.insert(0, Step { node: 0, from: None, what, notes: Vec::new() });
        }
        let (model, property) = ("service".to_owned(), check.to_owned());
        let trace =
            Trace { version: VERSION, model, nodes: node_of(clients), property, steps: self.steps };
        let picture = diagram::counterexample(&trace, &[]);
        let (heading, rest) = picture.split_once('\n').expect("a diagram has a heading");
        let mut heading = format!("{heading}  ").replacen("node 0 ", "service", 1);
        for client in 0..clients {
            heading =
                heading.replacen(&format!("node {}  ", client + 1), &format!("client {client}"), 1);
        }
        format!("{}\n{rest}", heading.trim_end())
    }
}
