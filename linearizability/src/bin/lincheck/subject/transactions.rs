//! Transactions at an isolation level.

use lincheck::format::transactions::read_with;
use lincheck::judge::Finding;
use lincheck::levels::isolation::{self, History, Isolation, Listing, Objects};

use super::{Answer, Asked, Placed, Refusal};
use crate::assumptions::initial_flag;
use crate::names::LevelName;

impl Asked<'_> {
    pub(super) fn transactions(&self, objects: Objects) -> Result<Answer, Refusal> {
        let initial = self.question.assumptions.initial();
        let history = History::read(objects, initial, |each| self.entries(each))?;
        let (answer, is_ambiguous) = self.isolation(&history)?;
        // Values that repeat need a search, and strict serializability is what that decides.
        let is_open = is_ambiguous && !answer.is_illegal();
        if is_open && self.level == LevelName::StrictSerializable {
            // It cannot read transactions without invocations.
            return self.multi_register(false).or(Ok(answer));
        }
        Ok(answer)
    }

    pub(super) fn versioned(&self) -> Result<Answer, Refusal> {
        let document = read_with(|each| self.entries(each))?;
        let history = History::of_versioned(document).map_err(|error| error.to_string())?;
        Ok(self.isolation(&history)?.0)
    }

    /// The answer, and whether a value that was written twice kept it from being inferred.
    fn isolation(&self, history: &History) -> Result<(Answer, bool), Refusal> {
        self.known.operations.get_or_init(|| history.counts());
        // Linearizability of transactions is strict serializability.
        let [.., strict] = Isolation::ALL;
        let level = self.level.isolation().unwrap_or(strict);
        let is_wanted = self.question.evidence || self.question.page;
        let listing = if is_wanted { Listing::Always } else { Listing::IfViolated };
        let report = isolation::judge(history, level, listing, self.limits);
        let report = report.map_err(|error| error.to_string())?;
        let (anomalies, ruled_out) = (report.anomalies, report.ruled_out);
        let mut answer = Answer { anomalies, ruled_out, ..self.done(report.judgement) };
        if let Some(value) = report.unwritten {
            let flag = initial_flag(&value);
            answer.notes.push(format!(
                "{value} is read but never written; if the registers start with it, give {flag}"
            ));
        }
        if self.question.evidence {
            let place = |at: &usize| {
                let it = history.operation(*at);
                Placed {
                    line: it.index,
                    process: it.process,
                    key: None,
                    operation: it.action,
                    state: None,
                }
            };
            answer.order = match &answer.judgement.finding {
                Finding::Legal(order) => Some(order.iter().map(place).collect()),
                Finding::Illegal { .. } => Some(report.partial_order.iter().map(place).collect()),
                Finding::Undecided { .. } => None,
            };
        }
        if self.question.page {
            let operations: Vec<_> =
                (0..history.counts().0).map(|at| history.operation(at)).collect();
            let page = self.empty_page(&answer.judgement, history.faults());
            answer.page =
                Some(page.with_bars(&operations, |it| (String::new(), it.action.clone())));
        }
        Ok((answer, report.is_ambiguous))
    }
}
