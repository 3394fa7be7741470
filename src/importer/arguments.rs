//! The arguments of `elacsym import`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use elacsym_api::import::format_of_path;
use elacsym_documents::{Converter, DocumentReader};

use crate::error::{Error, Result};
use crate::types::NamespaceName;

/// The value of `--format` for the files that are cut into chunks.
pub(super) const TEXT_FORMAT: &str = "text";

/// The files of an import, and the flags that apply to several kinds of them.
#[derive(Debug, Clone, Args)]
pub struct ImportArgs {
    /// Files, directories, patterns such as 'data/*.csv', https:// and s3:// addresses, a Qdrant collection such as
    /// http://HOST:6333/collections/NAME, or - for standard input. Files may be NDJSON, JSON, CSV, TSV, spreadsheets, Parquet, Arrow,
    /// .npy, .fvecs, or documents such as PDF, Word, HTML, Markdown and source code, and may be compressed (.gz, .zst)
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Namespace to import into, which is created if it does not exist [default: the first argument, before the files]
    #[arg(long, short)]
    pub(crate) namespace: Option<String>,
    /// Embed this text attribute for semantic search: the name of a column, or `text` for the chunks of documents such as PDFs
    #[arg(long, value_name = "NAME")]
    pub(crate) embed: Option<String>,
    /// Model for --embed, by its name in the server's settings
    /// [default: the model that the attribute already uses, or local/all-MiniLM-L6-v2]
    #[arg(long, value_name = "NAME", requires = "embed")]
    pub(crate) model: Option<String>,
    /// Also read documents through symbolic links that lead out of the imported folder. Links to tables, such as CSV files, are always
    /// followed
    #[arg(long)]
    pub(crate) follow_links: bool,
    /// Input format: ndjson, json, csv, tsv, xlsx, ods, parquet, arrow, npy, fvecs, or text for documents
    /// [default: from the file extension]
    #[arg(long)]
    pub(crate) format: Option<String>,
    /// Leave out this column or field. For folders of documents, skip the files that match this .gitignore-style pattern; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) exclude: Vec<String>,
    /// Let the imported rows expire after this many seconds, unless a row sets its own expiry
    #[arg(long, value_name = "SECONDS")]
    pub(crate) ttl_seconds: Option<u64>,
    /// Attribute types and options, like `schema` in a write request: inline JSON or the path of a JSON file. The other attributes of an
    /// export keep the declarations of its FILE.schema.json
    #[arg(long, value_name = "JSON")]
    pub(crate) schema: Option<String>,
    /// Distance metric, if the namespace has no vectors yet: cosine_distance, euclidean_squared or dot_product
    #[arg(long, value_name = "NAME")]
    pub(crate) distance_metric: Option<String>,
    /// Text encoding of the input, such as shift_jis. If several files are imported, files that are in UTF-8 are still read as UTF-8
    /// [default: UTF-8, or that of a byte order mark]
    #[arg(long, value_name = "NAME")]
    pub(crate) encoding: Option<String>,
    /// Action on invalid rows: abort stops the import, skip reports them and continues
    #[arg(long, value_name = "ACTION", default_value = "abort")]
    pub(crate) on_error: String,
    /// API key for the Qdrant server that a collection is copied from
    #[arg(
        long,
        value_name = "KEY",
        env = "QDRANT_API_KEY",
        hide_env_values = true
    )]
    pub(crate) qdrant_api_key: Option<String>,
    /// Show the schema and the first rows; write nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub(crate) documents: DocumentArgs,
    #[command(flatten)]
    pub(crate) tables: TableArgs,
}

/// The flags for documents, which are cut into chunks.
#[derive(Debug, Clone, Args)]
pub(crate) struct DocumentArgs {
    /// Maximum number of characters in a chunk of a document. Chunks that are embedded are also kept within the model's token limit
    /// [default: 1000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    pub(crate) chunk_size: Option<u32>,
    /// Maximum number of characters that a chunk repeats from the previous chunk [default: 15 % of the chunk size]
    #[arg(long, value_name = "N")]
    pub(crate) chunk_overlap: Option<u32>,
    /// Delete the chunks of previously imported files that no longer exist in the given folders and patterns
    #[arg(long)]
    pub(crate) prune: bool,
    /// Delete the chunks of files that no longer exist, as --prune does, and also the chunks of files that are ignored or excluded
    #[arg(long)]
    pub(crate) prune_excluded: bool,
    /// Keep running, and import documents again whenever they change; implies --prune-excluded
    #[arg(long, conflicts_with_all = ["dry_run", "ttl_seconds"])]
    pub(crate) watch: bool,
    /// Keep a separate branch of the namespace for each git branch. The name of the namespace becomes an alias for the branch that is
    /// checked out; implies --prune-excluded
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) git: bool,
    /// Read only the files that match this .gitignore-style pattern, whatever their extension; may be repeated
    #[arg(long, value_name = "PATTERN")]
    pub(crate) include: Vec<String>,
    /// Also read generated files, and files that .gitignore or .ignore excludes
    #[arg(long)]
    pub(crate) no_ignore: bool,
    /// Convert files with these extensions by a command that prints their text, such as 'odt,rtf=pandoc -t markdown {}', where {} is the
    /// file. Use `scan` as the extension for PDFs without text; may be repeated
    #[arg(long, value_name = "EXT=COMMAND", value_parser = parse_converter)]
    pub(crate) convert: Vec<Converter>,
    /// Seconds that reading or converting one document or spreadsheet may take [default: 300]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) read_timeout: Option<u64>,
    /// Confirm that the folder was moved or renamed: treat it as the folder from which the namespace's chunks were imported before
    #[arg(long)]
    pub(crate) moved: bool,
}

/// The flags for files of rows.
#[derive(Debug, Clone, Args)]
pub(crate) struct TableArgs {
    /// Column or field that holds the ids [default: id]
    #[arg(long, value_name = "NAME")]
    pub(crate) id: Option<String>,
    /// Column or field that holds the vectors [default: vector]
    #[arg(long, value_name = "NAME")]
    pub(crate) vector: Option<String>,
    /// Rename a column or field; may be repeated
    #[arg(long, value_name = "OLD=NEW")]
    pub(crate) map: Vec<String>,
    /// Path to the list of rows inside a JSON file, such as data.products
    #[arg(long, value_name = "KEYS")]
    pub(crate) path: Option<String>,
    /// Use row numbers as ids, counting from 1 across all files, for input that has no id column
    #[arg(long, conflicts_with = "id")]
    pub(crate) number_rows: bool,
    /// Keep nested JSON objects instead of flattening them to attributes such as address.city
    #[arg(long)]
    pub(crate) nested: bool,
    /// Sheet to read from a spreadsheet [default: the first sheet that has values]
    #[arg(long, value_name = "NAME")]
    pub(crate) sheet: Option<String>,
    /// Decimal separator of numbers: '.' or ',' [default: detected]
    #[arg(long, value_name = "SIGN")]
    pub(crate) decimal: Option<String>,
    /// Order of day and month in dates such as 3/4/2024: dmy (day first) or mdy (month first)
    #[arg(long, value_name = "ORDER")]
    pub(crate) dates: Option<String>,
    /// Treat the first row of a table as data, and name the columns column_1, column_2 and so on
    #[arg(long)]
    pub(crate) no_header: bool,
    /// Quoting style of a CSV or TSV file: double (a quote inside a value is doubled), backslash (it is escaped with a backslash) or none
    /// [default: detected]
    #[arg(long, value_name = "STYLE")]
    pub(crate) quoting: Option<String>,
    /// Set the type of a column, such as zip=string, price=float_comma (decimal comma) or sold=dmy (dates with the day first); may be
    /// repeated
    #[arg(long, value_name = "NAME=TYPE")]
    pub(crate) column: Vec<String>,
    /// Parse the text of this column as JSON, and store it as objects and lists; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) json_column: Vec<String>,
    /// Action on a text above 4,096 bytes in an existing, filterable attribute: refuse rejects the row, unfilter makes the attribute
    /// unfilterable [default: refuse]
    #[arg(long, value_name = "ACTION")]
    pub(crate) long_text: Option<String>,
}

fn parse_converter(rule: &str) -> Result<Converter, String> {
    Converter::parse(rule).map_err(|error| error.message().to_owned())
}

impl ImportArgs {
    /// Whether an option shows that folders are meant for their documents.
    pub(super) fn expects_documents(&self) -> bool {
        self.format.as_deref() == Some(TEXT_FORMAT)
            || self.prunes()
            || self.documents.no_ignore
            || !self.documents.include.is_empty()
            || !self.documents.convert.is_empty()
    }

    pub(super) fn prunes(&self) -> bool {
        self.documents.prune || self.prunes_excluded()
    }

    pub(super) fn prunes_excluded(&self) -> bool {
        self.documents.prune_excluded || self.documents.watch || self.documents.git
    }

    /// The reader of documents. Among several files, those that are evidently Unicode stay so.
    pub(super) fn reader(
        &self,
        child_command: &[OsString],
        is_single_file: bool,
    ) -> DocumentReader {
        DocumentReader {
            child_command: child_command.to_vec(),
            converters: self.documents.convert.clone(),
            encoding: self.encoding.clone(),
            is_encoding_certain: is_single_file,
            time_limit: Duration::from_secs(
                self.documents
                    .read_timeout
                    .unwrap_or(DocumentReader::DEFAULT_SECONDS),
            ),
        }
    }

    /// Errors: `InvalidRequest` without `--namespace` if the first argument may be meant as a file.
    pub(super) fn namespace_and_files(&self) -> Result<(NamespaceName, &[PathBuf])> {
        let may_be_file =
            |word: &Path| word == Path::new("-") || format_of_path(word).is_some() || word.exists();
        match (&self.namespace, self.files.as_slice()) {
            (Some(name), files) => Ok((NamespaceName::parse(name)?, files)),
            (None, [name, files @ ..]) if !files.is_empty() && !may_be_file(name) => {
                Ok((NamespaceName::parse(&name.to_string_lossy())?, files))
            }
            (None, _) => Err(Error::invalid(
                "expected a namespace and files: pass --namespace NAME, or a first argument that names no file",
            )),
        }
    }
}
