//! Tests two recipes from the guide: fencing tokens, and a job that only the leader runs.

use crate::embed::{Site, TIMEOUT};
use ringleader_node::embed::{BoxError, Error, Member, Report, StateMachine};
use std::time::Duration;

/// Each command takes the lock from its last holder.
#[derive(Default)]
struct Lock {
    token: u64,
}

impl StateMachine for Lock {
    fn apply_at(&mut self, index: u64, _command: &[u8]) -> Vec<u8> {
        self.token = index;
        self.token.to_le_bytes().to_vec()
    }

    fn query(&self, _query: &[u8]) -> Vec<u8> {
        self.snapshot()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.token.to_le_bytes().to_vec()
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.token = u64::from_le_bytes(snapshot.try_into()?);
        Ok(())
    }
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
fn the_job_moves_with_the_leadership_and_tokens_grow() {
    let site = Site::new(3);
    let members = [0, 1, 2].map(|id| {
        site.config(id).init().unwrap();
        Member::start(site.config(id), Lock::default()).unwrap()
    });
    let (runs, ran) = std::sync::mpsc::channel();
    for (id, member) in members.clone().into_iter().enumerate() {
        let runs = runs.clone();
        std::thread::spawn(move || while_leading(&member, |term| _ = runs.send((id, term))));
    }
    let take =
        |at: usize| u64::from_le_bytes(members[at].apply("").wait().unwrap().try_into().unwrap());
    let ((first, first_term), token) = (ran.recv_timeout(TIMEOUT).unwrap(), take(0));
    members[first].stop().wait().unwrap();
    let (second, second_term) = std::iter::repeat_with(|| ran.recv_timeout(TIMEOUT).unwrap())
        .find(|it| it.0 != first)
        .unwrap();
    assert!(second_term > first_term && take(second) > token);
    assert!(members.iter().all(|it| it.stop().wait().is_ok()));
}
