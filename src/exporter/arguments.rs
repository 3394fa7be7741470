//! The flags of `elacsym export`.

use std::path::PathBuf;

use clap::Args;

/// The documents to export, and the form of the output.
#[derive(Debug, Args)]
pub struct ExportArgs {
    pub(crate) namespace: String,
    /// Output file; the schema goes to FILE.schema.json, which `import` reads [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// ndjson, json (an array in a file named .json, otherwise lines), csv, tsv, parquet, or iceberg, which writes only metadata and prints its location [default: from the file extension, otherwise ndjson]
    #[arg(long)]
    pub(crate) format: Option<String>,
    /// Export only documents that match a filter, such as "year >= 1900"
    #[arg(long, short)]
    pub(crate) filter: Option<String>,
    /// Write text that begins with = + - or @ as it is; otherwise it gets a ' in front, so that no spreadsheet runs it
    #[arg(long)]
    pub(crate) no_formula_guard: bool,
    /// With --format iceberg: first rewrite the segments that Iceberg readers would misread
    #[arg(long)]
    pub(crate) rewrite: bool,
    /// With --format iceberg: accept that unsigned integers from 2^63 show as negative
    #[arg(long)]
    pub(crate) signed: bool,
    /// With --format iceberg: show attributes of 16-bit floats, which Iceberg's Java library cannot read
    #[arg(long)]
    pub(crate) float16: bool,
}
