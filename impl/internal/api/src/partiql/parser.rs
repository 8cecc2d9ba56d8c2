//! Parses tokens into a statement.
//!
//! ```text
//! statement = select | EXISTS ( select )
//!           | INSERT INTO table VALUE term
//!           | UPDATE table { SET path = sum, .. | REMOVE path, .. } [ WHERE or ] [ returning ]
//!           | FROM table [ WHERE or ] { SET path = sum, .. | REMOVE path, .. } [ returning ]
//!           | DELETE FROM table [ WHERE or ] [ returning ]
//! select    = SELECT ( * | or, .. ) FROM table [ . index ] [ WHERE or ]
//!             [ ORDER BY name [ ASC | DESC ], .. ]
//! returning = RETURNING ( ALL | MODIFIED ) ( OLD | NEW ) *
//! or        = and { OR and }          and = not { AND not }          not = NOT not | test
//! test      = sum [ comparator sum | [ NOT ] BETWEEN sum AND sum | [ NOT ] IN [ sum, .. ]
//!                 | IS [ NOT ] type ]
//! sum       = term { ( + | - ) term }
//! term      = path | literal | ? | name ( or, .. ) | ( or )
//! ```
//!
//! The parser is recursive. The limit on nesting bounds its stack depth, and that of all code that
//! walks the syntax tree.

mod expression;

use super::keywords::{is_keyword, is_operator};
use super::lexer::{Token, tokens};
use super::syntax::{Expression, Selection, Statement, Verb, malformed};
use crate::ApiError;
use crate::request::parameters::table_name;
use ringleader_item::limits::PATH_LENGTH_MAX;
use ringleader_item::{AttributeValue, IndexName, Path, PathElement, ReturnValues, allowance};

/// The bytes charged to the memory budget for whatever is built from one token.
const TOKEN_SIZE: usize = 512;

/// The aggregate functions, which `PartiQL` has but `DynamoDB` does not support.
const AGGREGATES: [&str; 5] = ["count", "sum", "avg", "min", "max"];

const NO_INDEX: &str = "This operation is not supported on an index";

/// Parses a statement, with its parameters in place of the question marks.
pub(super) fn parse(text: &str, parameters: Vec<AttributeValue>) -> Result<Statement, ApiError> {
    let tokens = tokens(text)?;
    allowance::take(tokens.len() * TOKEN_SIZE)?;
    let marks = tokens.iter().filter(|(_, token)| *token == Token::Sign("?")).count();
    if marks != parameters.len() {
        return Err(ApiError::validation(
            "Number of parameters in request and statement don't match.",
        ));
    }
    let parameters = parameters.into_iter();
    let mut parser =
        Parser { text, tokens, next: 0, parameters, depth: 0, operators: 0, place: Vec::new() };
    let statement = parser.statement()?;
    parser.accept_sign(";");
    match parser.peek() {
        Some(_) => Err(parser.wrong("Unexpected token after expression")),
        None => Ok(statement),
    }
}

struct Parser<'t> {
    text: &'t str,
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
    parameters: std::vec::IntoIter<AttributeValue>,
    /// The nesting depth of the expression that is parsed next.
    depth: usize,
    operators: usize,
    /// The path of the next literal within its enclosing lists and tuples, for error messages.
    place: Vec<PathElement>,
}

impl<'t> Parser<'t> {
    fn peek(&self) -> Option<&Token<'t>> {
        self.tokens.get(self.next).map(|(_, token)| token)
    }

    /// Returns a syntax error saying that `what` was expected at the next token.
    fn expected(&self, what: &str) -> ApiError {
        self.wrong(&format!("Expected {what}"))
    }

    /// Returns a syntax error at the next token. `fault` uses `DynamoDB`'s wording where that is
    /// known.
    fn wrong(&self, fault: &str) -> ApiError {
        let Some((offset, _)) = self.tokens.get(self.next) else {
            return malformed(format!("{fault} at the end of the statement"));
        };
        let rest = &self.text[*offset..];
        let near = &rest[..rest.floor_char_boundary(30)];
        malformed(format!("{fault} at position {}, near: {near}", offset + 1))
    }

    /// Returns the syntax error for a missing name or value at the next token.
    fn no_term(&self) -> ApiError {
        let before = self.next.checked_sub(1).map(|at| &self.tokens[at].1);
        let is_infix = |token: &Token<'_>| match token {
            Token::Word(word) => is_operator(word) && !word.eq_ignore_ascii_case("NOT"),
            Token::Sign(sign) => {
                ["=", "<>", "!=", "<", "<=", ">", ">=", "+", "-", "*"].contains(sign)
            }
            Token::Quoted(_) | Token::Text(_) | Token::Number(_) => false,
        };
        self.wrong(match self.peek() {
            _ if before == Some(&Token::Sign(".")) => "Invalid path dot component",
            None if before.is_some_and(is_infix) => {
                "Missing right-hand side expression of infix operator"
            }
            Some(token) if is_infix(token) => "Unexpected operator",
            Some(Token::Word(_)) => "Unexpected keyword",
            Some(_) | None => "Unexpected term",
        })
    }

    /// Formats the position of a word token as `LINE:COLUMN:LENGTH`.
    fn span(&self, at: usize) -> String {
        let (offset, token) = &self.tokens[at];
        let lines = self.text[..*offset].split('\n');
        let column = lines.clone().next_back().map_or(0, |it| it.chars().count()) + 1;
        let length = if let Token::Word(word) = token { word.len() } else { 1 };
        format!("{}:{column}:{length}", lines.count())
    }

    fn accept_sign(&mut self, sign: &str) -> bool {
        let found = matches!(self.peek(), Some(Token::Sign(found)) if *found == sign);
        self.next += usize::from(found);
        found
    }

    fn require_sign(&mut self, sign: &str) -> Result<(), ApiError> {
        if self.accept_sign(sign) { Ok(()) } else { Err(self.expected(&format!("'{sign}'"))) }
    }

    fn accept(&mut self, keyword: &str) -> bool {
        let found =
            matches!(self.peek(), Some(Token::Word(word)) if word.eq_ignore_ascii_case(keyword));
        self.next += usize::from(found);
        found
    }

    fn require(&mut self, keyword: &str) -> Result<(), ApiError> {
        if self.accept(keyword) { Ok(()) } else { Err(self.expected(keyword)) }
    }

    /// Parses one or more elements, separated by commas.
    fn separated<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, ApiError>,
    ) -> Result<Vec<T>, ApiError> {
        let mut all = vec![element(self)?];
        while self.accept_sign(",") {
            all.push(element(self)?);
        }
        Ok(all)
    }

    fn statement(&mut self) -> Result<Statement, ApiError> {
        if self.accept("SELECT") {
            return self.select();
        }
        if self.accept("EXISTS") {
            self.require_sign("(")?;
            self.require("SELECT")?;
            let select = self.select()?;
            self.require_sign(")")?;
            if matches!(&select.verb, Verb::Select(selection) if selection.index.is_some()) {
                return Err(ApiError::validation("EXISTS() cannot read an index"));
            }
            return Ok(Statement { verb: Verb::Exists, ..select });
        }
        let (table, verb) = if self.accept("INSERT") {
            self.require("INTO")?;
            let table = self.written_table("FROM clause may only contain a single table name")?;
            self.require("VALUE")?;
            let verb = Verb::Insert(self.value()?);
            return Ok(Statement { table, condition: None, verb, returning: ReturnValues::None });
        } else if self.accept("UPDATE") {
            (self.written_table(NO_INDEX)?, Verb::Update(self.assignments()?))
        } else if self.accept("FROM") {
            let (table, condition) = (self.written_table(NO_INDEX)?, self.condition()?);
            let verb = Verb::Update(self.assignments()?);
            return Ok(Statement { returning: self.returning(&verb)?, table, condition, verb });
        } else if self.accept("DELETE") {
            self.require("FROM")?;
            (self.written_table(NO_INDEX)?, Verb::Delete)
        } else {
            return Err(malformed("Expected data manipulation"));
        };
        let condition = self.condition()?;
        Ok(Statement { returning: self.returning(&verb)?, table, condition, verb })
    }

    fn select(&mut self) -> Result<Statement, ApiError> {
        let columns =
            if self.accept_sign("*") { None } else { Some(self.separated(Self::column)?) };
        self.require("FROM")?;
        let table = table_name(&self.name()?)?;
        let index = self.accept_sign(".").then(|| self.name()).transpose()?;
        let index = index.map(IndexName::new).transpose().map_err(ApiError::invalid)?;
        if self.accept_sign(".") {
            return Err(ApiError::validation(
                "A path may contain at most 2 components in the FROM clause",
            ));
        }
        self.refuse_alias()?;
        let condition = self.condition()?;
        let mut order = Vec::new();
        if self.accept("ORDER") {
            self.require("BY")?;
            order =
                self.separated(|it| Ok((it.name()?, it.accept("ASC") || !it.accept("DESC"))))?;
        }
        let verb = Verb::Select(Selection { columns, index, order });
        Ok(Statement { table, condition, verb, returning: ReturnValues::None })
    }

    fn column(&mut self) -> Result<Expression, ApiError> {
        let start = self.next;
        let is_aggregate = matches!(self.tokens[start..], [(_, Token::Word(name)), (_, Token::Sign("(")), ..]
            if AGGREGATES.iter().any(|it| name.eq_ignore_ascii_case(it)));
        let column = (!is_aggregate).then(|| self.expression()).transpose()?;
        let Some(column) = column.filter(|it| !it.tests_existence()) else {
            let span = self.span(start);
            return Err(ApiError::validation(format!("Unexpected path component at {span}")));
        };
        self.refuse_alias().map(|()| column)
    }

    fn refuse_alias(&mut self) -> Result<(), ApiError> {
        let start = self.next;
        self.accept("AS");
        // Look at the token after the name, so that a misspelled keyword is not mistaken for an
        // alias.
        let is_alias = self.name().is_ok()
            && match self.peek() {
                None | Some(Token::Sign("," | ";" | ")")) => true,
                Some(Token::Word(word)) => is_keyword(word) && !is_operator(word),
                Some(_) => false,
            };
        self.next = start;
        if is_alias { Err(ApiError::validation("Aliasing is not supported")) } else { Ok(()) }
    }

    /// Parses the table of a write. `of_index` is the error message to use if an index name
    /// follows.
    fn written_table(&mut self, of_index: &str) -> Result<ringleader_item::TableName, ApiError> {
        if self.peek().is_none() {
            return Err(self.expected("identifier for simple path"));
        }
        let table = table_name(&self.name()?)?;
        if self.accept_sign(".") {
            return Err(ApiError::validation(of_index));
        }
        self.refuse_alias().map(|()| table)
    }

    fn condition(&mut self) -> Result<Option<Expression>, ApiError> {
        self.accept("WHERE").then(|| self.expression()).transpose()
    }

    fn assignments(&mut self) -> Result<Vec<(Path, Option<Expression>)>, ApiError> {
        let mut all = Vec::new();
        loop {
            if self.accept("SET") {
                all.extend(self.separated(|it| {
                    let path = it.path()?;
                    it.require_sign("=")?;
                    let value = it.assigned_value(&path)?;
                    Ok((path, Some(value)))
                })?);
            } else if self.accept("REMOVE") {
                all.extend(self.separated(|it| Ok((it.path()?, None)))?);
            } else if all.is_empty() {
                return Err(self.expected("SET or REMOVE"));
            } else {
                return Ok(all);
            }
        }
    }

    fn returning(&mut self, verb: &Verb) -> Result<ReturnValues, ApiError> {
        if !self.accept("RETURNING") {
            return Ok(ReturnValues::None);
        }
        let mut choice = |words: [&'static str; 2]| {
            let chosen = words.into_iter().find(|word| self.accept(word));
            chosen.ok_or_else(|| self.expected(&words.join(" or ")))
        };
        let (which, when) = (choice(["ALL", "MODIFIED"])?, choice(["OLD", "NEW"])?);
        self.require_sign("*")?;
        Ok(match (which, when) {
            ("ALL", "OLD") => ReturnValues::AllOld,
            _ if *verb == Verb::Delete => {
                return Err(ApiError::validation(format!(
                    "Invalid returning clause: RETURNING {which} {when} *. Only RETURNING ALL OLD * \
                     is allowed in DELETE statements."
                )));
            }
            ("ALL", _) => ReturnValues::AllNew,
            (_, "OLD") => ReturnValues::UpdatedOld,
            _ => ReturnValues::UpdatedNew,
        })
    }

    fn name(&mut self) -> Result<String, ApiError> {
        let name = match self.peek() {
            Some(Token::Word(word)) if !is_keyword(word) => (*word).to_owned(),
            Some(Token::Quoted(name)) if name.is_empty() => {
                return Err(ApiError::validation("Path component cannot be an empty string"));
            }
            Some(Token::Quoted(name)) => name.clone(),
            _ => return Err(self.no_term()),
        };
        self.next += 1;
        Ok(name)
    }

    /// `name { . name | [ index ] | [ 'name' ] }`
    fn path(&mut self) -> Result<Path, ApiError> {
        let mut path = Path { root: self.name()?, elements: Vec::new() };
        loop {
            if self.accept_sign(".") {
                path.elements.push(PathElement::Name(self.name()?));
            } else if self.accept_sign("[") {
                let value = self.value()?;
                let subscript = if let AttributeValue::N(index) = value {
                    index.to_string().parse().ok().map(PathElement::Index)
                } else if let AttributeValue::S(name) = value {
                    (!name.is_empty()).then_some(PathElement::Name(name))
                } else {
                    None
                };
                let wrong = || ApiError::validation("A subscript must be a list index or a name");
                path.elements.push(subscript.ok_or_else(wrong)?);
                self.require_sign("]")?;
            } else {
                return Ok(path);
            }
            if path.elements.len() >= PATH_LENGTH_MAX {
                return Err(ApiError::validation(
                    "The document path has too many nesting elements",
                ));
            }
        }
    }
}
