//! `elacsym ns`: manages namespaces from a terminal.

use clap::{Args, Subcommand};
use elacsym_client::Client;

use super::target::{TargetArgs, with_client};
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
    /// Delete a namespace; `undelete` can restore it for a day by default (gc.undelete_grace)
    Delete {
        #[command(flatten)]
        target: TargetArgs,
        namespace: String,
        /// Delete it permanently, so that `undelete` restores the namespace that had the name before
        #[arg(long)]
        purge: bool,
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
    let open = |name: &str| NamespaceName::parse(name).map(|name| client.namespace(&name));
    match command {
        NsCommand::List { prefix, .. } => {
            let mut pages = client.namespaces(prefix);
            while let Some(page) = pages.next().await? {
                page.items.iter().for_each(|name| println!("{name}"));
            }
        }
        NsCommand::Stats { namespace, .. } => {
            let namespace = open(namespace)?;
            let mut metadata = namespace.metadata().await?;
            metadata["stats"] = namespace.stats().await?;
            println!("{metadata:#}");
        }
        NsCommand::Branch { source, branch, .. } => {
            let n_rows = open(branch)?.branch_from(source).await?.rows_affected;
            println!("branched `{branch}` from `{source}`: {n_rows} rows");
        }
        NsCommand::Delete {
            namespace,
            purge: true,
            ..
        } => {
            open(namespace)?.purge().await?;
            println!("deleted `{namespace}` permanently");
        }
        NsCommand::Delete { namespace, .. } => {
            open(namespace)?.delete().await?;
            println!(
                "deleted `{namespace}`; `elacsym ns undelete {namespace}` restores it during the undelete period (a day by default)"
            );
        }
        NsCommand::Undelete { namespace, .. } => {
            let restored = open(namespace)?;
            restored.undelete().await?;
            let summary = format!("restored `{namespace}`, the last one deleted under that name");
            // The undelete has succeeded, and a repetition would be refused.
            match restored.metadata().await {
                Ok(metadata) => println!("{summary}: {} rows", metadata["approx_row_count"]),
                Err(error) => {
                    println!("{summary}");
                    eprintln!("its rows could not be counted: {}", error.chain());
                }
            }
        }
    }
    Ok(())
}
