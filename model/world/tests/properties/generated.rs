//! Tests that the checker agrees with a plain search on generated protocols, under every pair of options.
//!
//! The protocols have timeouts, drifting clocks, crashes, stops, ordered links and ids in their messages and on their
//! disks. Some have a flaw that breaks an assumption of the checker. The plain search compares whole states, and has no
//! symmetry and no reduction. It keeps more of the past than any protocol looks at.

use ringleader_engine::check::{Engine, Listed, Options, Verdict};
use ringleader_engine::search::fingerprint::{Width, of_value};
use ringleader_engine::search::random::Random;
use ringleader_engine::{Model, Spec};
use ringleader_world::{ACTION_KINDS, Assumption, Cluster, Context, Process, Reduction};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

/// The time on every clock of the plain search. Time passes by moving deadlines back, down to 0.
const NOW: u64 = 3;
/// Protocols with more states are skipped.
const STATES_MAX: usize = 1_500;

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
type Looks = Vec<(u8, bool)>;

impl Node {
    fn new(program: &Program, (state, peer): Pair) -> Self {
        Self { state, mark: Mark(false, program.flaw), peer, deadline: None }
    }

    fn is_due(&self, program: &Program, now: u64) -> bool {
        self.deadline.is_some_and(|it| match program.flaw {
            Flaw::Greater => now > it,
            Flaw::Exactly => now == it + 2,
            Flaw::None | Flaw::Hash | Flaw::Equality | Flaw::Special | Flaw::Unrenamed => now >= it,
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
    /// The messages from each node to each other one.
    links: BTreeMap<(u8, u8), Vec<Pair>>,
    crashes: u8,
}

impl System {
    fn looks(&self) -> Looks {
        self.hosts.iter().map(|it| (it.node.state, it.node.mark.0)).collect()
    }

    fn after_step(&self, program: &Program, id: u8, input: Option<(u8, Pair)>) -> Option<Self> {
        let mut next = self.clone();
        let host = &mut next.hosts[usize::from(id)];
        let (sends, saved) = host.node.react(program, (id, NOW), input);
        host.disk = saved.unwrap_or(host.disk);
        if let Some((from, _)) = input.filter(|_| program.capacity > 0) {
            next.links.get_mut(&(from, id))?.remove(0);
        }
        for (to, message) in
            sends.into_iter().filter(|it| !self.hosts[usize::from(it.0)].has_stopped)
        {
            let link = next.links.get_mut(&(id, to))?;
            link.push(message);
            if program.capacity == 0 {
                *link = BTreeSet::from_iter(link.drain(..)).into_iter().collect();
            } else if link.len() > program.capacity.into() {
                return None;
            }
        }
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
            for (&(from, _), link) in self.links.iter().filter(|it| it.0.1 == id) {
                let ready = link.iter().take(if program.capacity > 0 { 1 } else { usize::MAX });
                all.extend(ready.filter_map(|&it| self.after_step(program, id, Some((from, it)))));
            }
            let mut change = |is_possible: bool, crashes: u8, change: &dyn Fn(&mut Host)| {
                let mut next =
                    Self { crashes: self.crashes.saturating_sub(crashes), ..self.clone() };
                change(&mut next.hosts[usize::from(id)]);
                all.extend(is_possible.then_some(next));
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
        ];
        let flaw = flaws.get(random.below(10)).copied().unwrap_or(Flaw::None);
        let mut pick = |all: &[u8]| all[random.below(all.len())];
        let (nodes, rate, capacity) =
            (pick(&[2, 2, 3]), pick(&[0, 1, 1, 2, 3]).into(), pick(&[0, 0, 1, 2]));
        // The plain search breaks no connections. `designer` tests that.
        let (crashes, stops) =
            if capacity > 0 { (0, 0) } else { (pick(&[0, 1]), pick(&[0, 0, 1])) };
        Self { seed, nodes, flaw, rate, capacity, crashes, stops }
    }

    /// Returns the looks of the reachable states in the order in which they appear, or `None` if there are too many.
    fn search(&self) -> Option<Vec<Looks>> {
        let (mut open, mut seen, mut looks) = (self.init_states(), BTreeSet::new(), Vec::new());
        for at in 0..STATES_MAX {
            let Some(system) = open.get(at) else { return Some(looks) };
            looks.extend(Some(system.looks()).filter(|it| !looks.contains(it)));
            let new = system
                .successors(self)
                .into_iter()
                .filter(|it| seen.insert((it.looks(), it.clone())));
            open.extend(new.collect::<Vec<_>>());
        }
        None
    }

    /// Returns the protocol as a world and as a `Spec`, with the invariant that the nodes never look like `target`.
    fn models(self, target: Looks, is_sorted: bool) -> [Box<dyn Listed>; 2] {
        let differs = move |looks: Looks| target != arranged(looks, is_sorted);
        let rename = |it: &Pair, name: &dyn Fn(u8) -> u8| (it.0, it.1.map(name));
        let mut cluster =
            Cluster::<Node>::new(self.nodes, self).crashes(self.crashes).stops(self.stops);
        cluster = cluster.interchangeable(self.nodes).rename_saved(rename);
        cluster =
            if self.flaw == Flaw::Unrenamed { cluster } else { cluster.rename_messages(rename) };
        cluster = if self.rate > 0 { cluster.clocks(self.rate) } else { cluster };
        cluster = if self.capacity > 0 { cluster.ordered_links(self.capacity) } else { cluster };
        // Without the random runs, only the complete checks stand between a flaw and a wrong verdict.
        let (world, same) =
            (cluster.spec("world", "").audit_walks(0).unreachable(&ACTION_KINDS), differs.clone());
        let world = world.always("P", move |_, it| {
            same(it.processes().map(|it| (it.state, it.mark.0)).collect())
        });
        let spec = Spec::new("spec", "", self).always("P", move |_, it| differs(it.looks()));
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
        let ends = (0..self.nodes).flat_map(|from| (0..self.nodes).map(move |to| (from, to)));
        let links = ends.filter(|it| it.0 != it.1).map(|it| (it, Vec::new())).collect();
        vec![System { hosts: vec![host; self.nodes.into()], links, crashes: self.crashes }]
    }

    fn actions(&self, system: &System, actions: &mut Vec<System>) {
        actions.extend(system.successors(self));
    }

    fn next_state(&self, _: &System, next: System) -> Option<System> {
        Some(next)
    }
}

fn arranged<T: Ord>(mut all: Vec<T>, is_sorted: bool) -> Vec<T> {
    if is_sorted {
        all.sort_unstable();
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

/// Compares the verdicts on `count` protocols. Returns how often they were holds, violated and undecided.
fn compare(count: usize) -> [usize; 3] {
    let mut tally = [0; 3];
    let small = (0..).map(Program::new).filter_map(|it| Some((it, it.search()?)));
    for (program, reached) in small.filter(|it| it.1.len() > 3).take(count) {
        let mut random = Random::nth(program.seed, 1);
        // A property that is not sorted tells the nodes apart.
        let is_sorted = program.flaw != Flaw::Special || random.below(2) == 0;
        let reached: Vec<_> = reached.into_iter().map(|it| arranged(it, is_sorted)).collect();
        // Aim at the looks that are hardest to reach, or at a neighbour of them that is often out of reach.
        let mut target = reached[reached.len() - 1].clone();
        if random.below(2) == 0 {
            let node = &mut target[random.below(program.nodes.into())];
            *node =
                if random.below(2) == 0 { (node.0, !node.1) } else { ((node.0 + 1) % 4, node.1) };
        }
        let target = arranged(target, is_sorted);
        let is_violated = reached.contains(&target);
        for (model, options) in program
            .models(target, is_sorted)
            .iter()
            .flat_map(|it| every_pair().map(|options| (it, options)))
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
            assert!(is_right, "the {} of {program:?} with {options:?}: {verdict:?}", model.name());
            tally[at] += 1;
        }
    }
    tally
}

#[test]
fn no_verdict_differs_from_that_of_a_plain_search() {
    let tally = compare(40);
    assert!(tally.iter().all(|it| *it >= 10), "{tally:?}");
}

/// The nightly checks set `GENERATED_PROTOCOLS` to 10,000.
#[test]
#[ignore = "slow"]
fn no_verdict_differs_on_many_protocols() {
    let count = std::env::var("GENERATED_PROTOCOLS").map_or(100, |it| it.parse().unwrap());
    println!("holds, violated and undecided: {:?}", compare(count));
}
