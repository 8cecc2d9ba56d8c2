//! Packets between nodes. The messages that one turn produces for a node are sent together as a
//! batch. A batch that is too long for one packet is split into parts. Each packet has the form
//! `batch number | part | parts | bytes`.

use crate::codec;
use ringleader_protocols::dynamo::Envelope;
use ringleader_protocols::host::NodeId;
use std::collections::BTreeMap;

const PART_BYTES: usize = 1 << 20;
const HEADER_BYTES: usize = 6;

#[derive(Debug, Default)]
pub(crate) struct Packets {
    outgoing: BTreeMap<NodeId, Vec<u8>>,
    batches: u16,
    /// The partly received batch of each sender: its batch number, the next expected part, and the
    /// bytes so far.
    incoming: BTreeMap<NodeId, ([u16; 2], Vec<u8>)>,
}

impl Packets {
    pub(crate) fn push(&mut self, to: NodeId, envelope: &Envelope) {
        codec::append(envelope, self.outgoing.entry(to).or_default());
    }

    pub(crate) fn take(&mut self) -> Vec<(NodeId, Vec<u8>)> {
        let mut packets = Vec::new();
        for (to, batch) in std::mem::take(&mut self.outgoing) {
            self.batches = self.batches.wrapping_add(1);
            let parts = u16::try_from(batch.len().div_ceil(PART_BYTES)).unwrap_or(u16::MAX);
            for (part, bytes) in (0..parts).zip(batch.chunks(PART_BYTES)) {
                let header = [self.batches, part, parts].map(u16::to_le_bytes);
                packets.push((to, [header.as_flattened(), bytes].concat()));
            }
        }
        packets
    }

    /// Accepts a packet. If it completes a batch, returns the batch's messages, each with its
    /// encoded length. A batch that has lost a part is dropped.
    pub(crate) fn receive(&mut self, from: NodeId, packet: &[u8]) -> Vec<(Envelope, usize)> {
        let Some((header, bytes)) = packet.split_first_chunk::<HEADER_BYTES>() else {
            return Vec::new();
        };
        let [batch, part, parts] =
            [0, 2, 4].map(|at| u16::from_le_bytes([header[at], header[at + 1]]));
        if parts == 1 {
            return messages(bytes);
        }
        let mut whole = match self.incoming.remove(&from) {
            _ if part == 0 => Vec::new(),
            Some((next, whole)) if next == [batch, part] && whole.len() < codec::LENGTH_MAX => {
                whole
            }
            Some(_) | None => return Vec::new(),
        };
        whole.extend_from_slice(bytes);
        if part.saturating_add(1) >= parts {
            return messages(&whole);
        }
        self.incoming.insert(from, ([batch, part + 1], whole));
        Vec::new()
    }
}

fn messages(mut bytes: &[u8]) -> Vec<(Envelope, usize)> {
    let next = || {
        let before = bytes.len();
        codec::take(&mut bytes).map(|envelope| (envelope, before - bytes.len()))
    };
    std::iter::from_fn(next).collect()
}
