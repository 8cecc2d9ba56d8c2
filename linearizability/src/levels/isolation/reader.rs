//! Reads transactions in Elle's notation: `[:append key value]`, `[:w key value]`, `[:r key value]`.
//!
//! In a Jepsen history, a process may have completions without invocations, provided that it has no
//! invocations at all. Such a transaction may have begun at any time.

use rustc_hash::FxHashMap;

use super::history::{Call, Ending, History, Objects, Step, Transaction};
use super::{NONE, number};
use crate::format::datum::Datum;
use crate::format::dialect::{Each, not_failed};
use crate::format::record::{Entry, Kind, Record};
use crate::format::{FormatError, Problem, jepsen};
use crate::history::EventError;
use crate::token::Token;

struct Reader {
    history: History,
    /// Whether the history follows Jepsen's conventions, or `None` before the first event.
    is_jepsen: Option<bool>,
    now: u64,
    /// The open transaction, or [`NONE`], of each process that has invoked one.
    open: FxHashMap<u64, u32>,
    /// The independent key of each process's open transaction.
    scopes: FxHashMap<u64, Token>,
    /// The last committed transaction of each process, on each independent key.
    sessions: FxHashMap<(u64, Option<Token>), u32>,
    keys: FxHashMap<(Option<Token>, Token), u32>,
    steps: Vec<Step>,
    list: Vec<Token>,
}

impl History {
    /// Reads transactions. `initial` is what registers hold before their first write.
    ///
    /// # Errors
    /// Fails at the first invalid line. The error names the line.
    pub fn read(
        objects: Objects,
        initial: Option<&Datum>,
        source: impl FnOnce(Each<'_>) -> Result<(), FormatError>,
    ) -> Result<Self, FormatError> {
        let mut history = Self::new(objects);
        history.initial = initial.and_then(|value| value.any_token(&mut history.names));
        let mut reader = Reader {
            history,
            is_jepsen: None,
            now: 0,
            open: FxHashMap::default(),
            scopes: FxHashMap::default(),
            sessions: FxHashMap::default(),
            keys: FxHashMap::default(),
            steps: Vec::new(),
            list: Vec::new(),
        };
        source(&mut |line, entry| match entry {
            Entry::Fault(fault) => {
                reader.history.faults.push(fault);
                Ok(())
            }
            Entry::Event(record) => reader.event(&record, line),
        })?;
        reader.is_jepsen.ok_or(Problem::Empty.at(1))?;
        Ok(reader.history)
    }
}

impl Reader {
    fn event(&mut self, record: &Record, line: usize) -> Result<(), Problem> {
        let is_jepsen = *self.is_jepsen.get_or_insert_with(|| jepsen::is_marked(record));
        let Record { process, time, kind, .. } = *record;
        let before = std::mem::replace(&mut self.now, time);
        if time < before {
            return Err(EventError::ClockGoesBack { time, before }.into());
        }
        not_failed(record)?;
        let mut scope = record.key.as_ref().and_then(|key| key.any_token(&mut self.history.names));
        if kind != Kind::Invoke && !self.scopes.is_empty() {
            scope = self.scopes.remove(&process).or(scope);
        } else if kind == Kind::Invoke {
            self.scopes.extend(scope.map(|key| (process, key)));
        }
        let at = match (kind, self.open.get(&process).copied()) {
            (Kind::Invoke, None | Some(NONE)) => {
                let at = self.begin(record, scope, line, time)?;
                self.open.insert(process, at);
                return Ok(());
            }
            (Kind::Invoke, Some(open)) => {
                let open = self.history.transactions[open as usize].line;
                return Err(EventError::TwoOpen { process, open }.into());
            }
            (_, None) if is_jepsen => self.begin(record, scope, line, 0)?,
            (_, None | Some(NONE)) => {
                return Err(EventError::ReturnWithoutInvoke { process }.into());
            }
            (_, Some(open)) => {
                self.open.insert(process, NONE);
                open
            }
        };
        self.history.transactions[at as usize].ending = match kind {
            Kind::Ok => {
                self.complete(at, record, scope, is_jepsen)?;
                Ending::Committed(time)
            }
            Kind::Fail => {
                self.history.aborts.insert(at as usize, time);
                Ending::Aborted
            }
            Kind::Info | Kind::Invoke => Ending::Unknown,
        };
        Ok(())
    }

    fn begin(
        &mut self,
        record: &Record,
        scope: Option<Token>,
        line: usize,
        invoked: u64,
    ) -> Result<u32, Problem> {
        self.parse(record, scope, false)?;
        let History { transactions, steps, .. } = &mut self.history;
        let start = number(steps.len());
        steps.extend(&self.steps);
        transactions.push(Transaction {
            process: record.process,
            line,
            invoked,
            ending: Ending::Unknown,
            previous: self.sessions.get(&(record.process, scope)).copied().unwrap_or(NONE),
            steps: start..number(steps.len()),
        });
        Ok(number(transactions.len() - 1))
    }

    fn complete(
        &mut self,
        at: u32,
        record: &Record,
        scope: Option<Token>,
        is_jepsen: bool,
    ) -> Result<(), Problem> {
        self.parse(record, scope, true)?;
        self.sessions.insert((record.process, scope), at);
        let History { transactions, steps, .. } = &mut self.history;
        let transaction = &mut transactions[at as usize];
        let asked = &mut steps[transaction.steps.start as usize..transaction.steps.end as usize];
        let answers = |(asked, step): (&Step, &Step)| {
            let is_read = !matches!(step.call, Call::Write(_));
            // A Jepsen client may choose the value of a write when it performs it.
            let is_open = if is_read { Call::Unanswered } else { Call::Write(None) };
            asked == step
                || asked.key == step.key && asked.call == is_open && (is_read || is_jepsen)
        };
        if asked.len() == self.steps.len() && asked.iter().zip(&self.steps).all(answers) {
            asked.copy_from_slice(&self.steps);
        } else if is_jepsen && asked.is_empty() {
            // The invocation did not say what the transaction would do.
            transaction.steps = number(steps.len())..number(steps.len() + self.steps.len());
            steps.extend(&self.steps);
        } else {
            return Err(Problem::Mismatch {
                field: "value",
                found: record.value.as_ref().map_or_default(Datum::to_string),
                line: transaction.line,
                invoked: "other operations".to_owned(),
            });
        }
        Ok(())
    }

    /// Reads the value of an event into `self.steps`.
    fn parse(
        &mut self,
        record: &Record,
        scope: Option<Token>,
        answered: bool,
    ) -> Result<(), Problem> {
        let members = match (&record.value, self.is_jepsen, record.f.as_deref()) {
            // Elle does not look at `:f`, and workloads name transactions freely.
            (Some(Datum::Nil), Some(true), None | Some("txn")) => &[],
            (Some(Datum::Vector(members)), Some(true), _) => members.as_slice(),
            (_, _, Some(f)) if f != "txn" => {
                return Err(Problem::UnknownF { found: f.to_owned(), expected: "txn" });
            }
            (_, _, None) if !answered => return Err(record.wrong("f", "txn")),
            (Some(Datum::Vector(members)), ..) => members.as_slice(),
            _ => return Err(record.wrong("value", "a vector of operations")),
        };
        self.steps.clear();
        for member in members {
            let step = self.step(member, scope, answered).ok_or_else(|| Problem::Field {
                field: "value",
                found: member.to_string(),
                expected: match self.history.objects {
                    Objects::Lists => "[\"append\", key, value] or [\"r\", key, values]",
                    Objects::Registers => "[\"w\", key, value] or [\"r\", key, value]",
                },
            })?;
            self.steps.push(step);
        }
        Ok(())
    }

    fn step(&mut self, member: &Datum, scope: Option<Token>, answered: bool) -> Option<Step> {
        let (f, key, value) = match member.members()? {
            [f, key, value] => (f, key, value),
            [f, key] if !answered && matches!(f.word(), Some("r" | "read")) => {
                (f, key, &Datum::Nil)
            }
            _ => return None,
        };
        let key = self.key(key, scope)?;
        let names = &mut self.history.names;
        let call = match (f.word()?, self.history.objects) {
            ("append", Objects::Lists) => Call::Write(Some(value.any_token(names)?)),
            ("w" | "write", Objects::Registers) => Call::Write(value.any_token(names)),
            ("r" | "read", _) if !answered => Call::Unanswered,
            ("r" | "read", Objects::Registers) => Call::Read(value.any_token(names)),
            ("r" | "read", Objects::Lists) if *value == Datum::Nil => Call::ReadPrefix(0),
            ("r" | "read", Objects::Lists) => self.list(key, value.members()?)?,
            _ => return None,
        };
        Some(Step { key, call })
    }

    fn key(&mut self, key: &Datum, scope: Option<Token>) -> Option<u32> {
        let History { names, keys, longest, .. } = &mut self.history;
        let token = key.any_token(names)?;
        Some(*self.keys.entry((scope, token)).or_insert_with(|| {
            let name = scope.map(|scope| format!("{}/{}", names.show(scope), names.show(token)));
            keys.push(name.map_or(token, |name| names.token(&name)));
            longest.push(Vec::new());
            number(keys.len() - 1)
        }))
    }

    fn list(&mut self, key: u32, elements: &[Datum]) -> Option<Call> {
        let History { names, longest, divergent, .. } = &mut self.history;
        self.list.clear();
        for element in elements {
            self.list.push(element.any_token(names)?);
        }
        let longest = &mut longest[key as usize];
        let common = longest.len().min(self.list.len());
        if longest[..common] != self.list[..common] {
            divergent.push(self.list.clone());
            return Some(Call::ReadDivergent(number(divergent.len() - 1)));
        }
        longest.extend(&self.list[common..]);
        Some(Call::ReadPrefix(number(self.list.len())))
    }
}
