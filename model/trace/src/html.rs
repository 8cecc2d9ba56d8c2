//! Draws a trace as a web page, with a column for each node, time running downward, and messages as
//! arrows.
//!
//! The page is self-contained: it needs no scripts, fonts or network access. A message is drawn
//! from where it was sent to where it arrived. A message that never arrives within the trace is
//! drawn leaving its sender, and is crossed out. The result of each step is shown beside it.
//!
//! ```text
//!   node 0        node 1        node 2
//!     │             │             │
//!     ● campaigns   │             │
//!     ├────────────▶│             │     arrived
//!     ├──────────╳  │             │     never arrived
//!     ✕ crashes     │             │
//! ```

use crate::diagram::wrap;
use crate::{COPY, Step, Trace, count_steps};
use maud::Render;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;

/// The distance between two lifelines, in pixels.
const COLUMN: usize = 320;
/// The distance from the left edge to the first lifeline, in pixels.
const MARGIN: usize = 60;
/// The height of a line of text, in pixels.
const LINE: usize = 18;
/// The width of a character, in tenths of a pixel.
const CHARACTER_TENTHS: usize = 73;
/// The maximum number of characters in a line beside a lifeline.
const CHARACTERS: usize = 41;
/// The distance from its receiver at which a lost message is crossed out, in pixels.
const SHORT: usize = 40;

const PAGE_STYLE: &str = "\
body{font:14px/1.4 sans-serif;margin:2em;color:#222;background:#fff}\
@media(prefers-color-scheme:dark){body{background:#181818;color:#ddd}}";

/// The styles of the SVG picture. The picture carries its own styles and background, because it is
/// also embedded in other pages.
const PICTURE_STYLE: &str = "\
.trace text{font-size:12px;font-family:ui-monospace,monospace;fill:#333}\
.trace .ground{fill:#fff}\
.trace .life{stroke:#bbb;stroke-width:1}\
.trace .sent{stroke:#2a6db0;stroke-width:1.5;fill:none}\
.trace .lost{stroke:#b03a2e;stroke-width:1.5;stroke-dasharray:5 4;fill:none}\
.trace .struck{stroke:#b03a2e;stroke-width:2}\
.trace .event{fill:#222}\
.trace .crash{stroke:#b03a2e;stroke-width:3}\
.trace .disk{fill:#2e7d4f}\
.trace text.number{fill:#999}\
.trace text.state{fill:#2e5d34}\
.trace text.message{fill:#2a6db0}\
@media(prefers-color-scheme:dark){.trace .ground{fill:#181818}.trace text{fill:#ccc}\
.trace .event{fill:#ddd}.trace text.state{fill:#8fce9a}.trace text.message{fill:#7db7ec}}";

/// A message that has been sent but whose arrow is not drawn yet.
struct Sent {
    from: u8,
    to: u8,
    what: String,
    /// The vertical position at which the message was sent.
    at: usize,
    /// Whether an equal message has arrived since. It may have been this one.
    has_arrived: bool,
}

impl Sent {
    fn is_delivered_by(&self, step: &Step) -> bool {
        (Some(self.from), self.to, &*self.what) == (step.from, step.node, step.message())
    }
}

/// An SVG picture under construction.
struct Picture {
    nodes: u8,
    /// The arrows. They are drawn before `words`, so that an arrow never strikes through text.
    arrows: String,
    words: String,
    down: usize,
    /// The messages that have been sent but have not arrived yet.
    open: VecDeque<Sent>,
    /// The vertical position at which each stopped node's lifeline ends.
    stopped: BTreeMap<u8, usize>,
}

/// Renders the whole page. `about` describes the model, and `verdict` gives the result for the
/// property in the last state.
#[must_use]
pub fn page(trace: &Trace, about: &str, verdict: &str) -> String {
    let (model, about, verdict) = (trace.model.render().0, about.render().0, verdict.render().0);
    let (stem, cycle) = trace.parts();
    let steps = stem.len() + cycle.len();
    let end =
        trace.future().map_or_else(|| format!("After step {steps}"), |it| format!("A lasso: {it}"));
    format!(
        "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n\
         <title>{model}: {verdict}</title>\n<style>{PAGE_STYLE}</style></head>\n<body>\n\
         <h1>{model}: {verdict}</h1>\n<p>{about}</p>\n\
         <p>{}, {} node{}; time runs downward. A blue arrow is a message, from where it was sent \
         to where it arrived; a red, dashed one never arrived. A green square: a write became \
         durable. A red cross on a node: a crash. Green words: the node after the step. \
         \"clocks + 1, 2\" concerns all nodes: it says how far the clock of each advances.</p>\n\
         {}<p><strong>{end}: {verdict}</strong></p></body></html>\n",
        count_steps(steps),
        trace.nodes,
        if trace.nodes == 1 { "" } else { "s" },
        svg(trace)
    )
}

/// Renders the SVG picture of a finished run.
fn svg(trace: &Trace) -> String {
    draw(trace).finish(true)
}

/// Renders the SVG picture of an unfinished run. A message that has not arrived is drawn as in
/// flight rather than lost.
#[must_use]
pub fn svg_so_far(trace: &Trace) -> String {
    draw(trace).finish(false)
}

fn draw(trace: &Trace) -> Picture {
    let (arrows, words, open, stopped) = Default::default();
    let mut picture = Picture { nodes: trace.nodes, arrows, words, down: 2 * LINE, open, stopped };
    let (stem, cycle) = trace.parts();
    for (number, step) in (1..).zip(stem) {
        picture.step(number, step);
    }
    let top = picture.down;
    for (number, step) in (stem.len() + 1..).zip(cycle) {
        picture.step(number, step);
    }
    if !cycle.is_empty() {
        picture.close_cycle(top);
        // What is in flight at the end of the cycle arrives in its next round.
        for step in cycle.iter().filter(|it| !picture.stopped.contains_key(&it.node)) {
            picture.open.iter_mut().for_each(|it| it.has_arrived |= it.is_delivered_by(step));
        }
    }
    picture
}

impl Picture {
    fn step(&mut self, number: usize, step: &Step) {
        let y = self.down + 4;
        let _ = writeln!(self.words, "<text class=\"number\" x=\"4\" y=\"{y}\">{number}</text>");
        match step.from {
            Some(from) if from != step.node => self.arrive(from, step),
            _ => self.mark(step),
        }
        if step.is_stop() {
            self.stopped.entry(step.node).or_insert(y - 4);
        }
        for note in &step.notes {
            self.note(step.node, note);
        }
        self.down += LINE / 2;
    }

    /// Draws an arrow in the margin from the current position back to `top`.
    fn close_cycle(&mut self, top: usize) {
        let (left, right, bottom) = (MARGIN - 28, MARGIN - 9, self.down);
        let _ = writeln!(
            self.arrows,
            "<path class=\"sent\" d=\"M{MARGIN} {bottom}H{left}V{top}H{right}\" marker-end=\"url(#tip)\"/>"
        );
    }

    /// Draws the arrival of the oldest matching message. If there is none, as for a duplicate
    /// delivery, the arrow starts at the current position.
    fn arrive(&mut self, from: u8, step: &Step) {
        let position = self.open.iter().position(|it| it.is_delivered_by(step));
        let left = position.map_or(self.down, |it| self.open[it].at);
        if let Some(position) = position.filter(|_| !step.what.ends_with(COPY)) {
            self.open.remove(position);
        }
        if self.stopped.contains_key(&step.node) {
            self.lose((from, left), (step.node, self.down));
        } else {
            self.open.iter_mut().for_each(|it| it.has_arrived |= it.is_delivered_by(step));
            self.arrow("sent", (lifeline(from), left), (lifeline(step.node), self.down));
        }
        self.down += LINE;
        self.text("message", step.node, &step.what);
    }

    /// Draws a message that is crossed out before it reaches its receiver.
    fn lose(&mut self, (from, left): (u8, usize), (to, at): (u8, usize)) {
        self.arrow("lost", (lifeline(from), left), (short_of(from, to), at));
        self.words.push_str(&cross("struck", (short_of(from, to), at), 4));
    }

    fn mark(&mut self, step: &Step) {
        let is_lost = |it: &Sent| {
            it.to == step.node && step.what == format!("lost: {} from {}", it.what, it.from)
        };
        if let Some(lost) = self.open.iter().position(is_lost).and_then(|it| self.open.remove(it)) {
            self.lose((lost.from, lost.at), (lost.to, self.down));
        }
        let (x, y) = (lifeline(step.node), self.down);
        let shape = if step.what.starts_with("crashes") || step.is_stop() {
            cross("crash", (x, y), 7)
        } else if step.what.ends_with("is durable") {
            let (x, y) = (x - 5, y - 5);
            format!("<rect class=\"disk\" x=\"{x}\" y=\"{y}\" width=\"10\" height=\"10\"/>\n")
        } else {
            format!("<circle class=\"event\" cx=\"{x}\" cy=\"{y}\" r=\"5\"/>\n")
        };
        self.words.push_str(&shape);
        self.text("plain", step.node, &step.what);
    }

    /// Draws one note of a step: messages that were sent, the node's new state, or any other text.
    fn note(&mut self, id: u8, note: &str) {
        if let Some((receivers, what)) = sends(note) {
            self.text("message", id, note);
            // The arrows start on a separate line below the note's text.
            let at = self.down - 3;
            let leaves =
                |to: u8| Sent { from: id, to, what: what.to_owned(), at, has_arrived: false };
            let receivers = receivers.into_iter().filter(|to| *to < self.nodes);
            self.open.extend(receivers.map(leaves));
            self.down += LINE * 2 / 3;
        } else if let Some(state) = note.strip_prefix("= ") {
            self.text("state", id, state);
        } else {
            self.text("plain", id, note);
        }
    }

    fn finish(mut self, has_ended: bool) -> String {
        // If the run has ended, any message that is still in flight was lost or is too late to
        // matter.
        for Sent { from, to, at, has_arrived, .. } in std::mem::take(&mut self.open) {
            if has_ended && !has_arrived {
                self.lose((from, at), (to, at));
            } else {
                self.arrow("sent", (lifeline(from), at), (short_of(from, to), at));
            }
        }
        let (width, height) = (lifeline(self.nodes), self.down + LINE);
        let mut text = format!(
            "<svg class=\"trace\" xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" \
             height=\"{height}\" viewBox=\"0 0 {width} {height}\">\n<style>{PICTURE_STYLE}</style>\n\
             <defs><marker id=\"tip\" markerWidth=\"9\" markerHeight=\"9\" refX=\"8\" refY=\"4\" \
             orient=\"auto\"><path d=\"M0 0L8 4L0 8z\" fill=\"#2a6db0\"/></marker></defs>\n\
             <rect class=\"ground\" width=\"{width}\" height=\"{height}\"/>\n"
        );
        for node in 0..self.nodes {
            let (x, end) = (lifeline(node), self.stopped.get(&node).copied().unwrap_or(height));
            let _ = writeln!(
                text,
                "<text x=\"{}\" y=\"{LINE}\">node {node}</text><line class=\"life\" x1=\"{x}\" \
                 y1=\"{}\" x2=\"{x}\" y2=\"{end}\"/>",
                x - 18,
                LINE + 6
            );
        }
        text + &self.arrows + &self.words + "</svg>\n"
    }

    fn arrow(&mut self, class: &str, start: (usize, usize), end: (usize, usize)) {
        let tip = if class == "sent" { " marker-end=\"url(#tip)\"" } else { "" };
        let ((x1, y1), (x2, y2)) = (start, end);
        let _ = writeln!(
            self.arrows,
            "<line class=\"{class}\" x1=\"{x1}\" y1=\"{y1}\" x2=\"{x2}\" y2=\"{y2}\"{tip}/>"
        );
    }

    /// Draws text beside a lifeline, wrapped onto as many lines as it needs.
    fn text(&mut self, class: &str, node: u8, text: &str) {
        let x = lifeline(node) + 12;
        for line in wrap(text, CHARACTERS) {
            let width = line.chars().count() * CHARACTER_TENTHS / 10;
            let (top, base, line) = (self.down - 7, self.down + 4, line.render().0);
            let _ = writeln!(
                self.words,
                "<rect class=\"ground\" x=\"{x}\" y=\"{top}\" width=\"{width}\" height=\"14\"/>\
                 <text class=\"{class}\" x=\"{x}\" y=\"{base}\">{line}</text>"
            );
            self.down += LINE;
        }
    }
}

fn cross(class: &str, (x, y): (usize, usize), arm: usize) -> String {
    let (left, right, top, bottom) = (x - arm, x + arm, y - arm, y + arm);
    format!(
        "<path class=\"{class}\" d=\"M{left} {top}L{right} {bottom}M{left} {bottom}L{right} {top}\"/>\n"
    )
}

/// Returns the horizontal position at which a message ends that has not arrived.
fn short_of(from: u8, to: u8) -> usize {
    if from < to { lifeline(to) - SHORT } else { lifeline(to) + SHORT }
}

fn lifeline(node: u8) -> usize {
    MARGIN + usize::from(node) * COLUMN
}

/// Parses the receivers and the message from a note such as "sends to 1, 2: Vote t1".
fn sends(note: &str) -> Option<(Vec<u8>, &str)> {
    let (receivers, what) = note.strip_prefix("sends to ")?.split_once(": ")?;
    let receivers: Result<Vec<u8>, _> = receivers.split(", ").map(str::parse).collect();
    Some((receivers.ok()?, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_that_no_running_node_gets_is_lost() {
        let step =
            |node, from, what: &str| Step { node, from, what: what.into(), notes: Vec::new() };
        let send = || Step { notes: vec!["sends to 1: Ping".into()], ..step(0, None, "pings") };
        let lost = |steps: &[Step], stem| {
            let (model, property) = Default::default();
            let mut trace = Trace { version: 1, model, nodes: 2, property, steps: steps.to_vec() };
            trace.close_lasso(stem);
            svg(&trace).matches("<line class=\"lost\"").count()
        };
        let (gets, copy) = (step(1, Some(0), "Ping"), step(1, Some(0), "Ping (a copy)"));
        assert_eq!(lost(&[send(), gets.clone(), send()], 1), 0);
        assert_eq!(lost(&[send(), send(), copy, gets.clone()], 4), 0);
        assert_eq!(lost(&[send(), step(1, None, "lost: Ping from 0"), send(), gets.clone()], 0), 1);
        assert_eq!(lost(&[step(1, None, crate::STOP), send(), gets], 1), 1);
    }

    /// Renders a trace in which two messages are sent, one arrives and one is lost, a write becomes
    /// durable, and a node crashes. Compares the page with `tests/story.html`, or rewrites that
    /// file if `UPDATE_EXPECT=1` is set.
    #[test]
    fn a_story_of_three_nodes() {
        let step = |node, from, what: &str, notes: &[&str]| Step {
            node,
            from,
            what: what.into(),
            notes: notes.iter().map(|&it| it.into()).collect(),
        };
        let steps = vec![
            step(0, None, "no leader heard: campaigns", &["= candidate t1 <&>"]),
            step(0, None, "its oldest write is durable", &["sends to 1, 2: RequestVote t1"]),
            step(1, Some(0), "RequestVote t1", &["= follower t1"]),
            step(
                1,
                None,
                "crashes and restarts",
                &["= follower t0 log [t1:v1 t1:v2 t2:v3] durable 3 commit 2"],
            ),
            step(2, Some(1), "Vote t9, which nobody was seen to send", &[]),
        ];
        let property = "ELECTION-1".into();
        let trace = Trace { version: 1, model: "m".into(), nodes: 3, property, steps };
        let page = page(&trace, "a story", "violated here: ELECTION-1");
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/story.html");
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(path, &page).unwrap();
        }
        assert_eq!(page, std::fs::read_to_string(path).unwrap());
        // One message arrived, one arrived without a recorded send, and one was lost.
        assert_eq!(page.matches("class=\"sent\"").count(), 2);
        assert_eq!(page.matches("<line class=\"lost\"").count(), 1);
        assert!(page.contains("commit 2</text>"), "a long label is wrapped, not cut");
        assert!(page.contains("&lt;&amp;&gt;") && !page.contains("<&>"));
        assert!(!page.contains("src=") && !page.contains("href="), "it needs nothing else");
    }
}
