//! Clocks and timing assumptions.
//!
//! Clocks are relative. After each step, the machine is rebased and its clock reads 0 again, so
//! that states that differ only in absolute time are equal. A *paused* node is the exception: its
//! clock keeps running, and its next input is handled late.
//!
//! * **Off.** Time is not modeled, and a timer may fire at any step.
//! * **Free.** Time passes in steps, in each of which a clock advances by at least 1 and at most the fastest rate.
//!   Messages and timers may be delayed arbitrarily. Use this for properties that must hold however slow anything is,
//!   as long as clock *rates* are bounded. A clock may also *run ahead*: it makes some of its ticks before the time
//!   step, one by one, so that its node can act before any slow clock has moved. That leads to every state that a rate
//!   between the two extremes does, so the search for invariants needs no time steps at such rates.
//! * **Prompt.** Clocks agree, and messages and timers are on time. Each message arrives exactly
//!   once, in a fixed order, before anything else happens, and time passes only when no timer is
//!   due. Use this for properties that must hold when the only faults are cut links.

use ringleader_core::ids::Tick;

/// The timing model of a world.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Clocks {
    /// Time is not modeled, and a timer may fire at any step.
    #[default]
    Off,
    /// Time may pass at any step, and clocks may run at different rates.
    Free {
        /// The rate of a fast clock. In each time step, a clock advances by at least 1 and at most this much.
        fastest: u64,
        /// How often each node may be paused.
        pauses: u8,
        /// The maximum value of a paused node's clock. It must exceed every duration in the
        /// protocol, so that a larger value would make no difference.
        longest: u64,
    },
    /// Time passes only when nothing else is due.
    Prompt,
}

impl Clocks {
    /// Returns the number of ways in which the clocks of `nodes` nodes may advance in one time
    /// step. Each way is a bit mask, in which bit `i` is set if node `i` is fast.
    #[must_use]
    pub(crate) fn ways(self, nodes: u8) -> u8 {
        match self {
            Self::Off => 0,
            Self::Free { fastest, .. } if fastest > 1 => 1 << nodes,
            Self::Free { .. } | Self::Prompt => 1,
        }
    }

    /// Returns how far the clock of node `id` advances in the given `way`.
    #[must_use]
    pub fn advance(self, way: u8, id: u8) -> Tick {
        match self {
            Self::Free { fastest, .. } if way & 1 << id != 0 => Tick(fastest),
            Self::Off | Self::Free { .. } | Self::Prompt => Tick(1),
        }
    }

    /// Returns how far a fast clock may run ahead before the next time step.
    pub(crate) fn lead(self) -> Tick {
        match self {
            Self::Free { fastest, .. } => Tick(fastest.saturating_sub(1)),
            Self::Off | Self::Prompt => Tick(0),
        }
    }

    /// Returns whether messages and timers are on time.
    #[must_use]
    pub fn is_prompt(self) -> bool {
        self == Self::Prompt
    }

    /// Returns how often each node may be paused.
    #[must_use]
    pub fn pauses(self) -> u8 {
        match self {
            Self::Free { pauses, .. } => pauses,
            Self::Off | Self::Prompt => 0,
        }
    }

    /// Returns how far the clock of a paused node may run.
    #[must_use]
    pub fn longest(self) -> Tick {
        match self {
            Self::Free { longest, .. } => Tick(longest),
            Self::Off | Self::Prompt => Tick(u64::MAX),
        }
    }
}

/// The interval, relative to the present, in which an armed timer may fire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Window {
    earliest: Tick,
    latest: Tick,
}

impl Window {
    /// The window of a timer that may fire at any moment.
    pub(crate) const ANY: Self = Self { earliest: Tick(0), latest: Tick(u64::MAX) };

    /// Returns the window of a timer that has just been armed.
    pub(crate) fn armed(clocks: Clocks, delay: Tick, jitter: Tick) -> Self {
        if clocks.is_prompt() {
            Self { earliest: delay, latest: Tick(delay.0.saturating_add(jitter.0)) }
        } else {
            Self::ANY
        }
    }

    /// Returns whether the timer may fire now.
    pub(crate) fn is_open(self) -> bool {
        self.earliest == Tick(0)
    }

    /// Returns whether the timer must fire now.
    pub(crate) fn is_due(self) -> bool {
        self.latest == Tick(0)
    }

    /// Returns this window after `time` has passed.
    pub(crate) fn after(self, time: Tick) -> Self {
        let later = |at: Tick| {
            if at == Self::ANY.latest { at } else { Tick(at.0.saturating_sub(time.0)) }
        };
        Self { earliest: later(self.earliest), latest: later(self.latest) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_way_is_a_choice_for_each_clock() {
        let free = Clocks::Free { fastest: 2, pauses: 1, longest: 9 };
        assert_eq!((free.ways(3), Clocks::Prompt.ways(3), Clocks::Off.ways(3)), (8, 1, 0));
        let advances = |way| [0, 1, 2].map(|id| free.advance(way, id).0);
        assert_eq!([advances(0), advances(0b101), advances(7)], [[1, 1, 1], [2, 1, 2], [2; 3]]);
    }

    #[test]
    fn a_window_opens_and_closes() {
        let armed = Window::armed(Clocks::Prompt, Tick(2), Tick(1));
        let seen = [0, 1, 2, 3].map(|time| {
            let window = armed.after(Tick(time));
            (window.is_open(), window.is_due())
        });
        assert_eq!(seen, [(false, false), (false, false), (true, false), (true, true)]);
        let any = Window::armed(Clocks::Off, Tick(2), Tick(1)).after(Tick(100));
        assert!(any.is_open() && !any.is_due());
    }
}
