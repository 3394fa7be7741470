//! `elacsym ns` and `elacsym query`: manage and search namespaces from a terminal.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::client::{Call, Client, NamespaceCall, TargetArgs, with_client};
use crate::error::{Error, Result};
use crate::types::NamespaceName;

#[derive(Debug, Args)]
pub(super) struct NsArgs {
    #[command(subcommand)]
    command: NsCommand,
}

#[derive(Debug, Subcommand)]
enum NsCommand {
    /// List namespaces
    List {
        #[command(flatten)]
        target: TargetArgs,
        /// List only names with this prefix
        #[arg(default_value = "")]
        prefix: String,
    },
    /// Print a namespace's row count, schema and storage statistics as JSON
    Stats {
        #[command(flatten)]
        target: TargetArgs,
        namespace: String,
    },
    /// Create a branch of a namespace, without copying data
    Branch {
        #[command(flatten)]
        target: TargetArgs,
        source: String,
        branch: String,
    },
    /// Delete a namespace; `undelete` can restore it during the undelete period (a day by default)
    Delete {
        #[command(flatten)]
        target: TargetArgs,
        namespace: String,
    },
    /// Restore the most recently deleted namespace with this name
    Undelete {
        #[command(flatten)]
        target: TargetArgs,
        namespace: String,
    },
}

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
}

/// Runs `ns`. Errors: the server's error.
pub(super) fn ns(args: &NsArgs) -> Result<()> {
    let (NsCommand::List { target, .. }
    | NsCommand::Stats { target, .. }
    | NsCommand::Branch { target, .. }
    | NsCommand::Delete { target, .. }
    | NsCommand::Undelete { target, .. }) = &args.command;
    with_client(target, async |client| run(client, &args.command).await)
}

async fn run(client: &Client, command: &NsCommand) -> Result<()> {
    match command {
        NsCommand::List { prefix, .. } => list(client, prefix).await,
        NsCommand::Stats { namespace, .. } => {
            let name = NamespaceName::parse(namespace)?;
            let mut metadata = client
                .call_namespace(&name, NamespaceCall::Metadata)
                .await?;
            metadata["stats"] = client.call_namespace(&name, NamespaceCall::Stats).await?;
            println!("{metadata:#}");
            Ok(())
        }
        NsCommand::Branch { source, branch, .. } => {
            let name = NamespaceName::parse(branch)?;
            let body = json!({"branch_from_namespace": source});
            let response = client
                .call_namespace(&name, NamespaceCall::Branch(&body))
                .await?;
            println!(
                "branched `{branch}` from `{source}`: {} rows",
                response["rows_affected"]
            );
            Ok(())
        }
        NsCommand::Delete { namespace, .. } => {
            let name = NamespaceName::parse(namespace)?;
            client.call_namespace(&name, NamespaceCall::Delete).await?;
            println!(
                "deleted `{name}`; `elacsym ns undelete {name}` restores it during the undelete period (a day by default)"
            );
            Ok(())
        }
        NsCommand::Undelete { namespace, .. } => {
            let name = NamespaceName::parse(namespace)?;
            client
                .call_namespace(&name, NamespaceCall::Undelete)
                .await?;
            println!("restored `{name}`");
            Ok(())
        }
    }
}

async fn list(client: &Client, prefix: &str) -> Result<()> {
    let mut next_cursor: Option<String> = None;
    loop {
        let cursor = next_cursor.as_deref();
        let page = client.call(Call::ListNamespaces { prefix, cursor }).await?;
        for namespace in page["namespaces"].as_array().into_iter().flatten() {
            println!("{}", namespace["id"].as_str().unwrap_or_default());
        }
        match page["next_cursor"].as_str() {
            Some(cursor_text) => next_cursor = Some(cursor_text.to_owned()),
            None => return Ok(()),
        }
    }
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

async fn search(client: &Client, name: &NamespaceName, args: &QueryArgs) -> Result<Value> {
    let schema = client.call_namespace(name, NamespaceCall::Schema).await?;
    let attributes = schema.as_object().into_iter().flatten();
    let (mut full_text_attributes, mut included_attributes) = (Vec::new(), Vec::new());
    for (attribute, options) in attributes {
        if !options["full_text_search"].is_null() {
            full_text_attributes.push(attribute);
        }
        if options["ann"].is_null() && attribute != "id" {
            included_attributes.push(attribute);
        }
    }
    let is_embedded =
        (schema.as_object().into_iter().flatten()).any(|(_, options)| options["embed"].is_object());
    let semantic = args
        .semantic
        .map(Value::from)
        .or(is_embedded.then_some(Value::Bool(true)));
    let search = (args.text.as_ref().zip(semantic))
        .map(|(text, semantic)| json!({"query": text, "syntax": false, "semantic": semantic}));
    let rank_by = match (&args.rank_by, &args.text) {
        _ if search.is_some() => Value::Null,
        (Some(rank_by), _) => serde_json::from_str(rank_by)
            .map_err(|error| Error::invalid("--rank-by is not JSON").with_source(error))?,
        (None, None) => json!(["id", "asc"]),
        (None, Some(text)) => {
            let ranks: Vec<Value> = full_text_attributes
                .iter()
                .map(|name| json!([name, "BM25", text]))
                .collect();
            match ranks.as_slice() {
                [] => {
                    return Err(Error::invalid(format!(
                        "no attribute of `{name}` has full-text search: enable it with `full_text_search`"
                    )));
                }
                [rank] => rank.clone(),
                ranks => json!(["Sum", ranks]),
            }
        }
    };
    let mut body =
        json!({"rank_by": rank_by, "limit": args.limit, "include_attributes": included_attributes});
    if let Some(search) = search {
        body["search"] = search;
    }
    if let Some(filter) = &args.filter {
        body["filters"] = json!(filter);
    }
    client
        .call_namespace(name, NamespaceCall::Query(&body))
        .await
}
