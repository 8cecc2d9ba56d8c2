//! Implements `--time-limit`, which ends a run at whatever point it has reached.

use crate::report::{Row, Verdict};
use anyhow::Result;
use ringleader_proof::Solver;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The extra time after the deadline for a proof to stop its solvers and report how far it got.
const GRACE: Duration = Duration::from_millis(500);
/// The stack size of the worker thread, which matches that of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// The instant at which a run must end, and the length of its time limit. `None` if there is no
/// limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline(Option<(Instant, Duration)>);

impl Deadline {
    pub(crate) fn after(seconds: Option<u64>) -> Self {
        let limit = seconds.map(Duration::from_secs);
        Self(limit.and_then(|limit| Some((Instant::now().checked_add(limit)?, limit))))
    }

    pub(crate) fn left(self) -> Option<Duration> {
        self.0.map(|(end, _)| end.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn has_passed(self) -> bool {
        self.left().is_some_and(|it| it.is_zero())
    }

    /// Applies the deadline to a solver, and lets a single run of the solver take all the remaining
    /// time.
    pub(crate) fn limit(self, solver: Solver) -> Solver {
        match self.0 {
            Some((end, limit)) => solver.time_limit(limit).deadline(end),
            None => solver,
        }
    }

    /// Returns the final row of the report for a run that hit the deadline.
    pub(crate) fn row(self) -> Row {
        let seconds = self.0.map_or(0, |it| it.1.as_secs());
        Row {
            part: "time-limit".to_owned(),
            verdict: Verdict::Void,
            detail: format!("the run did not end within {seconds} s"),
            steps: 0,
            explanation: String::new(),
        }
    }

    /// Runs `work` on a separate thread, and reports its rows until it finishes or the deadline
    /// passes. The caller must then exit the process, because the thread may still be running.
    pub(crate) fn run(
        self,
        work: impl FnOnce(&mut dyn FnMut(Row) -> Result<()>) -> Result<()> + Send + 'static,
        report: &mut dyn FnMut(Row) -> Result<()>,
    ) -> Result<()> {
        let (sender, rows) = mpsc::channel();
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let worker = thread.spawn(move || work(&mut |row| Ok(sender.send(row)?)))?;
        loop {
            match rows.recv_timeout(self.left().map_or(Duration::MAX, |it| it + GRACE)) {
                Ok(row) => report(row)?,
                Err(RecvTimeoutError::Timeout) => return report(self.row()),
                Err(RecvTimeoutError::Disconnected) => {
                    return worker.join().unwrap_or_else(|it| std::panic::resume_unwind(it));
                }
            }
            if self.has_passed() {
                return report(self.row());
            }
        }
    }
}
