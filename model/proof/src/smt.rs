//! Translates a question into SMT-LIB.
//!
//! For a proof, every `sort` is uninterpreted, so the answer holds for any number of elements, finite or not. For a
//! counterexample, every sort is an enumeration and every quantifier is expanded, so the solver always decides.

use crate::obligation::Question;
use crate::syntax::{
    Action, Claim, Expression, Meaning, Operator, Protocol, Sort, Symbol, Variable, tuples,
};

/// Which state an expression is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Moment {
    Before,
    /// After the action, or initially if there is no action.
    After,
}

pub(crate) struct Encoder<'a> {
    protocol: &'a Protocol,
    /// The size of each sort, in a finite instance.
    sizes: Option<&'a [u64]>,
    lines: Vec<String>,
}

/// Returns `(head argument ...)`, or the head alone without arguments.
pub(crate) fn call(head: &str, arguments: impl IntoIterator<Item = String>) -> String {
    let arguments: Vec<String> = arguments.into_iter().collect();
    if arguments.is_empty() { head.to_owned() } else { format!("({head} {})", arguments.join(" ")) }
}

/// Joins formulas by `and` or `or`, whose neutral element is `unit`.
fn join(connective: &str, unit: &str, formulas: impl IntoIterator<Item = String>) -> String {
    call(connective, [unit.to_owned(), unit.to_owned()].into_iter().chain(formulas))
}

/// The solver's name of a symbol. A name in a source has no dot, so these never collide with the solver's own.
pub(crate) fn symbol_name(symbol: &Symbol, moment: Moment) -> String {
    let is_after = moment == Moment::After && !matches!(symbol.meaning, Meaning::Constant);
    format!("{}.{}", if is_after { "after" } else { "before" }, symbol.name)
}

/// The solver's names of an action's parameters, or of a goal's variables.
pub(crate) fn chosen(role: &str, variables: &[Variable]) -> Vec<String> {
    variables.iter().map(|it| format!("{role}.{}", it.name)).collect()
}

/// The solver's name of an element of a finite instance. It ends with the element's number.
pub(crate) fn element(sort: Sort, number: u64) -> String {
    match sort {
        Sort::Bool => (number == 1).to_string(),
        Sort::Declared(sort) => format!("element.{sort}.{number}"),
    }
}

pub(crate) fn size(sizes: &[u64], sort: Sort) -> u64 {
    match sort {
        Sort::Bool => 2,
        Sort::Declared(sort) => sizes[sort],
    }
}

impl<'a> Encoder<'a> {
    /// Returns a script that is satisfiable exactly if the answer to the question is yes.
    pub(crate) fn script(
        protocol: &'a Protocol,
        question: Question<'_>,
        sizes: Option<&'a [u64]>,
    ) -> String {
        let mut encoder = Self {
            protocol,
            sizes,
            lines: vec![format!("; {}\n(set-logic UFDT)", protocol.describe(question))],
        };
        (0..protocol.sorts.len()).for_each(|sort| encoder.declare_sort(sort));
        protocol.symbols.iter().for_each(|symbol| encoder.declare_before(symbol));
        for claim in protocol.assumptions(question, sizes.is_some()) {
            let body =
                |scope: &mut Vec<String>| encoder.expression(&claim.body, scope, Moment::Before);
            encoder.assert(&encoder.quantified("forall", &claim.variables, &mut Vec::new(), &body));
        }
        if let Some(action) = question.action() {
            let mut scope = encoder.choose("parameter", &action.parameters);
            for guard in &action.guards {
                encoder.assert(&encoder.expression(&guard.formula, &mut scope, Moment::Before));
            }
        }
        match question {
            Question::Initiation(goal) | Question::Consecution(_, goal) => {
                (0..protocol.symbols.len())
                    .for_each(|it| encoder.declare_after(it, question.action()));
                encoder.refute(&protocol.claims[goal], Moment::After);
            }
            Question::Consequence(goal) | Question::Substance(goal) => {
                encoder.refute(&protocol.claims[goal], Moment::Before);
            }
            Question::Enabled(_) | Question::Consistency => {}
        }
        encoder.lines.join("\n") + "\n(check-sat)\n"
    }

    fn assert(&mut self, formula: &str) {
        self.lines.push(format!("(assert {formula})"));
    }

    fn sort(&self, sort: Sort) -> String {
        if sort == Sort::Bool {
            "Bool".to_owned()
        } else {
            format!("sort.{}", self.protocol.sort_name(sort))
        }
    }

    fn declare_sort(&mut self, index: usize) {
        let (sort, name) = (Sort::Declared(index), self.sort(Sort::Declared(index)));
        let (zero, at_most) = (format!("zero.{index}"), format!("at_most.{index}"));
        let is_ordered = self.protocol.sorts[index].is_ordered;
        let fixed_size = self.protocol.sorts[index].fixed_size();
        let Some(size) = fixed_size.or(self.sizes.map(|it| it[index])) else {
            self.lines.push(format!("(declare-sort {name} 0)"));
            self.lines.extend(is_ordered.then(|| {
                format!(
                    "(declare-const {zero} {name})
(declare-fun {at_most} ({name} {name}) Bool)
(assert (forall ((a {name})) ({at_most} {zero} a)))
(assert (forall ((a {name}) (b {name})) (or ({at_most} a b) ({at_most} b a))))
(assert (forall ((a {name}) (b {name})) (=> (and ({at_most} a b) ({at_most} b a)) (= a b))))
(assert (forall ((a {name}) (b {name}) (c {name})) (=> (and ({at_most} a b) ({at_most} b c)) ({at_most} a c))))"
                )
            }));
            return;
        };
        let elements: Vec<String> = (0..size).map(|it| element(sort, it)).collect();
        self.lines.push(format!("(declare-datatype {name} (({})))", elements.join(") (")));
        if is_ordered {
            self.lines.push(format!("(define-fun {zero} () {name} {})", elements[0]));
            self.lines.push(format!("(declare-fun {at_most} ({name} {name}) Bool)"));
            for pair in tuples(vec![size; 2]) {
                let [left, right] = [pair[0], pair[1]].map(|it| element(sort, it));
                self.assert(&format!("(= ({at_most} {left} {right}) {})", pair[0] <= pair[1]));
            }
        }
    }

    fn binders(&self, names: &[String], variables: &[Variable]) -> String {
        let binder = |(name, variable): (&String, &Variable)| {
            format!("({name} {})", self.sort(variable.sort))
        };
        names.iter().zip(variables).map(binder).collect::<Vec<_>>().join(" ")
    }

    /// Declares a symbol without a meaning, or defines it by a body over the parameters that [`chosen`] names.
    fn declare(&mut self, symbol: &Symbol, moment: Moment, body: Option<String>) {
        let (name, result) = (symbol_name(symbol, moment), self.sort(symbol.result));
        self.lines.push(if let Some(body) = body {
            let parameters = self.binders(&chosen("at", &symbol.parameters), &symbol.parameters);
            format!("(define-fun {name} ({parameters}) {result} {body})")
        } else {
            let sorts: Vec<String> =
                symbol.parameters.iter().map(|it| self.sort(it.sort)).collect();
            format!("(declare-fun {name} ({}) {result})", sorts.join(" "))
        });
    }

    fn body(&self, symbol: &Symbol, body: &Expression, moment: Moment) -> String {
        self.expression(body, &mut chosen("at", &symbol.parameters), moment)
    }

    fn declare_before(&mut self, symbol: &Symbol) {
        let body = match &symbol.meaning {
            Meaning::Definition(body) => Some(self.body(symbol, body, Moment::Before)),
            Meaning::Constant | Meaning::State(_) => None,
        };
        self.declare(symbol, Moment::Before, body);
    }

    fn declare_after(&mut self, index: usize, action: Option<&Action>) {
        let symbol = &self.protocol.symbols[index];
        let body = match (&symbol.meaning, action) {
            (Meaning::Constant, _) => return,
            (Meaning::Definition(body), _) => Some(self.body(symbol, body, Moment::After)),
            (Meaning::State(initial), None) => {
                initial.as_ref().map(|it| self.body(symbol, it, Moment::Before))
            }
            (Meaning::State(_), Some(action)) => Some(self.updated(index, action)),
        };
        self.declare(symbol, Moment::After, body);
    }

    /// Returns the value of a `state` after an action.
    fn updated(&self, index: usize, action: &Action) -> String {
        let symbol = &self.protocol.symbols[index];
        let place = chosen("at", &symbol.parameters);
        let mut value = call(&symbol_name(symbol, Moment::Before), place.clone());
        for update in action.updates.iter().filter(|it| it.symbol == index) {
            // Each variable of the update stands for the component of the place at which it is an argument.
            let mut scope = chosen("parameter", &action.parameters);
            for _ in &update.variables {
                let is_variable =
                    |it: &Expression| matches!(it, Expression::Variable(at) if *at == scope.len());
                let component = update.arguments.iter().position(is_variable);
                scope.push(place[component.expect("the parser has checked this")].clone());
            }
            let mut encode = |expression| self.expression(expression, &mut scope, Moment::Before);
            let equalities = place
                .iter()
                .zip(&update.arguments)
                .map(|(at, it)| format!("(= {at} {})", encode(it)));
            let is_assigned = join("and", "true", equalities);
            value = format!("(ite {is_assigned} {} {value})", encode(&update.value));
        }
        value
    }

    /// Declares a constant for each variable, and returns their names.
    fn choose(&mut self, role: &str, variables: &[Variable]) -> Vec<String> {
        let names = chosen(role, variables);
        for (name, variable) in names.iter().zip(variables) {
            self.lines.push(format!("(declare-const {name} {})", self.sort(variable.sort)));
        }
        names
    }

    /// Asserts that a claim is false for some values. If the claim has a measure, it holds for all smaller values: an
    /// ordered sort is well-founded, so a claim that fails has a least counterexample.
    fn refute(&mut self, claim: &Claim, moment: Moment) {
        let mut witness = self.choose("witness", &claim.variables);
        self.assert(&format!("(not {})", self.expression(&claim.body, &mut witness, moment)));
        if claim.measure.is_empty() {
            return;
        }
        let hypothesis = |scope: &mut Vec<String>| {
            let is_smaller =
                claim.measure.iter().rev().fold("false".to_owned(), |rest, (measure, sort)| {
                    let other = self.expression(measure, scope, moment);
                    let own = self.expression(measure, &mut witness.clone(), moment);
                    format!(
                        "(or (not (at_most.{sort} {own} {other})) (and (= {other} {own}) {rest}))"
                    )
                });
            format!("(=> {is_smaller} {})", self.expression(&claim.body, scope, moment))
        };
        self.assert(&self.quantified("forall", &claim.variables, &mut Vec::new(), &hypothesis));
    }

    fn quantified(
        &self,
        quantifier: &str,
        variables: &[Variable],
        scope: &mut Vec<String>,
        body: &dyn Fn(&mut Vec<String>) -> String,
    ) -> String {
        let outer = scope.len();
        let mut body_with = |names: Vec<String>| {
            scope.extend(names);
            let body = body(scope);
            scope.truncate(outer);
            body
        };
        if let Some(sizes) = self.sizes {
            let values = tuples(variables.iter().map(|it| size(sizes, it.sort)).collect());
            let names = |tuple: Vec<u64>| {
                variables.iter().zip(tuple).map(|(it, at)| element(it.sort, at)).collect()
            };
            let instances = values.map(names).map(body_with);
            if quantifier == "forall" {
                join("and", "true", instances)
            } else {
                join("or", "false", instances)
            }
        } else if variables.is_empty() {
            body_with(Vec::new())
        } else {
            let names = chosen("bound", variables);
            format!("({quantifier} ({}) {})", self.binders(&names, variables), body_with(names))
        }
    }

    fn expression(
        &self,
        expression: &Expression,
        scope: &mut Vec<String>,
        moment: Moment,
    ) -> String {
        let (head, operands) = match expression {
            Expression::Literal(truth) => return truth.to_string(),
            Expression::Zero(sort) => return format!("zero.{sort}"),
            Expression::Element(sort, number) => return element(Sort::Declared(*sort), *number),
            Expression::Variable(position) => return scope[*position].clone(),
            Expression::Forall(variables, body) => {
                return self.quantified("forall", variables, scope, &|it| {
                    self.expression(body, it, moment)
                });
            }
            Expression::Exists(variables, body) => {
                return self.quantified("exists", variables, scope, &|it| {
                    self.expression(body, it, moment)
                });
            }
            Expression::Apply(symbol, arguments) => {
                (symbol_name(&self.protocol.symbols[*symbol], moment), &arguments[..])
            }
            Expression::Not(operand) => ("not".to_owned(), std::slice::from_ref(&**operand)),
            Expression::If(operands) => ("ite".to_owned(), &operands[..]),
            Expression::Binary(operator, operands) => {
                let head = match operator {
                    Operator::And => "and".to_owned(),
                    Operator::Or => "or".to_owned(),
                    Operator::Implies => "=>".to_owned(),
                    Operator::Equal => "=".to_owned(),
                    Operator::AtMost(sort) => format!("at_most.{sort}"),
                };
                (head, &operands[..])
            }
        };
        call(&head, operands.iter().map(|it| self.expression(it, scope, moment)))
    }
}
