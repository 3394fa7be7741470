//! The arguments of `elacsym import`, and the parameters of a load that they stand for.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use elacsym_api::files::schema_file::{NESTING_KEY, OPTIONAL_VECTORS_KEY, SCHEMA_SUFFIX};
use elacsym_api::import::format_of_path;
use elacsym_documents::{Converter, DocumentReader};
use serde_json::{Map, Value, json};

use super::input::Input;
use super::location::unreadable_error;
use super::text_files;
use crate::cli::child;
use crate::cli::target::TargetArgs;
use crate::config::ModelSettings;
use crate::error::{Error, Result};
use crate::types::NamespaceName;

#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ImportArgs {
    #[command(flatten)]
    pub(super) target: TargetArgs,
    /// Files, directories, patterns such as 'data/*.csv', https:// and s3:// addresses, a Qdrant collection such as http://HOST:6333/collections/NAME, or - for standard input; files may be compressed (.gz, .zst)
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Target namespace; created if it does not exist [default: the first argument, ahead of the files]
    #[arg(long, short)]
    namespace: Option<String>,
    /// Text attribute that a model embeds: a column of tables, or the text of the chunks of documents
    #[arg(long, value_name = "NAME")]
    pub(super) embed: Option<String>,
    /// Embedding model, from the server's settings [default: that of the attribute, or local/all-MiniLM-L6-v2]
    #[arg(long, value_name = "NAME", requires = "embed")]
    pub(super) model: Option<String>,
    /// Maximum characters of a chunk, which also fits its model's tokens [default: 1000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    pub(super) chunk_size: Option<u32>,
    /// Maximum characters that a chunk repeats of the one before [default: 15 % of its size]
    #[arg(long, value_name = "N")]
    pub(super) chunk_overlap: Option<u32>,
    /// Delete the chunks of files that are gone from the imported folders and patterns
    #[arg(long)]
    pub(super) prune: bool,
    /// Like --prune, and also for the files that are ignored or excluded
    #[arg(long)]
    pub(super) prune_excluded: bool,
    /// Keep running, and follow the changes to the documents; implies --prune-excluded
    #[arg(long, conflicts_with_all = ["dry_run", "ttl_seconds"])]
    pub(super) watch: bool,
    /// Give each git branch a branch of the namespace, whose name becomes an alias of the current one; implies --prune-excluded
    #[arg(long, conflicts_with = "dry_run")]
    pub(super) git: bool,
    /// Read only the files that match this pattern, as in .gitignore, whatever their extension; may be repeated
    #[arg(long, value_name = "PATTERN")]
    pub(super) include: Vec<String>,
    /// Also read generated files, and those that .gitignore and .ignore name
    #[arg(long)]
    pub(super) no_ignore: bool,
    /// Program that prints the text of other formats, such as 'odt,rtf=pandoc -t markdown {}'; scan stands for PDFs without text; may be repeated
    #[arg(long, value_name = "EXT=COMMAND", value_parser = parse_converter)]
    pub(super) convert: Vec<Converter>,
    /// Seconds that reading or converting one document may take [default: 300]
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) read_timeout: Option<u64>,
    /// The current folder replaces the one in which these chunks were imported before
    #[arg(long)]
    pub(super) moved: bool,
    /// Read texts through links that lead out of their folder; tables are always read
    #[arg(long)]
    pub(super) follow_links: bool,
    /// ndjson, json, csv, tsv, parquet, arrow, npy, fvecs, or text for documents [default: from the file extension]
    #[arg(long)]
    pub(super) format: Option<String>,
    /// Column or field that holds the ids [default: id]
    #[arg(long, value_name = "NAME")]
    pub(super) id: Option<String>,
    /// Column or field that holds the vectors [default: vector]
    #[arg(long, value_name = "NAME")]
    pub(super) vector: Option<String>,
    /// Rename a column or field; may be repeated
    #[arg(long, value_name = "OLD=NEW")]
    pub(super) map: Vec<String>,
    /// Leave out a column or field, or the documents that match a pattern; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) exclude: Vec<String>,
    /// List that holds the rows inside a JSON document, such as data.products
    #[arg(long, value_name = "KEYS")]
    pub(super) path: Option<String>,
    /// Number the rows from 1, through all files, if there is no id column
    #[arg(long, conflicts_with = "id")]
    pub(super) number_rows: bool,
    /// Keep the objects of JSON documents instead of flattening them to names such as address.city
    #[arg(long)]
    pub(super) nested: bool,
    /// Let documents without an expiry of their own expire after this many seconds
    #[arg(long, value_name = "SECONDS")]
    pub(super) ttl_seconds: Option<u64>,
    /// Attribute types and options, as in a write: inline JSON or the path of a JSON file
    #[arg(long, value_name = "JSON")]
    pub(super) schema: Option<String>,
    /// cosine_distance, euclidean_squared or dot_product, for the first vectors of a namespace
    #[arg(long, value_name = "NAME")]
    pub(super) distance_metric: Option<String>,
    /// Text encoding, such as shift_jis; among several files, those in UTF-8 stay so [default: detected]
    #[arg(long, value_name = "NAME")]
    pub(super) encoding: Option<String>,
    /// Decimal separator: . or , [default: detected]
    #[arg(long, value_name = "SIGN")]
    pub(super) decimal: Option<String>,
    /// Order of dates such as 3/4/2024: dmy or mdy
    #[arg(long, value_name = "ORDER")]
    pub(super) dates: Option<String>,
    /// The first row of a table is data; its columns are column_1, column_2 and so on
    #[arg(long)]
    pub(super) no_header: bool,
    /// Quotes in a table: double, backslash or none [default: detected]
    #[arg(long, value_name = "STYLE")]
    pub(super) quoting: Option<String>,
    /// Type of a table's column, such as zip=string, price=float_comma or sold=dmy; may be repeated
    #[arg(long, value_name = "NAME=TYPE")]
    pub(super) column: Vec<String>,
    /// Column that holds JSON, which is stored as objects and lists; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(super) json_column: Vec<String>,
    /// Action on a text too long for an existing, filterable attribute: refuse or unfilter [default: refuse]
    #[arg(long, value_name = "ACTION")]
    pub(super) long_text: Option<String>,
    /// Action on invalid rows: abort stops the import, skip reports them and continues
    #[arg(long, value_name = "ACTION", default_value = "abort")]
    pub(super) on_error: String,
    /// API key for the Qdrant server that a collection is copied from
    #[cfg(feature = "qdrant")]
    #[arg(
        long,
        value_name = "KEY",
        env = "QDRANT_API_KEY",
        hide_env_values = true
    )]
    pub(super) qdrant_api_key: Option<String>,
    /// Show the schema and the first rows; write nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Print the result as JSON, one line per file
    #[arg(long)]
    pub(super) json: bool,
    /// The declaration of the attribute that `--embed` names, once the namespace has been looked at.
    #[arg(skip)]
    pub(super) embedded_attribute: Option<(String, Value)>,
}

fn parse_converter(rule: &str) -> Result<Converter, String> {
    Converter::parse(rule).map_err(|error| error.message().to_owned())
}

impl ImportArgs {
    /// Whether an option shows that folders are meant for their documents.
    pub(super) fn expects_documents(&self) -> bool {
        self.format.as_deref() == Some(text_files::FORMAT)
            || self.prunes()
            || self.no_ignore
            || !self.include.is_empty()
            || !self.convert.is_empty()
    }

    pub(super) fn prunes(&self) -> bool {
        self.prune || self.prunes_excluded()
    }

    pub(super) fn prunes_excluded(&self) -> bool {
        self.prune_excluded || self.watch || self.git
    }

    /// The reader of documents. Among several files, those that are evidently Unicode stay so.
    pub(super) fn reader(&self, is_single_file: bool) -> DocumentReader {
        DocumentReader {
            child_command: child::command(),
            converters: self.convert.clone(),
            encoding: self.encoding.clone(),
            is_encoding_certain: is_single_file,
            time_limit: Duration::from_secs(
                self.read_timeout.unwrap_or(DocumentReader::DEFAULT_SECONDS),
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

    /// Declares the attribute that `--embed` names. One that the namespace has keeps its options, and by default its model.
    pub(super) fn declare_embedding(&mut self, stored_schema: &Value) {
        self.embedded_attribute = self.embed.clone().map(|name| {
            let stored = &stored_schema[&name];
            let model = self.model.as_deref().or(stored["embed"]["model"].as_str());
            let model = model.unwrap_or(ModelSettings::DEFAULT_NAME);
            let declaration = json!({"type": "string", "embed": model});
            (name, declaration)
        });
    }

    /// The declarations of `--schema`, or of the schema file beside an input, with that of `--embed`. Errors: as [`Self::parameters`].
    pub(super) fn declarations(&self, input: Option<&Input>) -> Result<Option<Map<String, Value>>> {
        let mut schema = self.schema_file(input)?;
        if let (None, Some(text), true) = (
            &schema,
            &self.schema,
            input.is_none() || self.embed.is_some(),
        ) {
            let invalid =
                |error| Error::invalid("--schema is not JSON of a schema").with_source(error);
            schema = Some(serde_json::from_str(text).map_err(invalid)?);
        }
        if let Some((name, defaults)) = &self.embedded_attribute {
            match schema
                .get_or_insert_default()
                .entry(name)
                .or_insert_with(|| defaults.clone())
            {
                Value::Object(options) => {
                    let embed = options
                        .entry("embed")
                        .or_insert_with(|| defaults["embed"].clone());
                    let declared_model = embed.as_str().or(embed["model"].as_str());
                    if declared_model.is_none_or(|declared| {
                        self.model.as_ref().is_some_and(|model| model != declared)
                    }) {
                        return Err(Error::invalid(format!(
                            "the schema gives `{name}` the option `embed`: {embed}, which contradicts --embed or --model: change one of them"
                        )));
                    }
                }
                kind => *kind = json!({"type": kind, "embed": defaults["embed"]}),
            }
        }
        Ok(schema)
    }

    /// The body that creates the namespace without vectors, if the file's schema says that they are optional: only those that are
    /// added later may be missing. Errors: as [`Self::parameters`].
    pub(super) fn creation(&self, input: &Input) -> Result<Option<Value>> {
        let schema = self.schema_file(Some(input))?.unwrap_or_default();
        let body = || json!({"create_namespace": true, "schema": {"id": schema.get("id")}});
        Ok((schema.get(OPTIONAL_VECTORS_KEY) == Some(&Value::Bool(true))).then(body))
    }

    /// The columns that a file must have. Among several, each may have its own, so only the first is asked for the texts and vectors.
    pub(super) fn required_columns(
        &self,
        position: usize,
        n_files: usize,
        has_texts: bool,
    ) -> Vec<String> {
        let mut columns = Vec::new();
        if position == 0 {
            columns.extend(self.embed.clone().filter(|_| !has_texts));
            columns.extend(self.vector.clone());
        }
        if n_files == 1 {
            let renamed = self.map.iter().filter_map(|text| text.split_once('='));
            let typed = self.column.iter().filter_map(|text| text.rsplit_once('='));
            columns.extend(renamed.chain(typed).map(|(column, _)| column.to_owned()));
            columns.extend(self.json_column.iter().cloned());
        }
        columns
    }

    /// The parameters for one file, or for none. Errors: `InvalidRequest` or `Unavailable` for its schema file.
    pub(super) fn parameters(&self, input: Option<&Input>) -> Result<Vec<(&'static str, String)>> {
        let (schema, nesting) = match self.declarations(input)? {
            Some(mut schema) => {
                schema.remove(OPTIONAL_VECTORS_KEY);
                let nesting = schema.remove(NESTING_KEY).unwrap_or_default();
                // Minified, since it goes into the URL.
                (Some(Value::Object(schema).to_string()), nesting)
            }
            None => (self.schema.clone(), Value::Null),
        };
        let flag = |is_flag_given: bool| is_flag_given.then(|| "true".to_owned());
        let single_values = [
            ("format", input.map(|input| input.format.clone())),
            ("on_error", Some(self.on_error.clone())),
            ("id", self.id.clone()),
            ("vector", self.vector.clone()),
            ("number_rows", flag(self.number_rows)),
            ("nested", flag(self.nested)),
            (
                "ttl_seconds",
                self.ttl_seconds.map(|seconds| seconds.to_string()),
            ),
            ("schema", schema),
            ("distance_metric", self.distance_metric.clone()),
            ("encoding", self.encoding.clone()),
            ("decimal", self.decimal.clone()),
            ("dates", self.dates.clone()),
            ("header", self.no_header.then(|| "false".to_owned())),
            ("quoting", self.quoting.clone()),
            ("path", self.path.clone()),
            ("long_text", self.long_text.clone()),
            ("dry_run", flag(self.dry_run)),
        ];
        let mut parameters: Vec<_> = single_values
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect();
        for (name, values) in [
            ("map", &self.map),
            ("exclude", &self.exclude),
            ("column", &self.column),
            ("json", &self.json_column),
        ] {
            parameters.extend(values.iter().map(|value| (name, value.clone())));
        }
        for name in ["object", "json"] {
            let paths = nesting[name]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str);
            parameters.extend(paths.map(|path| (name, path.to_owned())));
        }
        Ok(parameters)
    }

    /// Reads the schema file that `--schema` names, or else the one beside the input; `None` if there is none.
    fn schema_file(&self, input: Option<&Input>) -> Result<Option<Map<String, Value>>> {
        let path = match (
            &self.schema,
            input.and_then(|input| input.location.regular_file()),
        ) {
            (Some(text), _) if text.trim_start().starts_with('{') => None,
            (Some(path), _) => Some(PathBuf::from(path)),
            (None, path) => path
                .map(|path| {
                    PathBuf::from(OsString::from_iter([
                        path.as_os_str(),
                        SCHEMA_SUFFIX.as_ref(),
                    ]))
                })
                .filter(|path| path.is_file()),
        };
        path.map(|path| self.read_schema(&path)).transpose()
    }

    fn read_schema(&self, path: &Path) -> Result<Map<String, Value>> {
        let text = std::fs::read_to_string(path).map_err(|error| unreadable_error(path, error))?;
        let mut schema: Map<String, Value> =
            serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| {
                Error::invalid(format!("`{}` is not JSON of a schema", path.display()))
                    .with_source(error)
            })?;
        // The flag overrides the metric of an export.
        if self.distance_metric.is_some() {
            let indexes = schema
                .values_mut()
                .filter_map(|options| options.get_mut("ann")?.as_object_mut());
            indexes.for_each(|ann| drop(ann.remove("distance_metric")));
        }
        Ok(schema)
    }
}
