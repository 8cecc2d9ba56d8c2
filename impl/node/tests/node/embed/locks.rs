//! Tests the guide's lock service, with its timers, tokens and watchers, and a job that only the
//! leader runs.

#[path = "../../../examples/locks.rs"]
#[expect(dead_code, reason = "the tests use the state machine without the program")]
mod example;

use crate::embed::{Site, TIMEOUT, report_when};
use example::{Command, Event, Locks};
use ringleader_node::embed::{Config, Error, Member, Report, Watched, Watcher, typed};
use ringleader_sim::embed::{Random, simulate_typed};
use std::time::{Duration, SystemTime};

fn start(config: Config) -> typed::Member<Locks> {
    typed::Member::start(config, Locks::default()).unwrap()
}

fn first_start(config: Config) -> typed::Member<Locks> {
    config.init().unwrap();
    start(config)
}

fn take(member: &typed::Member<Locks>, name: &str, seconds: u32) -> Option<u64> {
    member.apply(&Command::Take { name: name.into(), seconds }).wait().unwrap()
}

fn next(watcher: &mut Watcher<Event>) -> Watched<Event> {
    watcher.recv().wait_timeout(TIMEOUT).unwrap().unwrap()
}

#[test]
fn a_lease_expires_once_under_the_next_leader_and_a_watcher_resumes_on_another_member() {
    let site = Site::new(3);
    let [zero, one, two] = [0, 1, 2].map(|id| first_start(site.config(id)));
    zero.transfer_leadership(0).wait().unwrap();
    let (mut watcher, began) = (zero.watch(0), SystemTime::now());
    let token = take(&one, "a", 1).unwrap();
    assert_eq!(next(&mut watcher), Watched::Events(token, vec![Event::Taken("a".into())]));
    zero.stop().wait().unwrap();
    let mut watcher = two.watch(token);
    let Watched::Events(freed, events) = next(&mut watcher) else { panic!("nothing was restored") };
    assert!(events == [Event::Freed("a".into())] && began.elapsed().unwrap().as_secs() >= 1);
    let later = take(&one, "a", 600).unwrap();
    assert!(token < freed && freed < later && take(&two, "a", 1).is_none());
    assert_eq!(next(&mut watcher), Watched::Events(later, vec![Event::Taken("a".into())]));
    drop(two);
    assert_eq!(watcher.recv().wait(), Err(Error::Stopped));
    let skipped = next(&mut start(site.config(2)).watch(token));
    assert!(matches!(skipped, Watched::Skipped(index) if index >= later), "{skipped:?}");
}

#[test]
fn a_backup_keeps_the_timers_and_no_restore_of_it_repeats_a_token() {
    let old = Site::new(1);
    let (member, path) = (first_start(old.config(0)), old.path(9));
    take(&member, "a", 2).unwrap();
    member.backup(&path).wait().unwrap();
    let mut highest = (0..20).filter_map(|it| take(&member, &it.to_string(), 600)).max().unwrap();
    for _ in 0..2 {
        let site = Site::new(1);
        site.config(0).init_from(&path).unwrap();
        let member = start(site.config(0));
        assert!(take(&member, "b", 600).unwrap() > highest);
        crate::embed::until(|| member.query(&"a".into()).wait() == Ok(None));
        highest = take(&member, "a", 600).unwrap();
    }
}

#[test]
fn a_survivor_repeats_no_token_of_the_lost_majority() {
    let site = Site::new(3);
    let [zero, one, two] = [0, 1, 2].map(|id| first_start(site.config(id)));
    take(&two, "a", 600).unwrap();
    report_when(&two, |it| it.applied > 0);
    drop(two);
    let highest = (0..20).filter_map(|it| take(&zero, &it.to_string(), 600)).max().unwrap();
    drop((zero, one));
    let two = start(site.config(2));
    let early = two.apply(&Command::Take { name: "b".into(), seconds: 600 });
    two.recover_alone().wait().unwrap();
    assert!(early.wait().unwrap().unwrap() > highest);
}

#[test]
fn the_lock_service_survives_faults() {
    let name = |random: &mut Random| random.below(6).to_string();
    let command = |random: &mut Random| Command::Take { name: name(random), seconds: 1 };
    simulate_typed(0..3, Locks::default, command, name).unwrap();
}

fn while_leading(member: &Member, mut job: impl FnMut(u64)) -> Result<(), Error> {
    loop {
        let term = member.wait_for(Report::is_leader).wait()?.term;
        let mut ended = member.wait_for(move |report| !report.leads(term));
        while ended.wait_timeout(Duration::from_millis(100)).is_none() {
            job(term);
        }
    }
}

#[test]
fn the_job_moves_with_the_leadership() {
    let site = Site::new(3);
    let members = [0, 1, 2].map(|id| site.first_start(id));
    let (runs, ran) = std::sync::mpsc::channel();
    for (id, member) in members.clone().into_iter().enumerate() {
        let runs = runs.clone();
        std::thread::spawn(move || while_leading(&member, |term| _ = runs.send((id, term))));
    }
    let (first, first_term) = ran.recv_timeout(TIMEOUT).unwrap();
    members[first].stop().wait().unwrap();
    let (_, second_term) = std::iter::repeat_with(|| ran.recv_timeout(TIMEOUT).unwrap())
        .find(|it| it.0 != first)
        .unwrap();
    assert!(second_term > first_term);
    assert!(members.iter().all(|it| it.stop().wait().is_ok()));
}
