//! Simulations of Dynamo mode: a cluster under faults, anti-entropy on a large table, and gossip.

mod cluster;
mod faults;
mod measure;

pub(crate) use faults::run;
pub(crate) use measure::{gossip_rounds, repair_cost};

#[cfg(test)]
mod tests {
    use super::faults::Summary;
    use super::*;
    use ringleader_protocols::dynamo::Gossip;

    #[test]
    fn a_cluster_keeps_its_guarantees_under_faults() {
        let summaries = [0, 1].map(|seed| run(seed).unwrap());
        println!("{summaries:?}");
        let total = |count: fn(&Summary) -> u64| summaries.iter().map(count).sum::<u64>();
        assert!(total(|it| it.succeeded) > 200 && total(|it| it.failed) > 0);
        assert!(
            total(|it| it.crashes) > 0 && total(|it| it.misses) > 0 && total(|it| it.hints) > 0
        );
    }

    #[test]
    fn anti_entropy_moves_under_one_percent_of_the_data() {
        let cost = repair_cost(10_000, 1).unwrap();
        assert!(cost.moved_bytes * 100 < cost.data_bytes, "{cost:?}");
    }

    #[test]
    fn gossip_converges_in_logarithmic_time() {
        for nodes in [3, 10, 100, 300] {
            let rounds = gossip_rounds(nodes, 1_000);
            assert!(
                rounds[rounds.len() * 99 / 100] <= Gossip::convergence_rounds(nodes),
                "{nodes} nodes"
            );
        }
    }
}
