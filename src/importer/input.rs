//! The files of an import: finding them, and their formats.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use elacsym_api::import::format_of_path;
use elacsym_documents::Sheet;

use super::context::Context;
use super::listing::{Selection, is_description, natural_key, select};
use super::location::{Location, STDIN, public_address};
use super::path_text::{from_text, to_text};
use super::walk::{OutwardLinks, Scope, enumerate};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::store::open::{StoreOptions, open};
use crate::store::{Provider, cloud};

/// An input file.
pub(super) struct Input {
    pub(super) location: Location,
    /// The name in messages.
    pub(super) label: String,
    /// The path, below the folder that was named if one was. The folders in it may be partitions.
    pub(super) found_path: String,
    pub(super) format: String,
    pub(super) compression: Option<&'static str>,
}

impl Input {
    /// Whether it was a spreadsheet.
    pub(super) fn is_sheet(&self) -> bool {
        matches!(self.location, Location::Sheet { .. })
    }
}

/// A file that an argument names: its location, its label, and its found path.
type Match = (Location, String, String);

/// Finds the files of an argument. `--format` overrides their names.
///
/// Errors: `NotFound`; `InvalidRequest` if a format is unknown; `Unavailable` if a folder cannot be listed.
pub(super) async fn find(context: Context<'_>, path: &Path) -> Result<Vec<Input>> {
    // The files of a data set are often links into a cache.
    let links = if context.args.follow_links {
        OutwardLinks::Follow
    } else {
        OutwardLinks::FollowAndTell
    };
    let argument = &*path.to_string_lossy();
    let files = match url::Url::parse(argument) {
        Ok(url) if matches!(url.scheme(), "http" | "https") => vec![web_file(url)?],
        Ok(_) if Provider::from_url(argument).is_some() => objects(context, argument).await?,
        _ => local_files(context, path, links)?,
    };
    if files.is_empty() {
        return Err(Error::new(
            ErrorKind::NotFound,
            Code::ObjectNotFound,
            format!(
                "no files match `{argument}`: expected a file, a directory, a glob pattern or an address"
            ),
        ));
    }
    files
        .into_iter()
        .map(|file| with_format(file, context.args.format.as_deref()))
        .collect()
}

fn with_format((location, label, found_path): Match, format: Option<&str>) -> Result<Input> {
    let inferred_format = format_of_path(Path::new(&label));
    let sheet_format = Sheet::is_file(Path::new(&label)).then_some("xlsx");
    let format = format.or(inferred_format.map(|(format, _)| format)).or(sheet_format).ok_or_else(|| {
        Error::invalid(format!(
            "`{label}`: cannot infer the format from the file name: pass --format (ndjson, json, csv, tsv, xlsx, ods, parquet, arrow, npy, \
             fvecs, text). Save another kind of table as CSV or .xlsx; for another kind of document, name a program with --convert"
        ))
    })?;
    Ok(Input {
        format: format.to_owned(),
        compression: inferred_format.and_then(|(_, compression)| compression),
        location,
        label,
        found_path,
    })
}

fn local_files(context: Context<'_>, argument: &Path, links: OutwardLinks) -> Result<Vec<Match>> {
    let local_file = |path: PathBuf, found_path: String| {
        let label = path.display().to_string();
        (Location::File(path), label, found_path)
    };
    if argument == Path::new("-") {
        return Ok(vec![(
            Location::File(STDIN.into()),
            "standard input".to_owned(),
            String::new(),
        )]);
    }
    // A shell may have expanded a pattern, so the folders of a named file count too.
    let Some(scope) = Scope::of(argument) else {
        let file = argument
            .exists()
            .then(|| local_file(argument.to_owned(), to_text(argument)));
        return Ok(Vec::from_iter(file));
    };
    let walk = scope.walk(links, None)?;
    walk.notes().for_each(|note| context.note(&note));
    if !scope.is_pattern {
        let names = walk.files.iter().map(|path| to_text(path)).collect();
        let data = data_of(context, &argument.to_string_lossy(), names)?.into_iter();
        return Ok(data
            .map(|name| local_file(argument.join(from_text(&name)), name))
            .collect());
    }
    let paths = walk.files.iter().map(|path| scope.folder.join(path));
    let mut files: Vec<Match> = paths
        .filter(|path| !is_description(&path.file_name().unwrap_or_default().to_string_lossy()))
        .map(|path| local_file(path.clone(), to_text(&path)))
        .collect();
    files.sort_by_cached_key(|(.., found_path)| natural_key(found_path));
    Ok(files)
}

/// Selects the data of a folder, and tells what it leaves out. Errors: `InvalidRequest` for a table with a log of its own.
fn data_of(context: Context<'_>, folder: &str, paths: Vec<String>) -> Result<Vec<String>> {
    let is_log = |path: &String| path.starts_with("_delta_log") || path.ends_with(".metadata.json");
    if paths.iter().any(is_log) {
        return Err(Error::invalid(format!(
            "`{folder}` is a Delta or Iceberg table, whose files may hold deleted rows: save its rows as Parquet, and import that"
        )));
    }
    let Selection { data, skipped } = select(paths);
    if !skipped.is_empty() {
        let names = enumerate(skipped.iter());
        context.note(&format!(
            "left out {} files of {folder}, which can be imported by name: {names}",
            skipped.len()
        ));
    }
    Ok(data)
}

fn web_file(url: url::Url) -> Result<Match> {
    let client = cloud::http_client(|builder| builder)?;
    let label = public_address(&url);
    Ok((Location::Web(client, url), label, String::new()))
}

/// The object at an address such as `s3://bucket/books.csv`, or the data below it. Credentials come from the environment.
async fn objects(context: Context<'_>, address: &str) -> Result<Vec<Match>> {
    let address = address.trim_end_matches('/');
    let (parent, name) = match address.rsplit_once('/') {
        Some((parent, name)) if !parent.ends_with('/') => (parent, name),
        _ => (address, ""),
    };
    let variables = context
        .process
        .environment
        .iter()
        .filter_map(|(name, value)| name.to_str().zip(value.to_str()));
    let allows_http = |(name, value): (&str, &str)| {
        ["AWS_ALLOW_HTTP", "ELACSYM_STORAGE__ALLOW_HTTP"].contains(&name) && value == "true"
    };
    let options = StoreOptions {
        allow_http: variables.clone().any(allows_http),
        environment: variables.collect(),
        ..StoreOptions::default()
    };
    let bucket = open(parent, &options).await.map_err(|error| {
        // The settings describe the server's own bucket, and have no say here.
        let advice = error
            .message()
            .replace("storage.allow_http = true", "AWS_ALLOW_HTTP=true");
        Error::new(error.kind(), error.code(), format!("`{address}`: {advice}"))
    })?;
    let entries = bucket.list(name, None, None).await?;
    let object = |key: String, label: String, found_path: String| {
        let position = entries.binary_search_by(|entry| entry.key.cmp(&key)).ok()?;
        let location = Location::Object {
            bucket: Arc::clone(&bucket),
            size_bytes: entries[position].size_bytes,
            key,
        };
        Some((location, label, found_path))
    };
    if let Some(only_object) = object(name.to_owned(), address.to_owned(), String::new()) {
        return Ok(vec![only_object]);
    }
    let folder = if name.is_empty() {
        String::new()
    } else {
        format!("{name}/")
    };
    let paths = entries
        .iter()
        .filter_map(|entry| entry.key.strip_prefix(&folder));
    let data = data_of(context, address, paths.map(str::to_owned).collect())?.into_iter();
    Ok(data
        .filter_map(|path| object(format!("{folder}{path}"), format!("{address}/{path}"), path))
        .collect())
}
