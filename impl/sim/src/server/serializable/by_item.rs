//! A search for histories in which many operations on different items overlap, such as slow batches.
//!
//! A search over whole states tries every subset of those operations. This search branches only on
//! the operations that touch several items. Once those operations are ordered, the items are
//! independent. A branch therefore keeps a set of possibilities for each item, and represents every
//! combination of them.

use super::{ABSENT, Action, Content};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

type Operation = lincheck::Operation<Action>;

/// Positions in the history.
type Positions = BTreeSet<usize>;

/// The possible states of an item. Each is a content, together with the open single-item operations
/// that have taken effect to produce it.
type Possibilities = BTreeSet<(Content, Positions)>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Branch {
    /// The open operations on several items that have taken effect.
    done: Positions,
    items: Vec<Rc<Possibilities>>,
}

struct Search<'a> {
    history: &'a [Operation],
    /// The open operations, keyed by their only item. Operations on several items are under `None`.
    open: BTreeMap<Option<usize>, Positions>,
    steps_left: u64,
}

/// Checks a history over `items` items. Returns `None` if that takes more than `steps_left` steps.
/// An error is the position of an operation that no order explains.
pub(super) fn decide(
    history: &[Operation],
    items: usize,
    steps_left: u64,
) -> Option<Result<(), usize>> {
    let calls = history.iter().enumerate().map(|(at, it)| (it.invoked, false, at));
    let returns = history.iter().enumerate().filter_map(|(at, it)| Some((it.returned?, true, at)));
    let events: BTreeSet<_> = calls.chain(returns).collect();
    let absent = Rc::new(Possibilities::from([(ABSENT, Positions::new())]));
    let mut branches =
        BTreeSet::from([Branch { done: Positions::new(), items: vec![absent; items] }]);
    let mut search = Search { history, open: BTreeMap::new(), steps_left };
    for (_, is_return, position) in events {
        let touched = history[position].action.items();
        let only = touched.first().copied().filter(|_| touched.len() == 1);
        if is_return {
            let all = search.with_open_transactions(branches)?.into_iter();
            branches = all.filter_map(|it| it.after_return(position, only)).collect();
            search.open.entry(only).or_default().remove(&position);
            if branches.is_empty() {
                return Some(Err(position));
            }
        } else {
            search.open.entry(only).or_default().insert(position);
            let Some(item) = only else { continue };
            let extend = |mut it: Branch| {
                it.items[item] = search.with_open_operations(item, (*it.items[item]).clone())?;
                Some(it)
            };
            branches = branches.into_iter().map(extend).collect::<Option<_>>()?;
        }
    }
    Some(Ok(()))
}

impl Branch {
    /// Restricts the branch to the cases in which the operation at `position` has taken effect.
    /// Returns `None` if there are no such cases.
    fn after_return(mut self, position: usize, only: Option<usize>) -> Option<Self> {
        let Some(item) = only else { return self.done.remove(&position).then_some(self) };
        let all = self.items[item].iter().cloned();
        let left =
            all.filter_map(|(content, mut done)| done.remove(&position).then_some((content, done)));
        self.items[item] = Rc::new(left.collect());
        (!self.items[item].is_empty()).then_some(self)
    }
}

impl Search<'_> {
    /// Uses one step of the budget. Returns `None` if the budget is exhausted.
    fn step(&mut self) -> Option<()> {
        self.steps_left = self.steps_left.checked_sub(1)?;
        Some(())
    }

    /// Extends an item's possibilities with every result of applying its open single-item
    /// operations, in any order.
    fn with_open_operations(
        &mut self,
        item: usize,
        mut all: Possibilities,
    ) -> Option<Rc<Possibilities>> {
        let open = self.open.get(&Some(item)).cloned().unwrap_or_default();
        let mut unexplored = Vec::from_iter(all.clone());
        while let Some((content, done)) = unexplored.pop() {
            self.step()?;
            for &position in open.difference(&done) {
                let Some(next) = self.history[position].action.on_item(item, content) else {
                    continue;
                };
                let next = (next, done.iter().copied().chain([position]).collect());
                if all.insert(Clone::clone(&next)) {
                    unexplored.push(next);
                }
            }
        }
        Some(Rc::new(all))
    }

    /// Adds the branches in which open operations on several items take effect now, in any order.
    fn with_open_transactions(&mut self, mut all: BTreeSet<Branch>) -> Option<BTreeSet<Branch>> {
        let open = self.open.get(&None).cloned().unwrap_or_default();
        let mut unexplored = Vec::from_iter(all.clone());
        while let Some(branch) = unexplored.pop() {
            self.step()?;
            for &position in open.difference(&branch.done) {
                let (action, mut next) = (&self.history[position].action, branch.clone());
                next.done.insert(position);
                for item in action.items() {
                    let after = |(content, done): &(Content, Positions)| {
                        Some((action.on_item(item, *content)?, done.clone()))
                    };
                    let possible = branch.items[item].iter().filter_map(after).collect();
                    next.items[item] = self.with_open_operations(item, possible)?;
                }
                if next.items.iter().all(|it| !it.is_empty()) && all.insert(next.clone()) {
                    unexplored.push(next);
                }
            }
        }
        Some(all)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{EXPIRES, Items, UNREAD};
    use super::*;
    use crate::random::Random;
    use lincheck::{Budget, Verdict};

    fn operation(random: &mut Random, index: usize) -> Operation {
        let (mut reads, mut writes) = (Vec::new(), Vec::new());
        let first = random.index(3);
        for item in (first..).take(random.pick(&[1, 1, 2, 3])).map(|it| it % 3) {
            let kind = random.below(6);
            reads.extend(
                (kind < 2).then(|| (item, random.pick(&[ABSENT, ABSENT, UNREAD, 4 | EXPIRES]))),
            );
            writes.extend((kind > 0).then(|| (item, random.pick(&[ABSENT, UNREAD, 4 | EXPIRES]))));
        }
        let invoked = random.below(20);
        let returned = (random.below(8) > 0).then(|| invoked + random.below(10));
        let action = Action { object: 0, reads, writes, may_expire: true };
        Operation { process: index as u64, action, invoked, returned, index }
    }

    #[test]
    fn it_agrees_with_the_search_over_whole_states() {
        let mut verdicts = [0; 2];
        for seed in 0..2_000 {
            let random = &mut Random::fork(seed, 0);
            let history: Vec<_> = (0..8).map(|index| operation(random, index)).collect();
            let verdict = lincheck::check(&history, &Items { count: 3 }, &Budget::steps(1_000_000));
            let is_legal = matches!(verdict, Verdict::Legal(_));
            assert_eq!(decide(&history, 3, 100_000).unwrap().is_ok(), is_legal, "{history:?}");
            verdicts[usize::from(is_legal)] += 1;
        }
        assert!(verdicts.iter().all(|&it| it > 400), "{verdicts:?}");
    }

    #[test]
    fn overlapping_writes_of_many_items_do_not_multiply() {
        let operation = |invoked, returned, reads, writes| {
            let action = Action { object: 0, reads, writes, may_expire: false };
            Operation { process: 0, action, invoked, returned: Some(returned), index: 0 }
        };
        let writes =
            (0..40).flat_map(|item| [4, 6].map(|it| operation(1, 2, vec![], vec![(item, it)])));
        let mut history: Vec<_> = writes.collect();
        history.push(operation(
            3,
            4,
            (0..40).map(|item| (item, [4, 6][item % 2])).collect(),
            vec![],
        ));
        assert_eq!(decide(&history, 40, 100_000), Some(Ok(())));
        history.push(operation(5, 6, vec![(0, 6)], vec![]));
        assert_eq!(decide(&history, 40, 100_000), Some(Err(81)));
    }
}
