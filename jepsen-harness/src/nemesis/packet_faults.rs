//! Packet faults: delay, loss, duplication, reordering and limited bandwidth on the links between nodes.

use std::time::Duration;

use super::Effect;
use crate::proxy::{Condition, Traffic};

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

pub(super) const DELAYED: Condition =
    Condition { delay: ms(15), jitter: ms(25), ..Condition::WHOLE };
pub(super) const LOSSY: Condition = Condition { lost: 80, ..Condition::WHOLE };
pub(super) const DUPLICATING: Condition = Condition { doubled: 300, ..Condition::WHOLE };
pub(super) const REORDERING: Condition = Condition { swapped: 200, ..Condition::WHOLE };
pub(super) const THROTTLED: Condition =
    Condition { bytes_per_second: Some(48 << 10), ..Condition::WHOLE };

/// Returns the effect of a packet fault. Each kind of disturbance in `condition` must have affected
/// at least one frame.
pub(super) fn effect(condition: Condition, traffic: Traffic) -> Effect {
    let Traffic { carried, held_back, .. } = traffic;
    if condition.stalled {
        let text = format!("{held_back} bytes held back, {carried} carried meanwhile");
        return Effect::of(held_back > 0 && carried == 0, text);
    }
    let counts = [
        (!condition.delay.is_zero(), traffic.delayed, "frames delayed"),
        (condition.lost > 0, traffic.lost, "frames lost"),
        (condition.doubled > 0, traffic.doubled, "messages repeated"),
        (condition.swapped > 0, traffic.swapped, "messages overtaken"),
        (condition.bytes_per_second.is_some(), traffic.slowed, "frames waited for the line"),
    ];
    let wanted: Vec<_> = counts.into_iter().filter(|(wanted, ..)| *wanted).collect();
    let each = |(_, count, what): &(bool, u64, &str)| format!("{count} {what}");
    let text = wanted.iter().map(each).collect::<Vec<_>>().join(", ");
    Effect::of(
        wanted.iter().all(|(_, count, _)| *count > 0),
        format!("{text}, {carried} bytes carried"),
    )
}
