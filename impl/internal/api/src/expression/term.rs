//! Terms: the operands of conditions and updates, before they are validated.
//!
//! ```text
//! term = bare | ( bare )
//! bare = path | :value | name ( term, .. )
//! ```
//!
//! Any name followed by a parenthesis is parsed as a call, so that an unknown function is reported
//! as such and not as a syntax error.

use super::cursor::Cursor;
use super::token::TokenKind;
use super::wording::Wrong;
use ringleader_item::limits::OPERATORS_MAX;
use ringleader_item::{AttributeValue, Path};

/// The functions that yield a truth value.
pub(super) const PREDICATES: [&str; 5] =
    ["attribute_exists", "attribute_not_exists", "attribute_type", "begins_with", "contains"];

pub(super) enum Term<'t> {
    Path(Path),
    Value(AttributeValue),
    Call(&'t str, Vec<Term<'t>>),
    /// A path or a value with an error that the cursor has recorded.
    Invalid,
}

impl<'t> Term<'t> {
    pub(super) fn parse(cursor: &mut Cursor<'t, '_, '_>) -> Result<Self, String> {
        Self::inside(cursor, 0)
    }

    /// `( term, .. )`
    pub(super) fn parse_list(cursor: &mut Cursor<'t, '_, '_>) -> Result<Vec<Self>, String> {
        Self::list_inside(cursor, 0)
    }

    /// Parses a term that is nested inside `depth` calls. The limit on operators bounds the
    /// recursion.
    fn inside(cursor: &mut Cursor<'t, '_, '_>, depth: usize) -> Result<Self, String> {
        let mut parentheses = 0;
        while cursor.accept_sign("(") {
            parentheses += 1;
        }
        let term = if let Some(name) = cursor.call() {
            if depth >= OPERATORS_MAX {
                return Err(Wrong::TooManyOperators(depth + 1).into());
            }
            cursor.advance();
            Self::Call(name, Self::list_inside(cursor, depth + 1)?)
        } else if cursor.peek(0).is_some_and(|token| token.kind == TokenKind::ValuePlaceholder) {
            cursor.value()?.map_or(Self::Invalid, Self::Value)
        } else {
            cursor.path()?.map_or(Self::Invalid, Self::Path)
        };
        cursor.close(parentheses)?;
        Ok(term)
    }

    fn list_inside(cursor: &mut Cursor<'t, '_, '_>, depth: usize) -> Result<Vec<Self>, String> {
        cursor.require_sign("(")?;
        let mut terms = vec![Self::inside(cursor, depth)?];
        while cursor.accept_sign(",") {
            terms.push(Self::inside(cursor, depth)?);
        }
        cursor.require_sign(")")?;
        Ok(terms)
    }
}
