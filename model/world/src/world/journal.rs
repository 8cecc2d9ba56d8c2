//! Records how each interned id was derived, so that a checkpoint can be resumed.
//!
//! Packed states refer to nodes, bundles and histories by ids, which are assigned in order of first
//! use. For each id, the journal records the operation that made its value from earlier values.
//! Repeating those operations in order restores every id, so a checkpoint stores no values.
//! It also lists the steps that were computed, so that the [audit](super::complete) of a resumed search covers them.

use super::action::{DETAILS_MAX, NO_KIND};
use super::ordered::BREAK;
use super::step::Cause;
use super::{Message, State, World};
use crate::world::node::Node;
use crate::world::protocol::Protocol;
use ringleader_core::ids::ReplicaId;
use ringleader_engine::search::JournalError;
use ringleader_engine::search::varint::{put_number, take_number};
use rustc_hash::FxHasher;
use std::hash::{Hash, Hasher};
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;

/// The operation that produced an interned value.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// A node state that results from a step or from the node's first start.
    Step { cause: Cause },
    /// A node state with some of the messages that waited for its disk removed.
    Silenced { node: u32, to: u8, needless: u32 },
    /// A node state with its promises up to a term removed.
    Released { node: u32, upto: u8 },
    /// A node state with the replicas renamed.
    Renamed { node: u32, permutation: u8 },
    /// The `nth` message that a step sent.
    Sent { cause: Cause, nth: u32 },
    /// The `nth` message that waits for a node's disk.
    Waiting { node: u32, nth: u32 },
    /// The implicit message of a node.
    Implicit { node: u32 },
    /// The gist of a message for a given receiver.
    Gist { node: u32, message: u32 },
    /// A bundle.
    Bundle { messages: &'a [u32] },
    /// The events of a step.
    Events { cause: Cause },
    /// The initial history.
    Beginning,
    /// The history that results from adding events to an earlier one.
    History { ghost: u32, events: u32 },
    /// A message with the ids in it renamed.
    Retold { message: u32, permutation: usize },
}

impl<'a> Origin<'a> {
    fn words(self) -> Vec<u32> {
        let caused = |tag, cause: Cause, nth| {
            vec![tag, cause.node, cause.action, cause.ghost, cause.at_once.into(), nth]
        };
        match self {
            Self::Step { cause } => caused(1, cause, 0),
            Self::Sent { cause, nth } => caused(2, cause, nth),
            Self::Events { cause } => caused(3, cause, 0),
            Self::Silenced { node, to, needless } => vec![4, node, to.into(), needless],
            Self::Released { node, upto } => vec![5, node, upto.into()],
            Self::Renamed { node, permutation } => vec![6, node, permutation.into()],
            Self::Waiting { node, nth } => vec![7, node, nth],
            Self::Implicit { node } => vec![8, node],
            Self::Gist { node, message } => vec![9, node, message],
            Self::Bundle { messages } => [&[10], messages].concat(),
            Self::Beginning => vec![11],
            Self::History { ghost, events } => vec![12, ghost, events],
            Self::Retold { message, permutation } => {
                vec![13, message, u32::try_from(permutation).expect("they are few")]
            }
        }
    }

    fn of_words(words: &'a [u32]) -> Option<Self> {
        let small = |word: u32| u8::try_from(word).ok();
        Some(match *words {
            [tag @ 1..=3, node, action, ghost, at_once, nth] => {
                let cause = Cause { node, action, ghost, at_once: at_once != 0 };
                [Self::Step { cause }, Self::Sent { cause, nth }, Self::Events { cause }]
                    [tag as usize - 1]
            }
            [4, node, to, needless] => Self::Silenced { node, to: small(to)?, needless },
            [5, node, upto] => Self::Released { node, upto: small(upto)? },
            [6, node, permutation] => Self::Renamed { node, permutation: small(permutation)? },
            [7, node, nth] => Self::Waiting { node, nth },
            [8, node] => Self::Implicit { node },
            [9, node, message] => Self::Gist { node, message },
            [10, ref messages @ ..] => Self::Bundle { messages },
            [11] => Self::Beginning,
            [12, ghost, events] => Self::History { ghost, events },
            [13, message, permutation] => {
                Self::Retold { message, permutation: permutation as usize }
            }
            _ => return None,
        })
    }
}

/// The first word of an entry that assigns no id: a step that was computed, the flags of the audit, and a state whose
/// properties were evaluated.
const SEEN: u32 = 14;
const FLAGS: u32 = 15;
const JUDGED: u32 = 16;

fn put_entry(entries: &mut Vec<u8>, words: &[u32]) {
    put_number(entries, u32::try_from(words.len()).expect("a bundle is short"));
    for &word in words {
        put_number(entries, word);
    }
}

impl<P: Protocol> World<P> {
    pub(super) fn number_node(&self, node: Node<P>, origin: Origin<'_>) -> u32 {
        self.audit.compare_with(&node, &self.nodes);
        self.nodes.number_with::<Node<P>, _>(node, Box::new, |_| self.note(origin))
    }

    /// # Panics
    ///
    /// If the world has more than about four million distinct messages.
    pub(super) fn number_message(&self, message: Message<P>, origin: Origin<'_>) -> u32 {
        self.audit.compare_with(&message, &self.messages);
        let note = |_: &_| self.note(origin);
        let number = self.messages.number_with::<Message<P>, _>(message, |it| it, note);
        assert!(number < DETAILS_MAX, "a world has at most {DETAILS_MAX} different messages");
        number
    }

    /// Interns a bundle. `messages` must be [arranged](Self::arrange).
    pub(super) fn number_bundle(&self, messages: &[u32]) -> u32 {
        let note = |_: &_| self.note(Origin::Bundle { messages });
        self.bundles.number_with::<[u32], _>(messages, Box::from, note)
    }

    pub(super) fn number_events(&self, events: (ReplicaId, Vec<P::Event>), cause: Cause) -> u32 {
        let note = |_: &_| self.note(Origin::Events { cause });
        self.audit.compare_with(&events, &self.events);
        self.events.number_with::<(ReplicaId, Vec<P::Event>), _>(events, |it| it, note)
    }

    pub(super) fn number_ghost(&self, ghost: P::Ghost, origin: Origin<'_>) -> u32 {
        self.audit.compare_with(&ghost, &self.ghosts);
        self.ghosts.number_with::<P::Ghost, _>(ghost, |it| it, |_| self.note(origin))
    }

    pub(super) fn first_ghost(&self) -> u32 {
        self.number_ghost(self.protocol.initial_ghost(), Origin::Beginning)
    }

    fn entries(&self) -> MutexGuard<'_, Vec<u8>> {
        self.journal.lock().expect("no thread panics while it writes the journal")
    }

    /// Appends a new value's origin to the journal. This is called before any other thread sees the
    /// new id, so any value derived from it comes later in the journal.
    fn note(&self, origin: Origin<'_>) {
        put_entry(&mut self.entries(), &origin.words());
    }

    /// Returns a digest of all interned values, followed by the journal. No thread may intern
    /// values during the call.
    pub(super) fn written(&self) -> Vec<u8> {
        let mut bytes = [&self.digest().to_le_bytes(), &self.entries()[..]].concat();
        let steps = self.steps_so_far().into_iter().map(|it| it.0);
        for Cause { node, action, ghost, at_once } in steps.chain(self.offers.iter().map(|it| *it))
        {
            put_entry(&mut bytes, &[SEEN, node, action, ghost, at_once.into()]);
        }
        for words in self.subjects.iter() {
            put_entry(&mut bytes, &[&[JUDGED], &words[..]].concat());
        }
        let [forgot, full] = [&self.audit.has_forgotten, &self.audit.has_full_link]
            .map(|it| it.load(Ordering::Relaxed).into());
        let doubt = self.audit.doubt.get().into_iter().flat_map(|it| it.chars().map(u32::from));
        put_entry(&mut bytes, &[FLAGS, forgot, full].into_iter().chain(doubt).collect::<Vec<_>>());
        bytes
    }

    /// Repeats an entry that assigns no id. Returns `None` if the words are no such entry, or are not valid.
    fn see_again(&self, words: &[u32]) -> Option<()> {
        match *words {
            [SEEN, node, action, ghost, _] if action == u32::from(NO_KIND) => self
                .nodes
                .try_get(node)
                .and(self.ghosts.try_get(ghost))
                .map(|_| self.note_offer(node, ghost)),
            [SEEN, node, action, ghost, at_once] => {
                let cause = Cause { node, action, ghost, at_once: at_once != 0 };
                self.work_out(cause).map(|_| _ = self.outcome(cause))
            }
            [JUDGED, ref words @ ..] => {
                self.recorded(words).map(|_| _ = self.subjects.insert(words.into()))
            }
            [FLAGS, forgot, full, ref doubt @ ..] => {
                self.audit.has_forgotten.fetch_or(forgot != 0, Ordering::Relaxed);
                self.audit.has_full_link.fetch_or(full != 0, Ordering::Relaxed);
                let doubt: String =
                    doubt.iter().map(|&it| char::from_u32(it)).collect::<Option<_>>()?;
                if !doubt.is_empty() {
                    self.audit.doubt.get_or_init(|| doubt);
                }
                Some(())
            }
            _ => None,
        }
    }

    /// Replays the journal of another process, so that this world assigns the same ids.
    pub(super) fn follow(&self, mut journal: &[u8]) -> Result<(), JournalError> {
        let digest = journal.split_off(..8).ok_or(JournalError)?;
        while !journal.is_empty() {
            let length = take_number(&mut journal).ok_or(JournalError)?;
            let words: Option<Vec<u32>> = (0..length).map(|_| take_number(&mut journal)).collect();
            if words.as_deref().and_then(|it| self.see_again(it)).is_some() {
                continue;
            }
            let origin = words.as_deref().and_then(Origin::of_words);
            let before = self.numbers_given();
            origin.and_then(|origin| self.make_again(origin)).ok_or(JournalError)?;
            // Each entry must assign exactly one new id. Otherwise every later id would be shifted,
            // and machines would get the wrong inputs.
            if self.numbers_given() != before + 1 {
                return Err(JournalError);
            }
        }
        // Check that the same ids stand for the same values as in the other process.
        if self.digest().to_le_bytes() == digest { Ok(()) } else { Err(JournalError) }
    }

    fn numbers_given(&self) -> usize {
        let of_states = self.nodes.len() + self.bundles.len() + self.ghosts.len();
        of_states + self.messages.len() + self.events.len()
    }

    /// Recomputes and interns exactly one value from its origin. Returns `None` if the origin is
    /// not valid in this world.
    fn make_again(&self, origin: Origin<'_>) -> Option<u32> {
        let known = |node: u32| self.nodes.try_get(node);
        Some(match origin {
            Origin::Step { cause } => self.number_node(self.work_out(cause)?.0, origin),
            Origin::Silenced { node, to, needless } => {
                known(node).and(self.bundles.try_get(needless))?;
                self.silenced(node, to, needless)
            }
            Origin::Released { node, upto } => known(node).map(|_| self.released(node, upto))?,
            Origin::Renamed { node, permutation } => {
                known(node).filter(|_| usize::from(permutation) < self.permutations().len())?;
                self.image(node, permutation)
            }
            Origin::Sent { cause, nth } => {
                let (_, message) = self.work_out(cause)?.1.sends.into_iter().nth(nth as usize)?;
                self.number_message(message, origin)
            }
            Origin::Waiting { node, nth } => {
                let (_, message) = known(node)?.sends_waiting().nth(nth as usize)?;
                self.number_message(message.clone(), origin)
            }
            Origin::Implicit { node } => {
                self.number_message(self.protocol.hearsay(known(node)?)?, origin)
            }
            Origin::Gist { node, message } => {
                known(node).and(self.messages.try_get(message))?;
                self.gist(node, message)?
            }
            Origin::Bundle { messages } => {
                let are_known =
                    messages.iter().all(|it| self.messages.try_get((it & !BREAK) >> 1).is_some());
                are_known.then(|| self.number_bundle(messages))?
            }
            Origin::Events { cause } => {
                let (after, out) = self.work_out(cause)?;
                self.number_events((after.id, out.events), cause)
            }
            Origin::Retold { message, permutation } => {
                self.messages
                    .try_get(message)
                    .filter(|_| permutation < self.permutations().len())?;
                self.renamed_message(message, permutation)
            }
            Origin::Beginning => self.first_ghost(),
            Origin::History { ghost, events } => {
                self.ghosts.try_get(ghost).and(self.events.try_get(events))?;
                self.history(ghost, events)
            }
        })
    }

    /// Hashes every interned value that a state may refer to.
    fn digest(&self) -> u64 {
        let mut hasher = FxHasher::default();
        self.nodes.values().for_each(|it| it.hash(&mut hasher));
        self.messages.values().for_each(|it| it.hash(&mut hasher));
        self.bundles.values().for_each(|it| it.hash(&mut hasher));
        self.ghosts.values().for_each(|it| it.hash(&mut hasher));
        let counts = [self.nodes.len(), self.messages.len(), self.bundles.len(), self.ghosts.len()];
        counts.hash(&mut hasher);
        hasher.finish()
    }

    /// Returns whether every id in a state has been assigned.
    pub(super) fn is_numbered(&self, state: &State) -> bool {
        self.numbers(&state.nodes).all(|it| self.nodes.try_get(it).is_some())
            && state.links.iter().all(|&it| self.bundles.try_get(it).is_some())
            && self.ghosts.try_get(state.ghost).is_some()
    }
}
