//! Renders a history and its verdict as one self-contained HTML page. The page shows a timeline
//! with one lane for each process, the counterexample and where its failing operation cannot be
//! placed, and cycles of transactions as graphs. Only the visible part is drawn, so histories of
//! 100,000 operations stay usable.

mod cycle;
mod orders;

use std::collections::BTreeMap;

use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::{Value, json};

use crate::format::Fault;
use crate::history::Operation;
use crate::report::{Anomaly, Finding, Report};

pub use orders::Order;

/// One operation as it is drawn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bar {
    /// The client.
    pub(crate) process: u64,
    /// The time of the invocation.
    pub(crate) invoked: u64,
    /// The time of the return, if the outcome is known.
    pub(crate) returned: Option<u64>,
    /// A description of the operation.
    pub(crate) label: String,
    /// The key that the operation accessed.
    pub(crate) key: String,
    /// The operation's line number in the input.
    pub(crate) line: usize,
}

/// What a page shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The name of the history.
    pub title: String,
    /// The verdict, including the model and the level.
    pub verdict: String,
    /// The explanation of the verdict, on several lines.
    pub story: String,
    /// All operations.
    pub bars: Vec<Bar>,
    /// The positions of the highlighted operations, which form the counterexample.
    pub marked: Vec<usize>,
    /// The faults that were injected during the history.
    pub faults: Vec<Fault>,
    /// Linearizations, whole or partial.
    pub orders: Vec<Order>,
}

impl Page {
    /// A page without orders.
    #[must_use]
    pub fn new(title: String, verdict: String, report: &Report, faults: &[Fault]) -> Self {
        let (story, marked) = match &report.finding {
            Finding::Legal(_) => (String::new(), Vec::new()),
            Finding::Undecided { reason } => (reason.clone(), Vec::new()),
            Finding::Illegal { counterexample, listing, explanation, .. } => (
                format!("{}\n\n{listing}\n{}", explanation.summary, explanation.prose),
                counterexample.positions.clone(),
            ),
        };
        let faults = faults.to_vec();
        Self { title, verdict, story, bars: Vec::new(), marked, faults, orders: Vec::new() }
    }

    /// Adds a bar for every operation of `history`. `say` returns an operation's key and label.
    #[must_use]
    pub fn with_bars<A>(
        mut self,
        history: &[Operation<A>],
        say: impl Fn(&Operation<A>) -> (String, String),
    ) -> Self {
        let bar = |operation: &Operation<A>| {
            let (key, label) = say(operation);
            let &Operation { process, invoked, returned, index: line, .. } = operation;
            Bar { process, invoked, returned, label, key, line }
        };
        self.bars = history.iter().map(bar).collect();
        self
    }

    /// Renders the page as HTML, with the remarks and anomalies of `report`.
    #[must_use]
    pub fn render(&self, report: &Report) -> String {
        let (summary, story) = self.story.split_once("\n\n").unwrap_or((&self.story, ""));
        // The anomaly that decides the verdict comes before the timeline, the others after it.
        let (worst, others) = report.anomalies.split_at(report.anomalies.len().min(1));
        let failing_line = match report.finding {
            Finding::Illegal { first_line, .. } => Some(first_line),
            Finding::Legal(_) | Finding::Undecided { .. } => None,
        };
        // Escape `<`, so that no text from the history can close the script element.
        let data = self.data(failing_line).to_string().replace('<', "\\u003c");
        let page = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    title { (self.title) ": lincheck" }
                    meta name="viewport" content="width=device-width";
                    style { (PreEscaped(include_str!("page/page.css"))) }
                }
                body {
                    h1 { (self.title) }
                    p.verdict { (self.verdict) }
                    @if worst.is_empty() && !summary.is_empty() { p.note { (summary) } }
                    @if !report.ruled_out.is_empty() {
                        p.note { "Rules out: " (report.ruled_out.join(", ")) "." }
                    }
                    @for note in report.warning.iter().chain(&report.notes) {
                        p.note { "Note: " (note) "." }
                    }
                    @for anomaly in worst { (self.anomaly(anomaly)) }
                    (PreEscaped(include_str!("page/page.html")))
                    @if worst.is_empty() && !story.is_empty() {
                        h2 { "Explanation" }
                        pre.story { (story) }
                    }
                    @for anomaly in others { (self.anomaly(anomaly)) }
                    script type="application/json" id="data" { (PreEscaped(data)) }
                    script { (PreEscaped(include_str!("page/page.js"))) }
                }
            }
        };
        page.into_string()
    }

    fn anomaly(&self, anomaly: &Anomaly) -> Markup {
        html! {
            h2 { (anomaly.summary) }
            @if !anomaly.cycle.is_empty() {
                (PreEscaped(cycle::draw(anomaly, &self.bars)))
                p.hint {
                    "An arrow points to the transaction that must come later. ww: it wrote a later "
                    "version. wr: it read the write. rw: it wrote a later version than was read. "
                    "process, realtime: it began after the other had returned."
                }
            }
            pre.story {
                @for bar in anomaly.transactions.iter().filter_map(|at| self.bars.get(*at)) {
                    "T" (bar.line) " (process " (bar.process) "): " (bar.label) "\n"
                }
                "\n" (anomaly.prose)
            }
        }
    }

    /// Returns the JSON data that the page's script draws.
    fn data(&self, failing_line: Option<usize>) -> Value {
        let marked = self.marked.iter().filter_map(|at| Some((at, self.bars.get(*at)?)));
        let failing = marked.max_by_key(|(_, bar)| (Some(bar.line) == failing_line, bar.returned));
        let lanes = self.lanes();
        let mut keys: BTreeMap<&str, usize> = BTreeMap::new();
        for bar in &self.bars {
            let next = keys.len();
            keys.entry(&bar.key).or_insert(next);
        }
        let mut key_names = vec![""; keys.len()];
        for (key, number) in &keys {
            key_names[*number] = key;
        }
        let processes: Vec<u64> = lanes.iter().map(|(process, _)| *process).collect();
        let mut bars = vec![Value::Null; self.bars.len()];
        for (lane, (_, members)) in lanes.iter().enumerate() {
            for at in members {
                let bar = &self.bars[*at];
                let key = keys[bar.key.as_str()];
                bars[*at] = json!([lane, bar.invoked, bar.returned, bar.label, key, bar.line]);
            }
        }
        let orders: Vec<Value> = self.orders.iter().map(|order| {
            json!({"name": order.name, "steps": order.steps.iter().map(|(at, _)| *at).collect::<Vec<_>>(),
                   "states": order.steps.iter().map(|(_, state)| state.as_str()).collect::<Vec<_>>()})
        }).collect();
        let bands: Vec<Value> = crate::explain::bands(&self.faults)
            .into_iter()
            .map(|band| {
                let end = (band.end != u64::MAX).then_some(band.end);
                json!([band.start, end, band.label])
            })
            .collect();
        json!({
            "processes": processes,
            "lanes": lanes.iter().map(|(_, members)| members).collect::<Vec<_>>(),
            "keys": key_names,
            "bars": bars,
            "marked": self.marked,
            "failing": failing.map(|(at, _)| at),
            "faults": bands,
            "orders": orders,
        })
    }

    /// Returns each process with its bars in time order. An operation of unknown outcome is drawn
    /// only up to the next operation of its process, so the bars of a lane do not overlap.
    fn lanes(&self) -> Vec<(u64, Vec<usize>)> {
        let mut order: Vec<usize> = (0..self.bars.len()).collect();
        order.sort_by_key(|at| (self.bars[*at].process, self.bars[*at].invoked));
        let mut lanes: Vec<(u64, Vec<usize>)> = Vec::new();
        for at in order {
            let bar = &self.bars[at];
            match lanes.last_mut().filter(|(process, _)| *process == bar.process) {
                Some((_, members)) => members.push(at),
                None => lanes.push((bar.process, vec![at])),
            }
        }
        lanes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_of_a_history_becomes_part_of_the_page() {
        let hostile = "</script><script>alert(1)</script>&\"";
        let bar = Bar {
            process: 0,
            invoked: 1,
            returned: None,
            label: hostile.to_owned(),
            key: hostile.to_owned(),
            line: 1,
        };
        let page = Page {
            title: hostile.to_owned(),
            verdict: hostile.to_owned(),
            story: hostile.to_owned(),
            bars: vec![bar],
            marked: vec![0],
            faults: Vec::new(),
            orders: vec![Order { name: hostile.to_owned(), steps: vec![(0, hostile.to_owned())] }],
        };
        let mut report = Report::new(Finding::Legal(Vec::new()), (1, 1), std::time::Duration::ZERO);
        report.notes.push(hostile.to_owned());
        let html = page.render(&report);
        assert!(!html.contains("alert(1)</script>"), "{html}");
        assert_eq!(html.matches("</script>").count(), 2, "only our own two end");
        let data = html.split("id=\"data\">").nth(1).unwrap().split("</script>").next().unwrap();
        let data: Value = serde_json::from_str(data).unwrap();
        assert_eq!(data["bars"][0][3], hostile);
    }
}
