//! `elacsym import`: loads files into a namespace.

use std::io::Write;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use futures::stream;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::fs::File;
use tokio::io::AsyncReadExt;

use super::client::{Client, Parts, TargetArgs, encoded, with_client};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::OsEntropy;
use crate::runtime::clock::sleep_ms;
use crate::types::{Entropy, NamespaceName};

/// Bytes read and sent per frame.
const FRAME_BYTES: usize = 1 << 20;
/// Initial retry backoff; doubles up to the maximum.
const BACKOFF_MS: u64 = 500;
const BACKOFF_MS_MAX: u64 = 4_000;
const STDIN: &str = "/dev/stdin";
/// Suffix of the schema file that `export` writes next to its output.
pub(super) const SCHEMA_SUFFIX: &str = ".schema.json";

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

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Files, directories, patterns such as 'data/*.csv', or - for standard input; files may be compressed (.gz, .zst)
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// Target namespace; created if it does not exist [default: the first argument, ahead of the files]
    #[arg(long, short)]
    namespace: Option<String>,
    /// ndjson, json, csv, tsv, parquet, arrow, npy or fvecs [default: from the file extension]
    #[arg(long)]
    format: Option<String>,
    /// Column or field that holds the ids [default: id]
    #[arg(long, value_name = "NAME")]
    id: Option<String>,
    /// Column or field that holds the vectors [default: vector]
    #[arg(long, value_name = "NAME")]
    vector: Option<String>,
    /// Rename a column or field; may be repeated
    #[arg(long, value_name = "OLD=NEW")]
    map: Vec<String>,
    /// Number the rows from 1 if there is no id column
    #[arg(long)]
    number_rows: bool,
    /// Keep the objects of JSON documents instead of flattening them to names such as address.city
    #[arg(long)]
    nested: bool,
    /// Let documents without an expiry of their own expire after this many seconds
    #[arg(long, value_name = "SECONDS")]
    ttl_seconds: Option<u64>,
    /// Attribute types and options, as in a write: inline JSON or the path of a JSON file
    #[arg(long, value_name = "JSON")]
    schema: Option<String>,
    /// cosine_distance, euclidean_squared or dot_product, for the first vectors of a namespace
    #[arg(long, value_name = "NAME")]
    distance_metric: Option<String>,
    /// Text encoding, such as shift_jis [default: detected]
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,
    /// Decimal separator: . or , [default: detected]
    #[arg(long, value_name = "SIGN")]
    decimal: Option<String>,
    /// Order of dates such as 3/4/2024: dmy or mdy
    #[arg(long, value_name = "ORDER")]
    dates: Option<String>,
    /// Action on invalid rows: abort stops the import, skip reports them and continues
    #[arg(long, value_name = "ACTION", default_value = "abort")]
    on_error: String,
    /// Show the schema and the first rows; write nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the result as JSON, one line per file
    #[arg(long)]
    json: bool,
}

/// An input file.
struct Input {
    path: PathBuf,
    format: String,
    compression: Option<&'static str>,
}

/// Imports files in order. Errors: stops at the first file that fails; earlier files stay imported.
pub(super) fn import(args: &ImportArgs) -> Result<()> {
    let (name, files) = namespace_and_files(args)?;
    let mut inputs = Vec::new();
    for file in files {
        for path in found(file)? {
            inputs.push(input(path, args.format.as_deref())?);
        }
    }
    with_client(&args.target, async |client| {
        for input in &inputs {
            one(client, &name, input, args).await?;
        }
        Ok(())
    })
}

/// Errors: `InvalidRequest` without `--namespace` if the first argument may be meant as a file.
fn namespace_and_files(args: &ImportArgs) -> Result<(NamespaceName, &[String])> {
    let may_be_file =
        |word: &str| word == "-" || ending(word.as_ref()).is_some() || Path::new(word).exists();
    match (&args.namespace, args.files.as_slice()) {
        (Some(name), files) => Ok((NamespaceName::parse(name)?, files)),
        (None, [name, files @ ..]) if !files.is_empty() && !may_be_file(name) => {
            Ok((NamespaceName::parse(name)?, files))
        }
        (None, _) => Err(Error::invalid(
            "expected a namespace and files: pass --namespace NAME, or a first argument that names no file",
        )),
    }
}

/// Expands an argument to file paths. Errors: `NotFound`.
fn found(argument: &str) -> Result<Vec<PathBuf>> {
    if argument == "-" {
        return Ok(vec![PathBuf::from(STDIN)]);
    }
    let path = Path::new(argument);
    let mut files = Vec::new();
    if path.is_dir() {
        let entries = path.read_dir().map_err(|error| unreadable(path, error))?;
        for entry in entries {
            let path = entry.map_err(|error| unreadable(path, error))?.path();
            let is_schema = path.to_string_lossy().ends_with(SCHEMA_SUFFIX);
            if path.is_file() && !is_schema && ending(&path).is_some() {
                files.push(path);
            }
        }
        files.sort();
    } else if path.exists() {
        files.push(path.to_owned());
    } else if let Ok(matches) = glob::glob(argument) {
        files.extend(matches.flatten().filter(|path| path.is_file()));
    }
    match files.is_empty() {
        false => Ok(files),
        true => Err(Error::new(
            ErrorKind::NotFound,
            Code::ObjectNotFound,
            format!("no files match `{argument}`: expected a file, a directory or a glob pattern"),
        )),
    }
}

fn unreadable(path: &Path, error: std::io::Error) -> Error {
    Error::unavailable(format!("`{}` cannot be read", path.display())).with_source(error)
}

/// Infers the format and compression from a file name.
fn ending(path: &Path) -> Option<(&'static str, Option<&'static str>)> {
    let name = path.file_name()?.to_string_lossy().to_lowercase();
    let (name, compression) = match (name.strip_suffix(".gz"), name.strip_suffix(".zst")) {
        (Some(name), _) => (name, Some("gzip")),
        (_, Some(name)) => (name, Some("zstd")),
        _ => (name.as_str(), None),
    };
    let (_, ending) = name.rsplit_once('.')?;
    let known = EXTENSIONS.iter().find(|(known, _)| *known == ending)?;
    Some((known.1, compression))
}

fn input(path: PathBuf, format: Option<&str>) -> Result<Input> {
    let told = ending(&path);
    let format = format.or(told.map(|(format, _)| format)).ok_or_else(|| {
        Error::invalid(format!(
            "`{}`: cannot infer the format from the file name: pass --format (ndjson, json, csv, tsv, parquet, arrow, npy, fvecs)",
            path.display()
        ))
    })?;
    Ok(Input {
        format: format.to_owned(),
        compression: told.and_then(|(_, compression)| compression),
        path,
    })
}

async fn open(path: &Path) -> Result<File> {
    #[cfg(windows)]
    if path == Path::new(STDIN) {
        use std::io::Seek;
        use std::os::windows::io::AsHandle;
        let handle = std::io::stdin().as_handle().try_clone_to_owned();
        let mut file = std::fs::File::from(handle.map_err(|error| unreadable(path, error))?);
        // A retry reads a redirected file from its start.
        if file.metadata().is_ok_and(|facts| facts.is_file()) {
            file.rewind().map_err(|error| unreadable(path, error))?;
        }
        return Ok(File::from_std(file));
    }
    let file = File::open(path).await;
    file.map_err(|error| unreadable(path, error))
}

async fn one(
    client: &Client,
    name: &NamespaceName,
    input: &Input,
    args: &ImportArgs,
) -> Result<()> {
    let shown = match input.path.to_str() {
        Some(STDIN) => "standard input".to_owned(),
        _ => input.path.display().to_string(),
    };
    let file = open(&input.path).await?;
    let facts = file.metadata().await;
    let facts = facts.map_err(|error| unreadable(&input.path, error))?;
    let is_file = facts.is_file();
    let path = format!("/v1/namespaces/{name}/bulk?{}", parameters(input, args)?);
    let mut attempt =
        (is_file && !args.dry_run).then(|| Attempt::begin(name, &path, &input.path, &facts));
    let (mut file, mut backoff_ms) = (Some(file), BACKOFF_MS);
    let answer = loop {
        let mut headers = Vec::new();
        if let Some(compression) = input.compression {
            headers.push(("content-encoding", compression));
        }
        if let Some(attempt) = &attempt {
            headers.push(("idempotency-key", attempt.key.as_str()));
        }
        let file = match file.take() {
            Some(file) => file,
            None => open(&input.path).await?,
        };
        let bar = progress(is_file.then_some(facts.len()), &shown);
        let body = frames(file, bar.clone(), input.compression.is_none());
        let answer = client.send("POST", &path, &headers, Some(body)).await;
        bar.finish_and_clear();
        let is_void = |error: &Error| error.code() == Code::IdempotencyKeyReused;
        if answer.as_ref().is_err_and(is_void)
            && let Some(resumed) = attempt.take_if(|attempt| attempt.is_resumed)
        {
            eprintln!(
                "elacsym: the interrupted import of {shown} may have been taken back; loading all rows"
            );
            attempt = Some(Attempt::new(resumed.note));
            continue;
        }
        match answer {
            // The idempotency key lets the server skip pieces it already has.
            Err(error)
                if error.kind() == ErrorKind::Unavailable
                    && is_file
                    && backoff_ms <= BACKOFF_MS_MAX =>
            {
                eprintln!("elacsym: {}; trying again", error.message());
                sleep_ms(backoff_ms).await;
                backoff_ms *= 2;
            }
            answer => break answer,
        }
    };
    let answer = answer.map_err(|error| error.within(&format!("`{shown}`")))?;
    report(&shown, name, &answer, args);
    if let Some(attempt) = attempt {
        let n_repeated = answer["rows_repeated"].as_u64().unwrap_or_default();
        if attempt.is_resumed && n_repeated > 0 && !args.json {
            eprintln!(
                "  {n_repeated} of them are from an interrupted import and were not written again: repeat the command to write all"
            );
        }
        attempt.end();
    }
    Ok(())
}

fn parameters(input: &Input, args: &ImportArgs) -> Result<String> {
    let beside = PathBuf::from(format!("{}{SCHEMA_SUFFIX}", input.path.display()));
    let schema = match &args.schema {
        Some(text) if text.trim_start().starts_with('{') => Some(text.clone()),
        Some(path) => Some(read_schema(Path::new(path))?),
        None if beside.is_file() => Some(read_schema(&beside)?),
        None => None,
    };
    let flag = |is_set: bool| is_set.then(|| "true".to_owned());
    let mut parameters: Vec<(&str, String)> = [
        ("format", Some(input.format.clone())),
        ("on_error", Some(args.on_error.clone())),
        ("id", args.id.clone()),
        ("vector", args.vector.clone()),
        ("number_rows", flag(args.number_rows)),
        ("nested", flag(args.nested)),
        (
            "ttl_seconds",
            args.ttl_seconds.map(|seconds| seconds.to_string()),
        ),
        ("schema", schema),
        ("distance_metric", args.distance_metric.clone()),
        ("encoding", args.encoding.clone()),
        ("decimal", args.decimal.clone()),
        ("dates", args.dates.clone()),
        ("dry_run", flag(args.dry_run)),
    ]
    .into_iter()
    .filter_map(|(name, value)| Some((name, value?)))
    .collect();
    parameters.extend(args.map.iter().map(|map| ("map", map.clone())));
    let parameters = parameters.iter();
    let parameters: Vec<String> = parameters
        .map(|(name, value)| format!("{name}={}", encoded(value)))
        .collect();
    Ok(parameters.join("&"))
}

fn read_schema(path: &Path) -> Result<String> {
    let text = std::fs::read_to_string(path).map_err(|error| unreadable(path, error))?;
    // Minify the schema, since it goes into the URL.
    let schema: Value = serde_json::from_str(&text).map_err(|error| {
        Error::invalid(format!("`{}` is not JSON", path.display())).with_source(error)
    })?;
    Ok(schema.to_string())
}

/// A resumable import. Persists its idempotency key, so that a rerun on the same file skips committed pieces.
struct Attempt {
    key: String,
    note: PathBuf,
    /// Whether the key is that of an earlier run.
    is_resumed: bool,
}

impl Attempt {
    fn begin(name: &NamespaceName, address: &str, path: &Path, facts: &std::fs::Metadata) -> Self {
        let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let facts = format!(
            "{name} {address} {path:?} {} {:?}",
            facts.len(),
            facts.modified().ok()
        );
        let digest = Sha256::digest(facts.as_bytes());
        let digest: String = digest
            .iter()
            .take(16)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let note = std::env::temp_dir().join(format!("elacsym-import-{digest}"));
        match std::fs::read_to_string(&note) {
            Ok(key) if key.len() == 32 => Self {
                key,
                note,
                is_resumed: true,
            },
            _ => Self::new(note),
        }
    }

    fn new(note: PathBuf) -> Self {
        let key = format!("{:032x}", OsEntropy.next_u128());
        // Best effort: without the key, a rerun just upserts the same documents again.
        let _ = std::fs::write(&note, &key);
        Self {
            key,
            note,
            is_resumed: false,
        }
    }

    fn end(self) {
        let _ = std::fs::remove_file(self.note);
    }
}

fn progress(bytes: Option<u64>, shown: &str) -> ProgressBar {
    let template = match bytes {
        Some(_) => {
            "{prefix} {bar:30} {bytes}/{total_bytes} {binary_bytes_per_sec} {msg} {eta} left"
        }
        None => "{prefix} {bytes} {binary_bytes_per_sec} {msg}",
    };
    // The bar is drawn only on a terminal.
    let bar = match bytes {
        Some(bytes) => ProgressBar::new(bytes),
        None => ProgressBar::no_length(),
    };
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_prefix(shown.to_owned());
    bar
}

/// Streams a file at the consumer's pace.
fn frames(file: File, bar: ProgressBar, counts_lines: bool) -> Parts {
    let state = (file, bar, 0_u64);
    Box::pin(stream::try_unfold(
        state,
        move |(mut file, bar, mut lines)| async move {
            let mut buffer = vec![0; FRAME_BYTES];
            let n_read = file.read(&mut buffer).await?;
            if n_read == 0 {
                return Ok(None);
            }
            buffer.truncate(n_read);
            bar.inc(n_read as u64);
            if counts_lines && !bar.is_hidden() {
                lines += buffer.iter().filter(|byte| **byte == b'\n').count() as u64;
                let seconds = bar.elapsed().as_secs_f64().max(0.001);
                bar.set_message(format!("{:.0} rows/s", lines as f64 / seconds));
            }
            Ok(Some((Bytes::from(buffer), (file, bar, lines))))
        },
    ))
}

fn report(shown: &str, name: &NamespaceName, answer: &Value, args: &ImportArgs) {
    let mut out = std::io::stdout().lock();
    // A closed pipe must not fail a completed import.
    let _ = if args.json {
        writeln!(out, "{answer}")
    } else if args.dry_run {
        writeln!(out, "{answer:#}")
    } else {
        let count = |field: &str| answer[field].as_u64().unwrap_or_default();
        let rows = count("rows_upserted") + count("rows_repeated");
        let seconds = count("duration_ms") as f64 / 1_000.0;
        writeln!(
            out,
            "{shown}: {rows} rows in `{name}`, {seconds:.1} s, {:.0} rows/s",
            rows as f64 / seconds.max(0.001)
        )
    };
    if args.json {
        return;
    }
    let texts = |field: &str| answer[field].as_array().cloned().unwrap_or_default();
    if answer["bytes"] == 0 {
        eprintln!("  the file is empty");
    }
    for note in texts("notes") {
        eprintln!("  {}", note.as_str().unwrap_or_default());
    }
    let failed = answer["rows_failed"].as_u64().unwrap_or_default();
    if failed > 0 {
        eprintln!("  {failed} invalid rows were skipped:");
    }
    for error in texts("errors") {
        eprintln!(
            "  line {}: {}",
            error["line"],
            error["error"].as_str().unwrap_or_default()
        );
    }
}
