//! The arguments of `elacsym import`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use elacsym_api::import::format_of_path;
use elacsym_documents::{Converter, DocumentReader};

use super::text_files;
use crate::error::{Error, Result};
use crate::types::NamespaceName;

/// The files of an import, and the flags that apply to several kinds of them.
#[derive(Debug, Clone, Args)]
pub struct ImportArgs {
    /// Files, directories, patterns such as 'data/*.csv', https:// and s3:// addresses, a Qdrant collection such as http://HOST:6333/collections/NAME, or - for standard input; files may be compressed (.gz, .zst)
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Target namespace; created if it does not exist [default: the first argument, ahead of the files]
    #[arg(long, short)]
    pub(crate) namespace: Option<String>,
    /// Text attribute that a model embeds: a column of tables, or the text of the chunks of documents
    #[arg(long, value_name = "NAME")]
    pub(crate) embed: Option<String>,
    /// Embedding model, from the server's settings [default: that of the attribute, or local/all-MiniLM-L6-v2]
    #[arg(long, value_name = "NAME", requires = "embed")]
    pub(crate) model: Option<String>,
    /// Read texts through links that lead out of their folder; tables are always read
    #[arg(long)]
    pub(crate) follow_links: bool,
    /// ndjson, json, csv, tsv, xlsx, ods, parquet, arrow, npy, fvecs, or text for documents [default: from the file extension]
    #[arg(long)]
    pub(crate) format: Option<String>,
    /// Leave out a column or field, or the documents that match a pattern; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) exclude: Vec<String>,
    /// Let documents without an expiry of their own expire after this many seconds
    #[arg(long, value_name = "SECONDS")]
    pub(crate) ttl_seconds: Option<u64>,
    /// Attribute types and options, as in a write: inline JSON or the path of a JSON file
    #[arg(long, value_name = "JSON")]
    pub(crate) schema: Option<String>,
    /// cosine_distance, euclidean_squared or dot_product, for the first vectors of a namespace
    #[arg(long, value_name = "NAME")]
    pub(crate) distance_metric: Option<String>,
    /// Text encoding, such as shift_jis; among several files, those in UTF-8 stay so [default: detected]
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
    /// Maximum characters of a chunk, which also fits its model's tokens [default: 1000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    pub(crate) chunk_size: Option<u32>,
    /// Maximum characters that a chunk repeats of the one before [default: 15 % of its size]
    #[arg(long, value_name = "N")]
    pub(crate) chunk_overlap: Option<u32>,
    /// Delete the chunks of files that are gone from the imported folders and patterns
    #[arg(long)]
    pub(crate) prune: bool,
    /// Like --prune, and also for the files that are ignored or excluded
    #[arg(long)]
    pub(crate) prune_excluded: bool,
    /// Keep running, and follow the changes to the documents; implies --prune-excluded
    #[arg(long, conflicts_with_all = ["dry_run", "ttl_seconds"])]
    pub(crate) watch: bool,
    /// Give each git branch a branch of the namespace, whose name becomes an alias of the current one; implies --prune-excluded
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) git: bool,
    /// Read only the files that match this pattern, as in .gitignore, whatever their extension; may be repeated
    #[arg(long, value_name = "PATTERN")]
    pub(crate) include: Vec<String>,
    /// Also read generated files, and those that .gitignore and .ignore name
    #[arg(long)]
    pub(crate) no_ignore: bool,
    /// Program that prints the text of other formats, such as 'odt,rtf=pandoc -t markdown {}'; scan stands for PDFs without text; may be repeated
    #[arg(long, value_name = "EXT=COMMAND", value_parser = parse_converter)]
    pub(crate) convert: Vec<Converter>,
    /// Seconds that reading or converting one document or spreadsheet may take [default: 300]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) read_timeout: Option<u64>,
    /// The current folder replaces the one in which these chunks were imported before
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
    /// List that holds the rows inside a JSON document, such as data.products
    #[arg(long, value_name = "KEYS")]
    pub(crate) path: Option<String>,
    /// Number the rows from 1, through all files, if there is no id column
    #[arg(long, conflicts_with = "id")]
    pub(crate) number_rows: bool,
    /// Keep the objects of JSON documents instead of flattening them to names such as address.city
    #[arg(long)]
    pub(crate) nested: bool,
    /// Sheet of a spreadsheet [default: the first that has values]
    #[arg(long, value_name = "NAME")]
    pub(crate) sheet: Option<String>,
    /// Decimal separator: . or , [default: detected]
    #[arg(long, value_name = "SIGN")]
    pub(crate) decimal: Option<String>,
    /// Order of dates such as 3/4/2024: dmy or mdy
    #[arg(long, value_name = "ORDER")]
    pub(crate) dates: Option<String>,
    /// The first row of a table is data; its columns are column_1, column_2 and so on
    #[arg(long)]
    pub(crate) no_header: bool,
    /// Quotes in a table: double, backslash or none [default: detected]
    #[arg(long, value_name = "STYLE")]
    pub(crate) quoting: Option<String>,
    /// Type of a table's column, such as zip=string, price=float_comma or sold=dmy; may be repeated
    #[arg(long, value_name = "NAME=TYPE")]
    pub(crate) column: Vec<String>,
    /// Column that holds JSON, which is stored as objects and lists; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) json_column: Vec<String>,
    /// Action on a text too long for an existing, filterable attribute: refuse or unfilter [default: refuse]
    #[arg(long, value_name = "ACTION")]
    pub(crate) long_text: Option<String>,
}

fn parse_converter(rule: &str) -> Result<Converter, String> {
    Converter::parse(rule).map_err(|error| error.message().to_owned())
}

impl ImportArgs {
    /// Whether an option shows that folders are meant for their documents.
    pub(super) fn expects_documents(&self) -> bool {
        self.format.as_deref() == Some(text_files::FORMAT)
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
