//! Projections: which parts of an item a reader wants.
//!
//! The selected parts keep their structure. Projecting `a.b` gives a map `a` that holds only `b`,
//! and projecting `l[5]` gives a list `l` that holds only that element. A path that does not exist
//! in the item adds nothing to the result, not even its enclosing maps.

use crate::allowance::{self, NODE_SIZE};
use crate::limits::{PATH_LENGTH_MAX, PATHS_MAX};
use crate::{PackedItem, Path, PathElement};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;

/// Which parts of an item to keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "Vec<Path>")]
pub struct Projection {
    parts: BTreeMap<String, Part>,
    paths: Vec<Path>,
}

/// What to keep below one name or index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Everything.
    Whole,
    /// Some entries of a map.
    Map(BTreeMap<String, Part>),
    /// Some elements of a list.
    List(BTreeMap<usize, Part>),
}

/// Why paths cannot be projected together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProjectionError {
    /// The two paths are equal, or one is a prefix of the other.
    #[error("two paths overlap")]
    Overlap,
    /// One path treats a value as a map, and the other treats it as a list.
    #[error("two paths conflict")]
    Conflict,
    /// More paths, or longer ones, than any accepted expression has.
    #[error("more than {PATHS_MAX} paths, or one of more than {PATH_LENGTH_MAX} elements")]
    TooLong,
}

impl<'de> Deserialize<'de> for Projection {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let paths: Vec<Path> = allowance::sequence(deserializer)?;
        allowance::spend(|| paths.iter().map(|path| NODE_SIZE * (1 + path.elements.len())).sum())?;
        Self::new(&paths).map_err(D::Error::custom)
    }
}

impl From<Projection> for Vec<Path> {
    fn from(projection: Projection) -> Self {
        projection.paths
    }
}

/// Returns the first two paths that overlap or conflict, and which of the two errors applies.
#[must_use]
pub fn first_clash(paths: &[Path]) -> Option<(&Path, &Path, ProjectionError)> {
    let (first, second, error) = clash(&paths.iter().collect::<Vec<_>>())?;
    Some((&paths[first], &paths[second], error))
}

/// Finds two paths that overlap or conflict, and returns their positions as `(earlier, later)`.
/// Among several pairs, it picks the one whose later path comes first.
///
/// Comparing neighbors in sorted order is enough, because every path that sorts between a path and
/// one of its extensions is also an extension of that path.
pub(crate) fn clash(paths: &[&Path]) -> Option<(usize, usize, ProjectionError)> {
    let mut order: Vec<usize> = (0..paths.len()).collect();
    order.sort_by_key(|&at| (paths[at], at));
    order
        .windows(2)
        .filter_map(|pair| {
            let error = relation(paths[pair[0]], paths[pair[1]])?;
            Some((pair[0].min(pair[1]), pair[0].max(pair[1]), error))
        })
        .min_by_key(|&(first, second, _)| (second, first))
}

/// Returns whether two paths overlap or conflict, or `None` if they are independent.
#[must_use]
fn relation(left: &Path, right: &Path) -> Option<ProjectionError> {
    if left.root != right.root {
        return None;
    }
    for (left, right) in left.elements.iter().zip(&right.elements) {
        match (left, right) {
            (left, right) if left == right => {}
            (PathElement::Name(_), PathElement::Name(_))
            | (PathElement::Index(_), PathElement::Index(_)) => return None,
            _ => return Some(ProjectionError::Conflict),
        }
    }
    Some(ProjectionError::Overlap)
}

impl Projection {
    /// Creates a projection that keeps the values at these paths.
    ///
    /// # Errors
    /// When two paths overlap or conflict.
    pub fn new(paths: &[Path]) -> Result<Self, ProjectionError> {
        let too_long = |path: &Path| path.elements.len() > PATH_LENGTH_MAX;
        if paths.len() > PATHS_MAX || paths.iter().any(too_long) {
            return Err(ProjectionError::TooLong);
        }
        if let Some((_, _, error)) = first_clash(paths) {
            return Err(error);
        }
        let all: Vec<_> = paths.iter().map(|path| (&path.root, &path.elements[..])).collect();
        Ok(Self { parts: group(all), paths: paths.to_vec() })
    }

    /// Returns the top-level attributes that are kept in whole or in part, without duplicates.
    pub fn roots(&self) -> impl Iterator<Item = &str> {
        self.parts.keys().map(String::as_str)
    }

    /// The paths, as they were given.
    #[must_use]
    pub fn paths(&self) -> &[Path] {
        &self.paths
    }

    /// Returns the wanted parts of a stored item.
    #[must_use]
    pub fn apply_packed(&self, item: &PackedItem) -> PackedItem {
        item.parts(&self.parts)
    }
}

/// Groups paths by their first element. The paths must not overlap.
fn group<K: Ord + Clone>(paths: Vec<(&K, &[PathElement])>) -> BTreeMap<K, Part> {
    let mut groups: BTreeMap<K, Vec<&[PathElement]>> = BTreeMap::new();
    for (first, rest) in paths {
        groups.entry(first.clone()).or_default().push(rest);
    }
    groups.into_iter().map(|(first, rests)| (first, Part::new(&rests))).collect()
}

impl Part {
    /// Builds the part that keeps these paths. Callers guarantee that an empty path occurs only on
    /// its own, and that the first elements are either all names or all indexes.
    fn new(paths: &[&[PathElement]]) -> Self {
        let (mut names, mut indexes) = (Vec::new(), Vec::new());
        for path in paths {
            match path.split_first() {
                None => return Self::Whole,
                Some((PathElement::Name(name), rest)) => names.push((name, rest)),
                Some((PathElement::Index(index), rest)) => indexes.push((*index as usize, rest)),
            }
        }
        if indexes.is_empty() {
            return Self::Map(group(names));
        }
        Self::List(group(indexes.iter().map(|(index, rest)| (index, *rest)).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AttributeValue, Item};

    fn path(root: &str, elements: &[PathElement]) -> Path {
        Path { root: root.into(), elements: elements.to_vec() }
    }

    fn name(name: &str) -> PathElement {
        PathElement::Name(name.into())
    }

    fn map<const N: usize>(entries: [(&str, AttributeValue); N]) -> AttributeValue {
        AttributeValue::M(entries.map(|(name, value)| (name.to_owned(), value)).into())
    }

    #[test]
    fn parts_keep_their_place() {
        let list = AttributeValue::L(vec!["x".into(), map([("k", 1_u64.into())]), "z".into()]);
        let item = Item::from([
            ("a", map([("b", "1".into()), ("c", map([("d", "2".into()), ("e", "3".into())]))])),
            ("l", list),
            ("n", 7_u64.into()),
        ]);
        let item = PackedItem::pack(&item);
        let keep = |paths: &[Path]| Projection::new(paths).unwrap().apply_packed(&item).unpack();
        assert_eq!(keep(&[path("n", &[])]), Item::from([("n", 7_u64.into())]));
        assert_eq!(
            keep(&[path("a", &[name("c"), name("e")]), path("a", &[name("b")])]),
            Item::from([("a", map([("b", "1".into()), ("c", map([("e", "3".into())]))]))])
        );
        let at = PathElement::Index;
        assert_eq!(
            keep(&[path("l", &[at(2)]), path("l", &[at(1), name("k")]), path("l", &[at(9)])]),
            Item::from([("l", AttributeValue::L(vec![map([("k", 1_u64.into())]), "z".into()]))])
        );
        assert_eq!(keep(&[path("a", &[name("none")]), path("n", &[at(0)])]), Item::new());

        // The number of the kept elements takes two bytes.
        let list =
            |end: u64| Item::from([("l", AttributeValue::L((0..end).map(Into::into).collect()))]);
        let paths: Vec<_> = (0..200).map(|index| path("l", &[at(index)])).collect();
        let kept = Projection::new(&paths).unwrap().apply_packed(&PackedItem::pack(&list(300)));
        assert_eq!(kept, PackedItem::pack(&list(200)));
    }

    #[test]
    fn paths_must_not_overlap_or_conflict() {
        let (b, c, at) = (name("b"), name("c"), PathElement::Index(0));
        let of = |left: &[&PathElement], right: &[&PathElement]| {
            let path = |elements: &[&PathElement]| Path {
                root: "a".into(),
                elements: elements.iter().map(|&element| element.clone()).collect(),
            };
            Projection::new(&[path(left), path(right)]).err()
        };
        assert_eq!(of(&[], &[]), Some(ProjectionError::Overlap));
        assert_eq!(of(&[&b], &[]), Some(ProjectionError::Overlap));
        assert_eq!(of(&[&b, &c], &[&b]), Some(ProjectionError::Overlap));
        assert_eq!(of(&[&b], &[&at]), Some(ProjectionError::Conflict));
        assert_eq!(of(&[&b], &[&c, &at]), None);
    }
}
