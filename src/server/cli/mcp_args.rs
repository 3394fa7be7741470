//! The arguments of `elacsym mcp`.

use std::path::PathBuf;

use clap::Args;

use super::target::TargetArgs;

#[derive(Debug, Args)]
pub(super) struct McpArgs {
    #[command(flatten)]
    pub(super) target: TargetArgs,
    /// Folder of documents to import and keep up to date. Without --url or --storage-url, the index is stored in the user's cache folder
    pub(super) folder: Option<PathBuf>,
    /// Namespace to import the folder into [default: the name of the folder]
    #[arg(long, short, requires = "folder")]
    pub(super) namespace: Option<String>,
    /// Import the folder without an embedding model, for search by keywords only. This is refused for an index that already has a model
    #[arg(long, requires = "folder")]
    pub(super) no_embed: bool,
    /// Options of `elacsym import` to apply to the folder, given after --
    #[arg(last = true, value_name = "OPTION", requires = "folder")]
    pub(super) import_options: Vec<String>,
}
