//! Parses each source into a list of assignments, without interpreting keys.

use std::ffi::{OsStr, OsString};
use std::fmt;

use toml::de::{DeTable, DeValue};

use super::models;

/// A key set by a source.
pub(super) struct Assignment<'a> {
    /// `section.key`, possibly unknown.
    pub(super) name: String,
    /// The origin, for messages.
    pub(super) origin: Origin<'a>,
    /// The value: always text, unless it comes from a file.
    pub(super) value: DeValue<'a>,
}

/// The origin of an assignment.
#[derive(Clone, Copy)]
pub(super) enum Origin<'a> {
    /// A line of the file, counted from 1.
    File { path: &'a str, line: usize },
    /// An environment variable.
    Environment { variable: &'a str },
    /// A command-line flag.
    Flag,
    /// An option of an embedded engine.
    Program,
}

impl<'a> Assignment<'a> {
    pub(super) fn of_text(name: &str, origin: Origin<'a>, text: &'a str) -> Self {
        Self {
            name: name.to_owned(),
            origin,
            value: DeValue::String(text.into()),
        }
    }

    pub(super) fn is_from_file(&self) -> bool {
        matches!(self.origin, Origin::File { .. })
    }

    /// Describes the value for an error message: by its first 80 characters, or by its length if it is a secret.
    pub(super) fn describe_value(&self, is_secret: bool) -> String {
        let (kind, value) = match &self.value {
            DeValue::String(text) => ("text", text.to_string()),
            DeValue::Integer(number) => ("number", number.to_string()),
            DeValue::Boolean(value) => ("boolean", value.to_string()),
            DeValue::Float(_) => return "a number with a fraction".to_owned(),
            DeValue::Array(items) if items.iter().all(|item| item.get_ref().is_str()) => {
                return format!("a list of {}", items.len());
            }
            DeValue::Array(_) => return "a list with non-string items".to_owned(),
            DeValue::Datetime(_) => return "a date".to_owned(),
            DeValue::Table(_) => return "a table".to_owned(),
        };
        if is_secret {
            format!("a {kind} of {} characters", value.chars().count())
        } else {
            format!("{kind} `{value:.80}`")
        }
    }
}

/// Names the key and its origin, never the value.
impl fmt::Display for Assignment<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.origin {
            Origin::File { path, line } => {
                write!(f, "key `{name:.100}` in file `{path}` line {line}")
            }
            Origin::Environment { variable } => write!(f, "environment variable `{variable:.100}`"),
            Origin::Flag => write!(f, "key `{name:.100}` on the command line"),
            Origin::Program => write!(f, "option `{name:.100}`"),
        }
    }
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
pub(super) fn from_environment<'a>(
    environment: &'a [(OsString, OsString)],
    problems: &mut Vec<String>,
) -> Vec<Assignment<'a>> {
    let mut assignments = Vec::new();
    for (variable, value) in environment {
        let Some(variable) = variable.to_str().filter(|name| is_setting(name, value)) else {
            continue;
        };
        let dotted_name = variable[VARIABLE_PREFIX.len()..]
            .replacen("__", ".", 1)
            .to_lowercase();
        let is_canonical = variable_name(&dotted_name) == variable;
        let name = if is_canonical { &dotted_name } else { variable };
        match value.to_str() {
            Some(text) => assignments.push(Assignment::of_text(
                name,
                Origin::Environment { variable },
                text,
            )),
            None => problems.push(format!(
                "environment variable `{variable:.100}` is not UTF-8"
            )),
        }
    }
    assignments.sort_by(|left, right| left.name.cmp(&right.name));
    assignments
}

fn is_setting(variable: &str, value: &OsStr) -> bool {
    variable.starts_with(VARIABLE_PREFIX)
        && !variable.starts_with(TEST_PREFIX)
        && !variable.starts_with(DATA_PREFIX)
        && !CLIENT_VARIABLES.contains(&variable)
        && (variable.contains("__") || !is_service_link(variable, value))
}

/// Parses a file. Errors: a message with the line number. Never quotes the file, which may contain secrets.
pub(super) fn from_file<'a>(path: &'a str, text: &'a str) -> Result<Vec<Assignment<'a>>, String> {
    let document = DeTable::parse(text).map_err(|error| {
        let line = line_number(text, error.span().map_or(0, |span| span.start));
        let message = error.message().replace('\n', ", ");
        format!("file `{path}` line {line} is not TOML: {message}")
    })?;
    let mut assignments = Vec::new();
    let mut assign = |name: String, offset: usize, value: &DeValue<'a>| {
        let line = line_number(text, offset);
        assignments.push(Assignment {
            name,
            origin: Origin::File { path, line },
            value: value.clone(),
        });
    };
    for (section, content) in document.get_ref() {
        let Some(tables) = tables_of(section.get_ref(), content.get_ref()) else {
            assign(section.to_string(), section.span().start, content.get_ref());
            continue;
        };
        for (prefix, table) in tables {
            for (key, value) in table {
                assign(format!("{prefix}.{key}"), key.span().start, value.get_ref());
            }
        }
    }
    Ok(assignments)
}

/// A section or the entries of `[[models]]`, each with the prefix of its keys; `None` for an empty section and anything else.
fn tables_of<'a, 'i>(
    name: &str,
    content: &'a DeValue<'i>,
) -> Option<Vec<(String, &'a DeTable<'i>)>> {
    match content {
        DeValue::Table(table) if !table.is_empty() => Some(vec![(name.to_owned(), table)]),
        DeValue::Array(entries) if name == models::SECTION => (entries.iter().enumerate())
            .map(|(number, entry)| Some((format!("{name}.{number}"), entry.get_ref().as_table()?)))
            .collect(),
        _ => None,
    }
}

fn line_number(text: &str, offset: usize) -> usize {
    let bytes_before = text.as_bytes().iter().take(offset);
    1 + bytes_before.filter(|byte| **byte == b'\n').count()
}
