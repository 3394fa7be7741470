//! The files that each flag applies to.

use elacsym_api::import::Format;
use elacsym_documents::Sheet;
use serde_json::Value;

use super::arguments::{ImportArgs, TEXT_FORMAT};
use super::input::Input;
use crate::error::{Error, Result};

/// Kinds of files, and their name in a message. `None` stands for those that are cut into chunks.
type FileKinds = (&'static [Option<Format>], &'static str);

const TEXTS: FileKinds = (&[None], "documents, such as Markdown and PDF files");
const JSON: FileKinds = (&[Some(Format::Json)], "JSON");
const TABLES: FileKinds = (&[Some(Format::Table)], "CSV, TSV and spreadsheets");
/// A sheet is read as a table, and so is no kind of its own.
const SHEETS: FileKinds = (&[], "spreadsheets");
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
            if format != TEXT_FORMAT
                && !Sheet::is_format(format)
                && Format::detect(Some(format), None).is_err() =>
        {
            Err(Error::invalid(format!(
                "--format: expected ndjson, json, csv, tsv, xlsx, ods, parquet, arrow, npy, fvecs or text, found `{format}`"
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
    let has_sheets = inputs.iter().any(Input::is_sheet);
    let flags = [
        (
            "--sheet",
            args.tables.sheet.is_some() && !has_sheets,
            SHEETS,
        ),
        ("--embed", args.embed.is_some(), WORDS),
        ("--chunk-size", args.documents.chunk_size.is_some(), TEXTS),
        (
            "--chunk-overlap",
            args.documents.chunk_overlap.is_some(),
            TEXTS,
        ),
        ("--prune", args.documents.prune, TEXTS),
        ("--prune-excluded", args.documents.prune_excluded, TEXTS),
        ("--moved", args.documents.moved, TEXTS),
        ("--include", !args.documents.include.is_empty(), TEXTS),
        ("--no-ignore", args.documents.no_ignore, TEXTS),
        ("--convert", !args.documents.convert.is_empty(), TEXTS),
        (
            "--read-timeout",
            args.documents.read_timeout.is_some() && !has_sheets,
            TEXTS,
        ),
        ("--id", args.tables.id.is_some(), ROWS),
        ("--vector", args.tables.vector.is_some(), ROWS),
        (
            "--map",
            !args.tables.map.is_empty() && !has_partitions,
            ROWS,
        ),
        (
            "--exclude",
            !args.exclude.is_empty() && !has_partitions,
            WORDS,
        ),
        ("--number-rows", args.tables.number_rows, ROWS),
        ("--json-column", !args.tables.json_column.is_empty(), ROWS),
        ("--long-text", args.tables.long_text.is_some(), ROWS),
        ("--path", args.tables.path.is_some(), JSON),
        ("--nested", args.tables.nested, JSON),
        ("--encoding", args.encoding.is_some(), ENCODED),
        ("--decimal", args.tables.decimal.is_some(), TABLES),
        ("--dates", args.tables.dates.is_some(), TABLES),
        ("--no-header", args.tables.no_header, TABLES),
        ("--quoting", args.tables.quoting.is_some(), TABLES),
        ("--column", !args.tables.column.is_empty(), TABLES),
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

/// Checks that `--embed` names no column that is renamed or dropped, or else no text would be embedded. Errors: `InvalidRequest`.
pub(super) fn check_embedded_column(args: &ImportArgs) -> Result<()> {
    let Some(column) = &args.embed else {
        return Ok(());
    };
    let maps = args.tables.map.iter();
    let mut renames = maps.filter_map(|text| text.split_once('='));
    if renames.clone().any(|(_, new)| new == column) {
        return Ok(());
    }
    if let Some((_, new)) = renames.rfind(|(old, _)| old == column) {
        return Err(Error::invalid(format!(
            "--embed names the column `{column}`, which --map renames: pass --embed {new}"
        )));
    }
    if args.exclude.contains(column) {
        return Err(Error::invalid(format!(
            "--embed names the column `{column}`, which --exclude drops: a text must be stored to be embedded"
        )));
    }
    Ok(())
}

/// Checks that `--column` asks for no text in an attribute of another type, nor the reverse: the attribute would decide.
///
/// Errors: `InvalidRequest`.
pub(super) fn check_column_types(args: &ImportArgs, stored_schema: &Value) -> Result<()> {
    for (column, wanted) in args
        .tables
        .column
        .iter()
        .filter_map(|text| text.rsplit_once('='))
    {
        let mut renames = args
            .tables
            .map
            .iter()
            .filter_map(|text| text.split_once('='));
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
