//! Searches small finite instances for a state that answers a question with yes, and shows that state.

use crate::obligation::Question;
use crate::smt::{Encoder, Moment, call, chosen, element, size, symbol_name};
use crate::solver::{Answer, Solver};
use crate::syntax::{Meaning, Protocol, Sort, Symbol, Variable, tuples};
use anyhow::{Context, Result, bail};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most elements of a sort in an instance.
pub(crate) const SIZE_MAX: u64 = 5;
/// The time for one instance. Showing that a large instance has no counterexample can take much longer.
const TIME_LIMIT: Duration = Duration::from_secs(20);

/// The search for the finite instances of one question.
pub(crate) struct Search<'a> {
    pub(crate) protocol: &'a Protocol,
    pub(crate) solver: &'a Solver,
    pub(crate) question: Question<'a>,
}

impl Search<'_> {
    fn ask(&self, sizes: &[u64], commands: &str) -> Result<Answer> {
        let script = Encoder::script(self.protocol, self.question, Some(sizes)) + commands;
        self.solver.ask(&script, 0, TIME_LIMIT)
    }

    fn has_instance(&self, sizes: &[u64]) -> Result<bool> {
        Ok(matches!(self.ask(sizes, "")?, Answer::Satisfiable(_)))
    }

    /// Whether there is an instance in which every sort has so many elements.
    pub(crate) fn has_instance_of(&self, size: u64) -> Result<bool> {
        self.has_instance(&self.uniform(size))
    }

    fn uniform(&self, size: u64) -> Vec<u64> {
        self.protocol.sorts.iter().map(|it| it.fixed_size().unwrap_or(size)).collect()
    }

    /// Returns the least size for which [`Self::has_instance_of`] is true.
    pub(crate) fn least_size(&self) -> Result<Option<u64>> {
        for size in 1..=SIZE_MAX {
            if self.has_instance_of(size)? {
                return Ok(Some(size));
            }
        }
        Ok(None)
    }

    /// Returns a counterexample in words. Each sort in turn is made as small as it can be.
    pub(crate) fn counterexample(&self) -> Result<Option<String>> {
        let Some(size) = self.least_size()? else { return Ok(None) };
        let mut sizes = self.uniform(size);
        for sort in (0..sizes.len()).filter(|&it| self.protocol.sorts[it].elements.is_empty()) {
            sizes[sort] = 1;
            while sizes[sort] < size && !self.has_instance(&sizes)? {
                sizes[sort] += 1;
            }
        }
        // The first pass only collects the terms whose values the second one needs.
        let mut terms = Vec::new();
        self.show(&sizes, &mut |term| {
            terms.push(term);
            0
        });
        let commands: String =
            terms.iter().flat_map(|term| ["(get-value (", term, "))\n"]).collect();
        let Answer::Satisfiable(output) = self.ask(&sizes, &commands)? else { return Ok(None) };
        let values = output.split("((").skip(1).map(number_of).collect::<Result<Vec<u64>>>()?;
        if values.len() != terms.len() {
            bail!("the solver gave {} values for {} terms", values.len(), terms.len());
        }
        let values: BTreeMap<String, u64> = terms.into_iter().zip(values).collect();
        Ok(Some(self.show(&sizes, &mut |term| values[&term])))
    }

    fn element(&self, sort: Sort, number: u64) -> String {
        if let Some(name) = self.protocol.element_name(sort, number) {
            return name.to_owned();
        }
        match sort {
            Sort::Bool => (number == 1).to_string(),
            Sort::Declared(sort) if self.protocol.sorts[sort].is_ordered => number.to_string(),
            Sort::Declared(_) => format!("{}{number}", self.protocol.sort_name(sort)),
        }
    }

    /// Returns each place of a symbol in words, with its value.
    fn table(
        &self,
        (symbol, moment): (&Symbol, Moment),
        sizes: &[u64],
        value: &mut dyn FnMut(String) -> u64,
    ) -> Vec<(String, u64)> {
        let sorts = || symbol.parameters.iter().map(|it| it.sort);
        let row = |tuple: Vec<u64>| {
            let arguments = || sorts().zip(tuple.iter().copied());
            let term =
                call(&symbol_name(symbol, moment), arguments().map(|(sort, it)| element(sort, it)));
            let shown: Vec<String> = arguments().map(|(sort, it)| self.element(sort, it)).collect();
            let place =
                if shown.is_empty() { String::new() } else { format!("({})", shown.join(", ")) };
            (format!("{}{place}", symbol.name), value(term))
        };
        tuples(sorts().map(|it| size(sizes, it)).collect()).map(row).collect()
    }

    fn show(&self, sizes: &[u64], value: &mut dyn FnMut(String) -> u64) -> String {
        let (protocol, action) = (self.protocol, self.question.action());
        let is_initial = matches!(self.question, Question::Initiation(_));
        let counts = protocol.sorts.iter().zip(sizes).filter(|it| it.0.elements.is_empty());
        let counts = counts.map(|(sort, size)| format!("{}: {size}", sort.name));
        let mut sections = vec![("sizes", vec![counts.collect::<Vec<_>>().join(", ")])];
        let (mut constants, mut state, mut changes) = (Vec::new(), Vec::new(), Vec::new());
        for symbol in &protocol.symbols {
            let lines = match symbol.meaning {
                Meaning::Definition(_) => continue,
                Meaning::Constant => &mut constants,
                Meaning::State(_) => &mut state,
            };
            let moment = if is_initial { Moment::After } else { Moment::Before };
            let before = self.table((symbol, moment), sizes, value);
            let fact = |(place, value): &(String, u64)| match symbol.result {
                Sort::Bool => (*value == 1).then(|| place.clone()),
                sort @ Sort::Declared(_) => {
                    Some(format!("{place} = {}", self.element(sort, *value)))
                }
            };
            let facts: Vec<String> = before.iter().filter_map(fact).collect();
            lines.extend(facts.chunks(4).map(|chunk| chunk.join("  ")));
            if action.is_some() && matches!(symbol.meaning, Meaning::State(_)) {
                let after = self.table((symbol, Moment::After), sizes, value).into_iter();
                let differing = after.filter(|row| !before.contains(row));
                changes.extend(
                    differing.map(|(place, it)| {
                        format!("{place} := {}", self.element(symbol.result, it))
                    }),
                );
            }
        }
        let mut bind = |name: &str, role: &str, variables: &[Variable]| {
            let bound = variables.iter().zip(chosen(role, variables));
            let bound = bound
                .map(|(it, term)| format!("{} = {}", it.name, self.element(it.sort, value(term))));
            vec![format!("{name}({})", bound.collect::<Vec<_>>().join(", "))]
        };
        sections.extend([("constants", constants), ("state", state)]);
        sections.extend(action.map(|it| ("action", bind(&it.name, "parameter", &it.parameters))));
        sections.push(("changes", changes));
        let goal = self.question.goal().map(|goal| &protocol.claims[goal]);
        sections.extend(goal.map(|it| ("violates", bind(&it.name, "witness", &it.variables))));
        let mut text = String::new();
        for (heading, lines) in sections {
            for (at, line) in lines.iter().enumerate() {
                text.extend([format!("  {:<10} {line}\n", if at == 0 { heading } else { "" })]);
            }
        }
        text
    }
}

/// Reads the value at the end of the solver's answer to one `get-value`.
fn number_of(answer: &str) -> Result<u64> {
    let value =
        answer.trim_end().trim_end_matches(')').rsplit([' ', '\n', '.']).next().unwrap_or_default();
    match value {
        "true" => Ok(1),
        "false" => Ok(0),
        number => number.parse().with_context(|| format!("the solver gave no element: {answer}")),
    }
}
