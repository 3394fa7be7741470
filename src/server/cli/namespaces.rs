//! `elacsym ns` and `elacsym query`: manage and search namespaces from a terminal.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::client::{Client, TargetArgs, encoded, with_client};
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
    /// Text to search for in all full-text attributes; if omitted, rows are ordered by id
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
}

/// Runs `ns`. Errors: the server's error.
pub(super) fn ns(args: &NsArgs) -> Result<()> {
    let (NsCommand::List { target, .. }
    | NsCommand::Stats { target, .. }
    | NsCommand::Branch { target, .. }
    | NsCommand::Delete { target, .. }
    | NsCommand::Undelete { target, .. }) = &args.command;
    with_client(target, async |client| on(client, &args.command).await)
}

async fn on(client: &Client, command: &NsCommand) -> Result<()> {
    match command {
        NsCommand::List { prefix, .. } => list(client, prefix).await,
        NsCommand::Stats { namespace, .. } => {
            let name = NamespaceName::parse(namespace)?;
            let metadata = format!("/v2/namespaces/{name}/metadata");
            let mut answer = client.ask("GET", &metadata, None).await?;
            let stats = format!("/v1/namespaces/{name}/stats");
            answer["stats"] = client.ask("GET", &stats, None).await?;
            print(&format!("{answer:#}"));
            Ok(())
        }
        NsCommand::Branch { source, branch, .. } => {
            let path = format!("/v2/namespaces/{}", NamespaceName::parse(branch)?);
            let answer = client
                .ask(
                    "POST",
                    &path,
                    Some(&json!({"branch_from_namespace": source})),
                )
                .await?;
            print(&format!(
                "branched `{branch}` from `{source}`: {} rows",
                answer["rows_affected"]
            ));
            Ok(())
        }
        NsCommand::Delete { namespace, .. } => {
            let name = NamespaceName::parse(namespace)?;
            let path = format!("/v2/namespaces/{name}");
            client.ask("DELETE", &path, None).await?;
            print(&format!(
                "deleted `{name}`; `elacsym ns undelete {name}` restores it during the undelete period (a day by default)"
            ));
            Ok(())
        }
        NsCommand::Undelete { namespace, .. } => {
            let name = NamespaceName::parse(namespace)?;
            let path = format!("/v1/namespaces/{name}/undelete");
            client.ask("POST", &path, None).await?;
            print(&format!("restored `{name}`"));
            Ok(())
        }
    }
}

async fn list(client: &Client, prefix: &str) -> Result<()> {
    let mut cursor = String::new();
    loop {
        let path = format!("/v1/namespaces?prefix={}{cursor}", encoded(prefix));
        let page = client.ask("GET", &path, None).await?;
        for namespace in page["namespaces"].as_array().into_iter().flatten() {
            print(namespace["id"].as_str().unwrap_or_default());
        }
        match page["next_cursor"].as_str() {
            Some(next) => cursor = format!("&cursor={}", encoded(next)),
            None => return Ok(()),
        }
    }
}

/// Runs `query`: prints each row as a line of JSON. Errors: the server's error.
pub(super) fn query(args: &QueryArgs) -> Result<()> {
    let name = NamespaceName::parse(&args.namespace)?;
    let found = with_client(&args.target, async |client| {
        search(client, &name, args).await
    })?;
    for row in found["rows"].as_array().into_iter().flatten() {
        print(&row.to_string());
    }
    Ok(())
}

async fn search(client: &Client, name: &NamespaceName, args: &QueryArgs) -> Result<Value> {
    let schema = format!("/v1/namespaces/{name}/schema");
    let schema = client.ask("GET", &schema, None).await?;
    let attributes = schema.as_object().into_iter().flatten();
    let (mut texts, mut shown) = (Vec::new(), Vec::new());
    for (attribute, options) in attributes {
        if !options["full_text_search"].is_null() {
            texts.push(attribute);
        }
        if options["ann"].is_null() && attribute != "id" {
            shown.push(attribute);
        }
    }
    let rank_by = match (&args.rank_by, &args.text) {
        (Some(rank_by), _) => serde_json::from_str(rank_by)
            .map_err(|error| Error::invalid("--rank-by is not JSON").with_source(error))?,
        (None, None) => json!(["id", "asc"]),
        (None, Some(text)) => {
            let ranks: Vec<Value> = texts
                .iter()
                .map(|name| json!([name, "BM25", text]))
                .collect();
            match ranks.as_slice() {
                [] => {
                    return Err(Error::invalid(format!(
                        "no attribute of `{name}` has full-text search: enable it with `full_text_search`"
                    )));
                }
                [one] => one.clone(),
                many => json!(["Sum", many]),
            }
        }
    };
    let mut body = json!({"rank_by": rank_by, "limit": args.limit, "include_attributes": shown});
    if let Some(filter) = &args.filter {
        body["filters"] = json!(filter);
    }
    let path = format!("/v2/namespaces/{name}/query");
    client.ask("POST", &path, Some(&body)).await
}

/// Prints a line, ignoring a closed pipe.
pub(super) fn print(line: &str) {
    println!("{line}");
}
