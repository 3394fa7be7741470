//! `elacsym export --format iceberg`: stores the metadata of a table beside the segments, and prints its location.

use elacsym_client::Namespace;

use super::ExportArgs;
use crate::error::{Code, Error, Result};

pub(super) const FORMAT: &str = "iceberg";

/// Errors: `InvalidRequest` for the flags of other formats; the server's error.
pub(super) async fn export(namespace: &Namespace, args: &ExportArgs) -> Result<()> {
    if args.output.is_some() || args.filter.is_some() {
        return Err(Error::invalid(
            "--format iceberg describes all documents where they lie, so it takes neither --output nor --filter",
        ));
    }
    let schema = match (args.signed, args.float16) {
        (false, false) => "default",
        (true, false) => "signed",
        (false, true) => "float16",
        (true, true) => "signed_float16",
    };
    let table = loop {
        match namespace.iceberg_table(schema).await {
            Err(error) if args.rewrite && error.code() == Code::SegmentsOutdated => {
                eprintln!(
                    "rewriting segments of `{}`: {} left",
                    namespace.name(),
                    error.found().unwrap_or("some")
                );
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
        eprintln!(
            "left out `{column}`, since Iceberg has no type for 16-bit floats: --float16 shows it to DuckDB, Polars and pyiceberg"
        );
    }
    println!(
        "{}",
        table["metadata-location"].as_str().unwrap_or_default()
    );
    Ok(())
}
