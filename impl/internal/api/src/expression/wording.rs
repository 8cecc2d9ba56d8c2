//! The error messages for invalid expressions, all in one table. They are `DynamoDB`'s own texts,
//! because programs compare them.

use super::cursor::display;
use crate::output::push_value;
use ringleader_item::{AttributeValue, Path, ProjectionError};
use std::fmt::{self, Display};

/// What is wrong with an expression.
pub(super) enum Wrong<'a> {
    /// The expression has no tokens.
    Empty,
    /// More bytes than an expression may have.
    TooLong(usize),
    /// More operators and functions than an expression may have.
    TooManyOperators(usize),
    /// An unexpected token, and the text around it.
    Syntax { token: &'a str, near: &'a str },
    /// Parentheses around parentheses.
    Parentheses,
    /// A reserved word, which must be written with a placeholder to be used as a name.
    Reserved(&'a str),
    /// A `#name` placeholder that is not defined.
    UndefinedName(&'a str),
    /// A `:value` placeholder that is not defined.
    UndefinedValue(&'a str),
    /// A path with too many elements, and their number.
    PathTooLong(usize),
    /// A list index that is out of range for any list.
    Index(&'a str),
    /// Two paths that overlap, or that treat the same value as both a map and a list.
    Paths(&'a Path, &'a Path, ProjectionError),
    /// No function has this name.
    Function(&'a str),
    /// A function that yields a truth value where a value is needed, or the other way round.
    FunctionHere(&'a str),
    /// An update function used in a condition.
    FunctionInCondition(&'a str),
    /// A condition function used in an update.
    FunctionInUpdate(&'a str),
    /// A function called with the wrong number of operands, and that number.
    OperandCount(&'a str, usize),
    /// A function that takes a path and got something else.
    NoPath(&'a str),
    /// An operator or a function that does not take values of this type.
    OperandType(&'a str, &'a str),
    /// ADD or DELETE with a value of a type that it does not accept.
    ClauseType(&'a str, &'a str),
    /// An invalid type name in `attribute_type`, and the list of valid names.
    TypeName(&'a str, &'a [&'a str]),
    /// A path compared with itself.
    SameOperand(&'a str, &'a Path),
    /// BETWEEN with bounds of different types.
    BoundTypes(&'a AttributeValue, &'a AttributeValue),
    /// Bounds of BETWEEN in the wrong order.
    BoundOrder(&'a AttributeValue, &'a AttributeValue),
    /// IN with too many candidates, and their number.
    TooManyCandidates(usize),
    /// The same clause twice.
    ClauseTwice(&'a str),
    /// An operator that is not allowed in a key condition.
    KeyOperator(&'a str),
    /// A key condition without a key.
    NoKey,
    /// A key compared with another attribute.
    TwoKeys,
    /// A key condition with `size`.
    NestedInKey,
    /// A key condition on a part of an attribute.
    PathInKey,
}

impl Wrong<'_> {
    /// Returns the error's rank. If an expression has several errors, the first one with the lowest
    /// rank is reported.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all other errors are of the last rank")]
    pub(super) fn rank(&self) -> u8 {
        match self {
            Self::Parentheses => 0,
            Self::Function(_) => 1,
            Self::FunctionHere(_) | Self::FunctionInCondition(_) | Self::FunctionInUpdate(_) => 2,
            Self::Reserved(_) => 3,
            Self::ClauseTwice(_) => 4,
            Self::UndefinedName(_) => 5,
            Self::UndefinedValue(_) => 6,
            Self::Paths(..) => 7,
            _ => 8,
        }
    }
}

impl From<Wrong<'_>> for String {
    fn from(wrong: Wrong<'_>) -> Self {
        wrong.to_string()
    }
}

impl Display for Wrong<'_> {
    #[expect(clippy::too_many_lines, reason = "a table")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const KEYS: &str = "KeyConditionExpression";
        match self {
            Self::Empty => f.write_str("The expression can not be empty;"),
            Self::TooLong(size) => write!(
                f,
                "Expression size has exceeded the maximum allowed size; expression size: {size}"
            ),
            Self::TooManyOperators(count) => {
                write!(f, "The expression contains too many operators; operator count: {count}")
            }
            Self::Syntax { token, near } => {
                write!(f, "Syntax error; token: \"{token}\", near: \"{near}\"")
            }
            Self::Parentheses => f.write_str("The expression has redundant parentheses;"),
            Self::Reserved(word) => {
                write!(f, "Attribute name is a reserved keyword; reserved keyword: {word}")
            }
            Self::UndefinedName(name) => write!(
                f,
                "An expression attribute name used in the document path is not defined; attribute \
                 name: {name}"
            ),
            Self::UndefinedValue(value) => write!(
                f,
                "An expression attribute value used in expression is not defined; attribute value: \
                 {value}"
            ),
            Self::PathTooLong(length) => write!(
                f,
                "The document path has too many nesting elements; nesting levels: {length}"
            ),
            Self::Index(digits) => {
                write!(f, "List index is not within the allowable range; index: [{digits}]")
            }
            Self::Paths(first, second, error) => write!(
                f,
                "Two document paths {} with each other; must remove or rewrite one of these paths; \
                 path one: {}, path two: {}",
                if *error == ProjectionError::Conflict { "conflict" } else { "overlap" },
                display(first),
                display(second)
            ),
            Self::Function(name) => write!(f, "Invalid function name; function: {name}"),
            Self::FunctionHere(name) => write!(
                f,
                "The function is not allowed to be used this way in an expression; function: {name}"
            ),
            Self::FunctionInCondition(name) => {
                write!(f, "The function is not allowed in a condition expression; function: {name}")
            }
            Self::FunctionInUpdate(name) => {
                write!(f, "The function is not allowed in an update expression; function: {name}")
            }
            Self::OperandCount(name, count) => write!(
                f,
                "Incorrect number of operands for operator or function; operator or function: \
                 {name}, number of operands: {count}"
            ),
            Self::NoPath(name) => write!(
                f,
                "Operator or function requires a document path; operator or function: {name}"
            ),
            Self::OperandType(operator, found) => write!(
                f,
                "Incorrect operand type for operator or function; operator or function: {operator}, \
                 operand type: {found}"
            ),
            Self::ClauseType(clause, found) => write!(
                f,
                "Incorrect operand type for operator or function; operator: {clause}, operand type: \
                 {found}, typeSet: ALLOWED_FOR_{clause}_OPERAND"
            ),
            Self::TypeName(name, valid) => write!(
                f,
                "Invalid attribute type name found; type: {name}, valid types: {{{}}}",
                valid.join(",")
            ),
            Self::SameOperand(operator, path) => write!(
                f,
                "The first operand must be distinct from the remaining operands for this operator \
                 or function; operator: {operator}, first operand: {}",
                display(path)
            ),
            Self::BoundTypes(low, high) => {
                write_bounds(f, "same data type for lower and upper bounds", low, high)
            }
            Self::BoundOrder(low, high) => {
                let rule = "upper bound to be greater than or equal to lower bound";
                write_bounds(f, rule, low, high)
            }
            Self::TooManyCandidates(count) => write!(
                f,
                "The IN operator is provided with too many operands; number of operands: {count}"
            ),
            Self::ClauseTwice(clause) => {
                write!(f, "The \"{clause}\" section can only be used once in an update expression;")
            }
            Self::KeyOperator(name) => write!(f, "Invalid operator used in {KEYS}: {name}"),
            Self::NoKey => write!(f, "Invalid condition in {KEYS}: No key attribute specified"),
            Self::TwoKeys => write!(
                f,
                "Invalid condition in {KEYS}: Multiple attribute names used in one condition"
            ),
            Self::NestedInKey => write!(f, "{KEYS}s cannot contain nested operations"),
            Self::PathInKey => {
                write!(f, "{KEYS}s cannot have conditions on nested attributes")
            }
        }
    }
}

fn write_bounds(
    f: &mut fmt::Formatter<'_>,
    rule: &str,
    low: &AttributeValue,
    high: &AttributeValue,
) -> fmt::Result {
    let shown = |value: &AttributeValue| {
        let mut out = String::new();
        push_value(&mut out, value);
        format!("AttributeValue: {}", out.replace('"', ""))
    };
    write!(
        f,
        "The BETWEEN operator requires {rule}; lower bound operand: {}, upper bound operand: {}",
        shown(low),
        shown(high)
    )
}
