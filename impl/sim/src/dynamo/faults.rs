//! Runs one seed of Dynamo mode under faults. Clients use a table of each kind while nodes crash,
//! the network is partitioned, one node joins and another leaves. Then the faults end, and the
//! outcome is checked.

use super::cluster::{Cluster, SECOND, TOMBSTONE_GRACE, index, member};
use lincheck::{Budget, Cell, CellAction, Operation, Token, Verdict};
use ringleader_protocols::dynamo::{
    Action, Blob, Conflicts, Context, Failure, Key, Layout, Object, Request, Ring, Success, Table,
};
use ringleader_protocols::host::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const NODES: usize = 6;
const CLIENTS: usize = 14;
const FAULTS_END: u64 = 25 * SECOND;

/// The statistics of a run that passed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Summary {
    /// Requests that succeeded.
    pub(crate) succeeded: u64,
    /// Requests that failed, or whose coordinator crashed.
    pub(crate) failed: u64,
    /// Crashes of nodes.
    pub(crate) crashes: u64,
    /// Hints that the nodes had received since their last start.
    pub(crate) hints: u64,
    /// Reads that had waited for a disk, since the nodes' last start.
    pub(crate) misses: u64,
}

struct Client {
    key: Key,
    table: Table,
    /// The client's latest causal context, and the time when the client received it.
    context: Option<(Context, u64)>,
    /// The values that the client's context covers.
    seen: BTreeSet<u64>,
    /// The client's pending request: its number, action and start time.
    open: Option<(u64, Action, u64)>,
}

struct Run {
    cluster: Cluster,
    /// The current layout in the control plane.
    layout: Arc<Layout>,
    clients: Vec<Client>,
    /// The number of the latest request. A put writes its request number as its value.
    number: u64,
    /// For each write to the table with siblings, the values that it replaces.
    replaces: BTreeMap<u64, BTreeSet<u64>>,
    acknowledged: BTreeSet<u64>,
    puts: BTreeSet<u64>,
    history: Vec<Operation<CellAction>>,
    summary: Summary,
}

fn values(object: &Object) -> BTreeSet<u64> {
    object.values().filter_map(|value| Some(u64::from_le_bytes(*value.first_chunk()?))).collect()
}

fn token(number: u64) -> Token {
    Token::from(i64::try_from(number).expect("a short run"))
}

/// Runs one seed.
///
/// # Errors
/// Returns a description of the guarantee that was violated.
pub(crate) fn run(seed: u64) -> Result<Summary, String> {
    let mut ring = Ring::default();
    (0..NODES - 1).for_each(|node| ring.allocate(member(node)));
    let mut layout = Layout::new(ring);
    let mut cluster = Cluster::new(seed, NODES, 20_000);
    for (nrw, conflicts) in [
        ((3, 1, 1), Conflicts::Siblings),
        ((3, 2, 2), Conflicts::Strong),
        ((2, 1, 1), Conflicts::LastWriteWins),
    ] {
        let mut table = Table::new(&format!("{conflicts:?}"), nrw, conflicts);
        table.hints = seed % 4 != 3;
        layout = layout.with_table(table);
    }
    let client = |at: usize| {
        let table = layout.tables[[0, 1, 0, 1, 0, 2, 0][at % 7]].clone();
        let key = ringleader_dynamo::key(table.id, format!("{seed}-{}", at % 3).as_bytes());
        Client { key, table, context: None, seen: BTreeSet::new(), open: None }
    };
    let clients = (0..CLIENTS).map(client).collect();
    let layout = Arc::new(layout);
    (0..NODES).for_each(|node| cluster.announce(node, &layout));
    let (replaces, acknowledged, puts, history, summary) = Default::default();
    let mut run =
        Run { cluster, layout, clients, number: 0, replaces, acknowledged, puts, history, summary };
    run.suffer_faults()
        .and_then(|()| run.check())
        .map_err(|problem| format!("seed {seed}: {problem}"))?;
    Ok(run.summary)
}

impl Run {
    fn suffer_faults(&mut self) -> Result<(), String> {
        self.cluster.is_faulty = true;
        while self.cluster.now < FAULTS_END {
            let cluster = &mut self.cluster;
            let node = cluster.random.index(NODES);
            match cluster.random.below(1_000) {
                0..4 => {
                    cluster.crash(node);
                    self.summary.crashes += 1;
                }
                4..40 => cluster.start(node),
                40..42 => {
                    for node in &mut cluster.nodes {
                        node.side = cluster.random.chance(400_000);
                    }
                }
                42..46 => cluster.nodes.iter_mut().for_each(|it| it.side = false),
                46..400 => {
                    let client = cluster.random.index(CLIENTS);
                    self.begin(client, node);
                }
                _ => {}
            }
            self.step()?;
        }
        self.cluster.is_faulty = false;
        for node in 0..NODES {
            self.cluster.nodes[node].side = false;
            self.cluster.start(node);
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        self.cluster.step(true);
        if self.cluster.now.is_multiple_of(SECOND / 2) {
            self.steer();
        }
        for (number, result) in std::mem::take(&mut self.cluster.answers) {
            let is_open = |client: &Client| client.open.as_ref().is_some_and(|it| it.0 == number);
            if let Some(client) = self.clients.iter().position(is_open) {
                self.end(client, result.as_ref())?;
            }
        }
        for client in 0..CLIENTS {
            if self.clients[client]
                .open
                .as_ref()
                .is_some_and(|it| self.cluster.now > it.2 + 4 * SECOND)
            {
                self.end(client, Err(&Failure::NoSuchTable))?; // Its coordinator crashed.
            }
        }
        Ok(())
    }

    /// Acts as the control plane. The last node joins after 5 s, and the first node is drained
    /// after 12 s.
    fn steer(&mut self) {
        let now = self.cluster.now;
        let nodes = usize::from(now > 12 * SECOND)..NODES - usize::from(now < 5 * SECOND);
        let active: Vec<_> = nodes.map(member).collect();
        let drivers = (0..NODES).filter_map(|node| self.cluster.driver(node));
        let synced = drivers.filter(|driver| driver.durable() == driver.written());
        let reports = synced.map(|it| (it.peer().config().node, it.peer().progress())).collect();
        let draining = if now > 12 * SECOND { &[NodeId(0)][..] } else { &[] };
        if let Some(layout) =
            self.layout.reconcile(&active, draining).or_else(|| self.layout.advance(&reports))
        {
            self.layout = Arc::new(layout);
        }
        let node = self.cluster.random.index(NODES);
        self.cluster.announce(node, &self.layout);
    }

    fn begin(&mut self, at: usize, node: usize) {
        let (client, cluster) = (&mut self.clients[at], &mut self.cluster);
        if client.open.is_some() || cluster.driver(node).is_none() {
            return;
        }
        self.number += 1;
        let action = match cluster.random.below(10) {
            0..5 => Action::Get,
            5..7 if client.context.is_some() => Action::Delete,
            _ => Action::Put(Blob::new(self.number.to_le_bytes().repeat(40))),
        };
        // As in the server, a session token expires with the grace period of tombstones.
        if action == Action::Get
            && client.context.take_if(|it| cluster.now > it.1 + TOMBSTONE_GRACE / 2).is_some()
        {
            client.seen.clear();
        }
        if client.table.conflicts == Conflicts::Siblings && action != Action::Get {
            self.replaces.insert(self.number, client.seen.clone());
            self.puts.extend((action != Action::Delete).then_some(self.number));
        }
        let mut quorums = client.table.quorums();
        quorums.sloppy = client.table.conflicts != Conflicts::Strong;
        let context = client.context.clone().map(|it| it.0);
        client.open = Some((self.number, action.clone(), cluster.now));
        cluster.request(
            node,
            self.number,
            Request::new(client.key.clone(), action, quorums, context),
        );
    }

    fn end(&mut self, at: usize, result: Result<&Success, &Failure>) -> Result<(), String> {
        let (client, now) = (&mut self.clients[at], self.cluster.now);
        let Some((number, action, began)) = client.open.take() else { return Ok(()) };
        let found = result.map_or_default(|answer| values(&answer.object));
        if client.table.conflicts == Conflicts::Strong && (result.is_ok() || action != Action::Get)
        {
            let key = token(client.key.slot.into());
            let call = match action {
                Action::Get => CellAction::get(key, found.first().copied().map(token)),
                Action::Delete => CellAction::delete(key),
                Action::Put(_) | Action::Update(_) | _ => CellAction::put(key, token(number)),
            };

            self.history.push(Operation::new(number, call, began, result.is_ok().then_some(now)));
        }
        let Ok(answer) = result else {
            self.summary.failed += 1;
            return Ok(());
        };
        self.summary.succeeded += 1;
        client.context = Some((answer.context.clone(), now));
        if client.table.conflicts != Conflicts::Siblings {
            return Ok(());
        }
        if action == Action::Get {
            let mut replaced = client.seen.iter().filter_map(|it| self.replaces.get(it)).flatten();
            if let Some(value) = replaced.find(|value| found.contains(value)) {
                return Err(format!(
                    "KV-6: read {number} returned {value}, which its session saw replaced"
                ));
            }
            let is_replaced = |value: &u64| self.replaces.values().any(|it| it.contains(value));
            let mut gone = client.seen.intersection(&self.puts).filter(|it| !found.contains(it));
            if let Some(value) = gone.find(|value| !is_replaced(value)) {
                return Err(format!("KV-6: read {number} lacks {value}, which its session saw"));
            }
            client.seen.extend(found);
        } else {
            self.acknowledged.insert(number);
            client.seen.insert(number);
        }
        Ok(())
    }

    fn wait_until(&mut self, what: &str, is_reached: impl Fn(&Self) -> bool) -> Result<(), String> {
        for _ in 0..180 {
            (0..100).try_for_each(|_| self.step())?;
            if is_reached(self) {
                return Ok(());
            }
        }
        Err(format!("KV-3: three minutes after the faults, it is not true that {what}"))
    }

    /// Returns whether all owners of the client's key hold the same object, and no other node holds
    /// the key.
    fn has_converged(&self, client: &Client) -> bool {
        let owners: Vec<usize> =
            self.layout.owners(client.key.slot, client.table.n).into_iter().map(index).collect();
        let first = self.cluster.replica(owners[0], &client.key);
        (0..NODES).all(|node| {
            let replica = self.cluster.replica(node, &client.key);
            if owners.contains(&node) { replica == first } else { replica.is_empty() }
        })
    }

    fn check(&mut self) -> Result<(), String> {
        self.wait_until("the ring has changed and all replicas agree", |run| {
            let has_hints = (0..NODES)
                .filter_map(|it| run.cluster.driver(it))
                .any(|it| it.peer().hint_bytes() > 0);
            run.layout.nodes() == (1..NODES as u64).map(NodeId).collect::<Vec<_>>()
                && run.layout.next.is_none()
                && !has_hints
                && run
                    .clients
                    .iter()
                    .all(|client| client.open.is_none() && run.has_converged(client))
        })?;
        let keys = self.clients.iter().filter(|it| it.table.conflicts == Conflicts::Siblings);
        let replicas =
            keys.flat_map(|it| (0..NODES).map(|node| self.cluster.replica(node, &it.key)));
        let live: BTreeSet<u64> = replicas.flat_map(|object| values(&object)).collect();
        for write in &self.acknowledged {
            if let Some(value) = self.replaces[write].intersection(&live).next() {
                return Err(format!("KV-4: {value} is back after {write} replaced it"));
            }
            let is_replaced = self.replaces.values().any(|it| it.contains(write));
            if self.puts.contains(write) && !live.contains(write) && !is_replaced {
                return Err(format!("KV-1: the acknowledged write {write} is lost"));
            }
        }
        if !matches!(
            lincheck::check(&self.history, &Cell, &Budget::steps(50_000_000)),
            Verdict::Legal(_)
        ) {
            return Err("KV-5: the strong table's history was not found linearizable".to_owned());
        }
        for (store, driver) in self.cluster.nodes.iter().filter_map(|node| node.running.as_ref()) {
            self.summary.misses += store.misses();
            self.summary.hints += driver.stats().hints_received;
        }

        for client in &self.clients {
            let request =
                Request::new(client.key.clone(), Action::Delete, client.table.quorums(), None);
            self.cluster.request(1, 0, request);
        }
        self.wait_until("every tombstone is collected", |run| {
            run.clients
                .iter()
                .all(|it| (0..NODES).all(|node| run.cluster.replica(node, &it.key).is_empty()))
        })
    }
}
