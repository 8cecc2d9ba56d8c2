//! Implements [`Listed`] for [`Entry`], for compatibility with version 0.1.0. The catalog itself
//! lists each entry's `WorldSpec`.

use crate::engine::{RandomWalk, WalkReport};
use crate::protocols::Entry;
use crate::world::protocol::Bounded;
use ringleader_engine::check::{
    Answer, Listed, Options, Progress, Query, ReplayError, Replayed, Report,
};
use ringleader_trace::Trace;
use std::net::SocketAddr;

impl<P: Bounded> Listed for Entry<P> {
    fn name(&self) -> &'static str {
        self.spec().name()
    }

    fn question(&self) -> &'static str {
        self.spec().question()
    }

    fn subject(&self) -> &'static str {
        self.spec().subject()
    }

    fn is_served(&self) -> bool {
        self.spec().is_served()
    }

    fn disclaimed(&self) -> Vec<&'static str> {
        self.spec().disclaimed()
    }

    fn built_in(&self) -> Vec<&'static str> {
        self.spec().built_in()
    }

    fn initial_state(&self, trace: &Trace) -> Vec<String> {
        self.spec().initial_state(trace)
    }

    fn describe_bounds(&self) -> String {
        self.spec().describe_bounds()
    }

    fn properties(&self) -> Vec<&'static str> {
        self.spec().properties()
    }

    fn expected(&self) -> Option<&'static str> {
        self.spec().expected()
    }

    fn pinned(&self) -> usize {
        self.spec().pinned()
    }

    fn nodes(&self) -> u8 {
        self.spec().nodes()
    }

    fn judges_states(&self, property: &str) -> bool {
        self.spec().judges_states(property)
    }

    fn check(
        &self,
        property: Option<&str>,
        options: Options,
        progress: &mut dyn FnMut(Progress),
    ) -> Report {
        self.spec().check(property, options, progress)
    }

    fn answer(&self, query: &Query<'_>, progress: &mut dyn FnMut(Progress)) -> Answer {
        self.spec().answer(query, progress)
    }

    fn roam(
        &self,
        how: RandomWalk,
        progress: &mut dyn FnMut(u64),
    ) -> (WalkReport, Option<(&'static str, Trace)>) {
        self.spec().roam(how, progress)
    }

    fn replay(&self, trace: &Trace) -> Result<Replayed, ReplayError> {
        self.spec().replay(trace)
    }

    fn explore(&self, address: SocketAddr) {
        self.spec().explore(address);
    }
}
