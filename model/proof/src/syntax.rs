//! A protocol after parsing: every name is resolved, and every expression is well sorted.

use std::collections::BTreeSet;
use std::sync::Arc;

/// The most parameters of a `state`.
pub(crate) const ARITY_MAX: usize = 4;

/// An abstract protocol with its invariants and theorems.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Protocol {
    pub(crate) sorts: Vec<DeclaredSort>,
    pub(crate) symbols: Vec<Symbol>,
    pub(crate) actions: Vec<Action>,
    pub(crate) claims: Vec<Claim>,
    pub(crate) targets: Vec<Target>,
    /// The protocol's own file.
    pub(crate) file: File,
    /// The files whose declarations the protocol holds, in the order of those declarations.
    pub(crate) sources: Vec<Source>,
    /// The files that its own file imports directly.
    pub(crate) imports: Vec<Arc<Self>>,
}

/// The name under which a file is imported. It is empty for the file that the user has named.
pub(crate) type File = Arc<str>;

#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) name: File,
    pub(crate) text: Arc<str>,
}

#[derive(Clone, Debug)]
pub(crate) struct DeclaredSort {
    pub(crate) name: String,
    /// Whether the sort is well-ordered, with the least element 0.
    pub(crate) is_ordered: bool,
    /// The names of the elements of an enumeration. Empty for a sort of any size.
    pub(crate) elements: Vec<String>,
}

impl DeclaredSort {
    /// The size of an enumeration.
    pub(crate) fn fixed_size(&self) -> Option<u64> {
        (!self.elements.is_empty()).then_some(self.elements.len() as u64)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sort {
    Bool,
    /// An index into [`Protocol::sorts`].
    Declared(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct Variable {
    pub(crate) name: String,
    pub(crate) sort: Sort,
}

/// A function or a relation.
#[derive(Clone, Debug)]
pub(crate) struct Symbol {
    pub(crate) name: String,
    pub(crate) parameters: Vec<Variable>,
    pub(crate) result: Sort,
    pub(crate) meaning: Meaning,
}

#[derive(Clone, Debug)]
pub(crate) enum Meaning {
    /// It never changes, and only axioms constrain it.
    Constant,
    /// Actions change it. Without an initial value, it begins with any.
    State(Option<Expression>),
    /// It abbreviates this expression.
    Definition(Expression),
}

#[derive(Clone, Debug)]
pub(crate) enum Expression {
    Literal(bool),
    /// The least element of the ordered sort with this index.
    Zero(usize),
    /// An element of the enumeration with this index, by its number.
    Element(usize, u64),
    /// A position among the variables in scope, counted from the outermost.
    Variable(usize),
    /// An index into [`Protocol::symbols`], and the arguments.
    Apply(usize, Vec<Self>),
    Not(Box<Self>),
    Binary(Operator, Box<[Self; 2]>),
    If(Box<[Self; 3]>),
    Forall(Vec<Variable>, Box<Self>),
    Exists(Vec<Variable>, Box<Self>),
}

impl Expression {
    pub(crate) fn operands(&self) -> &[Self] {
        match self {
            Self::Literal(_) | Self::Zero(_) | Self::Element(..) | Self::Variable(_) => &[],
            Self::Apply(_, arguments) => arguments,
            Self::Binary(_, operands) => &operands[..],
            Self::If(operands) => &operands[..],
            Self::Not(body) | Self::Forall(_, body) | Self::Exists(_, body) => {
                std::slice::from_ref(body)
            }
        }
    }

    /// The variables of a quantifier. Any other expression has none.
    pub(crate) fn bound(&self) -> &[Variable] {
        if let Self::Forall(variables, _) | Self::Exists(variables, _) = self {
            variables
        } else {
            &[]
        }
    }

    /// Whether the variable at this position of the scope occurs.
    pub(crate) fn mentions(&self, position: usize) -> bool {
        matches!(self, Self::Variable(at) if *at == position)
            || self.operands().iter().any(|it| it.mentions(position))
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operator {
    And,
    Or,
    Implies,
    Equal,
    /// `<=` in the ordered sort with this index.
    AtMost(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct Action {
    pub(crate) name: String,
    pub(crate) parameters: Vec<Variable>,
    pub(crate) guards: Vec<Requirement>,
    /// All of them read the state before the action. Where two assign the same place, the later one counts.
    pub(crate) updates: Vec<Update>,
}

/// A guard of an action.
#[derive(Clone, Debug)]
pub(crate) struct Requirement {
    pub(crate) name: String,
    pub(crate) formula: Expression,
    pub(crate) file: File,
}

/// `forall variables. symbol(arguments) := value`. Each variable is one of the arguments.
#[derive(Clone, Debug)]
pub(crate) struct Update {
    pub(crate) variables: Vec<Variable>,
    pub(crate) symbol: usize,
    pub(crate) arguments: Vec<Expression>,
    pub(crate) value: Expression,
    pub(crate) file: File,
}

impl Update {
    /// Returns, for each of the variables, the component of the assigned place that it stands for.
    pub(crate) fn components(&self, action: &Action) -> impl Iterator<Item = usize> {
        (action.parameters.len()..).take(self.variables.len()).map(|position| {
            let is_variable =
                |it: &Expression| matches!(it, Expression::Variable(at) if *at == position);
            self.arguments.iter().position(is_variable).expect("the parser has checked this")
        })
    }
}

/// A `reachable` query: some run must lead to a state in which the formula is true.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) name: String,
    pub(crate) formula: Expression,
    /// The most steps of the run.
    pub(crate) steps: usize,
    /// The action of each step, as an index into [`Protocol::actions`]. Empty if the solver chooses them.
    pub(crate) actions: Vec<usize>,
    pub(crate) file: File,
}

/// A named formula: `forall variables. body`.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) kind: ClaimKind,
    pub(crate) name: String,
    pub(crate) variables: Vec<Variable>,
    pub(crate) body: Expression,
    /// The proof may assume the claim wherever these expressions are lexicographically smaller. Each comes with the
    /// index of its ordered sort.
    pub(crate) measure: Vec<(Expression, usize)>,
    /// The only invariants, lemmas and theorems that the proof assumes, as indexes into [`Protocol::claims`].
    pub(crate) using: Option<Vec<usize>>,
    pub(crate) file: File,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimKind {
    /// It is assumed, and mentions no state.
    Axiom,
    /// It holds initially, and every action preserves it.
    Invariant,
    /// It follows from the invariants, and from earlier lemmas and theorems.
    Lemma,
    /// A lemma that the report names.
    Theorem,
}

impl Protocol {
    /// The names of the actions, with the imported ones.
    pub fn actions(&self) -> impl Iterator<Item = &str> {
        self.actions.iter().map(|action| action.name.as_str())
    }

    /// The names of the theorems, or of the invariants if there is no theorem. Imported claims are left out,
    /// unless the file itself claims nothing.
    #[must_use]
    pub fn results(&self) -> Vec<&str> {
        self.result_indexes().map(|it| self.claims[it].name.as_str()).collect()
    }

    /// The names of the `reachable` queries of the protocol's own file.
    pub fn targets(&self) -> impl Iterator<Item = &str> {
        self.targets.iter().filter(|it| it.file == self.file).map(|it| it.name.as_str())
    }

    /// The positions of [`Self::results`] among the claims.
    pub(crate) fn result_indexes(&self) -> impl Iterator<Item = usize> {
        let of = |kind: ClaimKind, is_own: bool| {
            let is_meant = move |it: &Claim| it.kind == kind && (it.file == self.file) == is_own;
            (0..self.claims.len()).filter(move |&it| is_meant(&self.claims[it]))
        };
        let choices = [true, false]
            .into_iter()
            .flat_map(|is_own| [ClaimKind::Theorem, ClaimKind::Invariant].map(|it| of(it, is_own)));
        choices.into_iter().find(|it| it.clone().next().is_some()).into_iter().flatten()
    }

    pub(crate) fn sort_name(&self, sort: Sort) -> &str {
        match sort {
            Sort::Bool => "bool",
            Sort::Declared(sort) => &self.sorts[sort].name,
        }
    }

    /// The name of an element, if its sort is an enumeration.
    pub(crate) fn element_name(&self, sort: Sort, number: u64) -> Option<&str> {
        let Sort::Declared(sort) = sort else { return None };
        self.sorts[sort].elements.get(usize::try_from(number).ok()?).map(String::as_str)
    }

    /// Returns the `state` symbols that an expression reads, also through definitions.
    pub(crate) fn state_read_by(&self, expression: &Expression) -> BTreeSet<usize> {
        let (mut read, mut open) = (BTreeSet::new(), vec![expression]);
        while let Some(expression) = open.pop() {
            open.extend(expression.operands());
            if let Expression::Apply(symbol, _) = expression {
                match &self.symbols[*symbol].meaning {
                    Meaning::Definition(body) if read.insert(*symbol) => open.push(body),
                    Meaning::State(_) => read.extend([*symbol]),
                    Meaning::Definition(_) | Meaning::Constant => {}
                }
            }
        }
        read.retain(|symbol| matches!(self.symbols[*symbol].meaning, Meaning::State(_)));
        read
    }
}

/// Returns every tuple whose components are below these sizes, in lexicographic order.
pub(crate) fn tuples(sizes: Vec<u64>) -> impl Iterator<Item = Vec<u64>> {
    let first = (!sizes.contains(&0)).then(|| vec![0; sizes.len()]);
    std::iter::successors(first, move |tuple| {
        let at = (0..sizes.len()).rfind(|&at| tuple[at] + 1 < sizes[at])?;
        let mut next = tuple.clone();
        next[at] += 1;
        next[at + 1..].fill(0);
        Some(next)
    })
}
