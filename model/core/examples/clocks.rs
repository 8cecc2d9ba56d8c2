//! Lamport timestamps beside version vectors, for four writes on two nodes.
//!
//! `cargo run -p ringleader-core --example clocks`
//!
//! A Lamport timestamp puts any two writes in order, even if neither knew of the other, so a store
//! that keeps the higher one drops a write. A version vector shows that they are concurrent.

use ringleader_core::causality::{Clock, Dot};

const NODES: [&str; 2] = ["A", "B"];

/// The clocks of a node, or of one of its writes.
#[derive(Clone, Default)]
struct Time {
    lamport: u64,
    vector: Clock,
}

impl Time {
    fn count(&self, node: u64) -> u64 {
        (1..=self.lamport)
            .take_while(|counter| self.vector.contains(Dot::new(node, 0, *counter)))
            .last()
            .unwrap_or(0)
    }

    fn write(&mut self, node: u64) -> Self {
        self.lamport += 1;
        self.vector.insert(Dot::new(node, 0, self.count(node) + 1));
        self.clone()
    }

    fn receive(&mut self, other: &Self) {
        self.lamport = self.lamport.max(other.lamport);
        self.vector.join(&other.vector);
    }
}

fn main() {
    let (mut a, mut b) = (Time::default(), Time::default());
    let milk = a.write(0);
    b.receive(&milk);
    // The network is partitioned from here on.
    let eggs = a.write(0);
    let tea = b.write(1);
    let jam = b.write(1);
    let writes = [("milk", 0, milk), ("eggs", 0, eggs), ("tea", 1, tea), ("jam", 1, jam)];

    println!(
        "A writes milk and tells B. Then, cut off from each other, A writes eggs and B writes tea and jam.\n"
    );
    println!("write  node  Lamport  version vector");
    for (name, node, time) in &writes {
        println!(
            "{name:5}  {:4}  {:7}  [A:{}, B:{}]",
            NODES[*node],
            time.lamport,
            time.count(0),
            time.count(1)
        );
    }
    println!("\npair         Lamport says  version vectors say");
    for (at, (first, node, one)) in writes.iter().enumerate() {
        for (second, other_node, other) in &writes[at + 1..] {
            let lamport =
                if (one.lamport, node) < (other.lamport, other_node) { "before" } else { "after" };
            let vectors =
                match (other.vector.includes(&one.vector), one.vector.includes(&other.vector)) {
                    (true, _) => "before",
                    (_, true) => "after",
                    (false, false) => "concurrent",
                };
            println!("{:11}  {lamport:12}  {vectors}", format!("{first}, {second}"));
        }
    }
}
