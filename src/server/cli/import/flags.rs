//! The flags of `elacsym import`: the files that each applies to, and its name in the messages of a server, which knows only parameters.

use elacsym_api::import::Format;
use serde_json::Value;

use super::arguments::ImportArgs;
use super::input::Input;
use super::text_files;
use crate::error::{Error, Result};

/// The parameters that messages name, and their flags.
const FLAGS: [(&str, &str); 21] = [
    ("column", "--column"),
    ("convert", "--convert"),
    ("dates", "--dates"),
    ("decimal", "--decimal"),
    ("distance_metric", "--distance-metric"),
    ("encoding", "--encoding"),
    ("exclude", "--exclude"),
    ("format", "--format"),
    ("header=false", "--no-header"),
    ("id", "--id"),
    ("long_text", "--long-text"),
    ("map", "--map"),
    ("nested", "--nested"),
    ("number_rows", "--number-rows"),
    ("on_error", "--on-error"),
    ("path", "--path"),
    ("quoting", "--quoting"),
    ("read_timeout", "--read-timeout"),
    ("schema", "--schema"),
    ("ttl_seconds", "--ttl-seconds"),
    ("vector", "--vector"),
];

/// Kinds of files, and their name in a message. `None` stands for those that are cut into chunks.
type FileKinds = (&'static [Option<Format>], &'static str);

const TEXTS: FileKinds = (&[None], "documents, such as Markdown and PDF files");
const JSON: FileKinds = (&[Some(Format::Json)], "JSON");
const TABLES: FileKinds = (&[Some(Format::Table)], "CSV and TSV");
const ENCODED: FileKinds = (
    &[None, Some(Format::Json), Some(Format::Table)],
    "text, JSON, CSV and TSV",
);
const ROWS: FileKinds = (
    &[
        Some(Format::Json),
        Some(Format::Table),
        Some(Format::Columns),
    ],
    "JSON, CSV, TSV, Parquet and Arrow",
);
const WORDS: FileKinds = (
    &[
        None,
        Some(Format::Json),
        Some(Format::Table),
        Some(Format::Columns),
    ],
    "documents, JSON, CSV, TSV, Parquet and Arrow",
);

/// Checks the value of `--format`, which decides the files of a folder. Errors: `InvalidRequest`.
pub(super) fn check_format(args: &ImportArgs) -> Result<()> {
    match args.format.as_deref() {
        Some(format)
            if format != text_files::FORMAT && Format::detect(Some(format), None).is_err() =>
        {
            Err(Error::invalid(format!(
                "--format: expected ndjson, json, csv, tsv, parquet, arrow, npy, fvecs or text, found `{format}`"
            )))
        }
        _ => Ok(()),
    }
}

/// Checks that each flag applies to one of the files. Errors: `InvalidRequest`.
pub(super) fn check_effects(args: &ImportArgs, inputs: &[Input], has_texts: bool) -> Result<()> {
    let formats = inputs
        .iter()
        .map(|input| Format::detect(Some(&input.format), None).map(Some));
    let mut kinds = formats.collect::<Result<Vec<Option<Format>>>>()?;
    kinds.extend(has_texts.then_some(None));
    // Partitions give columns to bare vectors too.
    let has_partitions = inputs.iter().any(|input| input.found_path.contains('='));
    let flags = [
        ("--embed", args.embed.is_some(), WORDS),
        ("--chunk-size", args.chunk_size.is_some(), TEXTS),
        ("--chunk-overlap", args.chunk_overlap.is_some(), TEXTS),
        ("--prune", args.prune, TEXTS),
        ("--prune-excluded", args.prune_excluded, TEXTS),
        ("--moved", args.moved, TEXTS),
        ("--include", !args.include.is_empty(), TEXTS),
        ("--no-ignore", args.no_ignore, TEXTS),
        ("--convert", !args.convert.is_empty(), TEXTS),
        ("--read-timeout", args.read_timeout.is_some(), TEXTS),
        ("--id", args.id.is_some(), ROWS),
        ("--vector", args.vector.is_some(), ROWS),
        ("--map", !args.map.is_empty() && !has_partitions, ROWS),
        (
            "--exclude",
            !args.exclude.is_empty() && !has_partitions,
            WORDS,
        ),
        ("--number-rows", args.number_rows, ROWS),
        ("--json-column", !args.json_column.is_empty(), ROWS),
        ("--long-text", args.long_text.is_some(), ROWS),
        ("--path", args.path.is_some(), JSON),
        ("--nested", args.nested, JSON),
        ("--encoding", args.encoding.is_some(), ENCODED),
        ("--decimal", args.decimal.is_some(), TABLES),
        ("--dates", args.dates.is_some(), TABLES),
        ("--no-header", args.no_header, TABLES),
        ("--quoting", args.quoting.is_some(), TABLES),
        ("--column", !args.column.is_empty(), TABLES),
    ];
    for (flag, is_given, (own_kinds, description)) in flags {
        if is_given && !kinds.iter().any(|kind| own_kinds.contains(kind)) {
            return Err(Error::invalid(format!(
                "{flag} applies only to {description}, and the import has none: leave it out"
            )));
        }
    }
    Ok(())
}

/// Checks that `--column` asks for no text in an attribute of another type, nor the reverse: the attribute would decide.
///
/// Errors: `InvalidRequest`.
pub(super) fn check_column_types(args: &ImportArgs, stored_schema: &Value) -> Result<()> {
    for (column, wanted) in args.column.iter().filter_map(|text| text.rsplit_once('=')) {
        let mut renames = args.map.iter().filter_map(|text| text.split_once('='));
        let attribute = renames
            .rfind(|(old, _)| *old == column)
            .map_or(column, |(_, new)| new);
        let Some(stored) = stored_schema[attribute]["type"].as_str() else {
            continue;
        };
        // Dates that are stored as such may be read from text or numbers.
        if stored != "datetime"
            && (wanted == "string") != ["string", "uuid", "bytes"].contains(&stored)
        {
            return Err(Error::invalid(format!(
                "--column {column}={wanted}: the namespace has `{attribute}` as {stored}: store the column under another name (--map)"
            )));
        }
    }
    Ok(())
}

/// Rewrites a message with flags in place of parameters. These stand first in parentheses, or follow one that does.
pub(super) fn in_message(message: &str) -> String {
    let mut message = message.to_owned();
    for (parameter, flag) in FLAGS {
        for lead in ["parameter ", "the option "] {
            message = message.replace(&format!("{lead}`{parameter}`"), flag);
        }
        message = message.replace(&format!("(`{parameter}`"), &format!("({flag}"));
    }
    for (parameter, flag) in FLAGS {
        let pattern = format!(", `{parameter}`)");
        let follows_flag = |offset: &usize| {
            message[..*offset]
                .rsplit(' ')
                .next()
                .is_some_and(|word| word.starts_with("(--"))
        };
        if let Some(offset) = message.find(&pattern).filter(follows_flag) {
            message.replace_range(offset..offset + pattern.len(), &format!(", {flag})"));
        }
    }
    message
        .replace("`distance_metric`", "--distance-metric")
        .replace("encoding: expected", "--encoding: expected")
}

/// Like [`in_message`], for an error.
pub(super) fn in_error(error: Error) -> Error {
    if in_message(error.message()) == error.message() {
        return error;
    }
    Error::new(error.kind(), error.code(), in_message(&error.chain()))
}
