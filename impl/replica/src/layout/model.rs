//! A stateright model of `LAYOUT-1`. It explores every sequence of up to seven appends, suffix
//! replacements, trims, snapshot installs and base records, and deletes records as early as
//! [`Layout`] allows.
//!
//! The protocol models assume that a replica can read its own log. This model checks that
//! assumption.

use super::{Extent, Layout, LogIndex, Lsn, POSITION_STRIDE};
use stateright::{Checker, Model, Property};

const RECORDS_MAX: u64 = 7;

struct Records;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    layout: Layout,
    /// The number of records written. Record `n` is at position `n`.
    written: u64,
    /// Records below this position are deleted.
    deleted_below: Lsn,
    /// The last entry of each live append, and the position of its record.
    appends: Vec<(LogIndex, Lsn)>,
}

impl State {
    fn last(&self) -> LogIndex {
        self.appends.last().map_or(self.layout.start, |&(last, _)| last)
    }

    fn can_read_every_entry(&self) -> bool {
        self.appends.iter().all(|&(last, record)| {
            let parts = self.layout.positions.parts(last.previous(), last);
            matches!(parts[..], [part] if (self.deleted_below..=record).contains(&part.position))
        })
    }
}

impl Model for Records {
    type State = State;
    type Action = Extent;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Extent>) {
        if state.written == RECORDS_MAX {
            return;
        }
        let ends = || state.appends.iter().map(|&(last, _)| last);
        actions.extend([
            Extent::Base,
            Extent::Entries { after: state.last(), count: POSITION_STRIDE },
            Extent::Install(state.last().next()),
        ]);
        let kept = ends().chain([state.layout.start]);
        actions.extend(kept.map(|after| Extent::Entries { after, count: 1 }));
        actions.extend(ends().map(Extent::Trim));
    }

    fn next_state(&self, state: &State, extent: Extent) -> Option<State> {
        let mut next = state.clone();
        next.written += 1;
        let position = Lsn(next.written);
        match extent {
            Extent::Entries { after, count } => {
                next.appends.retain(|&(last, _)| last <= after);
                next.appends.push((LogIndex(after.0 + count), position));
            }
            Extent::Trim(start) => next.appends.retain(|&(last, _)| last > start),
            Extent::Install(_) => next.appends.clear(),
            Extent::None | Extent::Base | Extent::CopyBegins(_) | Extent::CopyEnds => {}
        }
        if let Some(below) = next.layout.note(extent, position) {
            next.deleted_below = below;
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("LAYOUT-1", |_, state: &State| state.can_read_every_entry()),
            Property::sometimes("entries follow deleted records", |_, state: &State| {
                state.deleted_below > Lsn(1) && !state.appends.is_empty()
            }),
        ]
    }
}

#[test]
fn every_entry_of_the_log_can_be_read() {
    Records.checker().spawn_bfs().join().assert_properties();
}
