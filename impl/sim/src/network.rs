//! The network: delay, loss, duplication, reordering, corruption and partitions. Each link keeps the
//! order of messages unless one is deliberately delayed.

use crate::conditions::{self, MS};
use crate::fault::{FaultCounts, FaultKind};
use crate::random::Random;
use crate::violation::Violation;
use bytes::BytesMut;
use ringleader_core::ids::ReplicaId;
use ringleader_wire::frame::{self, Frame};

/// On average, one in this many uncorrupted messages is also encoded and decoded, to test the
/// encoding.
const ENCODED_EVERY: u64 = 64;

/// The state of all links between the nodes.
pub(crate) struct Network {
    pub(crate) plan: conditions::Network,
    nodes: u8,
    /// The number of one-way partitions and of two-way partitions that affect each link.
    cuts: Vec<(u32, u32)>,
    /// The arrival time of the last message on each link.
    last: Vec<u64>,
    pub(crate) random: Random,
}

impl Network {
    pub(crate) fn new(seed: u64, nodes: u8, plan: conditions::Network) -> Self {
        let links = usize::from(nodes) * usize::from(nodes);
        let random = Random::fork(seed, 50);
        Self { plan, nodes, cuts: vec![(0, 0); links], last: vec![0; links], random }
    }

    fn link(&self, from: u8, to: u8) -> usize {
        usize::from(from) * usize::from(self.nodes) + usize::from(to)
    }

    /// Starts or ends a one-way network partition.
    pub(crate) fn cut_one_way(&mut self, from: u8, to: u8, begins: bool) {
        let link = self.link(from, to);
        count(&mut self.cuts[link].0, begins);
    }

    /// Starts or ends a network partition between the nodes whose bits are set and the others.
    pub(crate) fn cut(&mut self, side: u8, begins: bool) {
        for from in 0..self.nodes {
            for to in 0..self.nodes {
                if (side >> from & 1) != (side >> to & 1) {
                    let link = self.link(from, to);
                    count(&mut self.cuts[link].1, begins);
                }
            }
        }
    }

    /// Sends a message, and returns its arrival times. It may arrive never, once or twice. The
    /// closure `frame` is called only if the message is going to be encoded.
    ///
    /// # Errors
    /// Fails if the message changes when it is encoded and decoded, or if a corrupted encoding is
    /// accepted.
    pub(crate) fn send(
        &mut self,
        now: u64,
        from: ReplicaId,
        to: ReplicaId,
        frame: impl FnOnce() -> Frame,
        counts: &mut FaultCounts,
    ) -> Result<[Option<u64>; 2], Violation> {
        let link = self.link(from.0, to.0);
        let (one_way, both) = self.cuts[link];
        let random = &mut self.random;
        if one_way > 0 || both > 0 {
            let kind = if both > 0 { FaultKind::Cut } else { FaultKind::OneWayCut };
            counts[kind] += 1;
            return Ok([None, None]);
        }
        if random.chance(self.plan.loss) {
            counts[FaultKind::Loss] += 1;
            return Ok([None, None]);
        }
        let corrupt = random.chance(self.plan.corrupt);
        if corrupt || random.below(ENCODED_EVERY) == 0 {
            encoded(&frame(), corrupt, random)?;
        }
        if corrupt {
            counts[FaultKind::Corrupt] += 1;
            return Ok([None, None]);
        }
        let delay = self.plan.delay.draw(random);
        let first = if random.chance(self.plan.reorder) {
            counts[FaultKind::Reorder] += 1;
            now + delay + random.below(40 * MS)
        } else {
            self.last[link] = self.last[link].max(now + delay);
            self.last[link]
        };
        let second = random.chance(self.plan.duplicate).then(|| {
            counts[FaultKind::Duplicate] += 1;
            first + random.below(60 * MS)
        });
        Ok([Some(first), second])
    }
}

fn count(cuts: &mut u32, begins: bool) {
    *cuts = if begins { *cuts + 1 } else { cuts.saturating_sub(1) };
}

/// Encodes and decodes a frame, and checks that it is unchanged. If `corrupt` is set, flips a bit
/// and checks that the frame is refused.
fn encoded(frame: &Frame, corrupt: bool, random: &mut Random) -> Result<(), Violation> {
    let mut bytes = Vec::new();
    frame::encode_into(frame, &mut bytes);
    if corrupt {
        let at = random.index(bytes.len());
        bytes[at] ^= 1 << random.below(8);
    }
    let mut stream = BytesMut::from(&bytes[..]);
    match frame::take(&mut stream) {
        // `Ok(None)` means that the flip increased the length field, so the stream would wait for
        // more bytes.
        Err(_) | Ok(None) if corrupt => Ok(()),
        Ok(Some(taken)) if !corrupt && taken == *frame => Ok(()),
        other => {
            let detail = format!("{frame:?} became {other:?}");
            Err(Violation::new("WIRE", detail))
        }
    }
}
