//! Jepsen's `history.edn`, and Porcupine's key-value text: EDN maps, in one vector or list or one
//! after the other.
//!
//! ```text
//! {:process 0, :type :invoke, :f :txn, :value [[:append 5 1] [:r 3 nil]], :time 17, :index 1}
//! {:process 0, :type :invoke, :f :get, :key "0", :value nil}
//! ```
//!
//! [`jepsen`](super::jepsen) says what the events mean.

use super::datum::Datum;
use super::dialect::Each;
use super::edn::{EdnError, Parser};
use super::jepsen::Events;
use super::record::Fields;
use super::{FormatError, Problem};

/// Calls `each` for every event.
pub(super) fn read(text: &str, each: Each<'_>) -> Result<(), FormatError> {
    let mut events = Events::new(each);
    let mut parser = Parser::new(text);
    parser.skip_space();
    let in_vector = parser.take('[') || parser.take('(');
    loop {
        parser.skip_space();
        if in_vector && (parser.take(']') || parser.take(')')) {
            parser.skip_space();
            if !parser.is_at_end() {
                return Err(syntax(parser.expected("nothing after the vector of events")));
            }
            return Ok(());
        }
        if parser.is_at_end() {
            if in_vector {
                return Err(syntax(parser.expected("a closing bracket")));
            }
            return Ok(());
        }
        let line = parser.lines_before() + 1;
        let mut fields = Fields::default();
        let is_map = parser.fields(|name, value| {
            if value != Datum::Nil {
                fields.set(name, value);
            }
        });
        if !is_map.map_err(syntax)? {
            return Err(Problem::Syntax("not a map; expected {:process ..}".to_owned()).at(line));
        }
        events.push(line, fields)?;
    }
}

fn syntax(error: EdnError) -> FormatError {
    Problem::Syntax(error.message).at(error.lines_before + 1)
}
