//! Random walks, for models that are too large to explore exhaustively.

use super::exploration::Step;
use super::fingerprint::Width;
use super::found::Found;
use super::{Explore, always_bits};
use crate::search::random::Random;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The maximum number of steps in one walk. Some worlds have no terminal states, so a walk would
/// otherwise never end.
const STEPS_MAX: usize = 1_000;
/// How often progress is reported.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// The settings for a series of random walks.
#[derive(Clone, Copy, Debug)]
pub struct RandomWalk {
    /// The total number of steps to take. Walks in progress are completed, so the actual total may
    /// be higher.
    pub steps: u64,
    /// The random seed. With one thread, the same seed produces the same steps.
    pub seed: u64,
    /// How many threads walk.
    pub threads: usize,
}

/// The result of a series of random walks.
#[derive(Debug)]
pub struct WalkReport {
    /// The total number of steps taken.
    pub steps: u64,
    /// The number of walks. Each starts from an initial state.
    pub walks: u64,
    /// The number of steps in the longest walk.
    pub longest: u64,
    /// The index of a violated `always` property, and the walk that leads to the violation.
    pub violated: Option<(usize, Vec<Step>)>,
}

/// The counters and results that the threads share.
struct Counts {
    steps: AtomicU64,
    walks: AtomicU64,
    longest: AtomicU64,
    stop: AtomicBool,
    violated: Mutex<Option<(usize, Vec<Step>)>>,
}

/// Takes random walks from the initial states, and checks every state on the way. A walk ends at a
/// state without successors, or after `STEPS_MAX` steps. `progress` is called periodically with the
/// number of steps taken.
///
/// # Panics
///
/// If the model or a property panics.
pub fn random_walk<E: Explore>(
    explore: &E,
    how: RandomWalk,
    progress: &mut dyn FnMut(u64),
) -> WalkReport {
    let counts = Counts {
        steps: AtomicU64::new(0),
        walks: AtomicU64::new(0),
        longest: AtomicU64::new(0),
        stop: AtomicBool::new(false),
        violated: Mutex::new(None),
    };
    std::thread::scope(|scope| {
        for _ in 1..how.threads {
            scope.spawn(|| walk_on(explore, how, &counts, &mut |_| ()));
        }
        walk_on(explore, how, &counts, progress);
    });
    WalkReport {
        steps: counts.steps.into_inner(),
        walks: counts.walks.into_inner(),
        longest: counts.longest.into_inner(),
        violated: counts.violated.into_inner().expect("no thread panics while it reports"),
    }
}

/// Runs the walks of one thread.
fn walk_on<E: Explore>(
    explore: &E,
    how: RandomWalk,
    counts: &Counts,
    progress: &mut dyn FnMut(u64),
) {
    let mut worker = explore.worker(Width::Narrow);
    let mut found = Found::default();
    explore.start(&mut worker, &mut found);
    let first = found.take_raw();
    if first.is_empty() {
        return;
    }
    let mut reported = Instant::now();
    while !counts.stop.load(Ordering::Relaxed) && counts.steps.load(Ordering::Relaxed) < how.steps {
        let walk = counts.walks.fetch_add(1, Ordering::Relaxed);
        let mut random = Random::nth(how.seed, walk);
        let start = &first[random.below(first.len())];
        let (path, broken) = walk_once(explore, &mut worker, start, &mut random);
        // Count an empty walk as one step, or this loop would never end for a model without
        // transitions.
        let steps = counts.steps.fetch_add(path.len().max(1) as u64, Ordering::Relaxed);
        counts.longest.fetch_max(path.len() as u64, Ordering::Relaxed);
        if broken != 0 {
            counts.stop.store(true, Ordering::Relaxed);
            let mut first = counts.violated.lock().expect("no thread panics while it reports");
            first.get_or_insert((broken.trailing_zeros() as usize, path));
        }
        if reported.elapsed() > REPORT_EVERY {
            reported = Instant::now();
            progress(steps);
        }
    }
}

/// Takes one walk. Returns its steps, and the bit mask of the properties that its last state
/// violates.
fn walk_once<'w, E: Explore>(
    explore: &'w E,
    worker: &mut E::Worker<'w>,
    start: &[u8],
    random: &mut Random,
) -> (Vec<Step>, u32) {
    let always = always_bits(explore);
    let (mut path, mut found, mut packed) = (Vec::new(), Found::default(), Vec::new());
    let mut verdict = explore.finish(worker, start, &mut packed);
    while always & !verdict == 0 && path.len() < STEPS_MAX {
        found.clear();
        explore.expand(worker, &packed, &mut found);
        if found.entries.is_empty() {
            break;
        }
        let next = random.below(found.entries.len());
        let mut after = Vec::new();
        verdict = explore.finish(worker, found.raw_of(next), &mut after);
        let packed = std::mem::replace(&mut packed, after.clone());
        path.push(Step { packed, after });
    }
    (path, always & !verdict)
}
