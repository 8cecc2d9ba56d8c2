//! Reads the operations on logs, in the form of Jepsen's Kafka workload or with one key each.

use std::fmt::Write as _;

use rustc_hash::FxHashMap;

use crate::explain::abbreviate;
use crate::format::datum::Datum;
use crate::format::dialect::{Each, not_failed, same_value, token, unknown_f};
use crate::format::record::{Kind, Record};
use crate::format::{Document, FormatError, Problem};
use crate::history::Operation;
use crate::token::{Names, Token};
use crate::workloads::calls::{WIDTH_MAX, account, flag, operations, same_operation};

const NAMES: [&str; 10] = [
    "send",
    "poll",
    "txn",
    "assign",
    "subscribe",
    "watch",
    "commit",
    "committed",
    "crash",
    "debug-topic-partitions",
];
const STEPS: &str = "a list of [:send key value] and [:poll]";
const OFFSET: &str = "an offset, which is a whole number from 0";

/// The records that a poll returned from one log, as offsets and values.
pub(super) type Batch = (Token, Vec<(u64, Token)>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Send {
        key: Token,
        value: Token,
        offset: Option<u64>,
    },
    /// A poll of one log, or without a key of all that the consumer has.
    Poll {
        key: Option<Token>,
        batches: Vec<Batch>,
    },
    Assign {
        keys: Vec<Token>,
        is_subscription: bool,
        is_from_start: bool,
    },
    Seek {
        key: Token,
        offset: u64,
    },
    Commit {
        key: Token,
        group: Option<Token>,
        offset: u64,
    },
    Committed {
        key: Token,
        group: Option<Token>,
        offset: Option<u64>,
    },
    Crash,
}

/// One operation on logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogCall {
    f: &'static str,
    /// The key, if the operation is in the form that has one.
    pub(super) key: Option<Token>,
    /// `Info` until the operation completes.
    pub(super) outcome: Kind,
    pub(super) steps: Vec<Step>,
    /// The logs that the consumer was given or lost during the operation.
    pub(super) rebalanced: Vec<Token>,
    /// Whether the operation's poll reached the end of its logs.
    pub(super) is_final: bool,
}

/// Reads a history of logs.
///
/// # Errors
/// Fails at the first invalid line, or if a value is sent to one log twice. The error names the line.
pub fn read(
    source: impl FnOnce(Each<'_>) -> Result<(), FormatError>,
) -> Result<Document<LogCall>, FormatError> {
    let document = operations(source, LogCall::invoked, LogCall::complete)?;
    let mut sent = FxHashMap::default();
    for it in document.operations.iter().filter(|it| it.action.outcome != Kind::Fail) {
        for (key, value, _) in it.action.sends() {
            if let Some(line) = sent.insert((key, value), it.index) {
                let show = |token| abbreviate(&document.names.show(token).to_string(), WIDTH_MAX);
                let (key, value) = (show(key), show(value));
                let text = format!(
                    "{value} is sent to {key} again after line {line}; expected distinct values, so \
                     that a doubled record can be told from a second send"
                );
                return Err(Problem::Syntax(text).at(it.index));
            }
        }
    }
    Ok(document)
}

impl LogCall {
    pub(super) fn sends(&self) -> impl Iterator<Item = (Token, Token, Option<u64>)> {
        self.steps.iter().filter_map(|step| {
            let Step::Send { key, value, offset } = step else { return None };
            Some((*key, *value, *offset))
        })
    }

    /// Returns the key, the value and the offset of each polled record.
    pub(super) fn polled(&self) -> impl Iterator<Item = (Token, Token, u64)> {
        let batches = self.steps.iter().flat_map(|step| {
            if let Step::Poll { batches, .. } = step { batches.as_slice() } else { &[] }
        });
        batches.flat_map(|(key, records)| records.iter().map(|(at, value)| (*key, *value, *at)))
    }

    /// Returns the first log that the operation uses.
    #[must_use]
    pub fn key(&self) -> Option<Token> {
        self.key.or_else(|| Some(self.sends().next()?.0)).or_else(|| Some(self.polled().next()?.0))
    }

    fn invoked(record: &Record, names: &mut Names) -> Result<Self, Problem> {
        let expected = "send, poll, txn, assign, subscribe, watch, commit, committed or crash";
        let f = NAMES.into_iter().find(|it| Some(*it) == record.f.as_deref());
        let f = f.ok_or_else(|| unknown_f(record, expected))?;
        let key = record.key.as_ref().and_then(|key| account(key, names));
        let group = record.field("group").and_then(|it| it.any_token(names));
        let value = record.value.as_ref().unwrap_or(&Datum::Nil);
        let offset = || value.whole().ok_or_else(|| record.wrong("value", OFFSET));
        let steps = match (f, key) {
            ("send", Some(key)) => {
                vec![Step::Send { key, value: token(record, "value", names)?, offset: None }]
            }
            ("poll", Some(only)) => {
                let poll = Step::Poll { key, batches: Vec::new() };
                if *value == Datum::Nil || record.kind != Kind::Invoke {
                    vec![poll]
                } else {
                    vec![Step::Seek { key: only, offset: offset()? }, poll]
                }
            }
            ("watch", Some(key)) => vec![Step::Seek { key, offset: offset()? }],
            ("commit", Some(key)) => vec![Step::Commit { key, group, offset: offset()? }],
            ("committed", Some(key)) => vec![Step::Committed { key, group, offset: None }],
            ("watch" | "commit" | "committed", None) => return Err(record.wrong("key", "a log")),
            (_, Some(_)) => return Err(record.wrong("key", "the keys in the value")),
            ("assign" | "subscribe", None) => vec![Step::Assign {
                keys: keys(value, names).ok_or_else(|| record.wrong("value", "a list of keys"))?,
                is_subscription: f == "subscribe",
                is_from_start: flag(record, "seek-to-beginning?")?,
            }],
            ("crash", None) => vec![Step::Crash],
            ("debug-topic-partitions", None) => Vec::new(),
            (_, None) => {
                let step = |it: &Datum| {
                    requested(it, record.kind, names).filter(|step| {
                        f == "txn" || (f == "send") == matches!(step, Step::Send { .. })
                    })
                };
                let steps = value.members().and_then(|it| it.iter().map(step).collect());
                steps.ok_or_else(|| record.wrong("value", STEPS))?
            }
        };
        let is_final = flag(record, "final?")?;
        Ok(Self { f, key, outcome: Kind::Info, steps, rebalanced: Vec::new(), is_final })
    }

    /// Adds what a completion reports. A transaction that did not commit may report results too.
    fn complete(
        it: &mut Operation<Self>,
        record: &Record,
        names: &mut Names,
    ) -> Result<(), Problem> {
        let (call, line, is_ok) = (&mut it.action, it.index, record.kind == Kind::Ok);
        not_failed(record)?;
        call.outcome = record.kind;
        call.is_final |= flag(record, "final?")?;
        if call.is_final && !call.steps.iter().any(|it| matches!(it, Step::Poll { .. })) {
            return Err(record.wrong("final?", "it only on a poll"));
        }
        same_operation(record, call.f, call.key, account, line, names)?;
        it.returned = (record.kind != Kind::Info).then_some(record.time);
        for event in record.field("rebalance-log").map_or(Ok(&[][..]), |it| events(it, record))? {
            let listed = event.get("keys").and_then(|it| keys(it, names));
            call.rebalanced.extend(listed.ok_or_else(|| wrong_rebalances(record))?);
        }
        let value = record.value.as_ref().unwrap_or(&Datum::Nil);
        let optional_offset = |field| match record.field(field) {
            None | Some(Datum::Nil) => Ok(None),
            Some(it) => it.whole().map(Some).ok_or_else(|| record.wrong(field, OFFSET)),
        };
        match (call.key, call.steps.last_mut()) {
            (Some(_), Some(Step::Send { value, offset, .. })) => {
                same_value(record, *value, line, names)?;
                *offset = optional_offset("offset")?;
            }
            (Some(key), Some(Step::Poll { batches, .. })) if is_ok => {
                let records = records(value, names);
                let expected = "a list of [offset value]";
                batches.push((key, records.ok_or_else(|| record.wrong("value", expected))?));
            }
            (_, Some(Step::Committed { offset, .. })) if is_ok => {
                record.value.as_ref().ok_or_else(|| record.wrong("value", "an offset or null"))?;
                *offset = optional_offset("value")?;
            }
            (_, Some(Step::Seek { offset, .. } | Step::Commit { offset, .. })) if is_ok => {
                same_value(record, Token::from(offset.cast_signed()), line, names)?;
            }
            (_, Some(Step::Assign { keys: asked, .. })) if is_ok && *value != Datum::Nil => {
                if keys(value, names).as_ref() != Some(asked) {
                    return Err(record.wrong("value", "the keys of the invocation"));
                }
            }
            (None, Some(Step::Send { .. } | Step::Poll { .. }))
                if is_ok || *value != Datum::Nil =>
            {
                let answers = value.members().filter(|it| it.len() == call.steps.len());
                let mut pairs = answers.into_iter().flatten().zip(&mut call.steps);
                if answers.is_none() || !pairs.all(|(it, step)| answer(step, it, is_ok, names)) {
                    let expected = "the steps of the invocation, as [:send key [offset value]] and \
                                    [:poll {key [[offset value] ..]}]";
                    return Err(record.wrong("value", expected));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Describes an operation, for example as `send k 7 -> offset 3` or `poll -> k [3 7] [4 8]`.
    #[must_use]
    pub fn words(operation: &Operation<Self>, names: &Names) -> String {
        let call = &operation.action;
        let describe = |step: &Step| match step {
            Step::Send { key, value, offset } => {
                let offset = offset.map_or_default(|it| format!(" -> offset {it}"));
                format!("send {} {}{offset}", names.show(*key), names.show(*value))
            }
            Step::Poll { batches, .. } => {
                let mut text = "poll ->".to_owned();
                for (key, records) in batches.iter().filter(|(_, it)| !it.is_empty()) {
                    let _ = write!(text, " {}", names.show(*key));
                    for (offset, value) in records.iter().take(WIDTH_MAX) {
                        let _ = write!(text, " [{offset} {}]", names.show(*value));
                    }
                }
                let nothing = if call.outcome == Kind::Ok { " nothing" } else { " ?" };
                if text.ends_with("->") { text + nothing } else { text }
            }
            Step::Assign { keys, is_from_start, .. } => {
                let keys: Vec<_> = keys.iter().map(|it| names.show(*it).to_string()).collect();
                let start = if *is_from_start { " from the beginning" } else { "" };
                format!("{} [{}]{start}", call.f, keys.join(" "))
            }
            Step::Seek { key, offset } => format!("watch {} from {offset}", names.show(*key)),
            Step::Commit { key, offset, .. } => format!("commit {} {offset}", names.show(*key)),
            Step::Committed { key, offset, .. } => {
                let offset = offset.map_or("nil".to_owned(), |it| it.to_string());
                format!("committed {} -> {offset}", names.show(*key))
            }
            Step::Crash => "crash".to_owned(),
        };
        let steps = call.steps.iter().map(describe).collect::<Vec<_>>().join(", ");
        let failed = if call.outcome == Kind::Fail { " (failed)" } else { "" };
        abbreviate(if steps.is_empty() { call.f } else { &steps }, WIDTH_MAX) + failed
    }
}

fn keys(list: &Datum, names: &mut Names) -> Option<Vec<Token>> {
    let members = if *list == Datum::Nil { &[] } else { list.elements()? };
    members.iter().map(|it| account(it, names)).collect()
}

fn events<'a>(log: &'a Datum, record: &Record) -> Result<&'a [Datum], Problem> {
    if *log == Datum::Nil { Ok(&[]) } else { log.members().ok_or_else(|| wrong_rebalances(record)) }
}

fn wrong_rebalances(record: &Record) -> Problem {
    record.wrong("rebalance-log", "a list of {:keys [key ..]}")
}

fn records(list: &Datum, names: &mut Names) -> Option<Vec<(u64, Token)>> {
    let record = |it: &Datum| {
        let [offset, value] = it.members()? else { return None };
        let nil = |names: &mut Names| names.token_of_notation("nil".to_owned());
        Some((offset.whole()?, value.any_token(names).unwrap_or_else(|| nil(names))))
    };
    list.members()?.iter().map(record).collect()
}

/// Reads what a step asks for. `kind` is not `Invoke` for a completion that has no invocation.
fn requested(step: &Datum, kind: Kind, names: &mut Names) -> Option<Step> {
    let (name, arguments) = step.members()?.split_first()?;
    match (name.word()?, arguments) {
        ("poll", [] | [Datum::Nil]) => Some(Step::Poll { key: None, batches: Vec::new() }),
        ("poll", [_]) if kind != Kind::Invoke => {
            Some(Step::Poll { key: None, batches: Vec::new() })
        }
        ("send", [key, value]) => {
            let value = match value.members() {
                Some([_, value]) if kind != Kind::Invoke => value,
                _ => value,
            };
            let (key, value) = (account(key, names)?, value.any_token(names)?);
            Some(Step::Send { key, value, offset: None })
        }
        _ => None,
    }
}

/// Adds the result of a step. Returns false if `answer` is not a result of that step.
fn answer(step: &mut Step, answer: &Datum, is_ok: bool, names: &mut Names) -> bool {
    let Some((name, results)) = answer.members().and_then(<[_]>::split_first) else { return false };
    match (step, name.word(), results) {
        (Step::Poll { .. }, Some("poll"), []) => !is_ok,
        (Step::Poll { .. }, Some("poll"), [Datum::Nil]) => true,
        (Step::Poll { batches, .. }, Some("poll"), [Datum::Map(logs)]) => {
            let batch =
                |(key, it): &(Datum, Datum)| Some((account(key, names)?, records(it, names)?));
            logs.iter().map(batch).collect::<Option<_>>().map(|it| *batches = it).is_some()
        }
        (Step::Send { key, value, offset }, Some("send"), [log, result]) => {
            account(log, names) == Some(*key)
                && match result.members() {
                    Some([at, sent]) if sent.any_token(names) == Some(*value) => {
                        *offset = at.whole();
                        offset.is_some() || *at == Datum::Nil
                    }
                    _ => result.any_token(names) == Some(*value),
                }
        }
        _ => false,
    }
}
