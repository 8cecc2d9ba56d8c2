//! `--time-limit`: ends a run wherever it is.

use crate::report::{Row, Verdict};
use anyhow::Result;
use ringleader_proof::Solver;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// The time after the deadline in which a proof ends its solvers, and reports where it has stopped.
const GRACE: Duration = Duration::from_millis(500);
/// The stack of the thread that does the work, which is that of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// The end of a run and its time limit, if it has one.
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

    /// Lets one run of the solver take all the time that is left.
    pub(crate) fn limit(self, solver: Solver) -> Solver {
        match self.0 {
            Some((end, limit)) => solver.time_limit(limit).deadline(end),
            None => solver,
        }
    }

    /// The last row of a run that the deadline has ended.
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

    /// Does some work on a thread of its own, and reports its rows until the deadline. The caller must then exit,
    /// because the thread may still be running.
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
