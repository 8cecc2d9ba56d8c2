//! Names the node that served each operation, in a counterexample and on a page.

use rustc_hash::FxHashMap;

use super::FormatError;
use super::datum::Datum;
use super::dialect::Each;
use super::record::{Entry, Kind};
use crate::page::Page;
use crate::report::{Finding, Report};
use crate::token::{Names, Token};

/// The field `node` of each operation's completion, or else of its invocation.
#[derive(Debug, Default)]
pub struct Nodes {
    /// The node of each operation that has one, by the operation's line.
    served_by: FxHashMap<usize, Token>,
    names: Names,
}

impl Nodes {
    /// Reads the nodes of a history.
    ///
    /// # Errors
    /// Fails at the first invalid line. The error names the line.
    pub fn read(
        source: impl FnOnce(Each<'_>) -> Result<(), FormatError>,
    ) -> Result<Self, FormatError> {
        let (mut nodes, mut open) = (Self::default(), FxHashMap::default());
        source(&mut |line, entry| {
            let Entry::Event(record) = entry else { return Ok(()) };
            let invoked = open.remove(&record.process).unwrap_or(line);
            open.extend((record.kind == Kind::Invoke).then_some((record.process, line)));
            let token = |it: &Datum| it.any_token(&mut nodes.names);
            nodes.served_by.extend(record.field("node").and_then(token).map(|it| (invoked, it)));
            Ok(())
        })?;
        Ok(nodes)
    }

    /// Adds the nodes to the list of a counterexample's operations.
    pub fn name_in_report(&self, report: &mut Report) {
        if let Finding::Illegal { listing, .. } = &mut report.finding {
            *listing = self.listing(listing);
        }
    }

    /// Adds the nodes to a page that was made from a report without them.
    pub fn name_on_page(&self, page: &mut Page) {
        page.story = self.listing(&page.story);
        page.bars.iter_mut().for_each(|bar| bar.label += &self.suffix(bar.line));
    }

    fn suffix(&self, line: usize) -> String {
        self.served_by.get(&line).map_or_default(|it| format!("  (node {})", self.names.show(*it)))
    }

    /// Adds the node to each row of the form `line N process P ..`.
    fn listing(&self, text: &str) -> String {
        let row = |row: &str| {
            let mut words = row.split_whitespace();
            let line = match [words.next(), words.next(), words.next()] {
                [Some("line"), Some(line), Some("process")] => line.parse().ok(),
                _ => None,
            };
            row.to_owned() + &line.map_or_default(|it| self.suffix(it)) + "\n"
        };
        text.lines().map(row).collect()
    }
}
