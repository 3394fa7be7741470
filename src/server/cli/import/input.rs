//! The files of an import: finding them, their formats, and opening them.

use std::path::{Path, PathBuf};

use elacsym_api::import::format_of_path;
use tokio::fs::File;

use crate::error::{Code, Error, ErrorKind, Result};

const STDIN: &str = "/dev/stdin";
/// Suffix of the schema file that `export` writes next to its output.
pub(in crate::cli) const SCHEMA_SUFFIX: &str = ".schema.json";

/// An input file.
pub(super) struct Input {
    pub(super) path: PathBuf,
    pub(super) format: String,
    pub(super) compression: Option<&'static str>,
}

impl Input {
    /// The name of the input in messages.
    pub(super) fn label(&self) -> String {
        match self.path.to_str() {
            Some(STDIN) => "standard input".to_owned(),
            _ => self.path.display().to_string(),
        }
    }
}

/// Expands an argument to file paths. Errors: `NotFound`.
pub(super) fn expand(argument: &str) -> Result<Vec<PathBuf>> {
    if argument == "-" {
        return Ok(vec![PathBuf::from(STDIN)]);
    }
    let path = Path::new(argument);
    let mut files = Vec::new();
    if path.is_dir() {
        let entries = path
            .read_dir()
            .map_err(|error| unreadable_error(path, error))?;
        for entry in entries {
            let path = entry.map_err(|error| unreadable_error(path, error))?.path();
            let is_schema = path.to_string_lossy().ends_with(SCHEMA_SUFFIX);
            if path.is_file() && !is_schema && format_of_path(&path).is_some() {
                files.push(path);
            }
        }
        files.sort();
    } else if path.exists() {
        files.push(path.to_owned());
    } else if let Ok(matches) = glob::glob(argument) {
        files.extend(matches.flatten().filter(|path| path.is_file()));
    }
    if files.is_empty() {
        return Err(Error::new(
            ErrorKind::NotFound,
            Code::ObjectNotFound,
            format!("no files match `{argument}`: expected a file, a directory or a glob pattern"),
        ));
    }
    Ok(files)
}

pub(super) fn unreadable_error(path: &Path, error: std::io::Error) -> Error {
    Error::unavailable(format!("`{}` cannot be read", path.display())).with_source(error)
}

/// Determines the format of a file. Errors: `InvalidRequest` if neither `format` nor the name tells it.
pub(super) fn resolve(path: PathBuf, format: Option<&str>) -> Result<Input> {
    let inferred_format = format_of_path(&path);
    let format = format.or(inferred_format.map(|(format, _)| format)).ok_or_else(|| {
        Error::invalid(format!(
            "`{}`: cannot infer the format from the file name: pass --format (ndjson, json, csv, tsv, parquet, arrow, npy, fvecs)",
            path.display()
        ))
    })?;
    Ok(Input {
        format: format.to_owned(),
        compression: inferred_format.and_then(|(_, compression)| compression),
        path,
    })
}

pub(super) async fn open(path: &Path) -> Result<File> {
    #[cfg(windows)]
    if path == Path::new(STDIN) {
        use std::io::Seek;
        use std::os::windows::io::AsHandle;
        let handle = std::io::stdin().as_handle().try_clone_to_owned();
        let mut file = std::fs::File::from(handle.map_err(|error| unreadable_error(path, error))?);
        // A retry reads a redirected file from its start.
        if file.metadata().is_ok_and(|metadata| metadata.is_file()) {
            file.rewind()
                .map_err(|error| unreadable_error(path, error))?;
        }
        return Ok(File::from_std(file));
    }
    let file = File::open(path).await;
    file.map_err(|error| unreadable_error(path, error))
}
