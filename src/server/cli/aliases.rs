//! `elacsym alias`: names that stand for a namespace.

use clap::{Args, Subcommand};
use serde_json::json;

use super::client::{Call, Client, TargetArgs, with_client};
use crate::error::Result;
use crate::types::NamespaceName;

#[derive(Debug, Args)]
pub(super) struct AliasArgs {
    #[command(subcommand)]
    command: AliasCommand,
}

#[derive(Debug, Subcommand)]
enum AliasCommand {
    /// Create an alias, or switch it to another namespace for all servers at once
    Set {
        #[command(flatten)]
        target: TargetArgs,
        alias: String,
        namespace: String,
        /// Refuse unless the alias stands for this namespace
        #[arg(long, value_name = "NAMESPACE")]
        if_namespace: Option<String>,
    },
    /// List aliases with their namespaces
    List {
        #[command(flatten)]
        target: TargetArgs,
    },
    /// Delete an alias, and leave its namespace
    Delete {
        #[command(flatten)]
        target: TargetArgs,
        alias: String,
    },
}

/// Runs `alias`. Errors: the server's error.
pub(super) fn alias(args: &AliasArgs) -> Result<()> {
    let (AliasCommand::Set { target, .. }
    | AliasCommand::List { target }
    | AliasCommand::Delete { target, .. }) = &args.command;
    with_client(target, async |client| run(client, &args.command).await)
}

async fn run(client: &Client, command: &AliasCommand) -> Result<()> {
    match command {
        AliasCommand::Set {
            alias,
            namespace,
            if_namespace,
            ..
        } => {
            let name = &NamespaceName::parse(alias)?;
            let body = &json!({"namespace": namespace, "if_namespace": if_namespace});
            let response = client.call(Call::PutAlias { name, body }).await?;
            match response["previous_namespace"].as_str() {
                Some(previous) => {
                    println!("`{name}` stands for `{namespace}`, and stood for `{previous}`")
                }
                None => println!("`{name}` stands for `{namespace}`"),
            }
        }
        AliasCommand::List { .. } => {
            let mut next_cursor = Some(String::new());
            while let Some(cursor) = &next_cursor {
                let page = client.call(Call::ListAliases { cursor }).await?;
                for alias in page["aliases"].as_array().into_iter().flatten() {
                    let [name, namespace] = ["name", "namespace"]
                        .map(|field| alias[field].as_str().unwrap_or_default());
                    println!("{name}\t{namespace}");
                }
                next_cursor = page["next_cursor"].as_str().map(str::to_owned);
            }
        }
        AliasCommand::Delete { alias, .. } => {
            let name = &NamespaceName::parse(alias)?;
            client.call(Call::DeleteAlias { name }).await?;
            println!("deleted the alias `{name}`");
        }
    }
    Ok(())
}
