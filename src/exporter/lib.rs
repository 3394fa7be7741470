//! Writes all documents of a namespace of Elacsym, as of a single seq: the command `export`.

mod arguments;
mod columns;
mod destination;
mod iceberg;
mod nesting;

use std::io::Write;
use std::path::Path;

use elacsym_api::files::schema_file::{
    ENCRYPTION_KEY, NESTING_KEY, OPTIONAL_VECTORS_KEY, SCHEMA_SUFFIX,
};
use elacsym_api::files::table::cell_text;
use elacsym_client::{Client, Namespace, allowed_rows};
use elacsym_core::{error, rows, types};
use serde_json::{Map, Value, json};

pub use self::arguments::ExportArgs;
use self::columns::ParquetFile;
use self::destination::{Destination, Output, write_error};
use self::nesting::ObjectLayout;
use crate::error::{Error, Result};
use crate::types::NamespaceName;

/// Documents per request.
const PAGE_ROWS: usize = 1_000;

/// Writer for the chosen output format.
enum ExportWriter {
    Lines(Output),
    /// A single JSON array.
    Array {
        output: Output,
        is_empty: bool,
    },
    Table {
        writer: Box<csv::Writer<Output>>,
        columns: Vec<String>,
        guards_formulas: bool,
    },
    Parquet(Box<ParquetFile>),
}

/// The receiver of notes on the progress, and on what is left out.
pub type Observer<'a> = &'a (dyn Fn(&str) + Sync);

/// An export whose arguments are checked.
#[derive(Debug)]
pub struct Export<'a> {
    args: &'a ExportArgs,
    name: NamespaceName,
}

impl<'a> Export<'a> {
    /// Errors: `InvalidRequest`.
    pub fn new(args: &'a ExportArgs) -> Result<Self> {
        let name = NamespaceName::parse(&args.namespace)?;
        iceberg::check_flags(args)?;
        Ok(Self { args, name })
    }

    /// Writes the file of `--output`, or else to `stream`. Errors: those of the server; `Unavailable` if the output cannot be written.
    pub async fn run(
        self,
        client: &Client,
        stream: Box<dyn Write + Send>,
        tell: Observer<'_>,
    ) -> Result<()> {
        let namespace = client.namespace(&self.name);
        if iceberg::is_chosen(self.args) {
            return iceberg::export(&namespace, self.args, stream, tell).await;
        }
        let n_rows = write_rows(&namespace, self.args, stream, tell).await?;
        if let Some(path) = &self.args.output {
            tell(&format!(
                "exported {n_rows} documents from `{}` to {}",
                self.name,
                path.display()
            ));
        }
        Ok(())
    }
}

async fn write_rows(
    namespace: &Namespace,
    args: &ExportArgs,
    stream: Output,
    tell: Observer<'_>,
) -> Result<u64> {
    let metadata = namespace.metadata().await?;
    let mut schema = schema_with_metric(&namespace.schema().await?, &metadata);
    let key_name = metadata["encryption"]["key_name"].as_str();
    let destination = args
        .output
        .as_deref()
        .map(Destination::create)
        .transpose()?;
    let output = destination
        .as_ref()
        .map_or(Ok(stream), Destination::output)?;
    let (mut output, mut nesting) = (open_writer(args, &schema, output)?, ObjectLayout::default());
    let mut body = json!({
        "rank_by": ["id", "asc"], "include_attributes": true, "cursor": true,
    });
    if let Some(filter) = &args.filter {
        body["filters"] = json!(filter);
    }
    let vectors = schema.iter().filter(|(_, options)| is_vector(options));
    let vector_names: Vec<String> = vectors.map(|(name, _)| name.clone()).collect();
    let mut page_rows = PAGE_ROWS;
    let mut n_rows = 0;
    let mut lacks_vector = false;
    loop {
        body["limit"] = json!(page_rows);
        let mut page = match namespace.query(&body).await {
            Ok(page) => page,
            Err(error) => {
                page_rows = allowed_rows(error, page_rows)?;
                continue;
            }
        };
        let rows = page.take_rows()?;
        n_rows += rows.len() as u64;
        lacks_vector |=
            (rows.iter()).any(|row| vector_names.iter().any(|name| row[name].is_null()));
        let has_columns = matches!(
            output,
            ExportWriter::Table { .. } | ExportWriter::Parquet(_)
        );
        let flat_rows: Vec<Value> = match schema
            .iter()
            .any(|(name, options)| name.contains('.') || has_columns && is_json(options))
        {
            true => rows
                .iter()
                .map(|row| nesting.flatten(row, &schema))
                .collect(),
            false => Vec::new(),
        };
        output.write(if has_columns && !flat_rows.is_empty() {
            flat_rows
        } else {
            rows
        })?;
        match page.next_cursor {
            Some(cursor) => body["cursor"] = json!(cursor),
            None => break,
        }
    }
    output.finish()?;
    let Some(destination) = destination.filter(Destination::is_file) else {
        if let Some(key) = key_name {
            tell(&format!(
                "an import of these rows will not know the encryption key `{key}`: export to a file with --output, whose schema file names it"
            ));
        }
        return Ok(n_rows);
    };
    schema.extend(
        nesting
            .into_json()
            .map(|nesting| (NESTING_KEY.to_owned(), nesting)),
    );
    schema.extend(lacks_vector.then(|| (OPTIONAL_VECTORS_KEY.to_owned(), true.into())));
    schema.extend(key_name.map(|_| (ENCRYPTION_KEY.to_owned(), metadata["encryption"].clone())));
    let schema_file = Destination::create(Path::new(&format!(
        "{}{SCHEMA_SUFFIX}",
        destination.path().display()
    )))?;
    let mut output = schema_file.output()?;
    writeln!(output, "{:#}", Value::Object(schema))
        .and_then(|()| output.flush())
        .map_err(write_error)?;
    destination.commit()?;
    schema_file.commit()?;
    Ok(n_rows)
}

/// Whether an attribute has the type `json`, which a table holds as text.
fn is_json(options: &Value) -> bool {
    options["type"] == crate::types::json::TYPE_NAME
}

/// Whether an attribute has a type such as `[768]f32`.
fn is_vector(options: &Value) -> bool {
    let kind = options["type"].as_str().unwrap_or_default();
    kind.starts_with('[') && !kind.starts_with("[]")
}

/// The schema of a namespace, in which each vector and each list of them names the distance metric.
fn schema_with_metric(schema: &Value, metadata: &Value) -> Map<String, Value> {
    let mut schema = schema.as_object().cloned().unwrap_or_default();
    for (name, options) in &mut schema {
        let ann = &metadata["schema"][name]["ann"];
        if ann.is_object() {
            options["ann"] = ann.clone();
        }
    }
    schema
}

fn open_writer(
    args: &ExportArgs,
    schema: &Map<String, Value>,
    output: Output,
) -> Result<ExportWriter> {
    let extension = args
        .output
        .as_ref()
        .and_then(|path| path.extension()?.to_str());
    match (
        args.format.as_deref(),
        extension.unwrap_or("ndjson").to_lowercase().as_str(),
    ) {
        // Only a name that ends in `.json` gets an array: scripts read the lines of `--format json`.
        (None | Some("json"), "json") => Ok(ExportWriter::Array {
            output,
            is_empty: true,
        }),
        (Some("ndjson" | "jsonl" | "json"), _) | (None, "ndjson" | "jsonl") => {
            Ok(ExportWriter::Lines(output))
        }
        (Some(format @ ("csv" | "tsv")), _) | (None, format @ ("csv" | "tsv")) => {
            let columns: Vec<String> = ["id".to_owned()]
                .into_iter()
                .chain(schema.keys().filter(|name| *name != "id").cloned())
                .collect();
            let separator = if format == "tsv" { b'\t' } else { b',' };
            let mut writer = Box::new(
                csv::WriterBuilder::new()
                    .delimiter(separator)
                    .from_writer(output),
            );
            let guards_formulas = !args.no_formula_guard;
            let names = columns.iter().map(|name| cell(name, guards_formulas));
            writer.write_record(names).map_err(write_error)?;
            Ok(ExportWriter::Table {
                writer,
                columns,
                guards_formulas,
            })
        }
        (Some("parquet"), _) | (None, "parquet") => Ok(ExportWriter::Parquet(Box::new(
            ParquetFile::new(output, schema)?,
        ))),
        (Some(other), _) | (None, other) => Err(Error::invalid(format!(
            "--format: expected ndjson, json, csv, tsv, parquet or iceberg, found `{other}`"
        ))),
    }
}

fn cell(text: &str, guards_formulas: bool) -> String {
    match guards_formulas {
        true => cell_text(text).into_owned(),
        false => text.to_owned(),
    }
}

impl ExportWriter {
    fn write(&mut self, mut rows: Vec<Value>) -> Result<()> {
        for row in rows.iter_mut().filter_map(Value::as_object_mut) {
            row.remove("$dist");
        }
        match self {
            Self::Lines(output) => rows
                .iter()
                .try_for_each(|row| writeln!(output, "{row}"))
                .map_err(write_error),
            Self::Array { output, is_empty } => {
                for row in rows {
                    let before = if std::mem::take(is_empty) { '[' } else { ',' };
                    write!(output, "{before}\n{row}").map_err(write_error)?;
                }
                Ok(())
            }
            Self::Table {
                writer,
                columns,
                guards_formulas,
            } => {
                for row in rows {
                    let cells = columns.iter().map(|name| match &row[name] {
                        Value::Null => String::new(),
                        Value::String(text) => cell(text, *guards_formulas),
                        other => other.to_string(),
                    });
                    writer.write_record(cells).map_err(write_error)?;
                }
                Ok(())
            }
            Self::Parquet(file) => file.write(&rows),
        }
    }

    fn finish(self) -> Result<()> {
        match self {
            Self::Lines(mut output) => output.flush().map_err(write_error),
            Self::Array {
                mut output,
                is_empty,
            } => {
                let end = if is_empty { "[]" } else { "\n]" };
                writeln!(output, "{end}")
                    .and_then(|()| output.flush())
                    .map_err(write_error)
            }
            Self::Table { mut writer, .. } => writer.flush().map_err(write_error),
            Self::Parquet(file) => file.finish(),
        }
    }
}
