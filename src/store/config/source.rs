//! Parses each source into a list of assignments, without interpreting keys.

use std::ffi::{OsStr, OsString};

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::models;
use super::values::RawValue;

/// A key set by a source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Assignment {
    /// `section.key`, possibly unknown.
    pub(super) name: String,
    /// The origin, for messages.
    pub(super) origin: Origin,
    /// The value.
    pub(super) value: RawValue,
}

/// The origin of an assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Origin {
    /// A line of the file, counted from 1.
    File { path: String, line: usize },
    /// An environment variable.
    Environment { variable: String },
    /// A command-line flag.
    Flag,
    /// An option of an embedded engine.
    Program,
}

/// Prefix of test variables, which are not settings.
const TEST_PREFIX: &str = "ELACSYM_TEST_";
/// Prefix of variables naming test and benchmark data directories; not settings either.
const DATA_PREFIX: &str = "ELACSYM_DATA_";
const VARIABLE_PREFIX: &str = "ELACSYM_";
/// Client variables: the server URL and API key.
const CLIENT_VARIABLES: [&str; 2] = ["ELACSYM_URL", "ELACSYM_API_KEY"];
/// The conventional Rust log filter.
const RUST_LOG: &str = "RUST_LOG";

/// Returns the environment variable for a key.
pub(super) fn variable_name(name: &str) -> String {
    format!(
        "{VARIABLE_PREFIX}{}",
        name.replace('.', "__").to_uppercase()
    )
}

/// Returns `RUST_LOG`; `None` if empty or unset.
pub(super) fn rust_log(environment: &[(OsString, OsString)]) -> Option<String> {
    let (_, filter) = environment.iter().find(|(name, _)| name == RUST_LOG)?;
    Some(filter.to_string_lossy().into_owned()).filter(|filter| !filter.trim().is_empty())
}

/// Whether the variable is a Kubernetes service link. Pods get them for every service, and one may be named `elacsym`.
fn is_service_link(variable: &str, value: &OsStr) -> bool {
    let is_address = value.to_str().is_some_and(|value| value.contains("://"));
    variable.ends_with("_SERVICE_HOST")
        || ["_SERVICE_PORT", "_PORT_"]
            .iter()
            .any(|infix| variable.contains(infix))
        || (variable.ends_with("_PORT") && is_address)
}

/// Reads the `ELACSYM_` variables, sorted by name. A variable not spelled exactly like a key keeps its own name and is
/// later reported as unknown.
pub(super) fn from_environment(
    environment: impl IntoIterator<Item = (OsString, OsString)>,
) -> Vec<Assignment> {
    let mut assignments: Vec<Assignment> = environment
        .into_iter()
        .filter_map(|(variable, value)| {
            let variable = variable.to_str()?.to_owned();
            let is_setting = variable.starts_with(VARIABLE_PREFIX)
                && ![TEST_PREFIX, DATA_PREFIX]
                    .iter()
                    .any(|reserved_prefix| variable.starts_with(reserved_prefix))
                && !CLIENT_VARIABLES.contains(&variable.as_str())
                && (variable.contains("__") || !is_service_link(&variable, &value));
            if !is_setting {
                return None;
            }
            let dotted_name = variable[VARIABLE_PREFIX.len()..]
                .replacen("__", ".", 1)
                .to_lowercase();
            let is_canonical = variable_name(&dotted_name) == variable;
            let value = value
                .into_string()
                .map_or(RawValue::Other("text that is not UTF-8"), RawValue::Untyped);
            Some(Assignment {
                name: if is_canonical {
                    dotted_name
                } else {
                    variable.clone()
                },
                origin: Origin::Environment { variable },
                value,
            })
        })
        .collect();
    assignments.sort_by(|left, right| left.name.cmp(&right.name));
    assignments
}

/// Reads `(section.key, value)` pairs from the command line.
pub(super) fn from_flags(flags: &[(String, String)]) -> Vec<Assignment> {
    let assignment = |(name, value): &(String, String)| Assignment {
        name: name.clone(),
        origin: Origin::Flag,
        value: RawValue::Untyped(value.clone()),
    };
    flags.iter().map(assignment).collect()
}

/// Parses a file. Errors: a message with the line number. Never quotes the file, which may contain secrets.
pub(super) fn from_file(path: &str, text: &str) -> Result<Vec<Assignment>, String> {
    let document = DeTable::parse(text).map_err(|error| {
        let line = line_number(text, error.span().map_or(0, |span| span.start));
        let message = error.message().replace('\n', ", ");
        format!("file `{path}` line {line} is not TOML: {message}")
    })?;
    let mut assignments = Vec::new();
    for (section, content) in document.get_ref() {
        if let Some(entries) = model_entries(section.get_ref(), content.get_ref()) {
            for (number, entry) in entries.into_iter().enumerate() {
                for (key, value) in entry {
                    let name = format!("{}.{number}.{}", models::SECTION, key.get_ref());
                    assignments.push(assignment(path, text, key, name, value));
                }
            }
            continue;
        }
        let DeValue::Table(table) = content.get_ref() else {
            assignments.push(assignment(
                path,
                text,
                section,
                section.get_ref().to_string(),
                content,
            ));
            continue;
        };
        for (key, value) in table {
            let name = format!("{}.{}", section.get_ref(), key.get_ref());
            assignments.push(assignment(path, text, key, name, value));
        }
        if table.is_empty() && !is_section(section.get_ref()) {
            assignments.push(assignment(
                path,
                text,
                section,
                section.get_ref().to_string(),
                content,
            ));
        }
    }
    Ok(assignments)
}

/// The tables of `[[models]]`; `None` for anything else.
fn model_entries<'a, 'i>(section: &str, content: &'a DeValue<'i>) -> Option<Vec<&'a DeTable<'i>>> {
    let entries = content.as_array().filter(|_| section == models::SECTION)?;
    entries
        .iter()
        .map(|entry| entry.get_ref().as_table())
        .collect()
}

fn is_section(name: &str) -> bool {
    super::key_names().any(|key| key.split('.').next() == Some(name))
}

fn assignment<T>(
    path: &str,
    text: &str,
    key: &Spanned<T>,
    name: String,
    value: &Spanned<DeValue<'_>>,
) -> Assignment {
    Assignment {
        name,
        origin: Origin::File {
            path: path.to_owned(),
            line: line_number(text, key.span().start),
        },
        value: to_raw_value(value.get_ref()),
    }
}

fn to_raw_value(value: &DeValue<'_>) -> RawValue {
    match value {
        DeValue::String(text) => RawValue::Text(text.to_string()),
        DeValue::Integer(integer) => RawValue::Integer {
            digits: integer.as_str().to_owned(),
            radix: integer.radix(),
        },
        DeValue::Boolean(value) => RawValue::Boolean(*value),
        DeValue::Array(items) => items
            .iter()
            .map(|item| item.get_ref().as_str().map(str::to_owned))
            .collect::<Option<Vec<_>>>()
            .map_or(
                RawValue::Other("list with non-string items"),
                RawValue::List,
            ),
        DeValue::Float(number) => RawValue::Float(number.as_str().to_owned()),
        DeValue::Datetime(_) => RawValue::Other("date"),
        DeValue::Table(_) => RawValue::Other("table"),
    }
}

fn line_number(text: &str, offset: usize) -> usize {
    let bytes_before = text.as_bytes().iter().take(offset);
    1 + bytes_before.filter(|byte| **byte == b'\n').count()
}
