//! Reads the recordings of a cluster's nodes, and sorts their events by group and by replica.

use anyhow::{Context, Result, bail, ensure};
use ringleader_core::group::Write;
use ringleader_core::quorum::ReplicaSet;
use ringleader_protocols::host::{GroupId, NodeId, PeerId};
use ringleader_wire::full_recording::{EXTENSION, Event, Header, Reader, State};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

/// The position of a turn in the recordings.
#[derive(Clone, Copy)]
pub(super) struct Place {
    header: Header,
    turn: u64,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "turn {} in process {} of node {}",
            self.turn, self.header.process, self.header.node
        )
    }
}

/// The events of one replica in one turn. A start is always the first event of its batch.
pub(super) struct Batch {
    pub(super) place: Place,
    pub(super) events: Vec<Event>,
    /// The state after these events, if it has changed.
    pub(super) reached: Option<State>,
}

/// The history of one replica on one store, across all its restarts.
pub(super) struct History {
    pub(super) peer_id: PeerId,
    store: (NodeId, Option<u64>),
    pub(super) batches: VecDeque<Batch>,
}

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) nodes: usize,
    pub(super) groups: BTreeMap<GroupId, Vec<History>>,
    /// A description of a missing recording, if there is one.
    pub(super) gap: Option<String>,
}

pub(super) fn read(paths: &[PathBuf]) -> Result<Cluster> {
    let mut ordered = BTreeMap::new();
    for path in paths {
        for file in files_at(path).with_context(|| path.display().to_string())? {
            let (Header { node, process, .. }, _) =
                open(&file).with_context(|| file.display().to_string())?;
            if let Some(other) = ordered.insert((node, process), file.clone()) {
                bail!(
                    "{} and {} are both process {process} of node {node}",
                    other.display(),
                    file.display()
                );
            }
        }
    }
    let mut cluster = Cluster::default();
    for (&(node, process), file) in &ordered {
        cluster.nodes += usize::from(process == 1);
        if process > 1 && !ordered.contains_key(&(node, process - 1)) {
            cluster.gap.get_or_insert(format!(
                "the recording before process {process} of node {node} is missing"
            ));
        }
        cluster.add(file).with_context(|| file.display().to_string())?;
    }
    Ok(cluster)
}

fn files_at(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files =
        fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.retain(|file| file.extension().is_some_and(|it| it == EXTENSION));
    ensure!(!files.is_empty(), "no file in it ends in .{EXTENSION}");
    Ok(files)
}

fn open(file: &Path) -> Result<(Header, Reader<BufReader<File>>)> {
    Ok(Reader::open(BufReader::new(File::open(file)?))?)
}

/// Returns whether a recorder could have written an event. Only two kinds of event are validated,
/// because the replay uses their replica ids as indexes.
fn is_possible(event: &Event) -> bool {
    if let Event::Started(peer_id, disk) = event {
        return peer_id.slot.0 < ReplicaSet::IDS && disk.log.is_sound();
    }
    !matches!(event, Event::Logged(_, Write::Ballot { vote: Some(id), .. }) if id.0 >= ReplicaSet::IDS)
}

impl Cluster {
    /// Describes a turn in which a replica halts, if there is one.
    pub(super) fn halt(&self) -> Option<(GroupId, String)> {
        let in_batch = |peer_id: PeerId, batch: &Batch| {
            batch.events.iter().find_map(|event| {
                let Event::Halted(invariant) = event else { return None };
                Some(format!(
                    "{}, replica {}, halts on {invariant:?}\n",
                    batch.place, peer_id.slot.0
                ))
            })
        };
        let in_history =
            |it: &History| it.batches.iter().find_map(|batch| in_batch(it.peer_id, batch));
        self.groups.iter().find_map(|(group, all)| Some((*group, all.iter().find_map(in_history)?)))
    }

    fn add(&mut self, file: &Path) -> Result<()> {
        let (header, mut reader) = open(file)?;
        let (store, mut place) = ((header.node, header.store), Place { header, turn: 0 });
        // For each group of this process, the position of its replica's history.
        let mut current = BTreeMap::new();
        while let Some(events) = reader.turn()? {
            place.turn += 1;
            for (group, event) in events {
                ensure!(is_possible(&event), "{place} has an impossible event");
                let histories = self.groups.entry(group).or_default();
                let starts = matches!(event, Event::Started(..));
                if let Event::Started(peer_id, _) = event {
                    let known =
                        histories.iter().position(|it| (it.peer_id, it.store) == (peer_id, store));
                    current.insert(group, known.unwrap_or(histories.len()));
                    histories.extend(known.is_none().then(|| History {
                        peer_id,
                        store,
                        batches: VecDeque::new(),
                    }));
                }
                let position = current
                    .get(&group)
                    .with_context(|| format!("at {place}, a replica has not started"))?;
                let batches = &mut histories[*position].batches;
                let is_open =
                    |it: &mut Batch| !starts && it.reached.is_none() && it.place.turn == place.turn;
                let new = || Batch { place, events: Vec::new(), reached: None };
                let mut batch = batches.pop_back_if(is_open).unwrap_or_else(new);
                if let Event::Reached(state) = event {
                    batch.reached = Some(state);
                } else {
                    batch.events.push(event);
                }
                batches.push_back(batch);
            }
        }
        Ok(())
    }
}
