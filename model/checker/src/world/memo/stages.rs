//! The steps of many states at once, stage by stage.
//!
//! A step is a chain of look-ups in tables that are larger than the processor's caches, and each would wait
//! for memory. So a stage does one link of that chain for some hundred steps, and has fetched what the next
//! stage will look up. Together the stages do what `World::advance` and `World::representative` do.
//!
//! ```text
//!  unpack ─▶ ask ──▶ gather ─▶ take ─▶ settle ─▶ silence ─▶ release ──▶ report
//!  states    topics  groups    moves   links     waiting    promises    symmetry, fingerprints
//! ```

use super::compact::{Compact, PACKED_MAX};
use super::links::{Doubt, Frame, Silence};
use super::{AnyDesk, Desk, GROUP_BITS, Group, MOVES_MAX, Move, Shelves};
use crate::engine::Found;
use crate::engine::fingerprint::Width;
use crate::world::action::{NO_KIND, detail};
use crate::world::memo::cache::Key;
use crate::world::network::{EMPTY, ENDS, unbundled};
use crate::world::reduce::obsolete_votes::unasked;
use crate::world::reduce::symmetry::{Parts, Place, Renaming};
use crate::world::verdict::{Part, Subject};
use crate::world::{ACTION_KINDS, Action, NOBODY, NODES_MAX, State};
use prefetch_index::prefetch_index;

/// What goes from stage to stage.
#[derive(Default)]
pub(super) struct Batch<const N: usize, const L: usize> {
    pub(super) states: Vec<Compact<N, L>>,
    /// By state.
    pub(super) frames: Vec<Frame<N>>,
    topics: Vec<Question>,
    /// Each with its state and its node.
    pub(super) groups: Picks<(Group, u32, u8)>,
    pub(super) successors: Vec<Successor<N, L>>,
    pub(super) doubts: Picks<Doubt>,
    pub(super) silences: Picks<Silence>,
    releases: Picks<Release>,
    subjects: Vec<Key<{ NODES_MAX + 2 }>>,
    /// By state.
    verdicts: Vec<u32>,
}

/// A topic of a node of a state.
#[derive(Clone, Copy)]
struct Question {
    key: Key<3>,
    of: u32,
    at: u8,
}

#[derive(Clone, Copy)]
pub(super) struct Successor<const N: usize, const L: usize> {
    pub(super) state: Compact<N, L>,
    /// Whose it is.
    pub(super) of: u32,
    /// That of its move.
    pub(super) tally: u16,
}

/// A node of a successor has promises that nobody will ask for.
#[derive(Clone, Copy, Default)]
struct Release {
    of: u32,
    id: u8,
    upto: u8,
}

/// A list of the things that pass a test, made without a branch: the processor could not guess it.
#[derive(Default)]
pub(super) struct Picks<T> {
    room: Vec<T>,
    count: usize,
}

impl<T: Copy + Default> Picks<T> {
    /// Begins anew, for so many things.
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

/// The names of `N` nodes.
#[inline(always)]
pub(super) fn ids<const N: usize>() -> std::ops::Range<u8> {
    0..u8::try_from(N).expect("a world has few nodes")
}

impl<const N: usize, const L: usize> Shelves<'_, N, L> {
    #[inline(always)]
    fn foresee_state(&self, state: &Compact<N, L>) {
        state.nodes.iter().for_each(|&node| prefetch_index(&self.cards, node as usize));
        state.links.iter().for_each(|&bundle| prefetch_index(&self.labels, bundle as usize));
    }

    /// The moves of a topic of node `id`.
    #[inline(always)]
    fn group(&mut self, key: &Key<3>, state: &Compact<N, L>, id: u8) -> Group {
        self.groups.get(key).unwrap_or_else(|| self.fill_group(key, state, id))
    }

    /// What a move makes of a node.
    #[inline(always)]
    pub(super) fn moved(&self, it: &Move, renaming: &Renaming) -> u32 {
        self.images[it.images as usize + usize::from(renaming.after[usize::from(it.permutation)])]
    }

    /// Whether the writes of a state become durable before anything else happens.
    #[inline(always)]
    fn is_overdue(&self, state: &Compact<N, L>) -> bool {
        let is_writing = |any, &node: &u32| any | self.cards[node as usize].is_writing;
        self.rules.hurries_writes & !state.may_crash() & state.nodes.iter().fold(false, is_writing)
    }

    /// Lists what may happen in each state, as `World::actions_at` does, but for time.
    #[inline(never)]
    fn ask(&mut self, batch: &mut Batch<N, L>) {
        batch.topics.clear();
        batch.frames.resize(batch.frames.len().max(batch.states.len()), Frame::blank());
        for (of, state) in (0..).zip(&batch.states) {
            state.nodes.iter().for_each(|&node| _ = self.meet_node(node));
            state.links.iter().for_each(|&bundle| _ = self.meet_bundle(bundle));
            let cards = state.nodes.map(|node| &self.cards[node as usize]);
            let labels = state.links.map(|bundle| &self.labels[bundle as usize]);
            self.draw(&mut batch.frames[of as usize], state);
            let names = state.nodes.map(|node| &self.renaming(node).nodes);
            // What the first member of the class of `id` calls a node.
            let name = |id: u8, of: u8| names[usize::from(id)][usize::from(of)];
            let mut ask = |at: u8, code: u32, more: u32| {
                let key = self.groups.foresee([cards[usize::from(at)].images, code, more]);
                batch.topics.push(Question { key, of, at });
            };
            if self.is_overdue(state) {
                for id in ids::<N>().filter(|&id| cards[usize::from(id)].is_writing) {
                    ask(id, Action::Persist(name(id, id)).code(), 0);
                }
                continue;
            }
            let may_crash = u32::from(state.may_crash());
            for id in ids::<N>() {
                ask(id, u32::from(NO_KIND) | detail(state.crashes_left), state.ghost);
            }
            for at in 0..L {
                for &it in &self.messages[labels[at].start as usize..][..labels[at].count.into()] {
                    let (from, to, message) = unbundled(it, ENDS[at]);
                    let action =
                        Action::Deliver { from: name(to, from), to: name(to, to), message };
                    ask(to, action.code(), may_crash);
                }
            }
            for from in ids::<N>() {
                // What is heard depends on what the other has to tell, not on all of its state.
                let rumour = u32::from(cards[usize::from(from)].rumour);
                for to in ids::<N>() {
                    if from != to && cards[usize::from(to)].ignores.unbounded_shr(rumour) & 1 == 0 {
                        let action = Action::Hear { from: name(to, from), to: name(to, to) };
                        ask(to, action.code() | detail(rumour), may_crash);
                    }
                }
            }
        }
    }

    /// Finds the moves of each topic. Many deliveries have none.
    #[inline(never)]
    fn gather(&mut self, batch: &mut Batch<N, L>) {
        batch.groups.expect(batch.topics.len());
        for Question { key, of, at } in &batch.topics {
            let group = self.group(key, &batch.states[*of as usize], *at);
            let (first, count) = (group >> GROUP_BITS, group % (1 << GROUP_BITS));
            prefetch_index(&self.moves, first as usize);
            batch.groups.push_if(count > 0, (group, *of, *at));
        }
    }

    /// Forgets the promises that nobody will ask for.
    #[inline(never)]
    fn release(&mut self, batch: &mut Batch<N, L>) {
        batch.releases.expect(N * batch.successors.len());
        for (of, Successor { state, .. }) in (0..).zip(&batch.successors) {
            let (mut asked_upto, mut promised_after, mut asks_after) =
                ([0; N], [0; N], [[0; 2]; L]);
            for at in 0..N {
                let promises = &self.cards[state.nodes[at] as usize].promises;
                asked_upto[at] = promises.asked_upto[usize::from(state.may_crash())];
                promised_after[at] = promises.promised_after;
            }
            for (after, &bundle) in asks_after.iter_mut().zip(&state.links) {
                *after = self.labels[bundle as usize].asks_after;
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
            self.released.foresee([node, it.upto.into()]);
        }
        for it in batch.releases.picked() {
            let node = &mut batch.successors[it.of as usize].state.nodes[usize::from(it.id)];
            let key = Key::new([*node, it.upto.into()]);
            *node = self.released.get(&key).unwrap_or_else(|| self.fill_released(&key));
            prefetch_index(&self.cards, *node as usize);
        }
    }

    /// Adds the states after time has passed. Nothing is forgotten then.
    #[inline(never)]
    fn pass(&mut self, batch: &mut Batch<N, L>) {
        for (of, state) in (0..).zip(&batch.states) {
            if self.is_overdue(state) {
                continue;
            }
            let is_fast = |id: &u8| self.cards[state.nodes[usize::from(*id)] as usize].is_fast;
            let fast: u8 = ids::<N>().filter(is_fast).map(|id| 1 << id).sum();
            for way in (0..self.rules.ways).filter(|way| way & fast == fast) {
                let mut next = Successor { state: *state, of, tally: 0 };
                for (id, node) in ids::<N>().zip(&mut next.state.nodes) {
                    let renaming = self.renaming(*node);
                    let own = Action::Pass((way >> id & 1) << renaming.nodes[usize::from(id)]);
                    let class = self.cards[*node as usize].images;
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
            let card = &self.cards[state.nodes[at] as usize];
            places[at] = Place { class: card.class, permutation: card.permutation };
            images[at] = card.images as usize;
        }
        for (both, &bundle) in bundles.iter_mut().zip(&state.links) {
            *both = [bundle, self.labels[bundle as usize].flipped];
        }
        let image = |at: usize, permutation: usize| self.images[images[at] + permutation];
        let ((nodes, links), _) =
            self.rules.symmetry.choose(&Parts { size: (N, L), places, image, bundles });
        Compact { nodes, links, ..*state }
    }

    /// Reports the representative of each successor that is another state, and counts it.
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

    /// Hands on what was counted.
    fn count(&mut self, found: &mut Found) {
        for tally in self.tallies.iter_mut().filter(|it| it.count > 0) {
            let count = std::mem::take(&mut tally.count);
            found.taken(tally.kind.into(), tally.marks, ACTION_KINDS.len(), count);
        }
    }

    /// Adds a part to the verdict of each state.
    fn judge(&mut self, part: Part, batch: &mut Batch<N, L>) {
        batch.subjects.clear();
        for state in &batch.states {
            let nodes = if part == Part::OfNodes {
                state.nodes
            } else {
                state.nodes.map(|it| self.outline(it))
            };
            let mut words = [NOBODY; NODES_MAX + 2];
            words[0] = state.ghost;
            words[1] = u32::from(part == Part::OfNodes && state.links == [EMPTY; L]);
            words[2..2 + N].copy_from_slice(&nodes);
            batch.subjects.push(self.verdicts[part as usize].foresee(words));
        }
        for (verdict, key) in batch.verdicts.iter_mut().zip(&batch.subjects) {
            *verdict |= self.verdicts[part as usize].recall(key, || {
                let [ghost, silent, nodes @ ..] = key.words;
                self.source.judge(part, &Subject { nodes, ghost, silent: silent != 0 })
            });
        }
    }
}

impl<const N: usize, const L: usize> Desk<'_, N, L> {
    /// Prompt worlds are small, and mostly one thing may happen in them: they take the world's own steps.
    fn expand_promptly(&mut self, found: &mut Found) {
        for state in &self.batch.states {
            let source = self.shelves.source;
            source.successors(&state.state(), &mut |next, action, marks| {
                Compact::<N, L>::of(next).report(self.width, found);
                let tally = self.shelves.tally(action, marks);
                self.shelves.tallies[usize::from(tally)].count += 1;
            });
        }
    }

    fn expand_in_stages(&mut self, found: &mut Found) {
        let Self { shelves, batch, width } = self;
        if shelves.moves.len() > MOVES_MAX {
            shelves.moves.clear();
            shelves.groups.clear();
        }
        shelves.ask(batch);
        shelves.gather(batch);
        shelves.take(batch);
        shelves.settle(batch);
        shelves.silence(batch);
        if shelves.rules.keeps_promises {
            shelves.release(batch);
        }
        if shelves.rules.ways > 0 {
            shelves.pass(batch);
        }
        shelves.report(batch, *width, found);
    }
}

impl<const N: usize, const L: usize> AnyDesk for Desk<'_, N, L> {
    fn start(&mut self, state: &State, found: &mut Found) {
        Compact::<N, L>::of(state).report(self.width, found);
    }

    fn expand(&mut self, packed: &[&[u8]], found: &mut Found) {
        self.batch.states.clear();
        for packed in packed {
            let state = Compact::unpack(packed).expect("packed by this world");
            self.shelves.foresee_state(&state);
            self.batch.states.push(state);
        }
        if self.shelves.rules.is_prompt {
            self.expand_promptly(found);
        } else {
            self.expand_in_stages(found);
        }
        self.shelves.count(found);
    }

    fn finish(&mut self, raw: &[&[u8]], each: &mut dyn FnMut(&[u8], u32)) {
        let Self { shelves, batch, .. } = self;
        batch.states.clear();
        for raw in raw {
            let state = Compact::of_raw(raw);
            state.nodes.iter().for_each(|&node| prefetch_index(&shelves.outlines, node as usize));
            batch.states.push(state);
        }
        batch.verdicts.clear();
        batch.verdicts.resize(raw.len(), 0);
        for part in [Part::OfOutlines, Part::OfNodes] {
            if shelves.rules.parts[part as usize] {
                shelves.judge(part, batch);
            }
        }
        let mut room = [0; PACKED_MAX];
        for (state, &verdict) in batch.states.iter().zip(&batch.verdicts) {
            each(state.pack(&mut room), verdict);
        }
    }
}
