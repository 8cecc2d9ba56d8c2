//! The models of sleeping groups: [`group`] looks for traps, and [`pacing`] checks mass waking.

mod group;
mod pacing;

use crate::cluster::Bounded;
use crate::{Spec, Tier};
use group::{Faults, Sleepers};

pub(crate) fn specs() -> Vec<Spec> {
    let plain = Sleepers { has_log_replica: false, faults: Faults::All, requests: 1, listed: 1 };
    let logged = Sleepers { has_log_replica: true, listed: 0, ..plain };
    let mild = Sleepers { faults: Faults::FollowerRestarts, ..plain };
    let traps = "whether a sleeping group can always wake, catch up and sleep again";
    let only = "the same with a log replica, so that only one follower can be elected";
    let calm = "whether a lost message or a follower's restart deposes a sleeping leader";
    vec![
        spec(("sleep", traps), plain, 1, Tier::Quick, 0),
        spec(("sleep-log-replica", only), logged, 1, Tier::Quick, 0),
        spec(("sleep-calm", calm), mild, 1, Tier::Quick, 709),
        spec(("sleep-2", traps), plain, 2, Tier::Standard, 0),
        spec(("sleep-log-replica-2", only), logged, 2, Tier::Standard, 0),
        pacing::spec(),
    ]
}

fn spec(
    title: (&'static str, &'static str),
    cluster: Sleepers,
    deviations: u8,
    tier: Tier,
    states: usize,
) -> Spec {
    let kinds = if cluster.has_log_replica { "2 replicas and a log replica" } else { "3 replicas" };
    Bounded::spec(
        title,
        (3, &format!("{kinds}, {} request", cluster.requests)),
        cluster,
        deviations,
    )
    .subject("sleep")
    .goal("SLEEP-1", |_, state| group::is_at_rest(state))
    .tier(tier)
    .states(states)
    .build()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_small_models_hold() {
        let small = super::specs().into_iter().filter(|spec| (1..20_000).contains(&spec.states));
        assert!(small.inspect(crate::Spec::assert).count() >= 2);
    }
}
