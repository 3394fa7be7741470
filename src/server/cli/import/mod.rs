//! `elacsym import`: loads files into a namespace.
//!
//! Owns: the files, retries and resuming. Must not know: what is in a file. Read `import_file` first.

mod attempt;
mod input;
mod transfer;

use std::io::Write;
use std::path::{Path, PathBuf};

use backon::BackoffBuilder;
use clap::Args;
use elacsym_api::import::format_of_path;
use elacsym_api::wire::parameters::Parameters;
use parking_lot::Mutex;
use serde_json::Value;

use self::attempt::Attempt;
pub(super) use self::input::SCHEMA_SUFFIX;
use self::input::{Input, unreadable_error};
use self::transfer::{BACKOFF, Failure, Transfer};
use super::client::{Client, TargetArgs, import_path, with_client};
use crate::error::{Code, Error, Result};
use crate::types::NamespaceName;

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

/// Imports files in order. Errors: stops at the first file that fails; earlier files stay imported.
pub(super) fn import(args: &ImportArgs) -> Result<()> {
    let (name, files) = namespace_and_files(args)?;
    let mut inputs = Vec::new();
    for file in files {
        for path in input::expand(file)? {
            inputs.push(input::resolve(path, args.format.as_deref())?);
        }
    }
    with_client(&args.target, async |client| {
        for input in &inputs {
            import_file(client, &name, input, args).await?;
        }
        Ok(())
    })
}

/// Errors: `InvalidRequest` without `--namespace` if the first argument may be meant as a file.
fn namespace_and_files(args: &ImportArgs) -> Result<(NamespaceName, &[String])> {
    let may_be_file = |word: &str| {
        word == "-" || format_of_path(Path::new(word)).is_some() || Path::new(word).exists()
    };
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

async fn import_file(
    client: &Client,
    name: &NamespaceName,
    input: &Input,
    args: &ImportArgs,
) -> Result<()> {
    let label = input.label();
    let file = input::open(&input.path).await?;
    let metadata = file.metadata().await;
    let metadata = metadata.map_err(|error| unreadable_error(&input.path, error))?;
    let parameters = parameters(input, args)?;
    let mut attempt = (metadata.is_file() && !args.dry_run).then(|| {
        Attempt::begin(
            name,
            &import_path(name, &parameters),
            &input.path,
            &metadata,
        )
    });
    let transfer = Transfer {
        client,
        namespace: name,
        parameters: &parameters,
        input,
        size_bytes: metadata.is_file().then_some(metadata.len()),
        file: Mutex::new(Some(file)),
    };
    let mut backoff = BACKOFF.build();
    let mut outcome = transfer.send(attempt.as_ref(), &mut backoff).await;
    if matches!(&outcome, Err(Failure::Request(error)) if error.code() == Code::IdempotencyKeyReused)
        && let Some(interrupted_attempt) = attempt.take_if(|attempt| attempt.is_resumed)
    {
        eprintln!(
            "elacsym: the interrupted import of {label} may have been taken back; loading all rows"
        );
        attempt = Some(interrupted_attempt.restart());
        outcome = transfer.send(attempt.as_ref(), &mut backoff).await;
    }
    let response = outcome.map_err(|failure| match failure {
        Failure::Reopen(error) => error,
        Failure::Request(error) => error.within(&format!("`{label}`")),
    })?;
    report(&label, name, &response, args);
    if let Some(attempt) = attempt {
        let n_repeated_rows = response["rows_repeated"].as_u64().unwrap_or_default();
        if attempt.is_resumed && n_repeated_rows > 0 && !args.json {
            eprintln!(
                "  {n_repeated_rows} of them are from an interrupted import and were not written again: repeat the command to write all"
            );
        }
        attempt.finish();
    }
    Ok(())
}

fn parameters(input: &Input, args: &ImportArgs) -> Result<Parameters> {
    let schema_file = PathBuf::from(format!("{}{SCHEMA_SUFFIX}", input.path.display()));
    let schema = match &args.schema {
        Some(text) if text.trim_start().starts_with('{') => Some(text.clone()),
        Some(path) => Some(read_schema(Path::new(path))?),
        None if schema_file.is_file() => Some(read_schema(&schema_file)?),
        None => None,
    };
    let flag = |is_flag_given: bool| is_flag_given.then(|| "true".to_owned());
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
    Ok(parameters.into_iter().collect())
}

fn read_schema(path: &Path) -> Result<String> {
    let text = std::fs::read_to_string(path).map_err(|error| unreadable_error(path, error))?;
    // Minify the schema, since it goes into the URL.
    let schema: Value = serde_json::from_str(&text).map_err(|error| {
        Error::invalid(format!("`{}` is not JSON", path.display())).with_source(error)
    })?;
    Ok(schema.to_string())
}

fn report(label: &str, name: &NamespaceName, response: &Value, args: &ImportArgs) {
    let mut stdout = std::io::stdout().lock();
    // A closed pipe must not fail a completed import.
    let _ = if args.json {
        writeln!(stdout, "{response}")
    } else if args.dry_run {
        writeln!(stdout, "{response:#}")
    } else {
        let read_count = |field: &str| response[field].as_u64().unwrap_or_default();
        let rows = read_count("rows_upserted") + read_count("rows_repeated");
        let seconds = read_count("duration_ms") as f64 / 1_000.0;
        writeln!(
            stdout,
            "{label}: {rows} rows in `{name}`, {seconds:.1} s, {:.0} rows/s",
            rows as f64 / seconds.max(0.001)
        )
    };
    if args.json {
        return;
    }
    let items = |field: &str| response[field].as_array().cloned().unwrap_or_default();
    if response["bytes"] == 0 {
        eprintln!("  the file is empty");
    }
    for note in items("notes") {
        eprintln!("  {}", note.as_str().unwrap_or_default());
    }
    let n_failed = response["rows_failed"].as_u64().unwrap_or_default();
    if n_failed > 0 {
        eprintln!("  {n_failed} invalid rows were skipped:");
    }
    for error in items("errors") {
        eprintln!(
            "  line {}: {}",
            error["line"],
            error["error"].as_str().unwrap_or_default()
        );
    }
}
