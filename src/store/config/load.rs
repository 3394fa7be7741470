//! Loads defaults, then the file, the environment and flags. Reports all problems at once.

use std::ffi::OsString;
use std::io::Read;
use std::mem::discriminant;
use std::net::Ipv4Addr;
use std::path::Path;

use super::input::{self, Input};
use super::keys::Key;
use super::source::{Assignment, Origin};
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
    let environment: Vec<_> = environment.into_iter().collect();
    let mut problems = Vec::new();
    let mut assignments = Vec::new();
    match file.map(|(path, text)| source::from_file(path, text)) {
        Some(Ok(from_file)) => assignments = from_file,
        Some(Err(problem)) => problems.push(problem),
        None => {}
    }
    assignments.extend(source::from_environment(&environment, &mut problems));
    for (name, value) in flags {
        assignments.push(Assignment::of_text(name, Origin::Flag, value));
    }
    let mut settings = apply_and_validate(&assignments, &environment, problems)?;
    if !assignments.iter().any(sets_log_level) {
        settings.log.rust_log = source::rust_log(&environment);
    }
    Ok(settings)
}

/// Resolves the settings of an embedded engine from (`section.key`, value) pairs and the cloud providers' variables. The
/// settings file and `ELACSYM_` variables belong to the server and are not read.
///
/// Errors: as `load`.
pub fn from_options<'a>(options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Settings> {
    let assignments: Vec<_> = options
        .into_iter()
        .map(|(name, value)| Assignment::of_text(name, Origin::Program, value))
        .collect();
    apply_and_validate(&assignments, &Vec::from_iter(environment()), Vec::new())
}

/// Adds [`ModelSettings::default_local`], unless the settings have a model of that name. Nothing is downloaded yet.
pub fn add_default_model(settings: &mut Settings) {
    let mut model = [ModelSettings::default_local()];
    if (settings.models.iter()).all(|other| other.name != model[0].name) {
        models::complete(&mut model, &Vec::from_iter(environment()));
        settings.models.extend(model);
    }
}

/// Fills in what comes from other variables than Elacsym's own.
fn complete(settings: &mut Settings, environment: &[(OsString, OsString)]) {
    settings.environment = environment
        .iter()
        .filter_map(|(name, value)| name.to_str().zip(value.to_str()))
        .collect();
    models::complete(&mut settings.models, environment);
    // Kubernetes evicts a pod that fills its node's disk, and on Cloud Run every file takes memory.
    if !environment
        .iter()
        .any(|(name, _)| name == "KUBERNETES_SERVICE_HOST" || name == "K_SERVICE")
    {
        settings.cache.disk_pool =
            models::cache_folder(environment).map(|cache| cache.join("blocks"));
    }
}

/// Applies the assignments in order and validates the result.
fn apply_and_validate(
    assignments: &[Assignment<'_>],
    environment: &[(OsString, OsString)],
    mut problems: Vec<String>,
) -> Result<Settings> {
    let keys = keys::all();
    let mut inputs = Vec::new();
    for assignment in assignments {
        // The heading of a section may stand alone.
        let is_table = assignment.value.is_table();
        if is_table && (keys.iter()).any(|key| key.section == assignment.name && !key.is_of_model())
        {
            continue;
        }
        match find_key(&keys, assignment).and_then(|input| check(input, &inputs)) {
            Ok(input) => inputs.push(input),
            Err(problem) => problems.push(problem),
        }
    }
    let mut settings =
        input::read(&inputs).map_err(|mismatch| invalid_config(mismatch.to_string()))?;
    complete(&mut settings, environment);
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
    settings.quota.servers.get_or_insert(1);
    // Each start reads the unflushed commits.
    settings
        .flush
        .slots
        .get_or_insert(limits::BLOCK_SLOTS_MAX.into());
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
fn sets_log_level(assignment: &Assignment<'_>) -> bool {
    let is_default = assignment.value.as_str() == Some(LogSettings::default().level.as_str());
    assignment.name == "log.level" && !(assignment.is_from_file() && is_default)
}

fn find_key<'a>(keys: &'a [Key], assignment: &'a Assignment<'a>) -> Result<Input<'a>, String> {
    let (model, (section, name)) = match models::split_name(&assignment.name) {
        Some((number, name)) => (Some(number), (models::SECTION, name)),
        None => (None, assignment.name.split_once('.').unwrap_or_default()),
    };
    let candidates = keys
        .iter()
        .filter(|key| key.is_of_model() == model.is_some());
    let is_meant = |key: &&Key| key.section == section && key.names().contains(&name);
    let Some(key) = candidates.clone().find(is_meant) else {
        if model.is_none() {
            return Err(describe_unknown(assignment, candidates));
        }
        let nearest_name = keys::nearest_name(name, candidates.map(|key| key.name.clone()));
        return Err(format!(
            "{assignment} is unknown: the nearest known key of a model is `{nearest_name}`"
        ));
    };
    if model >= Some(models::MODELS_MAX) {
        return Err(format!(
            "{assignment} is out of range: expected at most {} models, numbered from 0",
            models::MODELS_MAX
        ));
    }
    Ok(Input {
        assignment,
        key,
        model,
        names_field: name == key.field,
    })
}

/// Checks an input by itself, since serde stops at the first mismatch, and never sees a value that a later source overrides.
fn check<'a>(input: Input<'a>, earlier_inputs: &[Input<'_>]) -> Result<Input<'a>, String> {
    let assignment = input.assignment;
    if let Err(mismatch) = input::read(&[input]) {
        let found = assignment.describe_value(mismatch.is_secret);
        return Err(format!(
            "{assignment} has the wrong type: {mismatch}, found {found}"
        ));
    }
    // Neither a file nor the environment has an order by which to decide between the two names of a key.
    let duplicate = earlier_inputs.iter().find(|other| {
        (other.key, other.model) == (input.key, input.model)
            && other.names_field != input.names_field
            && discriminant(&other.assignment.origin) == discriminant(&assignment.origin)
    });
    match duplicate {
        Some(other) => Err(format!(
            "{} and {assignment} are the same setting: expected one of them, found both",
            other.assignment
        )),
        None => Ok(input),
    }
}

fn describe_unknown<'a>(
    assignment: &Assignment<'_>,
    keys: impl Iterator<Item = &'a Key>,
) -> String {
    if assignment.name.split('.').next() == Some(models::SECTION) {
        return format!(
            "{assignment} is unknown: expected `[[models]]` in a file, or the number of an entry as in `models.0.name`"
        );
    }
    if let Some(advice) = keys::advice_instead_of(&assignment.name) {
        return format!("{assignment} is unknown: {advice}");
    }
    let names = keys.flat_map(|key| key.names().map(|name| format!("{}.{name}", key.section)));
    let nearest_name = match assignment.origin {
        Origin::Environment { variable } => {
            keys::nearest_name(variable, names.map(|name| source::variable_name(&name)))
        }
        Origin::File { .. } | Origin::Flag | Origin::Program => {
            keys::nearest_name(&assignment.name, names)
        }
    };
    let is_nested = assignment.value.is_table() && assignment.name.contains('.');
    let hint = if is_nested {
        " (sections do not nest)"
    } else {
        ""
    };
    format!("{assignment} is unknown{hint}: the nearest known one is `{nearest_name}`")
}

fn invalid_config(message: String) -> Error {
    Error::new(ErrorKind::InvalidRequest, Code::InvalidConfig, message)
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
    let add_problem =
        |error: Error, problem: &String| error.with_fact(Fact::Problem(problem.into()));
    Some(problems.iter().fold(invalid_config(message), add_problem))
}

/// Reads the file; `None` if the default file does not exist.
fn read_file(file: Option<&Path>) -> Result<Option<String>> {
    let path = file.unwrap_or(Path::new(DEFAULT_FILE));
    let open_file = match std::fs::File::open(path) {
        Ok(open_file) => open_file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && file.is_none() => {
            return Ok(None);
        }
        Err(error) => {
            let message = format!("cannot open the settings file `{}`", path.display());
            return Err(invalid_config(message).with_source(error));
        }
    };
    let mut text = String::new();
    open_file
        .take(FILE_BYTES_MAX + 1)
        .read_to_string(&mut text)
        .map_err(|error| {
            let message = format!("cannot read the settings file `{}`", path.display());
            invalid_config(message).with_source(error)
        })?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(invalid_config(format!(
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
