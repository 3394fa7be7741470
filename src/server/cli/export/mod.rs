//! `elacsym export`: writes all documents of a namespace as of a single seq.

mod columns;

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Map, Value, json};

use super::client::{Client, NamespaceCall, TargetArgs, with_client};
use super::import::SCHEMA_SUFFIX;
use super::output::{Stdout, is_closed};
use crate::error::{Error, Fact, Result};
use crate::files::table::cell_text;
use crate::types::NamespaceName;
use columns::ParquetFile;

/// Documents per request.
const PAGE_ROWS: u64 = 1_000;

#[derive(Debug, Args)]
pub(super) struct ExportArgs {
    #[command(flatten)]
    target: TargetArgs,
    namespace: String,
    /// Output file; the schema goes to FILE.schema.json, which `import` reads [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    output: Option<PathBuf>,
    /// ndjson, csv or parquet [default: from the file extension, otherwise ndjson]
    #[arg(long)]
    format: Option<String>,
    /// Export only documents that match a filter, such as "year >= 1900"
    #[arg(long, short)]
    filter: Option<String>,
}

type Output = Box<dyn Write + Send>;

/// Writer for the chosen output format.
enum ExportWriter {
    Lines(Output),
    Table {
        writer: Box<csv::Writer<Output>>,
        columns: Vec<String>,
    },
    Parquet(Box<ParquetFile>),
}

/// Writes a namespace to a file. Errors: the server's error; `Unavailable` if the file cannot be written.
pub(super) fn export(args: &ExportArgs) -> Result<()> {
    let name = NamespaceName::parse(&args.namespace)?;
    let n_rows = match with_client(&args.target, async |client| {
        write_rows(client, &name, args).await
    }) {
        // The reader has all that it wants.
        Err(_) if is_closed() => return Ok(()),
        outcome => outcome?,
    };
    if let Some(path) = &args.output {
        eprintln!(
            "exported {n_rows} documents from `{name}` to {}",
            path.display()
        );
    }
    Ok(())
}

async fn write_rows(client: &Client, name: &NamespaceName, args: &ExportArgs) -> Result<u64> {
    let schema = client.call_namespace(name, NamespaceCall::Schema).await?;
    let schema = schema.as_object().cloned().unwrap_or_default();
    let mut output = open_writer(args, &schema)?;
    let mut body = json!({
        "rank_by": ["id", "asc"], "limit": PAGE_ROWS, "include_attributes": true, "cursor": true,
    });
    if let Some(filter) = &args.filter {
        body["filters"] = json!(filter);
    }
    // Columns are named by path. Older servers know neither the option nor objects.
    if !matches!(output, ExportWriter::Lines(_)) && schema.keys().any(|name| name.contains('.')) {
        body["flatten"] = json!(true);
    }
    let mut n_rows = 0;
    loop {
        let outcome = client
            .call_namespace(name, NamespaceCall::Query(&body))
            .await;
        let mut page = match outcome {
            Ok(page) => page,
            // The namespace's quota allows only smaller pages.
            Err(error) => match error.facts() {
                [Fact::Limit(max_rows)]
                    if (1..body["limit"].as_u64().unwrap_or(0)).contains(max_rows) =>
                {
                    body["limit"] = json!(max_rows);
                    continue;
                }
                _ => return Err(error),
            },
        };
        let rows = match page["rows"].take() {
            Value::Array(rows) => rows,
            _ => Vec::new(),
        };
        n_rows += rows.len() as u64;
        output.write(&rows)?;
        match page["next_cursor"].take() {
            Value::String(next) => body["cursor"] = json!(next),
            _ => break,
        }
    }
    output.finish()?;
    if let Some(path) = &args.output {
        let schema_file = format!("{}{SCHEMA_SUFFIX}", path.display());
        let text = format!("{:#}\n", Value::Object(schema));
        std::fs::write(&schema_file, text)
            .map_err(|error| unwritable_error(Path::new(&schema_file), error))?;
    }
    Ok(n_rows)
}

fn open_writer(args: &ExportArgs, schema: &Map<String, Value>) -> Result<ExportWriter> {
    let extension = args
        .output
        .as_ref()
        .and_then(|path| path.extension()?.to_str());
    let format = args.format.as_deref().or(extension).unwrap_or("ndjson");
    let open_output = || -> Result<Output> {
        Ok(match &args.output {
            None => Box::new(Stdout),
            Some(path) => {
                let file = File::create(path).map_err(|error| unwritable_error(path, error))?;
                Box::new(BufWriter::new(file))
            }
        })
    };
    match format {
        "ndjson" | "jsonl" | "json" => Ok(ExportWriter::Lines(open_output()?)),
        "csv" => {
            let columns: Vec<String> = ["id".to_owned()]
                .into_iter()
                .chain(schema.keys().filter(|name| *name != "id").cloned())
                .collect();
            let mut writer = Box::new(csv::Writer::from_writer(open_output()?));
            let names = columns.iter().map(|name| cell_text(name).into_owned());
            writer.write_record(names).map_err(write_error)?;
            Ok(ExportWriter::Table { writer, columns })
        }
        "parquet" => Ok(ExportWriter::Parquet(Box::new(ParquetFile::new(
            open_output()?,
            schema,
        )?))),
        other => Err(Error::invalid(format!(
            "--format: expected ndjson, csv or parquet, found `{other}`"
        ))),
    }
}

impl ExportWriter {
    fn write(&mut self, rows: &[Value]) -> Result<()> {
        match self {
            Self::Lines(file) => {
                for row in rows {
                    let mut row = row.clone();
                    if let Some(row) = row.as_object_mut() {
                        row.retain(|name, _| name != "$dist");
                    }
                    writeln!(file, "{row}").map_err(write_error)?;
                }
                Ok(())
            }
            Self::Table { writer, columns } => {
                for row in rows {
                    let cells = columns.iter().map(|name| match &row[name] {
                        Value::Null => String::new(),
                        Value::String(text) => cell_text(text).into_owned(),
                        other => other.to_string(),
                    });
                    writer.write_record(cells).map_err(write_error)?;
                }
                Ok(())
            }
            Self::Parquet(file) => file.write(rows),
        }
    }

    fn finish(self) -> Result<()> {
        match self {
            Self::Lines(mut file) => file.flush().map_err(write_error),
            Self::Table { mut writer, .. } => writer.flush().map_err(write_error),
            Self::Parquet(file) => file.finish(),
        }
    }
}

fn unwritable_error(path: &Path, error: std::io::Error) -> Error {
    Error::unavailable(format!("`{}` cannot be written", path.display())).with_source(error)
}

fn write_error(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::unavailable("cannot write the output").with_source(error)
}
