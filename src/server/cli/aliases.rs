//! `elacsym alias`: names that stand for a namespace.

use clap::{Args, Subcommand};
use elacsym_client::Client;

use super::target::{TargetArgs, with_client};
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
        /// Switch the alias only if it currently points to this namespace, and fail otherwise
        #[arg(long, value_name = "NAMESPACE")]
        if_namespace: Option<String>,
    },
    /// List aliases and the namespaces that they point to
    List {
        #[command(flatten)]
        target: TargetArgs,
    },
    /// Delete an alias without deleting the namespace that it points to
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
            let alias = client
                .set_alias(name, namespace, if_namespace.as_deref())
                .await?;
            match alias.previous_namespace {
                Some(previous) => {
                    println!("`{name}` stands for `{namespace}`, and stood for `{previous}`")
                }
                None => println!("`{name}` stands for `{namespace}`"),
            }
        }
        AliasCommand::List { .. } => {
            let mut pages = client.aliases();
            while let Some(page) = pages.next().await? {
                for alias in page.items {
                    println!("{}\t{}", alias.name, alias.namespace);
                }
            }
        }
        AliasCommand::Delete { alias, .. } => {
            let name = &NamespaceName::parse(alias)?;
            client.delete_alias(name).await?;
            println!("deleted the alias `{name}`");
        }
    }
    Ok(())
}
