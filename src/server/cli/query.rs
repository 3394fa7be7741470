//! `elacsym query`: searches a namespace from a terminal.

use clap::Args;
use serde_json::{Value, json};

use super::client::{Client, NamespaceCall, TargetArgs, with_client};
use crate::error::{Error, Result};
use crate::types::NamespaceName;

#[derive(Debug, Args)]
pub(super) struct QueryArgs {
    #[command(flatten)]
    target: TargetArgs,
    namespace: String,
    /// Text to search for in all full-text attributes, and by meaning in embedded ones; if omitted, rows are ordered by id
    text: Option<String>,
    /// Filter, such as "year >= 1900 AND artist = 'Blake'"
    #[arg(long, short)]
    filter: Option<String>,
    /// Maximum number of rows
    #[arg(long, short, default_value_t = 10)]
    limit: u32,
    /// Ranking, as in the API: '["year", "desc"]'
    #[arg(long, value_name = "JSON", conflicts_with = "text")]
    rank_by: Option<String>,
    /// Weight of meaning against words, 0 to 1 [default: 0.5 if an attribute is embedded]
    #[arg(long, value_name = "WEIGHT", requires = "text")]
    semantic: Option<f64>,
    /// Print only the best row for each value of this attribute, such as `source` for the chunks of files
    #[arg(long, value_name = "ATTRIBUTE")]
    one_per: Option<String>,
    /// Search this namespace too; may be repeated
    #[arg(long, value_name = "NAMESPACE")]
    also: Vec<String>,
}

/// Runs `query`: prints each row as a line of JSON. Errors: the server's error.
pub(super) fn query(args: &QueryArgs) -> Result<()> {
    let name = NamespaceName::parse(&args.namespace)?;
    let response = with_client(&args.target, async |client| {
        search(client, &name, args).await
    })?;
    for row in response["rows"].as_array().into_iter().flatten() {
        println!("{row}");
    }
    if response["performance"]["embedding_incomplete"] == true {
        eprintln!(
            "elacsym: some documents are not embedded yet, and are found only by their words"
        );
    }
    Ok(())
}

/// The options of a search box for a question in plain words, which uses meaning if the schema allows it.
///
/// Errors: `InvalidRequest` if there is nothing to search.
pub(super) fn search_options(name: &NamespaceName, schema: &Value) -> Result<Value> {
    let has = |option: &str| attributes(schema).any(|(_, options)| !options[option].is_null());
    match (has("embed"), has("full_text_search")) {
        (true, _) => Ok(json!({"syntax": false, "semantic": true})),
        (false, true) => Ok(json!({"syntax": false})),
        (false, false) => Err(Error::invalid(format!(
            "no attribute of `{name}` has full-text search: enable it with `full_text_search`"
        ))),
    }
}

fn attributes(schema: &Value) -> impl Iterator<Item = (&String, &Value)> {
    schema.as_object().into_iter().flatten()
}

async fn search(client: &Client, name: &NamespaceName, args: &QueryArgs) -> Result<Value> {
    let schema = client.call_namespace(name, NamespaceCall::Schema).await?;
    let shown =
        attributes(&schema).filter(|(name, options)| options["ann"].is_null() && *name != "id");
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
            body["search"] = search_options(name, &schema)?;
            body["search"]["query"] = text.as_str().into();
            if let Some(weight) = args.semantic {
                body["search"]["semantic"] = weight.into();
            }
        }
    }
    if let Some(attribute) = &args.one_per {
        body["limit"] =
            json!({"total": args.limit, "per": {"attributes": [attribute], "limit": 1}});
    }
    if !args.also.is_empty() {
        body["namespaces"] = json!(args.also);
    }
    client
        .call_namespace(name, NamespaceCall::Query(&body))
        .await
}
