//! Generates the successors of a batch of states, one stage at a time.
//!
//! Each stage does one lookup for a few hundred transitions, and prefetches what the next stage will
//! read. Together the stages compute `World::advance` followed by `World::representative`.
//!
//! ```text
//!  unpack ─▶ ask ──▶ gather ─▶ take ─▶ settle ─▶ silence ─▶ release ─▶ report
//!  states    inputs  lookups   moves   links     sends      votes      symmetry, fingerprints
//! ```

use super::compact::{Compact, PACKED_MAX};
use super::links::{DirtyLink, Frame, ObsoleteSends};
use super::{AnyWorker, GROUP_BITS, Group, MOVES_MAX, Move, TABLED_MAX, Tables, Worker};
use crate::world::action::{NO_KIND, detail};
use crate::world::memo::cache::Key;
use crate::world::network::{EMPTY, ENDS, unbundled};
use crate::world::reduce::doomed_node::writers_max;
use crate::world::reduce::eager_sends::keeps_all;
use crate::world::reduce::obsolete_votes::unasked;
use crate::world::reduce::symmetry::{Parts, Place, Renaming};
use crate::world::verdict::{Part, Subject};
use crate::world::{ACTION_KINDS, Action, NOBODY, NODES_MAX, State};
use prefetch_index::prefetch_index;
use ringleader_engine::search::Found;
use ringleader_engine::search::fingerprint::Width;

/// The data that passes from stage to stage.
#[derive(Default)]
pub(super) struct Batch<const N: usize, const L: usize> {
    pub(super) states: Vec<Compact<N, L>>,
    /// The frame of each state in `states`.
    pub(super) frames: Vec<Frame<N>>,
    lookups: Vec<Lookup>,
    /// The groups of moves to apply, each with the index of its state and the id of its node.
    pub(super) groups: Filtered<(Group, u32, u8)>,
    pub(super) successors: Vec<Successor<N, L>>,
    pub(super) dirty_links: Filtered<DirtyLink>,
    pub(super) obsolete_sends: Filtered<ObsoleteSends>,
    releases: Filtered<Release>,
    subjects: Vec<Key<{ TABLED_MAX + 2 }>>,
    /// The property bits of each state in `states`.
    verdicts: Vec<u32>,
    /// For each state in `states`, whether it has a step that only adds messages.
    has_sends: Vec<bool>,
}

/// A pending lookup of the moves of one node of one state.
#[derive(Clone, Copy)]
struct Lookup {
    key: Key<3>,
    of: u32,
    at: u8,
}

#[derive(Clone, Copy)]
pub(super) struct Successor<const N: usize, const L: usize> {
    pub(super) state: Compact<N, L>,
    /// The index of the state that this is a successor of.
    pub(super) of: u32,
    /// The index of the tally of the move that produced this successor.
    pub(super) tally: u16,
}

/// A node in a successor that has obsolete votes to erase.
#[derive(Clone, Copy, Default)]
struct Release {
    of: u32,
    id: u8,
    upto: u8,
}

/// A list that supports a branch-free conditional push, because the condition would be
/// unpredictable.
#[derive(Default)]
pub(super) struct Filtered<T> {
    room: Vec<T>,
    count: usize,
}

impl<T: Copy + Default> Filtered<T> {
    /// Clears the list, and reserves room for this many items.
    pub(super) fn expect(&mut self, things: usize) {
        self.room.resize(self.room.len().max(things), T::default());
        self.count = 0;
    }

    #[inline(always)]
    pub(super) fn push_if(&mut self, passes: bool, thing: T) {
        self.room[self.count] = thing;
        self.count += usize::from(passes);
    }

    pub(super) fn picked(&self) -> &[T] {
        &self.room[..self.count]
    }
}

/// Returns the ids of `N` nodes.
#[inline(always)]
pub(super) fn ids<const N: usize>() -> std::ops::Range<u8> {
    0..u8::try_from(N).expect("a world has few nodes")
}

impl<const N: usize, const L: usize> Tables<'_, N, L> {
    #[inline(always)]
    fn prefetch_state(&self, state: &Compact<N, L>) {
        state.nodes.iter().for_each(|&node| prefetch_index(&self.node_rows, node as usize));
        state.links.iter().for_each(|&bundle| prefetch_index(&self.bundle_rows, bundle as usize));
    }

    /// Returns the moves of node `id` for the inputs in `key`.
    #[inline(always)]
    fn group(&mut self, key: &Key<3>, state: &Compact<N, L>, id: u8) -> Group {
        self.groups.get(key).unwrap_or_else(|| self.fill_group(key, state, id))
    }

    /// Returns the node state that results from a move, after applying `renaming`.
    #[inline(always)]
    pub(super) fn moved(&self, it: &Move, renaming: &Renaming) -> u32 {
        self.images[it.images as usize + usize::from(renaming.after[usize::from(it.permutation)])]
    }

    /// Returns whether a state has pending writes that must become durable before anything else
    /// happens.
    #[inline(always)]
    fn is_overdue(&self, state: &Compact<N, L>) -> bool {
        let is_writing = |any, &node: &u32| any | self.node_rows[node as usize].is_writing;
        self.rules.hurries_writes & !state.may_crash() & state.nodes.iter().fold(false, is_writing)
    }

    /// Lists the inputs that are possible in each state, as `World::actions_at` does, except for
    /// time steps.
    #[inline(never)]
    fn ask(&mut self, batch: &mut Batch<N, L>) {
        batch.lookups.clear();
        batch.frames.resize(batch.frames.len().max(batch.states.len()), Frame::blank());
        for (of, state) in (0..).zip(&batch.states) {
            state.nodes.iter().for_each(|&node| _ = self.load_node(node));
            state.links.iter().for_each(|&bundle| _ = self.load_bundle(bundle));
            let node_rows = state.nodes.map(|node| &self.node_rows[node as usize]);
            let bundle_rows = state.links.map(|bundle| &self.bundle_rows[bundle as usize]);
            self.draw(&mut batch.frames[of as usize], state);
            let names = state.nodes.map(|node| &self.renaming(node).nodes);
            // Returns the name that node `of` has in the canonical member of the class of node
            // `id`.
            let name = |id: u8, of: u8| names[usize::from(id)][usize::from(of)];
            let mut ask = |at: u8, code: u32, more: u32| {
                let key = self.groups.prefetch([node_rows[usize::from(at)].images, code, more]);
                batch.lookups.push(Lookup { key, of, at });
            };
            if self.is_overdue(state) {
                for id in ids::<N>().filter(|&id| node_rows[usize::from(id)].is_writing) {
                    ask(id, Action::Persist(name(id, id)).code(), 0);
                }
                continue;
            }
            // Count the other nodes that have pending writes. This matters only with
            // `Reduction::DoomedNode`, and is otherwise 0.
            let is_counted =
                |at: usize| u32::from(self.rules.dooms_nodes & node_rows[at].is_writing);
            let writers: u32 = (0..N).map(is_counted).sum();
            let others = |id: u8| writers - is_counted(id.into());
            let most = writers_max(self.rules.hurries_writes, state.crashes_left);
            // A move depends on whether a crash may follow, and on whether its writes are durable at once.
            let mode = |id: u8| u32::from(state.may_crash()) | u32::from(others(id) < most) << 1;
            for id in ids::<N>() {
                let own = detail(state.crashes_left | others(id) << u8::BITS);
                ask(id, u32::from(NO_KIND) | own, state.ghost);
            }
            for at in 0..L {
                for &it in
                    &self.messages[bundle_rows[at].start as usize..][..bundle_rows[at].count.into()]
                {
                    let (from, to, message) = unbundled(it, ENDS[at]);
                    let action =
                        Action::Deliver { from: name(to, from), to: name(to, to), message };
                    ask(to, action.code(), mode(to));
                }
            }
            for from in ids::<N>() {
                // The move depends only on the sender's implicit message, not on the sender's whole
                // state.
                let implicit = u32::from(node_rows[usize::from(from)].implicit);
                for to in ids::<N>() {
                    if from != to
                        && node_rows[usize::from(to)].ignores.unbounded_shr(implicit) & 1 == 0
                    {
                        let action = Action::Hear { from: name(to, from), to: name(to, to) };
                        ask(to, action.code() | detail(implicit), mode(to));
                    }
                }
            }
        }
    }

    /// Finds the moves of each lookup. Many deliveries have none.
    #[inline(never)]
    fn gather(&mut self, batch: &mut Batch<N, L>) {
        batch.groups.expect(batch.lookups.len());
        for Lookup { key, of, at } in &batch.lookups {
            let group = self.group(key, &batch.states[*of as usize], *at);
            let (first, count) = (group >> GROUP_BITS, group % (1 << GROUP_BITS));
            prefetch_index(&self.moves, first as usize);
            batch.groups.push_if(count > 0, (group, *of, *at));
        }
    }

    /// Erases obsolete votes.
    #[inline(never)]
    fn release(&mut self, batch: &mut Batch<N, L>) {
        batch.releases.expect(N * batch.successors.len());
        for (of, Successor { state, .. }) in (0..).zip(&batch.successors) {
            let (mut asked_upto, mut promised_after, mut asks_after) =
                ([0; N], [0; N], [[0; 2]; L]);
            for at in 0..N {
                let promises = &self.node_rows[state.nodes[at] as usize].promises;
                asked_upto[at] = promises.asked_upto[usize::from(state.may_crash())];
                promised_after[at] = promises.promised_after;
            }
            for (after, &bundle) in asks_after.iter_mut().zip(&state.links) {
                *after = self.bundle_rows[bundle as usize].asks_after;
            }
            let unasked = unasked(&asked_upto, &asks_after);
            for id in ids::<N>() {
                let upto = unasked[usize::from(id)];
                let has_some = upto > promised_after[usize::from(id)];
                batch.releases.push_if(has_some, Release { of, id, upto });
            }
        }
        for it in batch.releases.picked() {
            let node = batch.successors[it.of as usize].state.nodes[usize::from(it.id)];
            self.released.prefetch([node, it.upto.into()]);
        }
        for it in batch.releases.picked() {
            let node = &mut batch.successors[it.of as usize].state.nodes[usize::from(it.id)];
            let key = Key::new([*node, it.upto.into()]);
            *node = self.released.get(&key).unwrap_or_else(|| self.fill_released(&key));
            prefetch_index(&self.node_rows, *node as usize);
        }
    }

    /// Adds the successors in which time has passed. These steps forget no messages or votes.
    #[inline(never)]
    fn pass(&mut self, batch: &mut Batch<N, L>) {
        for (of, state) in (0..).zip(&batch.states) {
            if self.is_overdue(state) {
                continue;
            }
            let is_fast = |id: &u8| self.node_rows[state.nodes[usize::from(*id)] as usize].is_fast;
            let fast: u8 = ids::<N>().filter(is_fast).map(|id| 1 << id).sum();
            for way in (0..self.rules.ways).filter(|way| way & fast == fast) {
                let mut next = Successor { state: *state, of, tally: 0 };
                for (id, node) in ids::<N>().zip(&mut next.state.nodes) {
                    let renaming = self.renaming(*node);
                    let own = Action::Pass((way >> id & 1) << renaming.nodes[usize::from(id)]);
                    let class = self.node_rows[*node as usize].images;
                    let key = Key::new([class, own.code(), state.may_crash().into()]);
                    let first = self.group(&key, state, id) >> GROUP_BITS;
                    let it = &self.moves[first as usize];
                    (*node, next.tally) = (self.moved(it, renaming), it.tally);
                }
                batch.successors.push(next);
            }
        }
    }

    #[inline(always)]
    fn representative(&self, state: &Compact<N, L>) -> Compact<N, L> {
        let (mut places, mut images, mut bundles) =
            ([Place::default(); N], [0; N], [[EMPTY; 2]; L]);
        for at in 0..N {
            let row = &self.node_rows[state.nodes[at] as usize];
            places[at] = Place { class: row.class, permutation: row.permutation };
            images[at] = row.images as usize;
        }
        for (both, &bundle) in bundles.iter_mut().zip(&state.links) {
            *both = [bundle, self.bundle_rows[bundle as usize].flipped];
        }
        let image = |at: usize, permutation: usize| self.images[images[at] + permutation];
        let ((nodes, links), _) =
            self.rules.symmetry.choose(&Parts { size: (N, L), places, image, bundles });
        Compact { nodes, links, ..*state }
    }

    /// Returns whether a successor differs from its predecessor only by additional messages.
    #[inline(always)]
    fn merely_sends(&self, before: &Compact<N, L>, after: &Compact<N, L>) -> bool {
        let messages = |bundle: u32| {
            let row = &self.bundle_rows[bundle as usize];
            &self.messages[row.start as usize..][..row.count.into()]
        };
        !before.differs(&Compact { links: before.links, ..*after })
            && before.differs(after)
            && (0..L).all(|at| keeps_all(messages(before.links[at]), messages(after.links[at])))
    }

    /// For each state with a step that only adds messages, drops the successors of all other steps.
    #[inline(never)]
    fn prefer_sends(&self, batch: &mut Batch<N, L>) {
        let Batch { states, successors, has_sends, .. } = batch;
        let merely_sends =
            |it: &Successor<N, L>| self.merely_sends(&states[it.of as usize], &it.state);
        has_sends.clear();
        has_sends.resize(states.len(), false);
        for it in successors.iter() {
            has_sends[it.of as usize] |= merely_sends(it);
        }
        successors.retain(|it| !has_sends[it.of as usize] || merely_sends(it));
    }

    /// Reports the representative of each successor that differs from its predecessor, and counts
    /// the step for coverage.
    #[inline(never)]
    fn report(&mut self, batch: &Batch<N, L>, width: Width, found: &mut Found) {
        let is_trivial = self.rules.symmetry.is_trivial();
        for Successor { state, of, tally } in &batch.successors {
            if state.differs(&batch.states[*of as usize]) {
                self.tallies[usize::from(*tally)].count += 1;
                if is_trivial { *state } else { self.representative(state) }.report(width, found);
            }
        }
    }

    /// Moves the accumulated coverage counts to `found`.
    fn count(&mut self, found: &mut Found) {
        for tally in self.tallies.iter_mut().filter(|it| it.count > 0) {
            let count = std::mem::take(&mut tally.count);
            found.taken(tally.kind.into(), tally.marks, ACTION_KINDS.len(), count);
        }
    }

    /// Evaluates the properties of `part` on each state, and adds their bits to the state's
    /// verdict.
    fn judge(&mut self, part: Part, batch: &mut Batch<N, L>) {
        batch.subjects.clear();
        for state in &batch.states {
            let nodes = if part == Part::OfNodes {
                state.nodes
            } else {
                state.nodes.map(|it| self.outline(it))
            };
            let mut words = [NOBODY; TABLED_MAX + 2];
            words[0] = state.ghost;
            words[1] = u32::from(part == Part::OfNodes && state.links == [EMPTY; L]);
            words[2..2 + N].copy_from_slice(&nodes);
            batch.subjects.push(self.verdicts[part as usize].prefetch(words));
        }
        for (verdict, key) in batch.verdicts.iter_mut().zip(&batch.subjects) {
            *verdict |= self.verdicts[part as usize].get_or_compute(key, || {
                let [ghost, silent, tabled @ ..] = key.words;
                let mut nodes = [NOBODY; NODES_MAX];
                nodes[..TABLED_MAX].copy_from_slice(&tabled);
                self.source.judge(part, &Subject { nodes, ghost, silent: silent != 0 })
            });
        }
    }
}

impl<const N: usize, const L: usize> Worker<'_, N, L> {
    fn expand_in_stages(&mut self, found: &mut Found) {
        let Self { tables, batch, width } = self;
        if tables.moves.len() > MOVES_MAX {
            tables.moves.clear();
            tables.groups.clear();
        }
        tables.ask(batch);
        tables.gather(batch);
        tables.take(batch);
        tables.settle(batch);
        tables.silence(batch);
        if tables.rules.keeps_promises {
            tables.release(batch);
        }
        if tables.rules.ways > 0 {
            tables.pass(batch);
        }
        if tables.rules.sends_eagerly {
            tables.prefer_sends(batch);
        }
        tables.report(batch, *width, found);
    }
}

impl<const N: usize, const L: usize> AnyWorker for Worker<'_, N, L> {
    fn start(&mut self, state: &State, found: &mut Found) {
        Compact::<N, L>::of(state).report(self.width, found);
    }

    fn expand(&mut self, packed: &[&[u8]], found: &mut Found) {
        self.batch.states.clear();
        for packed in packed {
            let state = Compact::unpack(packed).expect("packed by this world");
            self.tables.prefetch_state(&state);
            self.batch.states.push(state);
        }
        self.expand_in_stages(found);
        self.tables.count(found);
    }

    fn finish(&mut self, raw: &[&[u8]], each: &mut dyn FnMut(&[u8], u32)) {
        let Self { tables, batch, .. } = self;
        batch.states.clear();
        for raw in raw {
            let state = Compact::of_raw(raw);
            state.nodes.iter().for_each(|&node| prefetch_index(&tables.outlines, node as usize));
            batch.states.push(state);
        }
        batch.verdicts.clear();
        batch.verdicts.resize(raw.len(), 0);
        for part in [Part::OfOutlines, Part::OfNodes] {
            if tables.rules.parts[part as usize] {
                tables.judge(part, batch);
            }
        }
        let mut room = [0; PACKED_MAX];
        for (state, &verdict) in batch.states.iter().zip(&batch.verdicts) {
            each(state.pack(&mut room), verdict);
        }
    }
}
