//! Analyzes the quantifier structure of a question, to tell whether it is in the decidable
//! fragment.
//!
//! A solver proves a formula by instantiating its universal variables with terms. One sort *yields*
//! another if instantiating a variable of the first sort creates a new term of the second. That
//! happens if the variable is an argument of a function, or if an existential quantifier depends on
//! it. If no sort yields itself, directly or indirectly, there are only finitely many
//! instantiations, and so the question is decidable (Padon et al., "Paxos Made EPR", OOPSLA 2017).

use crate::obligation::Question;
use crate::smt::Moment;
use crate::syntax::{Action, Claim, Expression, Meaning, Operator, Protocol, Sort, Variable};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Whether a formula is asserted, denied or both. A formula on either side of `==` is both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Polarity {
    Asserted,
    Denied,
    Both,
}

impl Polarity {
    fn opposite(self) -> Self {
        match self {
            Self::Asserted => Self::Denied,
            Self::Denied => Self::Asserted,
            Self::Both => Self::Both,
        }
    }
}

/// The facts about a term that the analysis needs.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Term {
    /// The sorts of the universal variables that the term depends on.
    sorts: BTreeSet<usize>,
    /// The term's sort, if the term may itself be a universal variable.
    variable: Option<usize>,
}

pub(crate) struct Quantifiers<'p> {
    protocol: &'p Protocol,
    action: Option<&'p Action>,
    /// The name of the claim or action that is being analyzed.
    place: &'p str,
    /// Each pair of sorts in which the first yields the second, with a description of the cause.
    yields: BTreeMap<(usize, usize), String>,
    /// The sorts with a universal variable that is compared, or asserted to equal a term.
    compared: BTreeSet<usize>,
    applications: BTreeMap<(usize, Vec<Term>, Polarity, Moment), Term>,
}

impl<'p> Quantifiers<'p> {
    pub(crate) fn of(protocol: &'p Protocol, question: Question<'p>) -> Self {
        let mut this = Self {
            protocol,
            action: question.action(),
            place: "",
            yields: BTreeMap::new(),
            compared: BTreeSet::new(),
            applications: BTreeMap::new(),
        };
        for claim in protocol.assumptions(question, false) {
            this.claim(claim, Polarity::Asserted, Moment::BEFORE);
        }
        if let Some(action) = this.action {
            this.place = &action.name;
            let mut scope = vec![Term::default(); action.parameters.len()];
            for guard in &action.guards {
                this.read(&guard.formula, &mut scope, Polarity::Asserted, Moment::BEFORE);
            }
        }
        if let Some(goal) = question.goal().map(|it| &protocol.claims[it]) {
            let is_lemma = matches!(question, Question::Consequence(_));
            let moment = if is_lemma { Moment::BEFORE } else { Moment::AFTER };
            this.claim(goal, Polarity::Denied, moment);
            if !goal.measure.is_empty() {
                this.claim(goal, Polarity::Asserted, moment);
            }
        }
        this
    }

    /// Returns whether duplicating an element of this sort turns every model into another model. If
    /// so, every larger size has a model too (Claessen et al., "Sort It Out with Monotonicity",
    /// CADE 2011).
    pub(crate) fn can_grow(&self, sort: usize) -> bool {
        !self.compared.contains(&sort)
    }

    /// Describes a shortest cycle of sorts, if there is one.
    pub(crate) fn cycle(&self) -> Option<String> {
        let mut paths: VecDeque<Vec<usize>> =
            self.protocol.open_sorts().map(|it| vec![it]).collect();
        let mut seen = BTreeSet::new();
        while let Some(path) = paths.pop_front() {
            let (first, last) = (path[0], path[path.len() - 1]);
            for &(_, next) in self.yields.keys().filter(|it| it.0 == last) {
                let longer = [&path[..], &[next]].concat();
                if next == first {
                    let name = |sort: usize| &self.protocol.sorts[sort].name;
                    let step = |it: &[usize]| {
                        let cause = &self.yields[&(it[0], it[1])];
                        format!("{cause} leads from `{}` to `{}`", name(it[0]), name(it[1]))
                    };
                    return Some(longer.windows(2).map(step).collect::<Vec<_>>().join(", and "));
                }
                paths.extend(seen.insert((first, next)).then_some(longer));
            }
        }
        None
    }

    fn claim(&mut self, claim: &'p Claim, polarity: Polarity, moment: Moment) {
        self.place = &claim.name;
        let term = |it: &Variable| match polarity {
            Polarity::Denied => Term::default(),
            Polarity::Asserted | Polarity::Both => self.universal(it.sort),
        };
        let mut scope = claim.variables.iter().map(term).collect();
        self.read(&claim.body, &mut scope, polarity, moment);
        for (measure, _) in &claim.measure {
            self.read(measure, &mut scope, Polarity::Both, moment);
        }
    }

    /// Returns the index of a sort, or `None` if the sort has a fixed size.
    fn open(&self, sort: Sort) -> Option<usize> {
        self.protocol.open_sorts().find(|it| Sort::Declared(*it) == sort)
    }

    fn universal(&self, sort: Sort) -> Term {
        Term { sorts: self.open(sort).into_iter().collect(), variable: self.open(sort) }
    }

    /// Returns a new term of `sort` that depends on universal variables of `sorts`, and records
    /// that each of those sorts yields `sort`.
    fn create(&mut self, sorts: BTreeSet<usize>, sort: Sort, cause: &str) -> Term {
        let Some(to) = self.open(sort) else { return Term::default() };
        for &from in &sorts {
            self.yields.entry((from, to)).or_insert_with(|| format!("{cause} in `{}`", self.place));
        }
        Term { sorts, variable: None }
    }

    fn read(
        &mut self,
        expression: &Expression,
        scope: &mut Vec<Term>,
        polarity: Polarity,
        moment: Moment,
    ) -> Term {
        let mut read = |operand, polarity| self.read(operand, scope, polarity, moment);
        match expression {
            Expression::Literal(_) | Expression::Zero(_) | Expression::Element(..) => {}
            Expression::Variable(position) => return scope[*position].clone(),
            Expression::Apply(symbol, arguments) => {
                let arguments = arguments.iter().map(|it| read(it, Polarity::Both)).collect();
                return self.apply(*symbol, arguments, polarity, moment);
            }
            Expression::Not(operand) => _ = read(operand, polarity.opposite()),
            Expression::If(operands) => {
                read(&operands[0], Polarity::Both);
                return either(read(&operands[1], polarity), read(&operands[2], polarity));
            }
            Expression::Binary(operator, operands) => {
                let (left, right) = match operator {
                    Operator::And | Operator::Or => (polarity, polarity),
                    Operator::Implies => (polarity.opposite(), polarity),
                    Operator::Equal | Operator::AtMost(_) => (Polarity::Both, Polarity::Both),
                };
                let term = either(read(&operands[0], left), read(&operands[1], right));
                if matches!(operator, Operator::AtMost(_)) || polarity != Polarity::Denied {
                    self.compared.extend(term.variable);
                }
            }
            Expression::Forall(variables, body) | Expression::Exists(variables, body) => {
                let is_forall = matches!(expression, Expression::Forall(..));
                let as_forall = if is_forall { polarity } else { polarity.opposite() };
                let outer = scope.len();
                let used = (0..outer).filter(|it| body.mentions(*it));
                let sorts: BTreeSet<usize> = used.flat_map(|it| scope[it].sorts.clone()).collect();
                for variable in variables {
                    let mut term = Term::default();
                    if as_forall != Polarity::Asserted {
                        let cause = format!("the quantifier over `{}`", variable.name);
                        term = self.create(sorts.clone(), variable.sort, &cause);
                    }
                    if as_forall != Polarity::Denied {
                        term = either(term, self.universal(variable.sort));
                    }
                    scope.push(term);
                }
                self.read(body, scope, polarity, moment);
                scope.truncate(outer);
            }
        }
        Term::default()
    }

    fn apply(
        &mut self,
        index: usize,
        mut arguments: Vec<Term>,
        polarity: Polarity,
        moment: Moment,
    ) -> Term {
        let key = (index, arguments.clone(), polarity, moment);
        if let Some(term) = self.applications.get(&key) {
            return term.clone();
        }
        let symbol = &self.protocol.symbols[index];
        let term = match (&symbol.meaning, self.action) {
            (Meaning::Definition(body), _) => self.read(body, &mut arguments, polarity, moment),
            (Meaning::State(Some(initial)), None) if moment == Moment::AFTER => {
                self.read(initial, &mut arguments, polarity, Moment::BEFORE)
            }
            (Meaning::State(_), Some(action)) if moment == Moment::AFTER => {
                let mut term = self.apply(index, arguments.clone(), polarity, Moment::BEFORE);
                for update in action.updates.iter().filter(|it| it.symbol == index) {
                    let mut scope = vec![Term::default(); action.parameters.len()];
                    scope.extend(update.components(action).map(|it| arguments[it].clone()));
                    for argument in &update.arguments {
                        self.read(argument, &mut scope, Polarity::Both, Moment::BEFORE);
                    }
                    term = either(
                        term,
                        self.read(&update.value, &mut scope, polarity, Moment::BEFORE),
                    );
                }
                term
            }
            (Meaning::Constant | Meaning::State(_), _) => {
                let sorts = arguments.into_iter().flat_map(|it| it.sorts).collect();
                self.create(sorts, symbol.result, &format!("the function `{}`", symbol.name))
            }
        };
        self.applications.insert(key, term.clone());
        term
    }
}

/// Returns a term that may be either of two terms.
fn either(mut one: Term, other: Term) -> Term {
    one.sorts.extend(other.sorts);
    Term { variable: one.variable.or(other.variable), ..one }
}

impl Protocol {
    /// Returns a warning if any obligations of the protocol's own file are outside the decidable
    /// fragment. The solver may still prove them, but it may also answer *unknown*.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let obligations = self.obligations();
        let proofs = obligations.iter().filter(|it| it.question.goal().is_some());
        let mut outside =
            proofs.filter_map(|it| Some((it, Quantifiers::of(self, it.question).cycle()?)));
        let (first, cycle) = outside.next()?;
        let subject = match outside.count() {
            0 => format!("`{}` leaves", first.name()),
            more => format!("`{}` and {more} more of the obligations leave", first.name()),
        };
        Some(format!("{subject} the decidable fragment, so the solver may answer unknown: {cycle}"))
    }
}
