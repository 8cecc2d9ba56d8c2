//! The interpretation of the constants in the proofs of Dynamo mode, for one setting of one
//! scenario.
//!
//! A node or a request is represented by its number, and a set of them by a bit mask. An object of
//! a table with siblings is two sets of requests: the puts that it knows, in the low bits, and the
//! puts that it hides, in the bits above them. An object of a strong table is represented by its
//! position in a list.
//!
//! This file has its own definitions of inclusion and join, so that `Object::join` is checked
//! rather than trusted.

use super::{ABD, SIBLINGS};
use anyhow::{Result, ensure};
use ringleader_core::causality::Dot;
use ringleader_database_models::dynamo::Scenario;
use ringleader_proof::{Protocol, Structure};
use ringleader_protocols::dynamo::{Conflicts, Object, Quorums, Table};

/// The maximum number of requests in a scenario.
pub(super) const REQUESTS: usize = 8;
/// The maximum number of nodes in a scenario.
pub(super) const NODES: usize = 8;
pub(super) const EMPTY: u64 = 0;

/// The dot of each put that has one.
pub(super) type Dots = [Option<Dot>; REQUESTS];

pub(super) struct Instance {
    pub(super) owners: u8,
    quorums: Quorums,
    /// The client of each request, and whether the request is a put.
    pub(super) calls: Vec<(usize, bool)>,
    /// The objects seen so far, if the table is strong. `None` for a table with siblings.
    stamped: Option<Vec<Object>>,
}

pub(super) fn known(object: u64) -> u64 {
    object & ((1 << REQUESTS) - 1)
}

pub(super) fn hidden(object: u64) -> u64 {
    object >> REQUESTS
}

fn has(set: u64, element: u64) -> bool {
    set >> element & 1 == 1
}

impl Instance {
    pub(super) fn new(scenario: &Scenario, (table, quorums): &(Table, Quorums)) -> Self {
        let stamped = (table.conflicts == Conflicts::Strong).then(|| vec![Object::default()]);
        Self { owners: table.n, quorums: *quorums, calls: scenario.calls().collect(), stamped }
    }

    pub(super) fn is_strong(&self) -> bool {
        self.stamped.is_some()
    }

    pub(super) fn protocol(&self) -> &'static Protocol {
        if self.is_strong() { &ABD } else { &SIBLINGS }
    }

    /// Returns the element that stands for an object.
    pub(super) fn element(&mut self, object: &Object, dots: &Dots) -> Result<u64> {
        if let Some(stamped) = &mut self.stamped {
            let position = stamped.iter().position(|it| it == object).unwrap_or(stamped.len());
            stamped.extend((position == stamped.len()).then(|| object.clone()));
            return Ok(position as u64);
        }
        let is_known = |put: &usize| dots[*put].is_some_and(|dot| object.clock().contains(dot));
        let known: u64 = (0..REQUESTS).filter(is_known).map(|put| 1 << put).sum();
        let shown = object.values().fold(0, |set, value| set | 1 << (value[1] - b'0'));
        ensure!(shown & !known == 0, "an object holds a value under the dot of another put");
        Ok(known | (known & !shown) << REQUESTS)
    }

    pub(super) fn includes(&self, a: u64, b: u64) -> bool {
        let Some(stamped) = &self.stamped else { return b & !a == 0 };
        // Objects without siblings are ordered by their stamps, and then by their values.
        let [a, b] = [a, b].map(|it| usize::try_from(it).ok().and_then(|it| stamped.get(it)));
        a >= b
    }

    pub(super) fn join(&self, a: u64, b: u64) -> u64 {
        match (self.is_strong(), self.includes(a, b)) {
            (_, true) => a,
            (true, false) => b,
            (false, false) => a | b,
        }
    }
}

impl Structure for Instance {
    fn size(&self, sort: &str) -> u64 {
        match sort {
            "node" => self.owners.into(),
            "nodeset" => 1 << self.owners,
            "request" => self.calls.len() as u64,
            _ => self.stamped.as_ref().map_or(1 << (2 * REQUESTS), |it| it.len() as u64),
        }
    }

    fn constant(&self, name: &str, arguments: &[u64]) -> u64 {
        u64::from(match (name, arguments) {
            ("empty", []) => return EMPTY,
            ("member", &[node, set]) => has(set, node),
            ("read_quorum", [set]) => set.count_ones() >= self.quorums.r.into(),
            ("write_quorum", [set]) => set.count_ones() >= self.quorums.w.into(),
            ("includes", &[a, b]) => self.includes(a, b),
            ("is_put", &[request]) => (0..).zip(&self.calls).any(|(at, it)| at == request && it.1),
            ("knows", &[object, put]) => has(known(object), put),
            ("shows", &[object, put]) => has(known(object) & !hidden(object), put),
            _ => panic!("the proofs of Dynamo mode have no constant `{name}`"),
        })
    }

    fn describe(&self, sort: &str, value: u64) -> String {
        let list = |set: u64| (0..64).filter(|it| has(set, *it)).collect::<Vec<_>>();
        let stamped = self.stamped.as_ref().and_then(|it| it.get(usize::try_from(value).ok()?));
        match (sort, stamped) {
            ("nodeset", _) => format!("{:?}", list(value)),
            ("object", Some(object)) => {
                format!(
                    "{:?} at time {}",
                    object.values().collect::<Vec<_>>(),
                    object.context().time()
                )
            }
            ("object", None) => {
                let shown = known(value) & !hidden(value);
                format!("the puts {:?} in place of {:?}", list(shown), list(hidden(value)))
            }
            _ => value.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Restricts a table with siblings to the objects over two puts.
    struct Small(Instance);

    const OBJECTS: [u64; 9] = [0, 1, 2, 3, 0x101, 0x103, 0x202, 0x203, 0x303];

    impl Structure for Small {
        fn size(&self, sort: &str) -> u64 {
            if sort == "object" { OBJECTS.len() as u64 } else { self.0.size(sort) }
        }

        fn constant(&self, name: &str, arguments: &[u64]) -> u64 {
            let object = |at: usize| OBJECTS[usize::try_from(arguments[at]).expect("it is small")];
            match name {
                "includes" => self.0.constant(name, &[object(0), object(1)]),
                "knows" | "shows" => self.0.constant(name, &[object(0), arguments[1]]),
                _ => self.0.constant(name, arguments),
            }
        }
    }

    #[test]
    fn the_sets_of_puts_satisfy_the_axioms_of_siblings_but_are_not_totally_ordered() {
        let quorums = Table::new("t", (3, 2, 2), Conflicts::Siblings).quorums();
        let small =
            Small(Instance { owners: 3, quorums, calls: vec![(0, true); 2], stamped: None });
        SIBLINGS.check_axioms(&small).expect("the axioms hold");
        assert!(ABD.check_axioms(&small).is_err());
    }
}
