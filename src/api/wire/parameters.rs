//! The named options of a request, as in a query string.
//!
//! Serde would refuse a repeated name, and its errors do not say which values are valid.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::error::{Error, Result};
use crate::types::DistanceMetric;

/// Names and values, in order. The last value of a name counts, but all must be valid.
#[derive(Debug, Clone, Default)]
pub struct Parameters(Vec<(String, String)>);

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Parameters {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        Self(
            pairs
                .into_iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
    }
}

impl Parameters {
    /// Decodes a query string.
    pub fn from_query(query: &str) -> Self {
        url::form_urlencoded::parse(query.as_bytes()).collect()
    }

    /// The names and values.
    pub fn pairs(&self) -> &[(String, String)] {
        &self.0
    }

    /// Refuses other names than `known_names`. Errors: `InvalidRequest`.
    pub fn only(&self, known_names: &[&str]) -> Result<&Self> {
        match self
            .0
            .iter()
            .find(|(name, _)| !known_names.contains(&name.as_str()))
        {
            Some((name, _)) if known_names.is_empty() => Err(Error::invalid(format!(
                "parameters: expected none, found `{name}`: leave it out. A route that has options takes them in its JSON body"
            ))),
            Some((name, _)) => Err(Error::invalid(format!(
                "parameters: expected `{}`, found `{name}`",
                known_names.join("` or `")
            ))),
            None => Ok(self),
        }
    }

    /// Leaves out the values of a name.
    pub fn without(&self, unwanted_name: &str) -> Self {
        let pairs = self.0.iter().filter(|(name, _)| name != unwanted_name);
        pairs.cloned().collect()
    }

    /// Leaves out the empty values, which some clients send for absent ones.
    pub fn without_empty(&self) -> Self {
        self.0
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .cloned()
            .collect()
    }

    /// All values of a name.
    pub fn values<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        let pairs = self
            .0
            .iter()
            .filter(move |(parameter_name, _)| parameter_name == name);
        pairs.map(|(_, value)| value.as_str())
    }

    /// The value of a name.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values(name).last()
    }

    /// Parses the value of a name. Errors: `InvalidRequest`, quoting `expected_form`.
    pub fn parse<T>(
        &self,
        name: &str,
        expected_form: impl Display,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Result<Option<T>> {
        self.values(name).try_fold(None, |_, value| {
            parse(value).map(Some).ok_or_else(|| {
                Error::invalid(format!(
                    "parameter `{name}`: expected {expected_form}, found `{value:.100}`"
                ))
            })
        })
    }

    /// Parses a boolean that defaults to false.
    pub fn flag(&self, name: &str) -> Result<bool> {
        Ok(self
            .parse(name, "true or false", |value| value.parse().ok())?
            .unwrap_or(false))
    }

    /// Parses a number within a range.
    pub fn number<T: FromStr + PartialOrd + Display>(
        &self,
        name: &str,
        range: RangeInclusive<T>,
    ) -> Result<Option<T>> {
        let expected_range = format!("{} to {}", range.start(), range.end());
        self.parse(name, expected_range, |value| {
            value.parse().ok().filter(|number| range.contains(number))
        })
    }

    /// Parses a positive number of seconds.
    pub fn seconds(&self, name: &str) -> Result<Option<u64>> {
        self.parse(name, "whole seconds above 0", |value| {
            value.parse().ok().filter(|seconds| *seconds > 0)
        })
    }

    /// Parses the name of a distance metric.
    pub fn metric(&self, name: &str) -> Result<Option<DistanceMetric>> {
        let names = DistanceMetric::ALL.map(DistanceMetric::name).join(", ");
        self.parse(name, names, DistanceMetric::parse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_url_parameter_yields_its_last_value_and_fails_if_any_is_invalid() {
        let number = |query| Parameters::from_query(query).number("n", 1..=9_u8);
        assert_eq!(number("m=0").expect("absent"), None);
        assert_eq!(number("n=1&n=%39").expect("valid"), Some(9));
        assert_eq!(
            number("n=0&n=1").expect_err("out of range").message(),
            "parameter `n`: expected 1 to 9, found `0`"
        );
    }
}
