//! Tests that a lease under drifting clocks is safe if and only if its granter waits long enough.

use crate::verdict;
use ringleader_engine::check::{Listed, Options};
use ringleader_world::{Cluster, Context, Process, WorldSpec};

const SERVER: u8 = 0;

/// A client uses its lease from the time of its request, and the server waits from the time of its grant.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Party {
    has_started: bool,
    is_granted: bool,
    until: u64,
}

impl Process for Party {
    /// The length of the lease, and the length of the server's wait.
    type Config = (u64, u64);
    type Message = ();
    type Action = ();
    type Durable = ();

    fn start((): (), _: &mut Context<Self>) -> Self {
        Self::default()
    }

    fn actions(&self, node: &Context<Self>) -> Vec<()> {
        if node.id() == SERVER || self.has_started { Vec::new() } else { vec![()] }
    }

    fn act(&mut self, (): (), node: &mut Context<Self>) {
        (self.has_started, self.until) = (true, node.now() + node.config().0);
        node.send(SERVER, ());
    }

    fn receive(&mut self, from: u8, (): (), node: &mut Context<Self>) {
        if from == SERVER {
            self.is_granted = true;
        } else if !self.has_started {
            (self.has_started, self.until) = (true, node.now() + node.config().1);
            node.send(from, ());
        }
    }

    fn rebase(&mut self, elapsed: u64) {
        self.until = self.until.saturating_sub(elapsed);
    }
}

fn lease(span: u64, wait: u64, fastest: u64, stops: u8) -> WorldSpec<Cluster<Party>> {
    let cluster = Cluster::<Party>::new(2, (span, wait)).clocks(fastest).stops(stops);
    cluster.spec("lease", "").always("COVERED", |_, it| {
        let (client, server) = (it.process(1), it.process(SERVER));
        !client.is_granted || client.until == 0 || server.until > 0
    })
}

/// Runs with and without stops to cover both workers. A world with stops computes its steps
/// directly, and a world without looks them up in tables.
#[test]
fn a_wait_that_is_one_tick_short_is_found() {
    for (fastest, span) in (1..=4).flat_map(|fastest| (1..=3).map(move |span| (fastest, span))) {
        for stops in [0, 1] {
            let found = |wait| verdict(&lease(span, wait, fastest, stops), None);
            let case = format!("a lease of {span} at a rate of {fastest}, {stops} stops");
            assert_eq!(found(fastest * span), "holds", "{case}");
            assert!(found(fastest * span - 1).starts_with("COVERED in"), "{case}");
        }
    }
}

#[test]
fn a_clock_that_runs_ahead_does_not_keep_time_from_passing() {
    let spec = lease(2, 6, 3, 0).leads_to(
        "EXPIRES",
        |_, it| it.process(SERVER).until > 0,
        |_, it| it.process(SERVER).until == 0,
    );
    assert_eq!(verdict(&spec, None), "holds");
}

#[test]
fn stops_and_early_ticks_are_counted_apart() {
    let kinds = |fastest, stops| {
        let report = lease(1, 2, fastest, stops).check(&Options::default(), &mut |_| ());
        let taken = report.coverage.into_iter().filter(|it| it.1 > 0).map(|it| it.0);
        taken.filter(|it| ["cut", "stop", "early tick"].contains(it)).collect::<Vec<_>>()
    };
    assert_eq!(kinds(2, 1), ["stop", "early tick"]);
    assert_eq!(kinds(1, 1), ["stop"]);
    assert_eq!(kinds(2, 0), ["early tick"]);
}
