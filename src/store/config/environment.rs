//! Environment variables defined by cloud providers and OpenTelemetry.

use std::collections::BTreeMap;

use super::values::Secret;

const VARIABLE_PREFIXES: [&str; 6] = [
    "AWS_",
    "GOOGLE_",
    "AZURE_",
    "OTEL_",
    "SERVICE_ACCOUNT",
    "IDENTITY_ENDPOINT",
];

/// Cloud provider and OpenTelemetry variables. Empty values count as unset; values are never printed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Environment(BTreeMap<String, Secret>);

impl Environment {
    /// The value of a variable.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(Secret::expose)
    }

    /// Whether a variable is `true`, ignoring case.
    pub fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Lists names and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.expose()))
    }
}

impl<'a> FromIterator<(&'a str, &'a str)> for Environment {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(variables: I) -> Self {
        let relevant_variables = variables.into_iter().filter(|(name, value)| {
            !value.is_empty()
                && VARIABLE_PREFIXES
                    .iter()
                    .any(|prefix| name.starts_with(prefix))
        });
        Self(
            relevant_variables
                .map(|(name, value)| (name.to_owned(), Secret::new(value)))
                .collect(),
        )
    }
}
