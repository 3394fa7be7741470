//! `elacsym query`: searches a namespace from a terminal.

use std::io::IsTerminal;

use clap::{Args, ValueEnum};
use elacsym_client::{Namespace, QueryReply, search_options};
use elacsym_documents::chunks::row::{self, HIGHLIGHTS, SHOWN_PER_FILE, SOURCE};
use serde_json::{Value, json};

use super::excerpts;
use super::target::{TargetArgs, with_client};
use crate::error::{Error, Result};
use crate::types::NamespaceName;

#[derive(Debug, Args)]
pub(super) struct QueryArgs {
    #[command(flatten)]
    target: TargetArgs,
    namespace: String,
    /// Text to search for, by keywords in all full-text attributes and semantically in embedded attributes. Without a text or --rank-by,
    /// rows are listed in order of id
    text: Option<String>,
    /// Return only rows that match this filter, such as "year >= 1900 AND artist = 'Blake'"
    #[arg(long, short)]
    filter: Option<String>,
    /// Maximum number of rows to return
    #[arg(long, short, default_value_t = 10)]
    limit: u32,
    /// Rank by this JSON expression, like `rank_by` in the query API, such as '["year", "desc"]'
    #[arg(long, value_name = "JSON", conflicts_with = "text")]
    rank_by: Option<String>,
    /// Weight of semantic search against keyword search, from 0 (keywords only) to 1 (embeddings only)
    /// [default: 0.5 if an attribute is embedded]
    #[arg(long, value_name = "WEIGHT", requires = "text")]
    semantic: Option<f64>,
    /// Print only the best row for each value of this attribute, such as `source` for the chunks of files
    #[arg(long, value_name = "ATTRIBUTE")]
    one_per: Option<String>,
    /// Search this namespace too; may be repeated
    #[arg(long, value_name = "NAMESPACE")]
    also: Vec<String>,
    /// Maximum number of chunks to print for each imported file [default: 3 with text output]
    #[arg(long, value_name = "N", conflicts_with = "one_per", value_parser = clap::value_parser!(u32).range(1..))]
    per_file: Option<u32>,
    /// Output format: json, or text for excerpts grouped by file
    /// [default: text when imported files are searched in a terminal, otherwise json]
    #[arg(long, short, value_name = "FORM")]
    output: Option<Output>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Json,
    Text,
}

/// Runs `query`: prints each row as a line of JSON, or excerpts of chunks. Errors: the server's error.
pub(super) fn query(args: &QueryArgs) -> Result<()> {
    let name = NamespaceName::parse(&args.namespace)?;
    let (mut response, excerpted_attribute) = with_client(&args.target, async |client| {
        let namespace = client.namespace(&name);
        let schema = namespace.schema().await?;
        let excerpted_attribute = excerpted_attribute(&name, &schema, args)?;
        let response = search(&namespace, &schema, excerpted_attribute.is_some(), args).await?;
        Ok((response, excerpted_attribute.map(str::to_owned)))
    })?;
    let rows = response.take_rows()?;
    match excerpted_attribute {
        Some(_) if rows.is_empty() => eprintln!("elacsym: nothing was found"),
        Some(attribute) => println!("{}", excerpts::render(&rows, &attribute)),
        None => rows.iter().for_each(|row| println!("{row}")),
    }
    if response.lacks_vectors() {
        eprintln!(
            "elacsym: some documents are not embedded yet, and are found only by their words"
        );
    }
    Ok(())
}

fn attributes(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema.as_object().into_iter().flatten()
}

/// The attribute with the text, if the namespace holds the chunks of documents.
fn chunk_text(schema: &Value) -> Option<&str> {
    let searchable =
        attributes(schema).filter(|(_, options)| !options["full_text_search"].is_null());
    row::text_attribute(
        |name| !schema[name].is_null(),
        searchable.map(|(name, _)| name.as_str()),
    )
}

/// The attribute to print excerpts of; `None` for JSON. Errors: `InvalidRequest` if they are wanted, and there are none.
fn excerpted_attribute<'a>(
    name: &NamespaceName,
    schema: &'a Value,
    args: &QueryArgs,
) -> Result<Option<&'a str>> {
    match args.output {
        Some(Output::Text) => chunk_text(schema).map(Some).ok_or_else(|| {
            Error::invalid(format!(
                "--output text: `{name}` has no chunks of documents: import a folder of them"
            ))
        }),
        Some(Output::Json) => Ok(None),
        None => {
            Ok(chunk_text(schema)
                .filter(|_| args.text.is_some() && std::io::stdout().is_terminal()))
        }
    }
}

async fn search(
    namespace: &Namespace,
    schema: &Value,
    is_text: bool,
    args: &QueryArgs,
) -> Result<QueryReply> {
    let shown =
        attributes(schema).filter(|(name, options)| options["ann"].is_null() && *name != "id");
    let shown: Vec<_> = shown.map(|(name, _)| name).collect();
    let mut body =
        json!({"limit": args.limit, "include_attributes": shown, "filters": args.filter});
    match (&args.rank_by, &args.text) {
        (Some(rank_by), _) => {
            body["rank_by"] = serde_json::from_str(rank_by)
                .map_err(|error| Error::invalid("--rank-by is not JSON").with_source(error))?;
        }
        (None, None) => body["rank_by"] = json!(["id", "asc"]),
        (None, Some(text)) => {
            body["search"] = search_options(namespace.name(), schema)?;
            body["search"]["query"] = text.as_str().into();
            if let Some(weight) = args.semantic {
                body["search"]["semantic"] = weight.into();
            }
            if let Some(attribute) = chunk_text(schema).filter(|_| schema[HIGHLIGHTS].is_null()) {
                body["compute_attributes"] =
                    json!({HIGHLIGHTS: ["Highlight", attribute, {"include_offsets": "utf-8"}]});
            }
        }
    }
    let per_file = args.per_file.or(is_text.then_some(SHOWN_PER_FILE));
    let groups = args.one_per.as_deref().map(|attribute| (attribute, 1));
    if let Some((attribute, limit)) = groups.or(per_file.map(|limit| (SOURCE, limit))) {
        body["limit"] = json!({"total": args.limit, "per": {"attributes": [attribute], "limit": limit.min(args.limit)}});
    }
    if !args.also.is_empty() {
        body["namespaces"] = json!(args.also);
    }
    namespace.query(&body).await
}
