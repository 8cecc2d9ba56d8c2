//! Executes a protocol's actions on concrete values. A value is a number below the size of its
//! sort. `false` is 0 and `true` is 1, an ordered sort is ordered by its numbers, and the elements
//! of an enumeration are numbered from 0.

use crate::syntax::{
    ARITY_MAX, ClaimKind, Expression, Meaning, Operator, Protocol, Sort, Symbol, Variable, tuples,
};
use anyhow::{Context, Result, bail, ensure};
use std::collections::BTreeMap;
use std::sync::Arc;

/// One instance of a protocol: the sizes of its sorts, and the values of its constants.
pub trait Structure {
    /// Returns the number of elements of a sort. Quantifiers range over the numbers below that
    /// size. This method is never called for an enumeration.
    fn size(&self, sort: &str) -> u64;

    /// Returns the value of a constant for these arguments.
    ///
    /// # Panics
    ///
    /// The default implementation panics, so a structure for a protocol with constants must
    /// override it.
    fn constant(&self, name: &str, _arguments: &[u64]) -> u64 {
        panic!("the structure gives no value to the constant `{name}`")
    }

    /// Formats an element for an error message.
    fn describe(&self, _sort: &str, value: u64) -> String {
        value.to_string()
    }
}

type Place = [u64; ARITY_MAX];

/// The values of a protocol's `state` symbols. Clones share their data until one of them changes
/// it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct State {
    /// For each symbol, the argument tuples that an action has assigned, with their values. All
    /// other tuples have their initial values.
    assigned: Vec<Option<Arc<BTreeMap<Place, u64>>>>,
}

fn place(arguments: &[u64]) -> Place {
    std::array::from_fn(|at| arguments.get(at).copied().unwrap_or_default())
}

impl Protocol {
    /// Returns the initial state. A `state` symbol without an initial value starts with the
    /// element 0.
    #[must_use]
    pub fn initial(&self) -> State {
        State { assigned: vec![None; self.symbols.len()] }
    }

    /// Takes an action.
    ///
    /// # Errors
    ///
    /// If a guard is false, or the protocol has no such action. Also if a sort is empty, or if an
    /// argument or an assigned value is outside its sort, where no quantifier would see it. After
    /// an error, the state is unchanged.
    pub fn step(
        &self,
        state: &mut State,
        structure: &dyn Structure,
        action: &str,
        arguments: &[u64],
    ) -> Result<()> {
        let found = self.actions.iter().find(|it| it.name == action);
        let found = found.with_context(|| format!("no action is called `{action}`"))?;
        let (wanted, given) = (found.parameters.len(), arguments.len());
        ensure!(wanted == given, "`{action}` has {wanted} parameters, but got {given} arguments");
        let mut evaluator = Evaluator::new(self, state, structure, arguments);
        if let Some(sort) =
            self.sorts.iter().find(|it| it.elements.is_empty() && structure.size(&it.name) == 0)
        {
            bail!("the structure gives the sort `{}` no element", sort.name);
        }
        for (parameter, value) in found.parameters.iter().zip(arguments) {
            evaluator.check_range(action, parameter.sort, *value)?;
        }
        if let Some(guard) = found.guards.iter().find(|it| !evaluator.holds(&it.formula, 0)) {
            let shown = self.show_values(&found.parameters, arguments, structure);
            bail!("{action}({shown}) violates the guard `{}`", guard.name);
        }
        let mut assignments = Vec::new();
        for update in &found.updates {
            for values in tuples(evaluator.sizes(&update.variables)) {
                evaluator.stack.extend(values);
                let mut place = Place::default();
                for (component, argument) in place.iter_mut().zip(&update.arguments) {
                    *component = evaluator.value(argument, 0);
                }
                assignments.push((update.symbol, place, evaluator.value(&update.value, 0)));
                evaluator.stack.truncate(given);
            }
        }
        for (symbol, place, value) in &assignments {
            let Symbol { parameters, result, .. } = &self.symbols[*symbol];
            let components = parameters.iter().map(|it| it.sort).zip(place);
            for (sort, value) in components.chain([(*result, value)]) {
                evaluator.check_range(action, sort, *value)?;
            }
        }
        for (symbol, place, value) in assignments {
            Arc::make_mut(state.assigned[symbol].get_or_insert_default()).insert(place, value);
        }
        Ok(())
    }

    /// Returns the value of a state symbol, a definition or a constant, or the number of an
    /// enumeration's element.
    ///
    /// # Panics
    ///
    /// If the protocol has no symbol with this name and this number of parameters.
    #[must_use]
    pub fn value(
        &self,
        state: &State,
        structure: &dyn Structure,
        name: &str,
        arguments: &[u64],
    ) -> u64 {
        let is_meant = |it: &Symbol| it.name == name && it.parameters.len() == arguments.len();
        let Some(symbol) = self.symbols.iter().position(is_meant) else {
            panic!("no symbol `{name}` has {} parameters", arguments.len());
        };
        Evaluator::new(self, state, structure, arguments).apply(symbol, 0)
    }

    /// Returns the name of the first axiom, invariant, lemma or theorem that is false in a state.
    /// Use this to test that a structure satisfies the axioms. It tries every value of every
    /// variable, so it is practical only for small structures.
    #[must_use]
    pub fn violated(&self, state: &State, structure: &dyn Structure) -> Option<&str> {
        let mut evaluator = Evaluator::new(self, state, structure, &[]);
        let mut claims = self.claims.iter();
        claims
            .find(|it| evaluator.is_ever(false, &it.variables, &it.body, 0))
            .map(|it| it.name.as_str())
    }

    /// Checks that a structure satisfies the axioms, so that the proof applies to it. This tries
    /// every value of every variable, so it is practical only for small structures.
    ///
    /// # Errors
    ///
    /// If an axiom is false. The error names the axiom, and values of its variables that refute it.
    pub fn check_axioms(&self, structure: &dyn Structure) -> Result<()> {
        let state = self.initial();
        let mut evaluator = Evaluator::new(self, &state, structure, &[]);
        for axiom in self.claims.iter().filter(|it| it.kind == ClaimKind::Axiom) {
            if !evaluator.is_ever(false, &axiom.variables, &axiom.body, 0) {
                continue;
            }
            let refutes = |values: &Vec<u64>| {
                !Evaluator::new(self, &state, structure, values).holds(&axiom.body, 0)
            };
            let values =
                tuples(evaluator.sizes(&axiom.variables)).find(refutes).unwrap_or_default();
            let shown = self.show_values(&axiom.variables, &values, structure);
            bail!("the axiom {}({shown}) is false", axiom.name);
        }
        Ok(())
    }

    /// Lists variables with their values, as in `n = 2, t = 0`.
    fn show_values(
        &self,
        variables: &[Variable],
        values: &[u64],
        structure: &dyn Structure,
    ) -> String {
        let show = |(variable, value): (&Variable, &u64)| {
            let describe = || structure.describe(self.sort_name(variable.sort), *value);
            let value =
                self.element_name(variable.sort, *value).map_or_else(describe, str::to_owned);
            format!("{} = {value}", variable.name)
        };
        variables.iter().zip(values).map(show).collect::<Vec<_>>().join(", ")
    }
}

struct Evaluator<'a> {
    protocol: &'a Protocol,
    state: &'a State,
    structure: &'a dyn Structure,
    /// The values of the variables in scope. The methods' `frame` argument is the position of the
    /// current declaration's outermost variable in this stack.
    stack: Vec<u64>,
}

impl<'a> Evaluator<'a> {
    fn new(
        protocol: &'a Protocol,
        state: &'a State,
        structure: &'a dyn Structure,
        arguments: &[u64],
    ) -> Self {
        let mut stack = Vec::with_capacity(16);
        stack.extend(arguments);
        Self { protocol, state, structure, stack }
    }

    fn size(&self, sort: Sort) -> u64 {
        let Sort::Declared(sort) = sort else { return 2 };
        let sort = &self.protocol.sorts[sort];
        sort.fixed_size().unwrap_or_else(|| self.structure.size(&sort.name))
    }

    fn check_range(&self, action: &str, sort: Sort, value: u64) -> Result<()> {
        let (size, name) = (self.size(sort), self.protocol.sort_name(sort));
        ensure!(
            value < size,
            "`{action}` uses the element {value} of `{name}`, whose size is {size}"
        );
        Ok(())
    }

    fn sizes(&self, variables: &[Variable]) -> Vec<u64> {
        variables.iter().map(|it| self.size(it.sort)).collect()
    }

    fn holds(&mut self, formula: &Expression, frame: usize) -> bool {
        self.value(formula, frame) != 0
    }

    /// Returns whether some assignment to the variables gives a formula this truth value.
    fn is_ever(
        &mut self,
        truth: bool,
        variables: &[Variable],
        formula: &Expression,
        frame: usize,
    ) -> bool {
        let Some((first, rest)) = variables.split_first() else {
            return self.holds(formula, frame) == truth;
        };
        (0..self.size(first.sort)).any(|value| {
            self.stack.push(value);
            let is_found = self.is_ever(truth, rest, formula, frame);
            self.stack.pop();
            is_found
        })
    }

    fn value(&mut self, expression: &Expression, frame: usize) -> u64 {
        match expression {
            Expression::Literal(truth) => u64::from(*truth),
            Expression::Zero(_) => 0,
            Expression::Element(_, number) => *number,
            Expression::Variable(position) => self.stack[frame + position],
            Expression::Apply(symbol, arguments) => {
                // Evaluate all arguments before pushing any, because an argument may bind variables
                // of its own on the stack.
                let values: Vec<u64> = arguments.iter().map(|it| self.value(it, frame)).collect();
                let inner = self.stack.len();
                self.stack.extend(values);
                let value = self.apply(*symbol, inner);
                self.stack.truncate(inner);
                value
            }
            Expression::Not(operand) => u64::from(!self.holds(operand, frame)),
            Expression::Binary(operator, operands) => {
                let [left, right] = &**operands;
                u64::from(match operator {
                    Operator::And => self.holds(left, frame) && self.holds(right, frame),
                    Operator::Or => self.holds(left, frame) || self.holds(right, frame),
                    Operator::Implies => !self.holds(left, frame) || self.holds(right, frame),
                    Operator::Equal => self.value(left, frame) == self.value(right, frame),
                    Operator::AtMost(_) => self.value(left, frame) <= self.value(right, frame),
                })
            }
            Expression::If(operands) => {
                let branch = if self.holds(&operands[0], frame) { 1 } else { 2 };
                self.value(&operands[branch], frame)
            }
            Expression::Forall(variables, body) => {
                u64::from(!self.is_ever(false, variables, body, frame))
            }
            Expression::Exists(variables, body) => {
                u64::from(self.is_ever(true, variables, body, frame))
            }
        }
    }

    /// Applies a symbol to the arguments on the stack, starting at position `frame`.
    fn apply(&mut self, symbol: usize, frame: usize) -> u64 {
        let Symbol { name, meaning, .. } = &self.protocol.symbols[symbol];
        let arguments = &self.stack[frame..];
        match meaning {
            Meaning::Constant => self.structure.constant(name, arguments),
            Meaning::Definition(body) => self.value(body, frame),
            Meaning::State(initial) => {
                let assigned = self.state.assigned[symbol].as_ref();
                let assigned = assigned.and_then(|it| it.get(&place(arguments))).copied();
                assigned.unwrap_or_else(|| initial.as_ref().map_or(0, |it| self.value(it, frame)))
            }
        }
    }
}
