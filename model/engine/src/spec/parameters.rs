//! Bounds that the command line can change without a rebuild.

use std::ops::RangeInclusive;
use std::sync::Arc;

/// Builds a model from its parameters.
pub(crate) type Remake<T> = Arc<dyn Fn(&mut Parameters) -> T + Send + Sync>;

/// One bound of a model.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parameter {
    /// The bound's name in `--set NAME=VALUE`.
    pub name: &'static str,
    /// The bound's value in this model.
    pub value: u64,
    /// The values that the model accepts.
    pub range: RangeInclusive<u64>,
}

/// The bounds that the user has chosen. A model reads each of its bounds with [`Self::get`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Parameters {
    /// The choices that the model has not read yet.
    given: Vec<(String, u64)>,
    read: Vec<Parameter>,
    error: Option<String>,
}

impl Parameters {
    /// Creates parameters from the user's choices.
    #[must_use]
    pub fn new(given: &[(String, u64)]) -> Self {
        Self { given: given.to_vec(), ..Self::default() }
    }

    /// Returns the value that the user has chosen for the bound `name`, or else `default`. A choice
    /// outside `range` is rejected before the search starts.
    pub fn get<T>(&mut self, name: &'static str, default: T, range: RangeInclusive<T>) -> T
    where
        T: Copy + TryFrom<u64> + TryInto<u64>,
    {
        let number = |it: T| it.try_into().unwrap_or(0);
        let value =
            self.choose(name, number(default), number(*range.start())..=number(*range.end()));
        value.and_then(|it| T::try_from(it).ok()).unwrap_or(default)
    }

    /// Records a bound. Returns the user's choice, if there is a valid one.
    fn choose(
        &mut self,
        name: &'static str,
        default: u64,
        range: RangeInclusive<u64>,
    ) -> Option<u64> {
        if let Some(known) = self.read.iter().find(|it| it.name == name) {
            return Some(known.value);
        }
        let chosen =
            self.given.iter().position(|it| it.0 == name).map(|at| self.given.remove(at).1);
        let value = chosen.unwrap_or(default);
        // A range may depend on another bound, so a default can fall outside it too.
        let is_valid = range.contains(&value);
        if !is_valid {
            let (least, most) = (range.start(), range.end());
            self.error
                .get_or_insert_with(|| format!("`{name}` takes {least} to {most}, not {value}"));
        }
        self.read.push(Parameter { name, value, range });
        chosen.filter(|_| is_valid)
    }

    /// Returns the bounds that the model has read.
    #[must_use]
    pub fn read(&self) -> Vec<Parameter> {
        self.read.clone()
    }

    /// Returns the choices that the model has not read.
    ///
    /// # Errors
    ///
    /// If a choice was outside its range.
    pub fn finish(self) -> Result<Vec<(String, u64)>, String> {
        self.error.map_or(Ok(self.given), Err)
    }

    /// Like [`Self::finish`], but requires that the model has read every choice.
    ///
    /// # Errors
    ///
    /// If a choice was outside its range, or was not read.
    pub fn finish_all(self) -> Result<(), String> {
        match self.finish()?.first() {
            Some((name, _)) => Err(format!("with these choices it has no bound `{name}`")),
            None => Ok(()),
        }
    }
}
