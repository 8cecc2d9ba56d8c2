//! Tests that the checker agrees with a plain search on generated protocols, under every pair of options.
//!
//! The protocols have timeouts, drifting clocks, crashes, stops, ordered links and ids in their messages and on their
//! disks. Some have a flaw that breaks an assumption of the checker. The plain search compares whole states, and has no
//! symmetry and no reduction. It keeps more of the past than any protocol looks at. The properties are of states, steps
//! and runs, and some of them look at times.

use ringleader_engine::check::{Engine, Listed, Options, Verdict};
use ringleader_engine::search::fingerprint::{Width, of_value};
use ringleader_engine::search::random::Random;
use ringleader_engine::{Model, Spec};
use ringleader_world::protocol::Snapshot;
use ringleader_world::{ACTION_KINDS, Assumption, Cluster, Context, Process, Reduction};
use std::collections::HashSet;
use std::hash::{Hash, Hasher};

/// The time on every clock of the plain search. Time passes by moving deadlines back, down to 0.
const NOW: u64 = 3;
/// Protocols with more states are skipped.
const STATES_MAX: usize = 1_500;
/// Protocols with more states get only invariants, because a world's search of runs has many times as many.
const STATES_OF_RUNS_MAX: usize = 150;

/// What is wrong with a protocol, as far as the checker's assumptions go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Flaw {
    None,
    /// `Hash` leaves a field out.
    Hash,
    /// `PartialEq` leaves it out too.
    Equality,
    /// A timeout expires only after its deadline.
    Greater,
    /// A timeout expires only exactly two ticks after its deadline.
    Exactly,
    /// One node has rules of its own in one state.
    Special,
    /// The ids in messages are not renamed.
    Unrenamed,
    /// The property asks whether a deadline has passed at least two ticks ago.
    Late,
    /// The property asks whether two deadlines lie at least two ticks apart, even if they have passed.
    Apart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Program {
    seed: u64,
    nodes: u8,
    flaw: Flaw,
    /// The rate of the fastest clock, or 0 without clocks.
    rate: u64,
    /// The capacity of an ordered link, or 0 if the network is a set.
    capacity: u8,
    crashes: u8,
    stops: u8,
}

/// A field that a careless `Hash` or `PartialEq` leaves out.
#[derive(Clone, Copy, Debug)]
struct Mark(bool, Flaw);

impl Hash for Mark {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.0 && ![Flaw::Hash, Flaw::Equality].contains(&self.1)).hash(hasher);
    }
}

impl Ord for Mark {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        if self.1 == Flaw::Equality { self.1.cmp(&other.1) } else { self.0.cmp(&other.0) }
    }
}

impl PartialOrd for Mark {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Mark {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Mark {}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Node {
    state: u8,
    mark: Mark,
    peer: Option<u8>,
    deadline: Option<u64>,
}

/// A number and an id, as a message and as the contents of a disk.
type Pair = (u8, Option<u8>);
/// The state and the mark of each node.
type Looks = [(u8, bool); 3];
/// What a property sees: the looks, and the answer to its [question about times](Program::sight).
type Sight = (Looks, bool);

/// The kind of a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Invariant,
    Step,
    /// No run has the looks for ever. Nothing forces a run on a lossy network to go on, so this means that it never has
    /// them. A `Spec` checks the invariant instead.
    Liveness,
}

/// What a property forbids.
#[derive(Clone, Copy, Debug)]
struct Target {
    kind: Kind,
    /// The looks before the step, for a property of steps.
    before: Looks,
    after: Looks,
    /// Whether the answer to the question about times must be yes too.
    is_timed: bool,
    /// Whether the order of the nodes is ignored.
    is_sorted: bool,
}

impl Target {
    fn is_hit(&self, before: Looks, (after, answer): Sight) -> bool {
        let is_same = |one, other| arranged(one, self.is_sorted) == arranged(other, self.is_sorted);
        (self.kind != Kind::Step || before != after && is_same(before, self.before))
            && is_same(after, self.after)
            && (answer || !self.is_timed)
    }
}

impl Node {
    fn new(program: &Program, (state, peer): Pair) -> Self {
        Self { state, mark: Mark(false, program.flaw), peer, deadline: None }
    }

    fn is_due(&self, program: &Program, now: u64) -> bool {
        self.deadline.is_some_and(|it| match program.flaw {
            Flaw::Greater => now > it,
            Flaw::Exactly => now == it + 2,
            Flaw::None
            | Flaw::Hash
            | Flaw::Equality
            | Flaw::Special
            | Flaw::Unrenamed
            | Flaw::Late
            | Flaw::Apart => now >= it,
        })
    }

    /// Takes a step, by a rule that is drawn from the node's state and its input. `input` is a sender and a message, or
    /// `None` for the node's own action. Returns what the node sends and saves.
    fn react(
        &mut self,
        program: &Program,
        (id, now): (u8, u64),
        input: Option<(u8, Pair)>,
    ) -> (Vec<(u8, Pair)>, Option<Pair>) {
        let is_special = program.flaw == Flaw::Special && (id, self.state) == (1, 2);
        let heard = input.map(|(_, (kind, named))| (kind, named == Some(id)));
        let key = (
            program.seed,
            self.state,
            self.mark.0 && input.is_some(),
            self.is_due(program, now),
            heard,
            is_special,
        );
        let mut random = Random::new(of_value(&key, Width::Narrow).0[0]);
        let mut draw = |count: u8| u8::try_from(random.below(count.into())).unwrap();
        if draw(3) == 0 && (self.state > 0 || input.is_some()) {
            return (Vec::new(), None);
        }
        self.state = (self.state + draw(3).min(1)).min(3);
        self.mark.0 |= draw(4) == 0;
        if draw(4) == 0 {
            self.peer = input.map(|(from, (_, named))| named.unwrap_or(from));
        }
        if program.rate > 0 && draw(2) == 0 {
            self.deadline = Some(now + u64::from(draw(4))).filter(|it| *it > now);
        }
        let (audience, message) = (draw(5), (draw(2), self.peer));
        let is_meant = |to: &u8| {
            [true, self.peer == Some(*to), input.is_some_and(|it| it.0 == *to), false, false]
                [usize::from(audience)]
        };
        let sends =
            (0..program.nodes).filter(|it| *it != id).filter(is_meant).map(|to| (to, message));
        (sends.collect(), (draw(3) == 0).then_some((self.state, self.peer)))
    }

    fn run(&mut self, input: Option<(u8, Pair)>, node: &mut Context<Self>) {
        let now = if node.config().rate > 0 { node.now() } else { 0 };
        let (sends, saved) = self.react(node.config(), (node.id(), now), input);
        for (to, message) in sends {
            node.send(to, message);
        }
        if let Some(saved) = saved {
            node.save(saved);
        }
    }
}

impl Process for Node {
    type Config = Program;
    type Message = Pair;
    type Action = ();
    type Durable = Pair;

    fn start(disk: Pair, node: &mut Context<Self>) -> Self {
        Self::new(node.config(), disk)
    }

    fn actions(&self, _: &Context<Self>) -> Vec<()> {
        vec![()]
    }

    fn act(&mut self, (): (), node: &mut Context<Self>) {
        self.run(None, node);
    }

    fn receive(&mut self, from: u8, message: Pair, node: &mut Context<Self>) {
        self.run(Some((from, message)), node);
    }

    fn rebase(&mut self, elapsed: u64) {
        self.deadline = self.deadline.map(|it| it.saturating_sub(elapsed));
    }

    fn renamed(&self, name: &dyn Fn(u8) -> u8) -> Self {
        Self { peer: self.peer.map(name), ..self.clone() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Host {
    node: Node,
    disk: Pair,
    /// The ticks that its clock has made since all clocks last ticked.
    ahead: u64,
    has_stopped: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct System {
    hosts: Vec<Host>,
    /// The messages with their senders and receivers, sorted by link.
    links: Vec<([u8; 2], Pair)>,
    crashes: u8,
}

impl System {
    fn sight(&self, program: &Program) -> Sight {
        program.sight(&self.hosts.iter().map(|it| (&it.node, NOW)))
    }

    fn after_step(&self, program: &Program, id: u8, input: Option<(u8, Pair)>) -> Option<Self> {
        let mut next = self.clone();
        let host = &mut next.hosts[usize::from(id)];
        let (sends, saved) = host.node.react(program, (id, NOW), input);
        host.disk = saved.unwrap_or(host.disk);
        if let Some((from, _)) = input.filter(|_| program.capacity > 0) {
            next.links.remove(self.links.iter().position(|it| it.0 == [from, id])?);
        }
        for (to, message) in
            sends.into_iter().filter(|it| !self.hosts[usize::from(it.0)].has_stopped)
        {
            let length = next.links.iter().filter(|it| it.0 == [id, to]).count();
            if program.capacity > 0 && length == usize::from(program.capacity) {
                return None;
            }
            next.links.push(([id, to], message));
        }
        next.links.sort_by_key(|it| (it.0, (program.capacity == 0).then_some(it.1)));
        next.links.dedup_by(|one, other| program.capacity == 0 && one == other);
        Some(next)
    }

    fn successors(&self, program: &Program) -> Vec<Self> {
        let mut all = Vec::new();
        let tick = |host: &mut Host, ahead| {
            host.node.rebase(1);
            host.ahead = ahead;
        };
        for (id, host) in (0..).zip(&self.hosts).filter(|it| !it.1.has_stopped) {
            all.extend(self.after_step(program, id, None));
            for link in self.links.chunk_by(|one, other| one.0 == other.0) {
                let ready = link.iter().take(if program.capacity > 0 { 1 } else { usize::MAX });
                for &([from, _], message) in ready.filter(|it| it.0[1] == id) {
                    all.extend(self.after_step(program, id, Some((from, message))));
                }
            }
            let mut change = |is_possible: bool, crashes: u8, change: &dyn Fn(&mut Host)| {
                if is_possible {
                    let mut next = Self { crashes: self.crashes - crashes, ..self.clone() };
                    change(&mut next.hosts[usize::from(id)]);
                    all.push(next);
                }
            };
            let stopped = self.hosts.iter().filter(|it| it.has_stopped).count();
            change(host.ahead + 1 < program.rate, 0, &|it| tick(it, host.ahead + 1));
            change(self.crashes > 0, 1, &|it| {
                (it.node, it.ahead) = (Node::new(program, it.disk), 0);
            });
            change(stopped < program.stops.into(), 0, &|it| it.has_stopped = true);
        }
        let mut later = self.clone();
        later.hosts.iter_mut().for_each(|it| tick(it, 0));
        all.push(later);
        all
    }
}

impl Program {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let flaws = [
            Flaw::Hash,
            Flaw::Equality,
            Flaw::Greater,
            Flaw::Exactly,
            Flaw::Special,
            Flaw::Unrenamed,
            Flaw::Late,
            Flaw::Apart,
        ];
        let flaw = flaws.get(random.below(13)).copied().unwrap_or(Flaw::None);
        let mut pick = |all: &[u8]| all[random.below(all.len())];
        let (nodes, rate, capacity) =
            (pick(&[2, 2, 3]), pick(&[0, 1, 1, 2, 3]).into(), pick(&[0, 0, 1, 2]));
        // The plain search breaks no connections. `designer` tests that.
        let (crashes, stops) =
            if capacity > 0 { (0, 0) } else { (pick(&[0, 1]), pick(&[0, 0, 1])) };
        Self { seed, nodes, flaw, rate, capacity, crashes, stops }
    }

    /// Returns what a property sees of the nodes, each with its clock. Without a flaw in the property, the question about
    /// times is whether a deadline lies ahead.
    fn sight<'n>(&self, nodes: &(impl Iterator<Item = (&'n Node, u64)> + Clone)) -> Sight {
        let mut looks = [(u8::MAX, false); 3];
        looks
            .iter_mut()
            .zip(nodes.clone())
            .for_each(|(look, (it, _))| *look = (it.state, it.mark.0));
        let times = nodes.clone().filter_map(|(it, now)| Some((it.deadline?, now)));
        let answer = times.clone().any(|(deadline, now)| {
            if self.flaw == Flaw::Apart {
                times.clone().any(|other| other.0 + 2 <= deadline)
            } else if self.flaw == Flaw::Late {
                deadline + 2 <= now
            } else {
                deadline > now
            }
        });
        (looks, answer)
    }

    /// Returns what is seen before and after each step, in order of first appearance, and the number of states.
    /// Returns `None` if there are too many.
    fn search(&self) -> Option<(Vec<(Looks, Sight)>, usize)> {
        let (mut open, mut seen) = (self.init_states(), HashSet::new());
        let (mut steps, mut seen_steps) = (Vec::new(), HashSet::new());
        for at in 0.. {
            let Some(system) = open.get(at) else { break };
            let before = system.sight(self).0;
            for next in system.successors(self) {
                let step = (before, next.sight(self));
                steps.extend(seen_steps.insert(step).then_some(step));
                // The looks tell apart the marks that a flawed `PartialEq` does not.
                open.extend(seen.insert((step.1.0, next.clone())).then_some(next));
            }
            if open.len() > STATES_MAX {
                return None;
            }
        }
        Some((steps, open.len()))
    }

    /// Aims at the step that is hardest to reach, or at a neighbour of it that is often out of reach.
    fn target(&self, steps: &[(Looks, Sight)], states: usize) -> Option<Target> {
        let mut random = Random::nth(self.seed, 1);
        let kinds = [Kind::Invariant, Kind::Step, Kind::Liveness];
        let count =
            if states > STATES_OF_RUNS_MAX { 1 } else { 3 - usize::from(self.capacity > 0) };
        let kind = kinds[random.below(count)];
        // A property that is not sorted tells the nodes apart.
        let is_sorted = self.flaw != Flaw::Special || random.below(2) == 0;
        // Of the answers about times, only that a deadline is late stays true as time passes.
        let is_timed = self.flaw == Flaw::Late
            || kind != Kind::Liveness && (self.flaw == Flaw::Apart || random.below(3) == 0);
        let is_timed = is_timed && self.rate > 0;
        let aim = |&(before, (after, _)): &_| Target { kind, before, after, is_timed, is_sorted };
        let first_hit = |target: &Target| steps.iter().position(|it| target.is_hit(it.0, it.1));
        let mut target =
            steps.iter().map(aim).max_by_key(first_hit).filter(|it| first_hit(it).is_some())?;
        if random.below(2) == 0 {
            let node = &mut target.after[random.below(self.nodes.into())];
            *node =
                if random.below(2) == 0 { (node.0, !node.1) } else { ((node.0 + 1) % 4, node.1) };
        }
        Some(target)
    }

    /// Returns the protocol as a world and as a `Spec`, with a property that forbids `target`.
    fn models(self, target: Target) -> [Box<dyn Listed>; 2] {
        let rename = |it: &Pair, name: &dyn Fn(u8) -> u8| (it.0, it.1.map(name));
        let mut cluster =
            Cluster::<Node>::new(self.nodes, self).crashes(self.crashes).stops(self.stops);
        cluster = cluster.interchangeable(self.nodes).rename_saved(rename);
        cluster =
            if self.flaw == Flaw::Unrenamed { cluster } else { cluster.rename_messages(rename) };
        cluster = if self.rate > 0 { cluster.clocks(self.rate) } else { cluster };
        cluster = if self.capacity > 0 { cluster.ordered_links(self.capacity) } else { cluster };
        // Without the random runs, only the complete checks stand between a flaw and a wrong verdict.
        let world = cluster.spec("world", "").audit_walks(0).unreachable(&ACTION_KINDS);
        let sight = move |it: &Snapshot<'_, Cluster<Node>>| {
            // Half of the properties take 0 for the present.
            let is_exact = self.flaw == Flaw::Late || self.seed.is_multiple_of(2);
            let now = |id| if is_exact { it.now(id) } else { 0 };
            self.sight(&(0..self.nodes).map(|id| (it.process(id), now(id))))
        };
        let misses = move |sight: Sight| !target.is_hit(sight.0, sight);
        let world = match target.kind {
            Kind::Invariant => world.always("P", move |_, it| misses(sight(it))),
            Kind::Step => world.always_step("P", move |_, before, after| {
                !target.is_hit(sight(before).0, sight(after))
            }),
            Kind::Liveness => world.always_eventually("P", move |_, it| misses(sight(it))),
        };
        let spec = Spec::new("spec", "", self);
        let spec = if target.kind == Kind::Step {
            spec.always_step("P", move |program, before, _, after| {
                !target.is_hit(before.sight(program).0, after.sight(program))
            })
        } else {
            spec.always("P", move |program, it| misses(it.sight(program)))
        };
        // This symmetry is mostly wrong, because it leaves the ids and the links as they are.
        let sorted = |it: &System| System { hosts: arranged(it.hosts.clone(), true), ..it.clone() };
        [
            Box::new(world),
            Box::new(if self.flaw == Flaw::Special { spec.symmetry(sorted) } else { spec }.build()),
        ]
    }
}

impl Model for Program {
    type State = System;
    type Action = System;

    fn init_states(&self) -> Vec<System> {
        let host = Host {
            node: Node::new(self, (0, None)),
            disk: (0, None),
            ahead: 0,
            has_stopped: false,
        };
        vec![System {
            hosts: vec![host; self.nodes.into()],
            links: Vec::new(),
            crashes: self.crashes,
        }]
    }

    fn actions(&self, system: &System, actions: &mut Vec<System>) {
        actions.extend(system.successors(self));
    }

    fn next_state(&self, _: &System, next: System) -> Option<System> {
        Some(next)
    }
}

fn arranged<T: Ord, A: AsMut<[T]>>(mut all: A, is_sorted: bool) -> A {
    if is_sorted {
        all.as_mut().sort_unstable();
    }
    all
}

/// Returns six sets of options, in which every two options are on and off in all four combinations.
fn every_pair() -> [Options<'static>; 6] {
    // Each option is on in another three of the last five sets.
    let masks = [0b00111, 0b01011, 0b01101, 0b01110, 0b10011, 0b10101, 0b10110, 0b11001];
    std::array::from_fn(|set| {
        let is_on = |option: usize| masks[option] << 1 >> set & 1 == 1;
        let reductions = [(1, Reduction::EagerSends), (2, Reduction::DoomedNode)].into_iter();
        Options {
            symmetry: !is_on(0),
            added_reductions: reductions.filter(|it| is_on(it.0)).map(|it| it.1).collect(),
            engine: if is_on(3) { Engine::Stateright } else { Engine::Own },
            width: if is_on(4) { Width::Wide } else { Width::Narrow },
            threads: 1 + usize::from(is_on(5)),
            property: is_on(6).then_some("P"),
            distrusted: Vec::from_iter(is_on(7).then_some(Assumption::Hash)),
            ..Options::default()
        }
    })
}

/// Compares the verdicts on `count` protocols. Returns for each [`Kind`] how often they were holds, violated and undecided.
fn compare(count: usize) -> [[usize; 3]; 3] {
    let mut tally = [[0; 3]; 3];
    let small = (0..).map(Program::new).filter_map(|it| Some((it, it.search()?)));
    let rich = small.filter(|it| it.1.0.iter().map(|it| it.0).collect::<HashSet<_>>().len() > 3);
    let aimed = rich.filter_map(|(program, (steps, states))| {
        Some((program, program.target(&steps, states)?, steps))
    });
    for (program, target, steps) in aimed.take(count) {
        let is_violated = steps.iter().any(|it| target.is_hit(it.0, it.1));
        for (model, options) in
            program.models(target).iter().flat_map(|it| every_pair().map(|options| (it, options)))
        {
            let verdict = model.check(&options, &mut |_| ()).verdict;
            let (at, is_right) = match &verdict {
                Verdict::Holds => (0, !is_violated),
                Verdict::Violated { .. } => (1, is_violated),
                Verdict::Undecided { .. } if model.name() == "spec" => {
                    (2, program.flaw == Flaw::Special)
                }
                Verdict::Undecided { .. } => (2, ![Flaw::None, Flaw::Hash].contains(&program.flaw)),
                Verdict::Vacuous { .. }
                | Verdict::Incomplete { .. }
                | Verdict::Cut { .. }
                | Verdict::Unusable { .. } => (2, false),
            };
            assert!(
                is_right,
                "the {} of {program:?} for {target:?} with {options:?}: {verdict:?}",
                model.name()
            );
            tally[target.kind as usize][at] += 1;
        }
    }
    tally
}

#[test]
fn no_verdict_differs_from_that_of_a_plain_search() {
    let tally = compare(40);
    assert!(tally[0].iter().all(|it| *it >= 10), "{tally:?}");
    assert!(tally.iter().all(|it| it[0] > 0 && it[1] > 0), "{tally:?}");
}

/// The nightly checks set `GENERATED_PROTOCOLS` to 10,000.
#[test]
#[ignore = "slow"]
fn no_verdict_differs_on_many_protocols() {
    let count = std::env::var("GENERATED_PROTOCOLS").map_or(100, |it| it.parse().unwrap());
    println!(
        "holds, violated and undecided, for invariants, steps and liveness: {:?}",
        compare(count)
    );
}
