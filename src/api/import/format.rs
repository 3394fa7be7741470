//! The formats of uploads, by content type or file name.

use std::path::Path;

use crate::error::{Code, Error, ErrorKind, Result};

/// File extensions and their formats.
const EXTENSIONS: [(&str, &str); 12] = [
    ("ndjson", "ndjson"),
    ("jsonl", "ndjson"),
    ("json", "json"),
    ("csv", "csv"),
    ("tsv", "csv"),
    ("txt", "csv"),
    ("parquet", "parquet"),
    ("pq", "parquet"),
    ("arrow", "arrow"),
    ("feather", "arrow"),
    ("npy", "npy"),
    ("fvecs", "fvecs"),
];

/// A family of formats that share a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// NDJSON and JSON.
    Json,
    /// CSV and TSV.
    Table,
    /// NumPy and fvecs.
    Vectors,
    /// Parquet and Arrow.
    Columns,
}

impl Format {
    /// Determines the format from the option `format`, or else from the content type. Errors: `InvalidRequest`.
    pub fn detect(option: Option<&str>, content_type: Option<&str>) -> Result<Self> {
        let content_type = content_type.unwrap_or_default();
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        match option.unwrap_or(media_type).to_ascii_lowercase().as_str() {
            "application/x-ndjson"
            | "application/ndjson"
            | "application/jsonl"
            | "application/x-jsonlines"
            | "application/json"
            | "ndjson"
            | "jsonl"
            | "json" => Ok(Self::Json),
            "text/csv" | "application/csv" | "text/tab-separated-values" | "csv" | "tsv" => {
                Ok(Self::Table)
            }
            "npy" | "fvecs" => Ok(Self::Vectors),
            "application/vnd.apache.parquet"
            | "application/vnd.apache.arrow.stream"
            | "application/vnd.apache.arrow.file"
            | "parquet"
            | "arrow"
            | "feather" => Ok(Self::Columns),
            other_type => {
                let is_spreadsheet =
                    ["xlsx", "ods"].contains(&other_type) || other_type.contains("spreadsheet");
                let way_out = if is_spreadsheet {
                    "save the spreadsheet as CSV, or run `elacsym import`"
                } else {
                    "or set the format in the query string (`format=csv`)"
                };
                let message = format!(
                    "content type: expected application/x-ndjson, application/json, text/csv, application/vnd.apache.parquet or \
                     application/vnd.apache.arrow.stream, found `{other_type:.100}`; {way_out}"
                );
                Err(Error::new(
                    ErrorKind::InvalidRequest,
                    Code::UnsupportedFormat,
                    message,
                ))
            }
        }
    }
}

/// Infers the format and the compression from a file name: `csv` and `gzip` from `books.csv.gz`.
pub fn format_of_path(path: &Path) -> Option<(&'static str, Option<&'static str>)> {
    let name = path.file_name()?.to_string_lossy().to_lowercase();
    let (name, compression) = match (name.strip_suffix(".gz"), name.strip_suffix(".zst")) {
        (Some(name), _) => (name, Some("gzip")),
        (_, Some(name)) => (name, Some("zstd")),
        _ => (name.as_str(), None),
    };
    let (_, extension) = name.rsplit_once('.')?;
    let &(_, format) = EXTENSIONS
        .iter()
        .find(|(known_extension, _)| *known_extension == extension)?;
    Some((format, compression))
}
