//! Checks histories of transactions at an isolation level.

use std::collections::HashSet;

use lincheck::Names;
use lincheck::format::Problem;
use lincheck::format::datum::Datum;
use lincheck::format::record::{Entry, Kind};
use lincheck::format::transactions::read_with;
use lincheck::judge::Finding;
use lincheck::levels::isolation::{self, History, Isolation, Listing, Objects};
use lincheck::levels::transactions::judgement::{self, Judged};
use lincheck::levels::transactions::{ListOperation, RealTime, VersionedOperation};

use super::{ALTERNATIVE_TIME, Answer, Asked, Known, Placed, Refusal, spare};
use crate::assumptions::initial_flag;
use crate::names::{LevelName, name};

impl Asked<'_> {
    pub(super) fn transactions(&self, objects: Objects) -> Result<Answer, Refusal> {
        let initial = self.question.assumptions.initial();
        let history = History::read(objects, initial, |each| self.entries(each))?;
        let (mut answer, is_ambiguous) = self.isolation(&history)?;
        // If a value is written more than once, only a search can decide, and the search checks
        // strict serializability.
        let is_open = is_ambiguous && !answer.is_illegal();
        if is_open && self.level == LevelName::StrictSerializable {
            // The search cannot read transactions that have no invocation event. In that case, keep
            // the first answer.
            return self.multi_register(false).or(Ok(answer));
        }
        drop(history);
        if objects == Objects::Lists {
            answer.reported = self.as_first_released::<ListOperation>(&answer);
        } else if answer.is_illegal() && answer.notes.is_empty() && initial.is_none() {
            answer.notes.extend(self.early_read_note());
        }
        Ok(answer)
    }

    pub(super) fn versioned(&self) -> Result<Answer, Refusal> {
        let document = read_with(|each| self.entries(each))?;
        let history = History::of_versioned(document).map_err(|error| error.to_string())?;
        let (answer, _) = self.isolation(&history)?;
        drop(history);
        Ok(Answer { reported: self.as_first_released::<VersionedOperation>(&answer), ..answer })
    }

    /// Returns the violation in the form in which the first release reported it, if that release
    /// could check this history. Other programs read that release's anomaly names, such as `G2`,
    /// from the reports.
    fn as_first_released<O: Judged>(&self, answer: &Answer) -> Option<Finding> {
        let is_strict = self.level == LevelName::StrictSerializable;
        let was_released = is_strict || self.level == LevelName::Serializable;
        if !(was_released && self.question.reports && answer.is_illegal()) {
            return None;
        }
        let real_time = if is_strict { RealTime::Respected } else { RealTime::Ignored };
        let limits = &spare(self.question, self.limits, None);
        let document = read_with::<O>(|each| {
            Asked { limits, ..*self }.entries(&mut |line, entry| match &entry {
                // The first release did not support independent keys. This error only serves to
                // stop the reader.
                Entry::Event(it) if self.is_jepsen && it.key.is_some() => Err(Problem::Empty),
                Entry::Event(_) | Entry::Fault(_) => each(line, entry),
            })
        });
        let finding = judgement::judge(&document.ok()?, real_time, limits).ok()?.finding;
        matches!(finding, Finding::Illegal { .. }).then_some(finding)
    }

    /// Looks for a value that is read before it is written, and returns a note if the violation
    /// disappears when the registers start with that value.
    fn early_read_note(&self) -> Option<String> {
        let limits = &spare(self.question, self.limits, Some(ALTERNATIVE_TIME));
        let value = Asked { limits, ..*self }.first_early_read()?;
        let mut names = Names::default();
        let token = value.any_token(&mut names)?;
        let mut question = self.question.bare();
        question.assumptions.initial = Some(value);
        let other = Asked { question: &question, limits, known: &Known::default(), ..*self };
        let other = other.transactions(Objects::Registers).ok()?;
        let outcome = match other.judgement.finding {
            Finding::Legal(_) => format!("the history is legal at {}", name(self.level)),
            Finding::Undecided { .. } => "the history is undecided".to_owned(),
            Finding::Illegal { .. } => return None,
        };
        Some(self.starting_with(&names.show(token).to_string(), &outcome))
    }

    /// Returns the first value that a transaction read before any write of that value began.
    /// Returns `None` if that value is nil.
    fn first_early_read(&self) -> Option<Datum> {
        let (mut written, mut found) = (HashSet::new(), None);
        // An error only serves to stop the reader, so it is ignored.
        let _ = self.entries(&mut |_, entry| {
            let Entry::Event(record) = entry else { return Ok(()) };
            for step in record.value.as_ref().and_then(Datum::members).unwrap_or_default() {
                let Some([f, key, value]) = step.members() else { continue };
                let version = format!("{:?} {key} {value}", record.key);
                if matches!(f.word(), Some("w" | "write")) {
                    written.insert(version);
                } else if record.kind == Kind::Ok && !written.contains(&version) {
                    found = Some(value.clone());
                    return Err(Problem::Empty);
                }
            }
            Ok(())
        });
        found.filter(|value| *value != Datum::Nil)
    }

    /// Checks the isolation level. Also returns whether a value that was written twice prevented
    /// the dependencies from being inferred.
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
