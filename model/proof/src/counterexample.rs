//! Formats the result of a search: a counterexample, or a run that reaches a target state.

use crate::instance::{Extent, Instance};
use crate::obligation::Question;
use crate::search::Search;
use crate::smt::{Moment, call, chosen, element, parameter_role, symbol_name, takes};
use crate::syntax::{Meaning, Protocol, Sort, Symbol, Variable, tuples};
use anyhow::Result;

impl Search<'_> {
    /// Shrinks an instance in which the answer to the question is yes, and describes the solver's
    /// model of it.
    pub(crate) fn show(&self, instance: Instance) -> Result<Option<String>> {
        let instance = &self.shrink(instance)?;
        let text = |value: &mut dyn FnMut(String) -> u64| {
            Report { protocol: self.protocol, instance, value }.text(self.question)
        };
        // The first pass only collects the terms whose values the second one needs.
        let mut terms = Vec::new();
        text(&mut |term| {
            terms.push(term);
            0
        });
        Ok(self.values(instance, terms)?.map(|values| text(&mut |term| values[&term])))
    }
}

struct Report<'a> {
    protocol: &'a Protocol,
    instance: &'a Instance,
    /// Returns the value of a term. The set of terms that a report asks for must not depend on the
    /// values returned.
    value: &'a mut dyn FnMut(String) -> u64,
}

impl Report<'_> {
    fn text(&mut self, question: Question<'_>) -> String {
        let protocol = self.protocol;
        let moment = if matches!(question, Question::Initiation(_)) {
            Moment::AFTER
        } else {
            Moment::BEFORE
        };
        let mut sections = vec![
            ("sizes", self.sizes()),
            ("constants", self.facts(moment, |it| matches!(it, Meaning::Constant))),
        ];
        if let Question::Run(target, steps) = question {
            sections
                .push(("initially", self.facts(moment, |it| matches!(it, Meaning::State(None)))));
            let mut actions = Vec::new();
            for step in 0..steps {
                for action in target.choices(protocol, step) {
                    let shown =
                        self.bind(&action.name, &parameter_role(action, step), &action.parameters);
                    actions.extend(((self.value)(takes(action, step)) == 1).then_some(shown));
                }
            }
            sections.push(("actions", actions));
        } else {
            sections.push(("state", self.facts(moment, |it| matches!(it, Meaning::State(_)))));
        }
        if let Some(action) = question.action() {
            sections
                .push(("action", vec![self.bind(&action.name, "parameter", &action.parameters)]));
            sections.push(("changes", self.changes()));
        }
        if let Some(goal) = question.goal().map(|it| &protocol.claims[it]) {
            sections.push(("violates", vec![self.bind(&goal.name, "witness", &goal.variables)]));
        }
        let mut text = String::new();
        for (heading, lines) in sections {
            for (at, line) in lines.iter().enumerate() {
                text.extend([format!("  {:<10} {line}\n", if at == 0 { heading } else { "" })]);
            }
        }
        text
    }

    fn sizes(&self) -> Vec<String> {
        let size =
            |sort: usize| match (&self.protocol.sorts[sort].name, self.instance.extents[sort]) {
                (name, Extent::Naturals(shown)) => {
                    format!("{name}: infinite (the first {shown} are shown)")
                }
                (name, extent) => format!("{name}: {}", extent.named()),
            };
        let sizes: Vec<String> = self.protocol.open_sorts().map(size).collect();
        (!sizes.is_empty()).then(|| sizes.join(", ")).into_iter().collect()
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

    /// Returns a symbol's value for each tuple of arguments, with a label such as `f(a, b)`.
    fn table(&mut self, symbol: &Symbol, moment: Moment) -> Vec<(String, u64)> {
        let sorts = || symbol.parameters.iter().map(|it| it.sort);
        let sizes = sorts().map(|it| self.instance.extent(it).named()).collect();
        let row = |tuple: Vec<u64>| {
            let arguments = || sorts().zip(tuple.iter().copied());
            let term =
                call(&symbol_name(symbol, moment), arguments().map(|(sort, it)| element(sort, it)));
            let shown: Vec<String> = arguments().map(|(sort, it)| self.element(sort, it)).collect();
            let place =
                if shown.is_empty() { String::new() } else { format!("({})", shown.join(", ")) };
            (format!("{}{place}", symbol.name), (self.value)(term))
        };
        tuples(sizes).map(row).collect()
    }

    /// Lists the values of the symbols that `is_meant` selects. Tuples for which a relation is
    /// false are omitted.
    fn facts(&mut self, moment: Moment, is_meant: fn(&Meaning) -> bool) -> Vec<String> {
        let mut lines = Vec::new();
        for symbol in self.protocol.symbols.iter().filter(|it| is_meant(&it.meaning)) {
            let table = self.table(symbol, moment);
            let fact = |(place, value): (String, u64)| match symbol.result {
                Sort::Bool => (value == 1).then_some(place),
                sort @ Sort::Declared(_) => {
                    Some(format!("{place} = {}", self.element(sort, value)))
                }
            };
            let facts: Vec<String> = table.into_iter().filter_map(fact).collect();
            lines.extend(facts.chunks(4).map(|chunk| chunk.join("  ")));
        }
        lines
    }

    fn changes(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        for symbol in
            self.protocol.symbols.iter().filter(|it| matches!(it.meaning, Meaning::State(_)))
        {
            let [before, after] = [Moment::BEFORE, Moment::AFTER].map(|it| self.table(symbol, it));
            for (_, (place, value)) in before.iter().zip(&after).filter(|(old, new)| old != new) {
                lines.push(format!("{place} := {}", self.element(symbol.result, *value)));
            }
        }
        lines
    }

    /// Formats a name followed by the values that the solver has chosen for these variables.
    fn bind(&mut self, name: &str, role: &str, variables: &[Variable]) -> String {
        let bound = variables.iter().zip(chosen(role, variables)).map(|(variable, term)| {
            let value = (self.value)(term);
            format!("{} = {}", variable.name, self.element(variable.sort, value))
        });
        format!("{name}({})", bound.collect::<Vec<_>>().join(", "))
    }
}
