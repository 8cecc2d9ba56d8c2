//! A lock with leases that guards a store, after Gray and Cheriton, "Leases" (1989), and Martin Kleppmann, "How to do
//! distributed locking" (2016).
//!
//! No two clients ever hold the lease at once, even if clocks drift and the server restarts. But a write that a client
//! sent under its lease can arrive after the next client's. The store needs *fencing tokens* to refuse that write.

use ringleader_world::{Cluster, Context, Process, WorldSpec};

const SERVER: u8 = 0;
const STORE: u8 = 1;
/// How long a client may use the lock, on its own clock.
const LEASE: u64 = 1;
/// The maximum ratio between the rates of two clocks. The server waits for the length of the lease
/// multiplied by this factor.
const DRIFT: u64 = 2;
/// How many leases the server grants.
const TOKENS: u8 = 2;

/// The options of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rules {
    fences: bool,
}

/// The state of a node. Nodes 2 and 3 are clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the comment of each variant explains its fields")]
pub enum Node {
    /// The last token that was granted, and when the lock is surely free again.
    Server { token: u8, free_at: u64 },
    /// The token of the last write that was accepted.
    Store { token: u8 },
    /// A client, which requests the lock only once. Its lease is counted from the time of its
    /// request, and ends at `until`.
    Client { has_asked: bool, token: Option<u8>, until: u64 },
}

/// The messages. `Grant` and `Write` carry a token.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say what is meant")]
pub enum Message {
    Ask,
    Grant(u8),
    Write(u8),
}

impl Node {
    fn holds(&self) -> bool {
        matches!(self, Self::Client { token: Some(_), until: 1.., .. })
    }
}

impl Process for Node {
    type Config = Rules;
    type Message = Message;
    /// A client asks for the lock.
    type Action = ();
    /// The token of the server or the store. A client saves 1 once it has asked.
    type Durable = u8;

    fn start(saved: u8, node: &mut Context<Self>) -> Self {
        match node.id() {
            // A lease from before a crash may still be running.
            SERVER if saved > 0 => {
                Self::Server { token: saved, free_at: node.now() + DRIFT * LEASE }
            }
            SERVER => Self::Server { token: 0, free_at: 0 },
            STORE => Self::Store { token: saved },
            _ => Self::Client { has_asked: saved > 0, token: None, until: 0 },
        }
    }

    fn actions(&self, _: &Context<Self>) -> Vec<()> {
        if matches!(self, Self::Client { has_asked: false, .. }) { vec![()] } else { Vec::new() }
    }

    fn act(&mut self, (): (), node: &mut Context<Self>) {
        *self = Self::Client { has_asked: true, token: None, until: node.now() + LEASE };
        node.save(1);
        node.send(SERVER, Message::Ask);
    }

    fn receive(&mut self, from: u8, message: Message, node: &mut Context<Self>) {
        let now = node.now();
        match (self, message) {
            (Self::Server { token, free_at }, Message::Ask)
                if *free_at <= now && *token < TOKENS =>
            {
                (*token, *free_at) = (*token + 1, now + DRIFT * LEASE);
                node.save(*token);
                node.send(from, Message::Grant(*token));
            }
            (Self::Client { token, until, .. }, Message::Grant(granted)) if now < *until => {
                *token = Some(granted);
                node.send(STORE, Message::Write(granted));
            }
            (Self::Store { token }, Message::Write(its))
                if *token <= its || !node.config().fences =>
            {
                *token = its;
                node.save(its);
            }
            _ => {}
        }
    }

    fn rebase(&mut self, elapsed: u64) {
        if let Self::Server { free_at: time, .. } | Self::Client { until: time, .. } = self {
            *time = time.saturating_sub(elapsed);
        }
    }
}

fn spec(name: &'static str, question: &'static str, fences: bool) -> WorldSpec<Cluster<Node>> {
    Cluster::<Node>::new(4, Rules { fences })
        .clocks(DRIFT)
        .crashes(1)
        .spec(name, question)
        .always("ONE-HOLDER", |_, it| it.processes().filter(|it| it.holds()).count() <= 1)
        .sometimes("a second holder writes", |_, it| *it.process(STORE) == Node::Store { token: 2 })
        .always_step("IN-ORDER", |_, before, after| before.process(STORE) <= after.process(STORE))
}

/// Checks that with fencing tokens, the store applies writes in the order of their leases.
pub fn fenced() -> WorldSpec<Cluster<Node>> {
    spec("lease-fenced", "whether leases and fencing tokens keep writes in order", true)
        .states(32_392)
}

/// Shows that without fencing tokens, a delayed write can overwrite the write of a later lease
/// holder.
pub fn unfenced() -> WorldSpec<Cluster<Node>> {
    spec("lease", "the same without fencing tokens", false).expect("IN-ORDER")
}
