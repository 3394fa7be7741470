//! `elacsym export --format iceberg`: stores the metadata of a table beside the segments, and writes its location.

use std::io::Write;

use elacsym_client::Namespace;

use super::destination::{Output, write_error};
use super::{ExportArgs, Observer};
use crate::error::{Code, Error, Result};

pub(super) fn is_chosen(args: &ExportArgs) -> bool {
    args.format.as_deref() == Some("iceberg")
}

/// Errors: `InvalidRequest` for a flag that does not go with the format.
pub(super) fn check_flags(args: &ExportArgs) -> Result<()> {
    if is_chosen(args) && (args.output.is_some() || args.filter.is_some()) {
        return Err(Error::invalid(
            "--format iceberg describes all documents where they lie, so it takes neither --output nor --filter",
        ));
    }
    if !is_chosen(args) && (args.rewrite || args.signed || args.float16) {
        return Err(Error::invalid(
            "--rewrite, --signed and --float16 need --format iceberg",
        ));
    }
    Ok(())
}

/// Errors: the server's error.
pub(super) async fn export(
    namespace: &Namespace,
    args: &ExportArgs,
    mut stream: Output,
    tell: Observer<'_>,
) -> Result<()> {
    let schema = match (args.signed, args.float16) {
        (false, false) => "default",
        (true, false) => "signed",
        (false, true) => "float16",
        (true, true) => "signed_float16",
    };
    let table = loop {
        match namespace.iceberg_table(schema).await {
            Err(error) if args.rewrite && error.code() == Code::SegmentsOutdated => {
                tell(&format!(
                    "rewriting segments of `{}`: {} left",
                    namespace.name(),
                    error.found().unwrap_or("some")
                ));
                namespace.rewrite_segment().await?;
            }
            table => break table?,
        }
    };
    let properties = table["metadata"]["properties"]
        .as_object()
        .into_iter()
        .flatten();
    for column in properties.filter_map(|(key, _)| key.strip_prefix("elacsym.omitted-column.")) {
        tell(&format!(
            "left out `{column}`, since Iceberg has no type for 16-bit floats: --float16 shows it to DuckDB, Polars and pyiceberg"
        ));
    }
    let location = table["metadata-location"].as_str().unwrap_or_default();
    writeln!(stream, "{location}").map_err(write_error)
}
