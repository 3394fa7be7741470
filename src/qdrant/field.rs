//! The parts of a request, each with its path for messages. Null is the same as absent.

use std::fmt::Display;

use serde_json::{Map, Value};

use crate::error::cancellation::checkpoint;
use crate::error::{Error, Fact, Result};
use crate::types::json::JsonPath;

/// The refusal of a part of Qdrant that Elacsym lacks.
pub(super) fn unsupported(subject: impl Display) -> Error {
    Error::invalid(format!("Elacsym does not support {subject}"))
}

/// A value of a request.
#[derive(Clone)]
pub(super) struct Field<'a> {
    path: String,
    pub(super) value: &'a Value,
}

impl<'a> Field<'a> {
    pub(super) fn root(value: &'a Value) -> Self {
        Self {
            path: String::new(),
            value,
        }
    }

    fn child(&self, name: &str, value: &'a Value) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        Self {
            path: format!("{}{dot}{name:.100}", self.path),
            value,
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<Self> {
        let value = self.value.get(name).filter(|value| !value.is_null())?;
        Some(self.child(name, value))
    }

    /// Reads a field, if it is given.
    pub(super) fn optional<T>(
        &self,
        name: &str,
        read: impl FnOnce(&Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.get(name).as_ref().map(read).transpose()
    }

    pub(super) fn required(&self, name: &str) -> Result<Self> {
        self.object()?;
        self.get(name)
            .ok_or_else(|| self.invalid(format_args!("missing field `{name}`")))
    }

    /// The first of these fields that is given.
    pub(super) fn one_of(&self, names: &[&'static str]) -> Result<(&'static str, Self)> {
        let found = names.iter().find_map(|name| Some((*name, self.get(name)?)));
        found.ok_or_else(|| {
            self.expected(&format!("an object with one of `{}`", names.join("`, `")))
        })
    }

    /// Refuses other fields, where ignoring one could widen a filter.
    pub(super) fn allow_only(&self, names: &[&str]) -> Result<()> {
        let mut others = self
            .object()?
            .iter()
            .filter(|(name, value)| !names.contains(&name.as_str()) && !value.is_null());
        others.next().map_or(Ok(()), |(name, _)| {
            Err(self.invalid(format_args!(
                "unknown field `{name:.100}`, expected one of `{}`",
                names.join("`, `")
            )))
        })
    }

    /// Refuses shard keys, which would select other points than a request without them.
    pub(super) fn refuse_shards(&self) -> Result<()> {
        self.get("shard_key").map_or(Ok(()), |_| {
            Err(unsupported(
                "`shard_key`: filter by a key of the payload instead",
            ))
        })
    }

    /// The error for a value of the wrong form.
    pub(super) fn invalid(&self, problem: impl Display) -> Error {
        match self.path.as_str() {
            "" => Error::invalid(problem.to_string()),
            path => Error::invalid(format!("`{path}`: {problem}"))
                .with_fact(Fact::Path(path.to_owned())),
        }
    }

    /// The error for a value of the right form that is out of range, which Qdrant gives another status.
    pub(super) fn out_of_range(&self, problem: impl Display) -> Error {
        Error::malformed(format!("[{}: {problem}]", self.path))
            .with_fact(Fact::Path(self.path.clone()))
    }

    pub(super) fn expected(&self, form: &str) -> Error {
        let found = match self.value {
            Value::Array(_) => "a list".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            scalar => format!("{:.100}", scalar.to_string()),
        };
        self.invalid(format_args!("expected {form}, found {found}"))
    }

    pub(super) fn object(&self) -> Result<&'a Map<String, Value>> {
        self.value
            .as_object()
            .ok_or_else(|| self.expected("an object"))
    }

    pub(super) fn entries(&self) -> Result<impl Iterator<Item = (&'a str, Self)> + use<'a, '_>> {
        Ok(self
            .object()?
            .iter()
            .map(|(name, value)| (name.as_str(), self.child(name, value))))
    }

    pub(super) fn items(&self) -> Result<impl ExactSizeIterator<Item = Self> + use<'a, '_>> {
        let items = self
            .value
            .as_array()
            .ok_or_else(|| self.expected("a list"))?;
        Ok(items.iter().enumerate().map(|(position, value)| {
            // The translation of an element may be far larger than the element.
            checkpoint();
            Self {
                path: format!("{}[{position}]", self.path),
                value,
            }
        }))
    }

    /// Reads each element of a list.
    pub(super) fn list<T>(&self, mut read: impl FnMut(&Self) -> Result<T>) -> Result<Vec<T>> {
        self.items()?.map(|item| read(&item)).collect()
    }

    /// Reads a field that is a list, one element alone, or absent.
    pub(super) fn several<T>(
        &self,
        name: &str,
        mut read: impl FnMut(&Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        match self.get(name) {
            None => Ok(Vec::new()),
            Some(field) if field.value.is_array() => field.list(read),
            Some(field) => Ok(vec![read(&field)?]),
        }
    }

    pub(super) fn text(&self) -> Result<&'a str> {
        self.value.as_str().ok_or_else(|| self.expected("a string"))
    }

    pub(super) fn flag(&self) -> Result<bool> {
        self.value
            .as_bool()
            .ok_or_else(|| self.expected("true or false"))
    }

    pub(super) fn number(&self) -> Result<f64> {
        self.value.as_f64().ok_or_else(|| self.expected("a number"))
    }

    pub(super) fn count(&self) -> Result<usize> {
        let count = self
            .value
            .as_u64()
            .ok_or_else(|| self.expected("an integer from 0"))?;
        Ok(usize::try_from(count).unwrap_or(usize::MAX))
    }

    pub(super) fn positive_count(&self) -> Result<usize> {
        Some(self.count()?)
            .filter(|count| *count > 0)
            .ok_or_else(|| self.out_of_range("value 0 invalid, must be 1 or larger"))
    }

    pub(super) fn json_path(&self) -> Result<JsonPath> {
        JsonPath::parse(self.text()?).map_err(|error| self.invalid(error.message()))
    }
}
