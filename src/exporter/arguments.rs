//! The flags of `elacsym export`.

use std::path::PathBuf;

use clap::Args;

/// The documents to export, and the form of the output.
#[derive(Debug, Args)]
pub struct ExportArgs {
    pub(crate) namespace: String,
    /// File to write. The schema is written to FILE.schema.json, which `import` reads [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Output format: ndjson, json, csv, tsv, parquet or iceberg. json writes an array to a file named .json, and otherwise one object
    /// per line. iceberg writes only table metadata and prints its location [default: from the file extension, otherwise ndjson]
    #[arg(long)]
    pub(crate) format: Option<String>,
    /// Export only documents that match a filter, such as "year >= 1900"
    #[arg(long, short)]
    pub(crate) filter: Option<String>,
    /// In CSV and TSV, write text that begins with =, +, - or @ unchanged. By default such text gets a ' in front, so that a spreadsheet
    /// does not run it as a formula
    #[arg(long)]
    pub(crate) no_formula_guard: bool,
    /// With --format iceberg: first rewrite the stored files whose older layout Iceberg readers would misread
    #[arg(long)]
    pub(crate) rewrite: bool,
    /// With --format iceberg: accept that unsigned integers of 2^63 or more appear as negative numbers
    #[arg(long)]
    pub(crate) signed: bool,
    /// With --format iceberg: include attributes of 16-bit floats, which Iceberg's Java library cannot read
    #[arg(long)]
    pub(crate) float16: bool,
}
