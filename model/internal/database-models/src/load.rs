//! Random runs of the two rules that follow a table's load: where a busy partition splits, and how capacity scales.

use crate::seeded::{Run, Series};
use ringleader_core::ids::Tick;
use ringleader_engine::Spec;
use ringleader_engine::search::random::Random;
use ringleader_protocols::admission::billing::PeakMeter;
use ringleader_protocols::admission::scaling::{Policy, Scaler};
use ringleader_protocols::admission::{SECOND, UNIT};
use ringleader_protocols::keyspace::range::Token;
use ringleader_protocols::load::{Sampler, SplitPoint, SplitPolicy, Unsplittable};
use ringleader_trace::Step;

pub(crate) fn specs() -> Vec<Spec> {
    let series = Series {
        name: "load-random",
        subject: "admission",
        question: "whether splits and capacity follow a load that comes and goes",
        bounds: "90 seconds at any of 5 rates, with uniform, sequential or hot keys",
        nodes: 1,
        runs: 100,
    };
    vec![series.spec::<Table>()]
}

const RATES: [u64; 5] = [0, 10, 100, 150, 400];
const BUSY_RATE: u64 = 100;
const SUSTAIN_SECONDS: usize = 4;
/// The seconds after which auto scaling has followed any rate. A period is a second here, and it may take two decreases.
const SETTLING_SECONDS: usize = 30;
const KEYS: usize = 1_000;

#[derive(Clone, Copy, Debug)]
enum Keys {
    Uniform,
    Sequential,
    Hot,
}

#[derive(Clone)]
struct Table {
    keys: Keys,
    /// The requests of each second so far.
    rates: Vec<u64>,
    sampler: Sampler,
    verdict: Option<SplitPoint>,
    scaler: Scaler,
    policy: Policy,
    units: u64,
    meter: PeakMeter,
    /// The rate that an on-demand table would get.
    warm: u64,
}

impl Table {
    fn latest(&self, seconds: usize) -> Option<&[u64]> {
        self.rates.get(self.rates.len().checked_sub(seconds)?..)
    }

    fn steady_rate(&self) -> Option<u64> {
        let rates = self.latest(SETTLING_SECONDS)?;
        rates.iter().all(|it| *it == rates[0]).then_some(rates[0])
    }

    fn splits_well(&self) -> bool {
        let is_busy = |rates: &[u64]| rates.iter().all(|it| *it >= BUSY_RATE);
        let has_lasted = self.latest(SUSTAIN_SECONDS).is_some_and(is_busy);
        let Some(verdict) = self.verdict else { return !has_lasted };
        let middle = Token(KEYS as u128 / 4)..Token(KEYS as u128 * 3 / 4);
        has_lasted
            && match self.keys {
                Keys::Uniform => verdict.is_ok_and(|it| middle.contains(&it)),
                Keys::Sequential => verdict == Err(Unsplittable::SequentialKeys),
                Keys::Hot => verdict == Err(Unsplittable::HotKey),
            }
    }

    fn scales_well(&self) -> bool {
        let (minimum, maximum) = self.policy.bounds();
        // The target is half of the capacity, and auto scaling tolerates a fifth less than that.
        let fits = |rate: u64| {
            let needed = (2 * rate).clamp(minimum, maximum);
            (needed..=needed + needed / 4 + 1).contains(&self.units) && self.warm >= 2 * rate * UNIT
        };
        let peak = self.rates.iter().copied().fold(1, u64::max);
        (minimum..=maximum).contains(&self.units)
            && self.warm <= 2 * peak * UNIT
            && self.steady_rate().is_none_or(fits)
    }
}

impl Run for Table {
    /// The keys that one second requests.
    type Step = Vec<usize>;
    const CLAIMS: &[&'static str] = &["LOAD-1", "ADMIT-14"];
    const SITUATIONS: &[&'static str] = &["a partition splits", "capacity falls"];

    fn start(random: &mut Random) -> Self {
        let (minimum, maximum) = [(1, 1_000), (50, 250)][random.below(2)];
        Self {
            keys: [Keys::Uniform, Keys::Sequential, Keys::Hot][random.below(3)],
            rates: Vec::new(),
            sampler: Sampler::new(0),
            verdict: None,
            scaler: Scaler::new(Tick(0), SECOND, 0),
            policy: Policy::new(minimum, maximum, 50).expect("the policy is valid"),
            units: maximum,
            meter: PeakMeter::new(Tick(0), SECOND, 0),
            warm: UNIT,
        }
    }

    fn choose(&self, random: &mut Random) -> Option<Vec<usize>> {
        let same = self.rates.last().copied().filter(|_| random.below(20) > 0);
        let rate = same.unwrap_or(RATES[random.below(RATES.len())]);
        let key = |at: usize| match self.keys {
            Keys::Uniform => random.below(KEYS),
            Keys::Sequential => self.rates.len() * KEYS + at,
            Keys::Hot => 7,
        };
        let keys = (0..usize::try_from(rate).ok()?).map(key).collect();
        (self.rates.len() < 90).then_some(keys)
    }

    fn take(&mut self, keys: &Vec<usize>) {
        for &key in keys {
            self.sampler.record(Token(key as u128), &[]);
        }
        self.rates.push(keys.len() as u64);
        let (seconds, granted) = (self.rates.len() as u64, self.rates.iter().sum::<u64>() * UNIT);
        let policy = SplitPolicy::new(u64::MAX, BUSY_RATE, SUSTAIN_SECONDS as u64 * 1_000);
        self.verdict = self.sampler.assess(seconds * 1_000, &policy, false);
        let now = Tick(seconds * SECOND);
        let units = self.scaler.observe(now, granted, self.units, self.policy);
        self.units = units.unwrap_or(self.units);
        self.warm = self.meter.observe(now, granted, self.warm).unwrap_or(self.warm);
    }

    fn violated(&self) -> Option<&'static str> {
        let claims = Self::CLAIMS.iter().zip([self.splits_well(), self.scales_well()]);
        claims.into_iter().find(|it| !it.1).map(|it| *it.0)
    }

    fn has_reached(&self, situation: &str) -> bool {
        if situation == Self::SITUATIONS[0] {
            self.verdict.is_some_and(|it| it.is_ok())
        } else {
            self.units < self.policy.bounds().1
        }
    }

    fn describe(&self) -> String {
        format!("{:?} keys, {:?}", self.keys, self.policy)
    }

    fn narrate(&self, keys: &Vec<usize>) -> Step {
        let mut after = self.clone();
        after.take(keys);
        let notes = vec![format!("{} units, split: {:?}", after.units, after.verdict)];
        Step { node: 0, from: None, what: format!("a second with {} requests", keys.len()), notes }
    }
}
