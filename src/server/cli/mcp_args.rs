//! The arguments of `elacsym mcp`.

use std::path::PathBuf;

use clap::Args;

use super::target::TargetArgs;

#[derive(Debug, Args)]
pub(super) struct McpArgs {
    #[command(flatten)]
    pub(super) target: TargetArgs,
    /// Folder of documents to import and keep up to date; without --url and --storage-url, into the user's cache folder
    pub(super) folder: Option<PathBuf>,
    /// Namespace for the folder [default: the folder's name]
    #[arg(long, short, requires = "folder")]
    pub(super) namespace: Option<String>,
    /// Find the folder's documents only by their words, without a model
    #[arg(long, requires = "folder")]
    pub(super) no_embed: bool,
    /// Options of `import` for the folder, after --
    #[arg(last = true, value_name = "OPTION", requires = "folder")]
    pub(super) import_options: Vec<String>,
}
