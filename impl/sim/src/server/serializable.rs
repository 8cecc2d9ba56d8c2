//! Checks with `lincheck` that operations on several items are strictly serializable.

mod by_item;

use super::history::{Access, Finding, Key, Operation};
use crate::violation::UNDECIDED;
use crate::violation::Violation;
use lincheck::{Budget, Model, Nature, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// The work limit of a search. The number of steps is this limit divided by the number of items,
/// because each step may store a state of all items.
const SEARCH_WORK_MAX: u64 = 300_000_000;

/// The maximum number of possibilities and branches that the search by item explores before it
/// gives up.
const BY_ITEM_STEPS_MAX: u64 = 3_000_000;

/// The content of an item in the model. All values that no read returns share one content, which
/// removes most of the search's states.
type Content = u32;

const ABSENT: Content = 0;

/// A flag in the content of an item that may expire.
const EXPIRES: Content = 1;

const UNREAD: Content = 2;

/// The model of one object, whose items are identified by number. An item that may expire is taken
/// to expire when a read first finds it absent.
struct Items {
    count: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Action {
    object: usize,
    reads: Vec<(usize, Content)>,
    writes: Vec<(usize, Content)>,
    /// Whether the action finds an item absent that may have expired.
    may_expire: bool,
}

impl Action {
    fn items(&self) -> BTreeSet<usize> {
        self.reads.iter().chain(&self.writes).map(|it| it.0).collect()
    }

    /// Returns the content of `item` after the action. Returns `None` if the action's reads
    /// contradict `content`.
    fn on_item(&self, item: usize, content: Content) -> Option<Content> {
        let is_of_item = |it: &&(usize, Content)| it.0 == item;
        let is_found = self.reads.iter().filter(is_of_item).all(|it| can_find(content, it.1));
        let last = self.reads.iter().chain(&self.writes).rfind(is_of_item);
        is_found.then_some(last.map_or(content, |it| it.1))
    }
}

/// Returns whether a read of an item with this content can return `seen`.
fn can_find(content: Content, seen: Content) -> bool {
    content == seen || seen == ABSENT && content & EXPIRES != 0
}

impl Items {
    fn steps_max(&self) -> u64 {
        SEARCH_WORK_MAX / self.count.max(10) as u64
    }
}

impl Model for Items {
    type Action = Action;
    type State = Box<[Content]>;
    type Key = usize;

    fn key(&self, action: &Action) -> usize {
        action.object
    }

    fn initial(&self) -> Self::State {
        vec![ABSENT; self.count].into()
    }

    fn step(&self, state: &Self::State, action: &Action) -> Option<Self::State> {
        let finds = |&(item, seen): &(usize, Content)| can_find(state[item], seen);
        let mut next = action.reads.iter().all(finds).then(|| state.clone())?;
        action.reads.iter().chain(&action.writes).for_each(|&(item, content)| next[item] = content);
        Some(next)
    }

    fn nature(&self, action: &Action) -> Nature {
        match (action.reads.is_empty(), action.writes.is_empty() && !action.may_expire) {
            (_, true) => Nature::Pure,
            (true, false) => Nature::Total,
            (false, false) => Nature::Partial,
        }
    }
}

/// Checks that the operations are strictly serializable. Items that are connected by multi-item
/// operations are checked together as one object.
pub(super) fn check(
    operations: &[Operation],
    expiring: &BTreeSet<(Key, u64)>,
) -> Result<(), Finding> {
    let operations = narrowed(operations, expiring);
    let accesses: BTreeSet<_> =
        operations.iter().flat_map(|it| it.accesses.iter().copied()).collect();
    let keys: BTreeSet<_> = accesses.iter().map(|it| it.0).collect();
    let items: BTreeMap<Key, usize> = keys.into_iter().zip(0..).collect();
    let mut objects = items.clone();
    for operation in &operations {
        let joined: Vec<_> = operation.accesses.iter().map(|it| objects[&it.0]).collect();
        objects.values_mut().filter(|it| joined.contains(it)).for_each(|it| *it = joined[0]);
    }
    let read = accesses.iter().filter(|it| matches!(it.1, Access::Read(Some(_))));
    let contents: BTreeMap<_, _> = read.copied().zip((2 * UNREAD..).step_by(2)).collect();
    let content = |key, value: Option<u64>| {
        let Some(value) = value else { return (items[&key], ABSENT) };
        let content = contents.get(&(key, Access::Read(Some(value)))).unwrap_or(&UNREAD);
        (items[&key], content | Content::from(expiring.contains(&(key, value))))
    };
    let convert = |(index, it): (usize, &Operation)| {
        let mut action = Action {
            object: objects[&it.accesses[0].0],
            reads: Vec::new(),
            writes: Vec::new(),
            may_expire: false,
        };
        for &(key, access) in &it.accesses {
            match access {
                Access::Read(value) => action.reads.push(content(key, value)),
                Access::Write(value) => action.writes.push(content(key, value)),
            }
            action.may_expire |= access == Access::Read(None)
                && expiring.range((key, 0)..=(key, u64::MAX)).next().is_some();
        }
        lincheck::Operation {
            process: index as u64,
            action,
            invoked: it.invoked,
            returned: it.returned,
            index,
        }
    };
    let history: Vec<_> = operations.iter().enumerate().map(convert).collect();
    let model = Items { count: items.len() };
    let try_all = |one_in: u64| {
        decide(&history, &model, one_in)
            .or_else(|| is_legal_with_few_unknowns(&history, &model, one_in).then_some(Ok(())))
    };
    // The fastest search depends on the history, so first give each search only a small share of
    // its budget.
    let verdict = [100, 10, 1].into_iter().find_map(try_all).ok_or_else(|| {
        (Violation::new(UNDECIDED, "no search has ended in time".to_owned()), None)
    })?;
    verdict.map_err(|position| {
        let Operation { name, accesses, returned, .. } = &operations[position];
        let detail = format!("no order explains {name} with {accesses:?}");
        (Violation::new("LINEARIZABLE", detail), *returned)
    })
}

/// Searches over whole states and then by item, each with `1 / one_in` of its usual budget. Returns
/// `None` if both give up. An error is the position of an operation that no order explains.
fn decide(
    history: &[lincheck::Operation<Action>],
    model: &Items,
    one_in: u64,
) -> Option<Result<(), usize>> {
    match lincheck::check(history, model, &Budget::steps(model.steps_max() / one_in)) {
        Verdict::Legal(_) => Some(Ok(())),
        Verdict::Illegal(illegal) => Some(Err(illegal.position)),
        Verdict::Undecided(_) => by_item::decide(history, model.count, BY_ITEM_STEPS_MAX / one_in),
    }
}

/// Looks for a legal order in which only a few operations of unknown outcome have taken effect. The
/// search starts with none of them. Whenever no order explains an operation, it adds the unknown
/// operations that write an item which that operation reads.
fn is_legal_with_few_unknowns(
    history: &[lincheck::Operation<Action>],
    model: &Items,
    one_in: u64,
) -> bool {
    let (mut admitted, mut others): (Vec<_>, Vec<_>) =
        history.iter().cloned().partition(|it| it.returned.is_some());
    loop {
        let stuck = match decide(&admitted, model, one_in) {
            Some(Ok(())) => return true,
            Some(Err(position)) => admitted[position].clone(),
            None => return false,
        };
        let is_read = |it: &(usize, Content)| stuck.action.reads.iter().any(|read| read.0 == it.0);
        let count = admitted.len();
        admitted.extend(others.extract_if(.., |it| {
            Some(it.invoked) < stuck.returned && it.action.writes.iter().any(is_read)
        }));
        if admitted.len() == count {
            return false;
        }
    }
}

/// Resolves operations of unknown outcome where possible, because each of them doubles the search.
/// If a read has returned a value that only one such operation wrote, the operation took effect
/// before that read returned. If no read can depend on such an operation, the operation is dropped.
fn narrowed(operations: &[Operation], expiring: &BTreeSet<(Key, u64)>) -> Vec<Operation> {
    // For each item and value: how many operations write it, and when those that read it have returned.
    let mut uses = BTreeMap::<(Key, Option<u64>), (u32, Vec<Option<u64>>)>::new();
    for operation in operations {
        for &(key, access) in &operation.accesses {
            match access {
                Access::Write(value) => uses.entry((key, value)).or_default().0 += 1,
                Access::Read(value) => {
                    uses.entry((key, value)).or_default().1.push(operation.returned);
                }
            }
        }
    }
    let narrow = |operation: &Operation| {
        let (mut returned, mut matters) = (operation.returned, operation.returned.is_some());
        for &(key, access) in operation.accesses.iter().filter(|_| operation.returned.is_none()) {
            let Access::Write(value) = access else { continue };
            let (writers, readers) = &uses[&(key, value)];
            if let Some(&first) =
                readers.iter().flatten().min().filter(|_| value.is_some() && *writers == 1)
            {
                returned = Some(returned.map_or(first, |it| it.min(first)).max(operation.invoked));
            }
            let is_read = |value| {
                uses.get(&(key, value)).is_some_and(|it| {
                    it.1.iter().any(|at| at.is_none_or(|at| at > operation.invoked))
                })
            };
            matters |= is_read(value)
                || value.is_some_and(|it| expiring.contains(&(key, it))) && is_read(None);
        }
        matters.then(|| Operation { returned, ..operation.clone() })
    };
    operations.iter().filter_map(narrow).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_with_few_unknowns_admits_only_what_may_have_happened() {
        let operation = |invoked, returned, reads, writes| lincheck::Operation {
            process: invoked,
            action: Action { object: 0, reads, writes, may_expire: false },
            invoked,
            returned,
            index: 0,
        };
        let with_delete_at = |invoked| {
            let history = [
                operation(1, Some(2), vec![], vec![(0, UNREAD)]),
                operation(4, Some(5), vec![(0, ABSENT)], vec![]),
                operation(invoked, None, vec![], vec![(0, ABSENT)]),
            ];
            is_legal_with_few_unknowns(&history, &Items { count: 1 }, 1_000)
        };
        assert_eq!([3, 6].map(with_delete_at), [true, false]);
    }
}
