//! Tests fairness for processes: which deliveries the network guarantees, and that threads,
//! checkpoints and wide fingerprints do not change the result.

use crate::verdict;
use ringleader_engine::Model;
use ringleader_engine::check::{Listed, Options, Verdict};
use ringleader_engine::search::Checkpoint;
use ringleader_engine::search::fingerprint::Width;
use ringleader_world::{Cluster, Context, Process, WorldSpec};
use std::time::Duration;

/// A process in which the last node pings all others when it starts. The others handle a ping only
/// once they have woken up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Peer {
    is_awake: bool,
    has_heard: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Rules {
    starts_awake: bool,
    repeats: bool,
    saves: bool,
}

impl Process for Peer {
    type Config = Rules;
    type Message = ();
    type Action = ();
    type Durable = bool;

    fn start(has_heard: bool, node: &mut Context<Self>) -> Self {
        if node.id() + 1 == node.nodes() {
            (0..node.nodes()).for_each(|to| node.send(to, ()));
            return Self { is_awake: true, has_heard };
        }
        Self { is_awake: node.config().starts_awake, has_heard }
    }

    fn actions(&self, node: &Context<Self>) -> Vec<()> {
        let repeats = node.config().repeats && node.id() + 1 == node.nodes();
        if repeats || !self.is_awake { vec![()] } else { vec![] }
    }

    fn act(&mut self, (): (), node: &mut Context<Self>) {
        if std::mem::replace(&mut self.is_awake, true) {
            node.broadcast(&());
        }
    }

    fn receive(&mut self, _: u8, (): (), node: &mut Context<Self>) {
        self.has_heard |= self.is_awake;
        if node.config().saves {
            node.save(self.has_heard);
        }
    }
}

fn heard(cluster: Cluster<Peer>) -> WorldSpec<Cluster<Peer>> {
    let spec = cluster.spec("ping", "").fair_requests(|_, ()| true);
    spec.eventually_always("HEARD", |_, it| it.processes().all(|it| it.has_heard))
}

#[test]
fn only_a_message_that_is_repeated_must_arrive_when_it_is_wanted() {
    let holds = |spec: WorldSpec<_>| verdict(&spec, None) == "holds";
    let spec = |starts_awake, repeats| {
        heard(Cluster::new(2, Rules { starts_awake, repeats, saves: false }))
    };
    assert_eq!(verdict(&spec(true, false), None), "HEARD in 2", "the ping is lost");
    assert!(holds(spec(true, false).reliable_network()));
    assert!(!holds(spec(false, false).reliable_network()), "no duplicate of an early ping is owed");
    assert!(holds(spec(false, true)));
    assert!(
        !holds(spec(false, true).fair_requests(|node, ()| node == 0)),
        "the ping need not be repeated"
    );
}

#[test]
fn steps_and_deadlock_are_judged_across_crashes() {
    let spec = |saves| {
        Cluster::<Peer>::new(2, Rules { saves, starts_awake: true, repeats: false })
            .crashes(1)
            .spec("ping", "")
    };
    let keeps = |saves| {
        spec(saves).always_step("KEPT", |_, before, after| before.process(0) <= after.process(0))
    };
    assert_eq!([true, false].map(|saves| verdict(&keeps(saves), None)), ["holds", "KEPT in 2"]);
    let ends = || spec(true).deadlock_free(|_, it| it.process(0).has_heard);
    assert_eq!(verdict(&ends(), None), "NO-DEADLOCK in 2");
    let reliable = ends().reliable_network();
    assert_eq!(
        verdict(&reliable, None),
        "NO-DEADLOCK in 2",
        "node 0 takes the ping, and crashes before it saves"
    );
    assert_eq!(verdict(&*reliable.adjusted(&[("crashes".to_owned(), 0)]).unwrap(), None), "holds");
}

/// A flag that is set once.
#[derive(Clone)]
struct Latch;

impl Model for Latch {
    type State = bool;
    type Action = ();

    fn init_states(&self) -> Vec<bool> {
        vec![false]
    }

    fn actions(&self, _: &bool, actions: &mut Vec<()>) {
        actions.push(());
    }

    fn next_state(&self, _: &bool, (): ()) -> Option<bool> {
        Some(true)
    }
}

#[test]
fn a_cluster_refines_a_latch_only_if_it_saves() {
    let found = |saves| {
        let cluster = Cluster::<Peer>::new(2, Rules { saves, starts_awake: true, repeats: false });
        let spec = cluster.crashes(1).spec("ping", "");
        verdict(&spec.refines("LATCH", Latch, |_, it| it.process(0).has_heard), None)
    };
    assert_eq!([true, false].map(found), ["holds", "LATCH in 2"]);
}

#[test]
fn threads_checkpoints_wide_fingerprints_and_symmetry_leave_the_verdict() {
    let cluster = Cluster::new(4, Rules { repeats: true, ..Rules::default() }).crashes(1);
    let run = |spec: &WorldSpec<_>, options| {
        let report = spec.check(&options, &mut |_| ());
        matches!(report.verdict, Verdict::Holds).then_some((report.states, report.transitions))
    };
    let (spec, plain) = (heard(cluster.clone()), Options { threads: 1, ..Options::default() });
    let whole = run(&spec, plain.clone()).unwrap();
    assert!(run(&heard(cluster.interchangeable(3)), plain.clone()).unwrap().0 < whole.0);
    let directory = tempfile::tempdir().unwrap();
    let (path, every) = (directory.path().join("search"), Duration::from_mins(1));
    let checkpoint = Some(Checkpoint { path, identity: String::new(), every });
    let options = Options {
        threads: 3,
        width: Width::Wide,
        time_limit: Some(Duration::ZERO),
        checkpoint,
        ..plain
    };
    let resume =
        || spec.check(&Options { property: Some("HEARD"), ..options.clone() }, &mut |_| ());
    let (stops, last) = (0..100)
        .map(|it| (it, resume()))
        .find(|it| !matches!(it.1.verdict, Verdict::Incomplete { .. }))
        .unwrap();
    assert!(
        stops > 3 && matches!(last.verdict, Verdict::Holds),
        "{stops} stops: {:?}",
        last.verdict
    );
    assert_eq!(
        last.states,
        spec.check(&Options { property: Some("HEARD"), ..Options::default() }, &mut |_| ()).states
    );
    assert_eq!(run(&spec, Options { time_limit: None, ..options }), Some(whole));
}
