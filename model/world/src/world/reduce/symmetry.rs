//! Symmetry reduction: states that differ only in replica names are explored once.
//!
//! An interned node state contains names, so it has an image under each permutation. A bundle records
//! only which of its two ends has the lower id; renaming moves it to another link, and flips it if
//! the ends change order.
//!
//! The representative of an orbit has its nodes sorted by *class*, the smallest id among a node's
//! images. Ties between nodes of one class go to the lexicographically smallest state, so the
//! reduction is exact.

#![expect(clippy::inline_always, reason = "a worker renames every successor")]

use crate::world::journal::Origin;
use crate::world::network::{ENDS, link};
use crate::world::node::NodeEvent;
use crate::world::ordered::{BREAK, CONNECTION_FROM};
use crate::world::protocol::Protocol;
use crate::world::reduce::permutation::Permutations;
use crate::world::step::Cause;
use crate::world::{Action, EMPTY, LINKS_MAX, NOBODY, NODES_MAX, State, World, replicas};
use ringleader_core::ids::ReplicaId;
use ringleader_core::quorum::ReplicaSet;
use ringleader_engine::search::panics::WRONG_SETUP;
use std::collections::BTreeSet;

/// The position of a node state in its symmetry *class*, the set of node states that differ from it
/// only in names.
#[derive(Clone, Copy, Default)]
pub(in crate::world) struct Place {
    /// The id of the class, which is the smallest id among its members.
    pub(in crate::world) class: u32,
    /// The permutation that turns the class's canonical member into this state. The canonical
    /// member is the one that was seen first.
    pub(in crate::world) permutation: u8,
}

/// Lookup tables for applying one permutation to the parts of a state.
pub(in crate::world) struct Renaming {
    /// The old name of each node, indexed by its new name.
    pub(in crate::world) nodes: [u8; NODES_MAX],
    /// For each new link index, twice the old index, plus one if the link's ends are swapped.
    links: [u8; LINKS_MAX],
    /// For each permutation, the index of the permutation that applies it and then this one.
    pub(in crate::world) after: [u8; 256],
}

impl Renaming {
    fn new(permutations: &Permutations, number: usize) -> Self {
        let small = |it: usize| u8::try_from(it).expect("a world has few nodes");
        let names = permutations.get(number);
        let old = |id: u8| names.iter().position(|&it| it == id).map_or(id, small);
        let from = |(low, high)| 2 * link(old(low), old(high)) + usize::from(old(low) > old(high));
        let mut after = [0; 256];
        for (first, both) in after[..permutations.len()].iter_mut().enumerate() {
            *both = small(permutations.in_turn(first, number));
        }
        Self {
            nodes: std::array::from_fn(|id| old(small(id))),
            links: ENDS.map(from).map(small),
            after,
        }
    }
}

/// The ways to rename the nodes of a world.
pub(in crate::world) struct Symmetry {
    pub(in crate::world) permutations: Permutations,
    /// The lookup tables for each permutation.
    pub(in crate::world) renamings: Box<[Renaming]>,
}

/// The data needed to rename a state with at most `N` nodes and `L` links.
pub(in crate::world) struct Parts<I, const N: usize, const L: usize> {
    /// The number of nodes and the number of links.
    pub(in crate::world) size: (usize, usize),
    pub(in crate::world) places: [Place; N],
    /// A function from a node and a permutation to the image of that node's class under the
    /// permutation.
    pub(in crate::world) image: I,
    /// The bundle of each link, both unchanged and flipped.
    pub(in crate::world) bundles: [[u32; 2]; L],
}

/// The nodes of a state, and its links.
type Arranged<const N: usize, const L: usize> = ([u32; N], [u32; L]);

impl<I: Fn(usize, usize) -> u32, const N: usize, const L: usize> Parts<I, N, L> {
    #[inline(always)]
    fn nodes(&self, by: &Renaming) -> [u32; N] {
        let mut nodes = [NOBODY; N];
        for (node, &old) in nodes[..self.size.0].iter_mut().zip(&by.nodes) {
            let old = usize::from(old);
            *node = (self.image)(old, by.after[usize::from(self.places[old].permutation)].into());
        }
        nodes
    }

    #[inline(always)]
    fn links(&self, by: &Renaming) -> [u32; L] {
        let mut links = [EMPTY; L];
        for (link, &old) in links[..self.size.1].iter_mut().zip(&by.links) {
            *link = self.bundles.as_flattened()[usize::from(old)];
        }
        links
    }
}

impl Symmetry {
    /// Creates the symmetry of a world of `nodes` nodes, in which the members of each set are
    /// interchangeable.
    pub(in crate::world) fn new(sets: &[ReplicaSet], nodes: u8) -> Self {
        let permutations = Permutations::within(sets, nodes);
        let renamings =
            (0..permutations.len()).map(|it| Renaming::new(&permutations, it)).collect();
        Self { permutations, renamings }
    }

    /// Returns whether the identity is the only permutation, so that every state is its own
    /// representative.
    pub(in crate::world) fn is_trivial(&self) -> bool {
        self.permutations.len() == 1
    }

    /// Returns the nodes and links of a state's representative, and the permutation that produces
    /// it. The permutation sorts the nodes by class. If several do, it is the one that gives the
    /// lexicographically smallest nodes, and then the smallest links.
    #[inline(always)]
    pub(in crate::world) fn choose<const N: usize, const L: usize>(
        &self,
        of: &Parts<impl Fn(usize, usize) -> u32, N, L>,
    ) -> (Arranged<N, L>, usize) {
        let classes = of.places.map(|it| it.class);
        let (first, is_only) = self.permutations.first_sorting(&classes[..of.size.0]);
        if is_only {
            let by = &self.renamings[first];
            ((of.nodes(by), of.links(by)), first)
        } else {
            self.choose_among_ties(of, first)
        }
    }

    #[inline(never)]
    fn choose_among_ties<const N: usize, const L: usize>(
        &self,
        of: &Parts<impl Fn(usize, usize) -> u32, N, L>,
        first: usize,
    ) -> (Arranged<N, L>, usize) {
        let mut chosen = (([NOBODY; N], [EMPTY; L]), first);
        for permutation in self.permutations.every_sorting(&of.places.map(|it| it.class), first) {
            let by = &self.renamings[permutation];
            let nodes = of.nodes(by);
            if nodes <= chosen.0.0 {
                chosen = chosen.min(((nodes, of.links(by)), permutation));
            }
        }
        chosen
    }
}

impl<P: Protocol> World<P> {
    /// Returns a node state's position in its class, and the class's images under each permutation.
    pub(in crate::world) fn member(&self, node: u32) -> (Place, &[u32]) {
        let known = self.known.places.get(node as usize);
        let place = known.copied().unwrap_or_else(|| self.classify(node));
        (place, self.known.classes.get(place.class as usize).expect("a class has images"))
    }

    /// Interns all renamings of a node state, and records them as one class.
    fn classify(&self, node: u32) -> Place {
        // The first permutation is the identity, so it needs no renaming.
        let renamed = (1..).take(self.permutations().len() - 1).map(|it| self.image(node, it));
        let images: Box<[u32]> = std::iter::once(node).chain(renamed).collect();
        let class = *images.iter().min().expect("there is the identity");
        // Store the class before its members, because another thread that sees a member will look
        // up the class.
        let images = self.known.classes.get_or_fill(class as usize, || images);
        for (&image, permutation) in images.iter().zip(0..) {
            self.known.places.get_or_fill(image as usize, || Place { class, permutation });
        }
        let place = self.known.places.get(node as usize);
        *place.unwrap_or_else(|| panic!("{WRONG_SETUP}renaming a node loses a part of its state; `renamed` must change only ids"))
    }

    /// Returns the id of a node state after renaming by `permutation`.
    pub(in crate::world) fn image(&self, node: u32, permutation: u8) -> u32 {
        let name = self.namer(permutation.into());
        let mut renamed = self.protocol.rename(self.node(node), &name);
        if let Some(rename) = self.extras.rename_message {
            renamed.change_waiting(&|it| *it = rename(it, &|id| name(ReplicaId(id)).0));
        }
        self.number_node(renamed, Origin::Renamed { node, permutation })
    }

    /// Returns a permutation as a function. It leaves an id that no node has, such as a placeholder, as it is.
    pub(in crate::world) fn namer(&self, permutation: usize) -> impl Fn(ReplicaId) -> ReplicaId {
        let names = self.permutations().get(permutation);
        |id| names.get(usize::from(id.0)).map_or(id, |&it| ReplicaId(it))
    }

    /// Returns whether a renaming changes the contents of messages.
    pub(in crate::world) fn renames_messages(&self) -> bool {
        self.extras.rename_message.is_some() && self.is_symmetric()
    }

    /// Returns the id of a message whose contents are renamed.
    pub(in crate::world) fn renamed_message(&self, message: u32, permutation: usize) -> u32 {
        let Some(rename) = self.extras.rename_message else { return message };
        let renamed =
            rename(self.messages.get(message), &|id| self.namer(permutation)(ReplicaId(id)).0);
        self.number_message(renamed, Origin::Retold { message, permutation })
    }

    /// Returns the id of a bundle whose messages have their contents renamed. Their directions stay.
    pub(in crate::world) fn renamed_bundle(&self, bundle: u32, permutation: usize) -> u32 {
        if !self.renames_messages() || bundle == EMPTY {
            return bundle;
        }
        self.known.retold.get_or_compute((bundle, permutation), || {
            let renamed = |it: &u32| {
                self.renamed_message((it & !BREAK) >> 1, permutation) << 1 | it & (BREAK | 1)
            };
            let mut messages = self.bundles.get(bundle).iter().map(renamed).collect();
            self.arrange(&mut messages);
            self.number_bundle(&messages)
        })
    }

    fn parts(&self, state: &State) -> Parts<impl Fn(usize, usize) -> u32, NODES_MAX, LINKS_MAX> {
        let size = self.size();
        let mut members: [(Place, &[u32]); NODES_MAX] = Default::default();
        for (member, node) in members.iter_mut().zip(self.numbers(&state.nodes)) {
            *member = self.member(node);
        }
        let mut bundles = [[EMPTY; 2]; LINKS_MAX];
        for (both, &bundle) in bundles.iter_mut().zip(&state.links[..size.1]) {
            *both = [bundle, self.flipped(bundle)];
        }
        let image = move |at: usize, permutation: usize| members[at].1[permutation];
        Parts { size, places: members.map(|it| it.0), image, bundles }
    }

    /// Returns the state after renaming by `permutation`. The property bits are kept, because they
    /// do not depend on names.
    pub(crate) fn renamed(&self, state: &State, permutation: usize) -> State {
        if permutation == 0 {
            return state.clone();
        }
        let (parts, by) = (self.parts(state), &self.symmetry.renamings[permutation]);
        let links = parts.links(by).map(|it| self.renamed_bundle(it, permutation));
        State { nodes: parts.nodes(by), links, ..*state }
    }

    /// Returns the representative of all states that differ from `state` only in names, and the
    /// permutation that produces it. Without symmetry, every state is its own representative.
    pub fn representative(&self, state: &State) -> (State, usize) {
        if self.symmetry.is_trivial() {
            return (state.clone(), 0);
        }
        if self.renames_messages() {
            let classes: Vec<_> =
                self.numbers(&state.nodes).map(|it| self.member(it).0.class).collect();
            let sortings = self
                .permutations()
                .every_sorting(&classes, self.permutations().first_sorting(&classes).0);
            let all = sortings.map(|it| (self.renamed(state, it), it));
            return all.min_by_key(|it| (it.0.nodes, it.0.links)).unwrap_or((state.clone(), 0));
        }
        let ((nodes, links), permutation) = self.symmetry.choose(&self.parts(state));
        (State { nodes, links, ..*state }, permutation)
    }

    /// Returns the number of distinct states that this state represents.
    pub fn orbit_size(&self, state: &State) -> usize {
        let images = (0..self.permutations().len()).map(|it| {
            let renamed = self.renamed(state, it);
            (renamed.nodes, renamed.links)
        });
        images.collect::<BTreeSet<_>>().len()
    }

    /// Returns the action that makes the same request in `renamed` as `action` does in `state`.
    /// Requests may mention replicas, so renaming can change their order, and with it their
    /// indexes.
    pub(crate) fn renamed_ask(
        &self,
        (state, renamed): (&State, &State),
        action: &Action,
        permutation: usize,
    ) -> Option<Action> {
        let id = action.subject().filter(|_| matches!(action, Action::Ask(..)))?;
        let node = renamed.nodes[usize::from(self.namer(permutation)(ReplicaId(id)).0)];
        self.renamed_request(self.cause(state, id, action)?, (node, renamed.ghost), permutation)
    }

    /// Returns the action with which the renamed `node` takes the request of `cause`, given its history.
    pub(in crate::world) fn renamed_request(
        &self,
        cause: Cause,
        (node, ghost): (u32, u32),
        permutation: usize,
    ) -> Option<Action> {
        let NodeEvent::Request { id, request } = self.node_event_of(cause)? else { return None };
        let wanted = (id, self.protocol.rename_request(&request, &self.namer(permutation)));
        let node = self.node(node);
        let requests = self.protocol.requests(self.ghosts.get(ghost), node);
        let nth = requests.iter().position(|request| *request == wanted)?;
        Some(Action::Ask(node.id.0, u8::try_from(nth).ok()?))
    }

    /// Returns the action after renaming by `permutation`.
    pub(crate) fn renamed_action(&self, action: &Action, permutation: usize) -> Action {
        let name = |id: u8| self.permutations().get(permutation)[usize::from(id)];
        match *action {
            Action::Deliver { from, to, message } => {
                let connection = message >> CONNECTION_FROM << CONNECTION_FROM;
                let message = self.renamed_message(message ^ connection, permutation) | connection;
                Action::Deliver { from: name(from), to: name(to), message }
            }
            Action::Hear { from, to } => Action::Hear { from: name(from), to: name(to) },
            Action::Lose { from, to } => Action::Lose { from: name(from), to: name(to) },
            Action::Persist(id) => Action::Persist(name(id)),
            Action::Crash(id) => Action::Crash(name(id)),
            Action::Fire(id, nth) => Action::Fire(name(id), nth),
            Action::Ask(id, nth) => Action::Ask(name(id), nth),
            Action::Chore(id, nth) => Action::Chore(name(id), nth),
            Action::LoseAll => Action::LoseAll,
            Action::Pass(way) => Action::Pass(renamed_mask(way, name)),
            Action::Drift(rates) => {
                let base = self.protocol.clocks().lead().0 + 1;
                let moved = |id| self.digit(rates, id) * base.pow(name(id).into());
                Action::Drift(
                    u32::try_from((0..self.protocol.nodes()).map(moved).sum::<u64>())
                        .expect("it has as many digits"),
                )
            }
            Action::Pause(id) => Action::Pause(name(id)),
            Action::Stop(id) => Action::Stop(name(id)),
            Action::RunAhead(id, is_all) => Action::RunAhead(name(id), is_all),
            Action::Cut(id, from) => Action::Cut(name(id), renamed_mask(from, name)),
            Action::Detect { id, peer, is_wrong } => {
                Action::Detect { id: name(id), peer: name(peer), is_wrong }
            }
        }
    }
}

fn renamed_mask(mask: u8, name: impl Fn(u8) -> u8) -> u8 {
    replicas(mask).iter().map(|id| 1 << name(id.0)).sum()
}
