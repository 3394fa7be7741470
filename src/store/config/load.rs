//! Loads defaults, then the file, the environment and flags. Reports all problems at once.

use std::ffi::OsString;
use std::io::Read;
use std::mem::discriminant;
use std::net::Ipv4Addr;
use std::path::Path;

use super::source::{Assignment, Origin};
use super::values::RawValue;
use super::{LogSettings, ModelSettings, ServerSettings, Settings, keys, models, source, validate};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::types::limits;

/// The default settings file, relative to the working directory. Read only if it exists.
pub const DEFAULT_FILE: &str = "config/elacsym.toml";

/// Maximum file size, bytes: ten times a file with a paragraph of comment per key.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Resolves the settings of this process: `file` (which must exist) or the default file if there is one,
/// the process environment, `flags` as (`section.key`, value).
///
/// Errors: `InvalidRequest` with code `invalid_config` naming every problem.
pub fn load(file: Option<&Path>, flags: &[(String, String)]) -> Result<Settings> {
    let text = read_file(file)?;
    let path = file
        .unwrap_or(Path::new(DEFAULT_FILE))
        .display()
        .to_string();
    let file = text.as_deref().map(|text| (path.as_str(), text));
    resolve(file, environment(), flags)
}

/// Resolves settings from the file's (path, text), environment variables and flags. Pure.
///
/// Errors: as `load`.
pub fn resolve(
    file: Option<(&str, &str)>,
    environment: impl IntoIterator<Item = (OsString, OsString)>,
    flags: &[(String, String)],
) -> Result<Settings> {
    let mut problems = Vec::new();
    let mut assignments = match file.map(|(path, text)| source::from_file(path, text)) {
        Some(Ok(assignments)) => assignments,
        Some(Err(problem)) => {
            problems.push(problem);
            Vec::new()
        }
        None => Vec::new(),
    };
    let environment: Vec<_> = environment.into_iter().collect();
    let rust_log = source::rust_log(&environment);
    let mut settings = defaults(&environment);
    assignments.extend(source::from_environment(environment.iter().cloned()));
    assignments.extend(source::from_flags(flags));

    settings.log.rust_log = rust_log.filter(|_| !assignments.iter().any(sets_log_level));
    apply_and_validate(settings, &assignments, &environment, problems)
}

/// Resolves the settings of an embedded engine from (`section.key`, value) pairs and the cloud providers' variables. The
/// settings file and `ELACSYM_` variables belong to the server and are not read.
///
/// Errors: as `load`.
pub fn from_options<'a>(options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Settings> {
    let assignments: Vec<_> = options
        .into_iter()
        .map(|(name, value)| Assignment {
            name: name.to_owned(),
            origin: Origin::Program,
            value: RawValue::Untyped(value.to_owned()),
        })
        .collect();
    let environment: Vec<_> = environment().collect();
    apply_and_validate(
        defaults(&environment),
        &assignments,
        &environment,
        Vec::new(),
    )
}

/// Adds [`ModelSettings::default_local`], unless the settings have a model of that name. Nothing is downloaded yet.
pub fn add_default_model(settings: &mut Settings) {
    let mut model = [ModelSettings::default_local()];
    if (settings.models.iter()).all(|other| other.name != model[0].name) {
        models::complete(&mut model, &Vec::from_iter(environment()));
        settings.models.extend(model);
    }
}

fn defaults(environment: &[(OsString, OsString)]) -> Settings {
    let variables = environment
        .iter()
        .filter_map(|(name, value)| name.to_str().zip(value.to_str()));
    let mut settings = Settings {
        environment: variables.collect(),
        ..Settings::default()
    };
    // Kubernetes evicts a pod that fills its node's disk, and on Cloud Run every file takes memory.
    if !environment
        .iter()
        .any(|(name, _)| name == "KUBERNETES_SERVICE_HOST" || name == "K_SERVICE")
    {
        settings.cache.disk_pool =
            models::cache_folder(environment).map(|cache| cache.join("blocks"));
    }
    settings
}

/// Applies the assignments in order and validates the result.
fn apply_and_validate(
    mut settings: Settings,
    assignments: &[Assignment],
    environment: &[(OsString, OsString)],
    mut problems: Vec<String>,
) -> Result<Settings> {
    for assignment in assignments {
        problems.extend(apply(&mut settings, assignment).err());
        problems.extend(check_single_name(assignment, assignments).err());
    }
    models::complete(&mut settings.models, environment);
    if settings.server.scale_to_zero {
        problems.extend(adapt_to_platform(&mut settings, environment).err());
    }
    // Cross-key validation would only restate the errors of individual keys.
    if problems.is_empty() {
        problems = validate::violations(&settings);
    }
    match to_error(&problems) {
        Some(error) => Err(error),
        None => Ok(settings),
    }
}

/// Applies what `server.scale_to_zero` implies: the platform's `PORT`, and no heartbeats.
fn adapt_to_platform(
    settings: &mut Settings,
    environment: &[(OsString, OsString)],
) -> Result<(), String> {
    settings.fleet.enabled = false;
    settings.quota.servers = settings.quota.servers.max(1);
    if settings.flush.slots == 0 {
        // Each start reads the unflushed commits.
        settings.flush.slots = limits::BLOCK_SLOTS_MAX.into();
    }
    let Some((_, port)) = environment.iter().find(|(name, _)| name == "PORT") else {
        return Ok(());
    };
    let port = port.to_string_lossy();
    let port = (port.trim().parse())
        .map_err(|_| format!("variable `PORT`: expected 0 to 65535, found `{port}`"))?;
    if settings.server.listen == ServerSettings::default().listen && !settings.is_open() {
        settings.server.listen.set_ip(Ipv4Addr::UNSPECIFIED.into());
    }
    settings.server.listen.set_port(port);
    Ok(())
}

/// Whether the assignment overrides `RUST_LOG`. A default value in a file does not, since the sample file lists every key.
fn sets_log_level(assignment: &Assignment) -> bool {
    let is_default = assignment.value.text() == Some(LogSettings::default().level.as_str());
    let is_from_file = matches!(assignment.origin, Origin::File { .. });
    assignment.name == "log.level" && !(is_from_file && is_default)
}

fn apply(settings: &mut Settings, assignment: &Assignment) -> Result<(), String> {
    if let Some((number, key)) = models::split_name(&assignment.name) {
        return models::set(&mut settings.models, number, key, &assignment.value)
            .map_err(|problem| format!("{} {problem}", describe_assignment(assignment)));
    }
    let Some(key) = keys::find(&assignment.name) else {
        return Err(describe_unknown(assignment));
    };
    let outcome = key.set(settings, &assignment.name, &assignment.value);
    outcome.map_err(|mismatch| {
        format!(
            "{} has the wrong type: expected {}, found {}",
            describe_assignment(assignment),
            mismatch.expected,
            mismatch.found
        )
    })
}

/// Refuses a source that sets a key under both of its names: neither a file nor the environment has an order to decide by.
fn check_single_name(assignment: &Assignment, assignments: &[Assignment]) -> Result<(), String> {
    let Some(key) = keys::find(&assignment.name).filter(|key| key.name != assignment.name) else {
        return Ok(());
    };
    let duplicate = assignments.iter().find(|other| {
        other.name == key.name && discriminant(&other.origin) == discriminant(&assignment.origin)
    });
    match duplicate {
        Some(duplicate) => Err(format!(
            "{} and {} are the same setting: expected one of them, found both",
            describe_assignment(assignment),
            describe_assignment(duplicate)
        )),
        None => Ok(()),
    }
}

fn describe_unknown(assignment: &Assignment) -> String {
    if assignment.name.split('.').next() == Some(models::SECTION) {
        return format!(
            "{} is unknown: expected `[[models]]` in a file, or the number of an entry as in `models.0.name`",
            describe_assignment(assignment)
        );
    }
    if let Some(advice) = keys::advice_instead_of(&assignment.name) {
        return format!("{} is unknown: {advice}", describe_assignment(assignment));
    }
    let nearest_name = match &assignment.origin {
        Origin::Environment { variable } => keys::nearest_name(variable, source::variable_name),
        Origin::File { .. } | Origin::Flag | Origin::Program => {
            keys::nearest_name(&assignment.name, str::to_owned)
        }
    };
    let is_nested = assignment.value == RawValue::Other("table") && assignment.name.contains('.');
    let nesting_hint = if is_nested {
        " (sections do not nest)"
    } else {
        ""
    };
    format!(
        "{} is unknown{nesting_hint}: the nearest known one is `{nearest_name}`",
        describe_assignment(assignment)
    )
}

fn describe_assignment(assignment: &Assignment) -> String {
    let name = assignment.name.chars().take(100).collect::<String>();
    match &assignment.origin {
        Origin::File { path, line } => format!("key `{name}` in file `{path}` line {line}"),
        Origin::Environment { variable } => {
            let variable = variable.chars().take(100).collect::<String>();
            format!("environment variable `{variable}`")
        }
        Origin::Flag => format!("key `{name}` on the command line"),
        Origin::Program => format!("option `{name}`"),
    }
}

fn to_error(problems: &[String]) -> Option<Error> {
    let message = match problems {
        [] => return None,
        [problem] => problem.clone(),
        several => format!(
            "{} problems in the settings: {}",
            several.len(),
            several.join("; ")
        ),
    };
    let error = Error::new(ErrorKind::InvalidRequest, Code::InvalidConfig, message);
    let add_problem =
        |error: Error, problem: &String| error.with_fact(Fact::Problem(problem.into()));
    Some(problems.iter().fold(error, add_problem))
}

/// Reads the file; `None` if the default file does not exist.
fn read_file(file: Option<&Path>) -> Result<Option<String>> {
    let path = file.unwrap_or(Path::new(DEFAULT_FILE));
    let invalid_file_error =
        |message: String| Error::new(ErrorKind::InvalidRequest, Code::InvalidConfig, message);
    let open_file = match std::fs::File::open(path) {
        Ok(open_file) => open_file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && file.is_none() => {
            return Ok(None);
        }
        Err(error) => {
            let message = format!("cannot open the settings file `{}`", path.display());
            return Err(invalid_file_error(message).with_source(error));
        }
    };
    let mut text = String::new();
    open_file
        .take(FILE_BYTES_MAX + 1)
        .read_to_string(&mut text)
        .map_err(|error| {
            let message = format!("cannot read the settings file `{}`", path.display());
            invalid_file_error(message).with_source(error)
        })?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(invalid_file_error(format!(
            "settings file `{}` is too large: expected at most {FILE_BYTES_MAX} bytes",
            path.display()
        )));
    }
    Ok(Some(text))
}

/// Returns the variables of the process.
#[allow(
    clippy::disallowed_methods,
    reason = "the one place that reads the environment"
)]
pub fn environment() -> impl Iterator<Item = (OsString, OsString)> {
    std::env::vars_os()
}
