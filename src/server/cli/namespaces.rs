//! `elacsym ns`: manages namespaces from a terminal.

use clap::{Args, Subcommand};
use serde_json::json;

use super::client::{Call, Client, NamespaceCall, TargetArgs, with_client};
use crate::error::Result;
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
