//! Tests that a node honors the `Machine` contract for a machine other than the replication group.
//! The tests use real sockets, and the real log on a simulated disk whose power they control.

#[path = "../../../sim/tests/sim/tickets.rs"]
mod tickets;

use ringleader_core::ids::{ReplicaId, RequestId};
use ringleader_node::limits::WAITING_EFFECTS_MAX;
use ringleader_node::machine::{Busy, Endpoint, Notice, Process, ProcessError};
use ringleader_storage::disk::{Disk, SimulatedDisk};
use ringleader_storage::wal::{Options, Wal};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use tickets::{Flaw, Source, Ticket, Tickets};

const ISSUER: ReplicaId = ReplicaId(0);

/// The listeners and disks of two nodes, which outlive their processes.
struct Pair {
    listeners: [TcpListener; 2],
    disks: [SimulatedDisk; 2],
}

impl Pair {
    fn start(&self, id: u8, flaw: Option<Flaw>) -> Process<Tickets> {
        let disk: Arc<dyn Disk> = Arc::new(self.disks[usize::from(id)].clone());
        let options = Options { owner: id.into(), segment_length: 128 << 10 };
        let (wal, recovered) = Wal::open_or_create(&disk, options).unwrap();
        let listener = self.listeners[usize::from(id)].try_clone().unwrap();
        listener.set_nonblocking(true).unwrap();
        let addresses = self.listeners.iter().map(|it| it.local_addr().unwrap().to_string());
        let (id, peers) = (ReplicaId(id), (0..).map(ReplicaId).zip(addresses).collect());
        let endpoint = Endpoint { id, listener: listener.try_into().unwrap(), peers, tls: None };
        Process::start(&(id, flaw), endpoint, wal, &recovered).unwrap()
    }

    /// Simulates a power loss, in which the issuer loses everything that it has not synced, and
    /// restarts the issuer.
    fn restart(&self, issuer: Process<Tickets>) -> Process<Tickets> {
        drop(issuer);
        self.disks[0].lose_power(&mut |_| 0);
        self.disks[0].restart();
        self.start(0, None)
    }
}

fn check(test: impl AsyncFnOnce(Pair)) {
    let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let pair = Pair { listeners, disks: Default::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let limited = async { tokio::time::timeout(Duration::from_mins(1), test(pair)).await };
    tokio::task::LocalSet::new().block_on(&runtime, limited).unwrap();
}

/// Acts as the process's host until the next answer arrives.
async fn answer(process: &mut Process<Tickets>) -> Result<Ticket, ProcessError> {
    loop {
        match process.turn().await? {
            Some(Notice::Answer { answer, .. }) => return Ok(answer),
            Some(Notice::Ask(id)) => process.tell((id, ISSUER)),
            None => {}
        }
    }
}

async fn ticket(
    process: &mut Process<Tickets>,
    id: u64,
    source: Source,
) -> Result<Ticket, ProcessError> {
    process.request(RequestId(id), source).unwrap();
    answer(process).await
}

#[test]
fn what_is_answered_is_durable_and_recovered() {
    check(async |pair| {
        let mut issuer = pair.start(0, None);
        for number in 1..=3 {
            assert_eq!(ticket(&mut issuer, number, Source::Here).await.unwrap(), (ISSUER, number));
        }
        pair.disks[0].crash_after(0);
        let unwritten = ticket(&mut issuer, 4, Source::Here).await;
        assert!(matches!(unwritten, Err(ProcessError::Log(_))), "{unwritten:?}");
        let mut issuer = pair.restart(issuer);
        assert_eq!(ticket(&mut issuer, 5, Source::Here).await.unwrap(), (ISSUER, 4));
    });
}

#[test]
fn a_peer_hears_only_what_is_durable_and_finds_the_next_process() {
    check(async |pair| {
        let (mut issuer, mut client) = (pair.start(0, None), pair.start(1, None));
        let first = tokio::select! {
            ticket = ticket(&mut client, 1, Source::Named) => ticket.unwrap(),
            ended = answer(&mut issuer) => panic!("{ended:?}"),
        };
        pair.disks[0].crash_after(0);
        tokio::select! {
            ticket = ticket(&mut client, 2, Source::Named) => panic!("not durable: {ticket:?}"),
            ended = answer(&mut issuer) => assert!(ended.is_err()),
        }
        // Yield, so that any messages that the issuer has queued on its link are sent.
        tokio::task::yield_now().await;
        let mut issuer = pair.restart(issuer);
        let own = ticket(&mut issuer, 3, Source::Here).await.unwrap();
        let second = tokio::select! {
            ticket = answer(&mut client) => ticket.unwrap(),
            ended = answer(&mut issuer) => panic!("{ended:?}"),
        };
        assert!(first < own && own < second, "{first:?} {own:?} {second:?}");
    });
}

#[test]
fn a_machine_hears_what_it_sends_to_itself() {
    check(async |pair| {
        assert_eq!(ticket(&mut pair.start(0, None), 1, Source::Named).await.unwrap(), (ISSUER, 1));
    });
}

#[test]
fn nothing_follows_a_halt() {
    check(async |pair| {
        let mut issuer = pair.start(0, Some(Flaw::Halts));
        for (id, source) in [(1, Source::Here), (2, Source::Named)] {
            issuer.request(RequestId(id), source).unwrap();
            assert!(matches!(issuer.turn().await, Err(ProcessError::Halted("on purpose"))));
        }
    });
}

#[test]
fn requests_are_refused_while_too_much_waits() {
    check(async |pair| {
        let (mut issuer, most) = (pair.start(0, None), WAITING_EFFECTS_MAX as u64);
        for id in 1..=most {
            issuer.request(RequestId(id), Source::Here).unwrap();
        }
        assert_eq!(issuer.request(RequestId(0), Source::Here), Err(Busy));
        for number in 1..=most {
            assert_eq!(answer(&mut issuer).await.unwrap(), (ISSUER, number));
        }
        assert_eq!(ticket(&mut issuer, 0, Source::Here).await.unwrap(), (ISSUER, most + 1));
    });
}
