//! The rules for items, values and paths, which apply to both protocols.
//!
//! The rules are applied before a request becomes a command. The tables apply none of them, so
//! changing a rule cannot change the result of an old log entry.

use crate::ApiError;
use ringleader_item::limits::{ITEM_SIZE_MAX, NESTING_MAX, PATH_LENGTH_MAX};
use ringleader_item::{
    AttributeValue, Container, PackedItem, PackedSink, Path, PathElement, Scalar, UpdateError,
};

/// The longest name of an attribute, or of an entry of a map, in bytes.
pub(crate) const NAME_SIZE_MAX: usize = 65_535;

/// Refuses a name that is too long, and an attribute without a name. `depth` counts the lists and maps around the name.
pub(crate) fn check_name(name: &[u8], depth: usize) -> Result<(), ApiError> {
    match name.len() {
        0 if depth == 0 => Err(ApiError::invalid("Empty attribute name")),
        0..=NAME_SIZE_MAX => Ok(()),
        _ => Err(ApiError::invalid("Attribute name is too large, must be less than 65536 bytes")),
    }
}

/// Returns the depth inside a list or map that is at `depth`, or an error if that exceeds the
/// limit. The innermost value counts as a level too.
pub(crate) fn deeper(depth: usize) -> Result<usize, ApiError> {
    if depth + 1 < NESTING_MAX {
        return Ok(depth + 1);
    }
    Err(ApiError::validation(UpdateError::TooDeep.to_string()))
}

/// Refuses an item that no table may store.
pub(crate) fn check_item(item: &PackedItem) -> Result<(), ApiError> {
    let mut walk = Walk { depth: 0, checked: Ok(()) };
    item.tell(&mut walk);
    walk.checked?;
    if item.size() > ITEM_SIZE_MAX { Err(ApiError::item_too_large()) } else { Ok(()) }
}

/// Refuses a value that no item may hold. `depth` counts the lists and maps around it.
pub(crate) fn check_value(value: &AttributeValue, depth: usize) -> Result<(), ApiError> {
    if let AttributeValue::M(map) = value {
        let depth = deeper(depth)?;
        for (name, value) in map {
            check_name(name.as_bytes(), depth)?;
            check_value(value, depth)?;
        }
    } else if let AttributeValue::L(list) = value {
        let depth = deeper(depth)?;
        list.iter().try_for_each(|it| check_value(it, depth))?;
    }
    Ok(())
}

/// Refuses a path that could not be written in an expression.
pub(crate) fn check_path(path: &Path) -> Result<(), ApiError> {
    if path.elements.len() >= PATH_LENGTH_MAX {
        return Err(ApiError::validation("The document path has too many nesting elements"));
    }
    let names = path.elements.iter().filter_map(|it| match it {
        PathElement::Name(name) => Some(name),
        PathElement::Index(_) => None,
    });
    names.chain([&path.root]).try_for_each(|name| check_name(name.as_bytes(), 0))
}

/// A visitor that finds the first rule violation in an item without unpacking it.
struct Walk {
    depth: usize,
    checked: Result<(), ApiError>,
}

impl PackedSink for Walk {
    fn name(&mut self, name: &[u8], _: bool) {
        if self.checked.is_ok() {
            self.checked = check_name(name, self.depth);
        }
    }

    fn element(&mut self, _: bool) {}

    fn scalar(&mut self, _: Scalar<'_>) {}

    fn member(&mut self, _: Scalar<'_>, _: bool) {}

    fn begin(&mut self, container: Container) {
        if self.checked.is_ok() && matches!(container, Container::M | Container::L) {
            self.checked = deeper(self.depth).map(drop);
        }
        self.depth += 1;
    }

    fn end(&mut self, _: Container) {
        self.depth -= 1;
    }
}
