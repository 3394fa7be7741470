//! `elacsym export --format iceberg`: stores the metadata of a table beside the segments, and prints its location.

use super::ExportArgs;
use crate::cli::client::{Client, NamespaceCall};
use crate::error::{Code, Error, Result};
use crate::types::NamespaceName;

pub(super) const FORMAT: &str = "iceberg";

/// Errors: `InvalidRequest` for the flags of other formats; the server's error.
pub(super) async fn export(client: &Client, name: &NamespaceName, args: &ExportArgs) -> Result<()> {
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
        match client
            .call_namespace(name, NamespaceCall::IcebergTable { schema })
            .await
        {
            Err(error) if args.rewrite && error.code() == Code::SegmentsOutdated => {
                eprintln!(
                    "rewriting segments of `{name}`: {} left",
                    error.found().unwrap_or("some")
                );
                client
                    .call_namespace(name, NamespaceCall::RewriteSegment)
                    .await?;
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
