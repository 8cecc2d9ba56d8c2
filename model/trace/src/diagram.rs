//! A trace as a sequence diagram in plain text.
//!
//! Each node has a column, and time runs downward. A delivery is an arrow from the sender's column
//! to the receiver's. It is drawn when the message *arrives*, because the network may delay a
//! message or deliver it twice.
//!
//! ```text
//!       node 0              node 1
//!         │                   │
//!   1     ● campaigns         │
//!         │ candidate t1      │
//!         │  RequestVote t1   │
//!   2     ├──────────────────▶│
//! ```
//!
//! An arrow in the margin leads from the end of a lasso's cycle back to its start.

use crate::{ASIDE, Step, Trace, count_steps};
use std::fmt::Write as _;

/// The width of each node's column, in characters.
const COLUMN: usize = 34;
/// The width of the column if there is only one node.
const ONLY_COLUMN: usize = 94;
/// The width of the left margin, which holds the step numbers.
const MARGIN: usize = 6;
/// The column of the arrow that closes a cycle.
const CYCLE: usize = 4;

/// A line of the picture, one character per cell.
struct Line(Vec<char>);

impl Line {
    /// Creates a line that contains only each node's lifeline.
    fn with_lifelines(nodes: u8) -> Self {
        let mut line = Self(Vec::new());
        for node in 0..nodes {
            line.put(column(node), "│");
        }
        line
    }

    fn put(&mut self, at: usize, text: &str) {
        let end = at + text.chars().count();
        if self.0.len() < end {
            self.0.resize(end, ' ');
        }
        for (cell, character) in self.0[at..end].iter_mut().zip(text.chars()) {
            *cell = character;
        }
    }

    fn text(&self) -> String {
        let text: String = self.0.iter().collect();
        text.trim_end().to_owned()
    }
}

fn column(node: u8) -> usize {
    MARGIN + usize::from(node) * COLUMN
}

/// Draws a trace.
#[must_use]
pub fn text(trace: &Trace) -> String {
    format!("{}: {}\n", picture(trace), trace.property)
}

/// Draws a trace that violates its property. `initial` describes the state before its first step, in a few lines.
#[must_use]
pub fn counterexample(trace: &Trace, initial: &[String]) -> String {
    format!("{}{}: {} is violated\n", initial_state(initial), picture(trace), trace.property)
}

/// Formats the paragraph that shows the state before a trace's first step. Returns an empty string
/// if `lines` is empty.
#[must_use]
pub fn initial_state(lines: &[String]) -> String {
    let mut text = String::new();
    for line in lines {
        for (number, part) in wrap(line, ONLY_COLUMN).iter().enumerate() {
            let _ = writeln!(text, "{:MARGIN$}{}{part}", "", if number == 0 { "" } else { "  " });
        }
    }
    if text.is_empty() { text } else { format!("initially:\n{text}\n") }
}

/// Draws the diagram and the beginning of its final summary line, which the caller completes.
fn picture(trace: &Trace) -> String {
    let mut heading = Line(Vec::new());
    for node in 0..trace.nodes {
        heading.put(column(node), &format!("node {node}"));
    }
    let mut picture = vec![heading, Line::with_lifelines(trace.nodes)];
    let (stem, cycle) = trace.parts();
    let draw = |picture: &mut Vec<Line>, number: usize, step: &Step| {
        let stops = |it: &Step| it.node == step.node && it.is_stop();
        let has_stopped = step.from.is_some() && trace.steps[..number - 1].iter().any(stops);
        draw_step(picture, trace.nodes, (number, step), has_stopped);
    };
    for (number, step) in (1..).zip(stem) {
        draw(&mut picture, number, step);
    }
    if !cycle.is_empty() {
        let first = picture.len();
        picture.push(Line::with_lifelines(trace.nodes));
        for (number, step) in (stem.len() + 1..).zip(cycle) {
            draw(&mut picture, number, step);
        }
        picture.push(Line::with_lifelines(trace.nodes));
        picture[first..].iter_mut().for_each(|line| line.put(CYCLE, "│"));
        let last = picture.len() - 1;
        picture[first].put(CYCLE, "┌▶");
        picture[last].put(CYCLE, "└─");
    }
    let text: String = picture.iter().map(|line| line.text() + "\n").collect();
    let end = trace.future().unwrap_or_else(|| format!("after {}", count_steps(stem.len())));
    text + &end
}

/// Draws one step. If its node `has_stopped`, a message to it is crossed out.
fn draw_step(
    picture: &mut Vec<Line>,
    nodes: u8,
    (number, step): (usize, &Step),
    has_stopped: bool,
) {
    let width = if nodes == 1 { ONLY_COLUMN } else { COLUMN };
    let beside = |at: usize, parts: Vec<String>| {
        parts.into_iter().map(move |part| {
            let mut line = Line::with_lifelines(nodes);
            line.put(at + 2, &part);
            line
        })
    };
    let (at, mut line, mut rest) = (column(step.node), Line::with_lifelines(nodes), Vec::new());
    match step.from {
        Some(from) if from != step.node => {
            let (left, right) = (column(from.min(step.node)), column(from.max(step.node)));
            picture.extend(beside(left, wrap(&step.what, right - left - 3)));
            let shaft = "─".repeat(right - left - 2);
            let arrow = if from < step.node {
                format!("├{shaft}▶│")
            } else {
                format!("│◀{shaft}┤")
            };
            line.put(left, &if has_stopped { arrow.replace(['▶', '◀'], "✕") } else { arrow });
        }
        _ => {
            rest = wrap(&step.what, width - 3);
            line.put(at, &format!("● {}", rest.remove(0)));
        }
    }
    line.put(0, &format!("{number:>3}"));
    picture.push(line);
    picture.extend(beside(at, rest));
    for note in &step.notes {
        let Some(aside) = note.strip_prefix(ASIDE) else {
            picture.extend(beside(at, wrap(note, width - 4)));
            continue;
        };
        for (number, part) in wrap(aside, ONLY_COLUMN).iter().enumerate() {
            let mut line = Line::with_lifelines(1);
            line.put(MARGIN + 2, &format!("{}{part}", if number == 0 { ASIDE } else { "  " }));
            picture.push(line);
        }
    }
}

/// Wraps the text into lines of at most `width` characters, and drops nothing. Lines break between words. A longer word,
/// such as the path of a field, breaks after a punctuation mark if it has one.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for mut word in text.split(' ') {
        let last = lines.last_mut().expect("there is a first line");
        let length = last.chars().count();
        if length > 0 && length + 1 + word.chars().count() <= width {
            last.push(' ');
            last.push_str(word);
            continue;
        }
        lines.pop_if(|it| it.is_empty());
        while let Some((full, _)) = word.char_indices().nth(width) {
            let end = word[..full].rfind(['.', '[', '(', ',']).map_or(full, |at| at + 1);
            lines.push(word[..end].to_owned());
            word = &word[end..];
        }
        lines.push(word.to_owned());
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_story_of_two_nodes() {
        let step = |node, from, what: &str, notes: &[&str]| Step {
            node,
            from,
            what: what.into(),
            notes: notes.iter().map(|&it| it.into()).collect(),
        };
        let steps = vec![
            step(0, None, "campaigns", &["candidate t1"]),
            step(1, Some(0), "RequestVote t1", &["a note that is longer than one column is wide"]),
            step(0, Some(1), "Vote t1", &[]),
            step(1, None, "crashes", &[]),
        ];
        let property = "ELECTION-1 is violated".into();
        let trace = Trace { version: 1, model: "m".into(), nodes: 2, property, steps };
        let expected = "\x20     node 0                            node 1
      │                                 │
  1   ● campaigns                       │
      │ candidate t1                    │
      │ RequestVote t1                  │
  2   ├────────────────────────────────▶│
      │                                 │ a note that is longer than one
      │                                 │ column is wide
      │ Vote t1                         │
  3   │◀────────────────────────────────┤
  4   │                                 ● crashes
after 4 steps: ELECTION-1 is violated
";
        assert_eq!(text(&trace), expected);
    }

    #[test]
    fn nothing_is_cut() {
        assert_eq!(wrap("aaaa bb c", 4), ["aaaa", "bb c"]);
        assert_eq!(wrap("üüüüüü a", 4), ["üüüü", "üü a"]);
        assert_eq!(wrap("a nodes.all[2].term: 1", 9), ["a", "nodes.", "all[2].", "term: 1"]);

        let what = "a name that is longer than one column is wide".to_owned();
        let step = Step { node: 1, from: None, notes: vec![format!("{ASIDE}{what}")], what };
        let steps = vec![step.clone(), Step { from: Some(0), notes: Vec::new(), ..step }];
        let trace = Trace { version: 1, model: "m".into(), nodes: 2, property: "P".into(), steps };
        let expected = "
  1   │                                 ● a name that is longer than one
      │                                 │ column is wide
      │ · a name that is longer than one column is wide
      │ a name that is longer than one  │
      │ column is wide                  │
  2   ├────────────────────────────────▶│
";
        assert!(text(&trace).contains(expected), "{}", text(&trace));
    }
}
