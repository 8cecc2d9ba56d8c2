//! Records the steps of a run as a trace, which is drawn like the checker's counterexamples.

use ringleader_trace::{STEPS_MAX, Step, Trace, VERSION};
use std::collections::BTreeMap;

/// Collects steps while a run is recorded.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    steps: Vec<Told>,
    /// The last message on each link, so that repetitions can be hidden.
    last: BTreeMap<(u8, u8), String>,
}

#[derive(Debug)]
struct Told {
    step: Step,
    /// Whether the step adds nothing to a diagram, such as a heartbeat, a confirmation or an early
    /// timer.
    is_routine: bool,
}

impl Recorder {
    pub(crate) fn step(&mut self, node: u8, from: Option<u8>, what: String, is_routine: bool) {
        let repeated = from.is_some_and(|from| {
            self.last.insert((from, node), what.clone()).is_some_and(|before| before == what)
        });
        let is_routine = is_routine || repeated;
        // Drop the oldest steps beyond the limit of a trace.
        if self.steps.len() >= 2 * STEPS_MAX {
            self.steps.drain(..STEPS_MAX);
        }
        self.steps.push(Told { step: Step { node, from, what, notes: Vec::new() }, is_routine });
    }

    /// Adds a note about a consequence of the last step.
    pub(crate) fn note(&mut self, node: u8, what: String) {
        match self.steps.last_mut() {
            Some(told) if told.step.node == node => {
                told.step.notes.push(what);
                told.is_routine = false;
            }
            Some(_) | None => self.step(node, None, what, false),
        }
    }

    /// Returns a trace of the last steps, without the routine ones.
    pub(crate) fn trace(&self, seed: u64, nodes: u8, property: &str, steps_max: usize) -> Trace {
        let told: Vec<&Told> = self.steps.iter().filter(|told| !told.is_routine).collect();
        let first = told.len().saturating_sub(steps_max.min(STEPS_MAX));
        Trace {
            version: VERSION,
            model: format!("simulate seed {seed}"),
            nodes,
            property: property.to_owned(),
            steps: told[first..].iter().map(|told| told.step.clone()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_ends_with_what_happened_last_and_leaves_out_what_says_nothing() {
        let mut recorder = Recorder::default();
        for number in 0..5 {
            recorder.step(0, None, format!("step {number}"), number % 2 == 1);
        }
        recorder.note(0, "a note".to_owned());
        let trace = recorder.trace(7, 3, "P", 2);
        let told: Vec<_> = trace.steps.iter().map(|step| step.what.as_str()).collect();
        assert_eq!(told, ["step 2", "step 4"]);
        assert_eq!(trace.steps[1].notes, ["a note"]);
        assert_eq!(Trace::from_json(&trace.to_json()).unwrap(), trace);
    }
}
