//! Renders the results of the hot-partition demonstration as text, and as one self-contained HTML
//! page.

use super::scenario::{Crash, Scenario};
use super::world::{Outcome, Second, run};
use ringleader_protocols::admission::Mode;
use std::fmt::{self, Write};

/// The seconds over which the rates of the two hot phases are averaged. These are the last 30
/// seconds of each phase.
const STEADY: [std::ops::Range<usize>; 2] = [30..60, 90..120];

const WIDTH: u64 = 840;
const HEIGHT: u64 = 160;
const LOAD_MAX: u64 = 2_000;

/// A title for each mode in [`Mode::ALL`], and a description of what the mode adds to the previous
/// generation.
const GENERATIONS: [(&str, &str); 5] = [
    (
        "Uniform allocation",
        "Each partition gets a tenth of the capacity. The hot one is throttled while the others \
         leave theirs unused.",
    ),
    (
        "Burst",
        "A partition saves up to 300 seconds of unused capacity. That absorbs a spike, but not \
         sustained load.",
    ),
    (
        "Adaptive capacity",
        "Shares follow the demand, after some seconds of throttling. One partition still serves at \
         most 1,000 writes a second.",
    ),
    (
        "Split for heat",
        "A partition that stays at its limit is split. Each half then has to wait for its own boost.",
    ),
    (
        "Global admission control",
        "Routers lease tokens from one bucket for the table, so skew alone throttles nothing. Only \
         the limit of a partition remains, until it is split.",
    ),
];

const CSS: &str = "\
:root{color-scheme:light dark;--line:#8885;--admitted:#1a7fbf;--offered:#d9730d}\
body{font:16px/1.5 system-ui,sans-serif;max-width:58rem;margin:2rem auto;padding:0 1rem}\
h2{margin-bottom:0}svg{width:100%}text{font-size:12px;fill:currentColor}\
table{border-collapse:collapse}td,th{padding:.2rem .8rem;border-bottom:1px solid var(--line)}\
td{text-align:right}th{text-align:left}line{stroke:var(--line)}\
line.event{stroke:currentColor;stroke-dasharray:2 3}\
.admitted{fill:var(--admitted);fill-opacity:.55;color:var(--admitted)}\
.offered{fill:none;stroke:var(--offered);stroke-width:2;color:var(--offered)}\
rect{fill:transparent}rect:hover{fill:var(--line)}";

/// The results of all runs of the demonstration. Its [`Display`](fmt::Display) output is a summary
/// for a terminal.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Story {
    /// The seed of all runs.
    pub seed: u64,
    /// [`Scenario::hot_partition`] under each generation, oldest first.
    pub generations: [(Mode, Outcome); 5],
    /// [`Scenario::crashes`] under global admission control.
    pub crashes: Outcome,
}

impl Story {
    /// Runs all scenarios of the demonstration.
    #[must_use]
    pub fn run(seed: u64) -> Self {
        let generations = Mode::ALL.map(|mode| (mode, run(&Scenario::hot_partition(), mode, seed)));
        Self { seed, generations, crashes: run(&Scenario::crashes(seed), Mode::Global, seed) }
    }

    /// Returns whether all runs stayed within the bound that the models check.
    #[must_use]
    pub fn is_within_bound(&self) -> bool {
        self.crashes.is_within_bound()
            && self.generations.iter().all(|(_, it)| it.is_within_bound())
    }

    /// Renders the results as a self-contained HTML page.
    #[must_use]
    pub fn html(&self) -> String {
        let mut page = String::new();
        // Writing to a string cannot fail.
        let _ = self.write_html(&mut page);
        page
    }

    fn write_html(&self, out: &mut String) -> fmt::Result {
        write!(
            out,
            "<!doctype html>\n<html lang=en><meta charset=utf-8>\
             <meta name=viewport content=\"width=device-width\">\
             <title>The hot partition</title><style>{CSS}</style>\n<h1>The hot partition</h1>\
             <p>A table has ten partitions. Nine get 10 writes a second each, and one gets far more. \
             The charts show <b class=offered>offered</b> and <b class=admitted>admitted</b> writes \
             per second under five generations of admission control (simulated, seed {}).</p>\n\
             <table><tr><th>Admitted per second, once steady<th>of 590 offered<th>of 1,790 offered\
             <th>Throttled in all",
            self.seed
        )?;
        for ((_, outcome), (title, _)) in self.generations.iter().zip(GENERATIONS) {
            let [first, second] = STEADY.map(|seconds| outcome.admitted_rate(seconds));
            write!(out, "<tr><th>{title}<td>{first}<td>{second}<td>{}", throttled(outcome))?;
        }
        out.push_str("</table>\n");
        for ((mode, outcome), (title, text)) in self.generations.iter().zip(GENERATIONS) {
            write!(out, "<h2>{title}</h2><p><code>--admission {mode}</code>. {text}</p>")?;
            let splits: Vec<_> = outcome.splits.iter().map(|at| (*at, "split")).collect();
            chart(out, &Scenario::hot_partition(), outcome, &splits)?;
        }
        let Outcome { excess, bound, .. } = self.crashes;
        write!(
            out,
            "<h2>Crashes</h2><p>Global admission control of a table with 200 WCU and five seconds of \
             burst, while routers (R) and its admission server (S) are killed. The worst window \
             exceeded the rate by {excess} writes. The bucket and the leases allow {bound}.</p>"
        )?;
        let scenario = Scenario::crashes(self.seed);
        let label = |crash: &Crash| if matches!(crash, Crash::Router(_)) { "R" } else { "S" };
        let events: Vec<_> = scenario.crashes.iter().map(|(at, it)| (*at, label(it))).collect();
        chart(out, &scenario, &self.crashes, &events)
    }
}

impl fmt::Display for Story {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "admitted/s   of 590  of 1790  throttled  splits")?;
        for (mode, outcome) in &self.generations {
            let [first, second] = STEADY.map(|seconds| outcome.admitted_rate(seconds));
            let (name, throttled, splits) = (mode.name(), throttled(outcome), outcome.splits.len());
            writeln!(out, "{name:<12} {first:>6} {second:>8} {throttled:>10} {splits:>7}")?;
        }
        let Outcome { excess, bound, .. } = self.crashes;
        writeln!(
            out,
            "with crashes, the worst window is {excess} above the rate; the bound is {bound}"
        )
    }
}

fn throttled(outcome: &Outcome) -> u64 {
    let sum = |part: fn(&Second) -> u64| outcome.seconds.iter().map(part).sum::<u64>();
    sum(|it| it.offered) - sum(|it| it.admitted)
}

/// Draws the chart of a run. Each of `events` is a time in milliseconds and a label, and is drawn
/// as a vertical line.
fn chart(
    out: &mut String,
    scenario: &Scenario,
    outcome: &Outcome,
    events: &[(u64, &str)],
) -> fmt::Result {
    let length = outcome.seconds.len().max(1) as u64;
    let x = |second: u64| second * WIDTH / length;
    let y = |load: u64| HEIGHT - load.min(LOAD_MAX) * HEIGHT / LOAD_MAX;
    write!(
        out,
        "<svg viewBox=\"-44 -22 {} {}\" role=img aria-label=\"Offered and admitted writes over time\">",
        WIDTH + 64,
        HEIGHT + 46
    )?;
    for load in (0..=LOAD_MAX).step_by(500) {
        let y = y(load);
        write!(out, "<line x2={WIDTH} y1={y} y2={y} />")?;
        write!(out, "<text x=-6 y={} text-anchor=end>{load}</text>", y + 4)?;
    }
    for second in (0..=length).step_by(10) {
        write!(
            out,
            "<text x={} y={} text-anchor=middle>{second} s</text>",
            x(second),
            HEIGHT + 16
        )?;
    }
    let mut start = 0;
    for phase in &scenario.phases {
        write!(out, "<text x={} y=-8>{}</text>", x(start), phase.title)?;
        start += phase.seconds;
    }
    for (class, is_offered) in [("admitted", false), ("offered", true)] {
        write!(out, "<path class={class} d=\"M0 {HEIGHT}")?;
        for (end, second) in (1..).zip(&outcome.seconds) {
            let load = if is_offered { second.offered } else { second.admitted };
            write!(out, "V{}H{}", y(load), x(end))?;
        }
        write!(out, "V{HEIGHT}\"/>")?;
    }
    for (millisecond, label) in events {
        let x = x(*millisecond) / 1_000;
        write!(
            out,
            "<line class=event x1={x} x2={x} y2={HEIGHT} /><text x={} y=11>{label}</text>",
            x + 2
        )?;
    }
    for (at, Second { offered, admitted }) in (0..).zip(&outcome.seconds) {
        write!(
            out,
            "<rect x={} width={} height={HEIGHT}><title>{at} s: {admitted} of {offered}</title></rect>",
            x(at),
            x(1)
        )?;
    }
    writeln!(out, "</svg>")
}
