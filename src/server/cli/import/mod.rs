//! `elacsym import`: runs the importer, and shows its events and its progress.

mod flag_names;
mod printer;
mod report;

use clap::Args;
use elacsym_importer::{Import, ImportArgs, Process};

pub(super) use self::printer::Printer;
use super::child;
use super::target::{TargetArgs, with_client_and_service};
use crate::config;
use crate::error::Result;

#[derive(Debug, Args)]
pub(super) struct ImportCommand {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    pub(super) args: ImportArgs,
    /// Print the result as JSON, one line per file
    #[arg(long)]
    json: bool,
}

/// Errors: stops at the first file that fails; earlier files stay imported.
pub(super) fn import(command: &ImportCommand) -> Result<()> {
    let import = Import::new(&command.args)?;
    let printer = Printer::new(command);
    with_client_and_service(&command.target, async |client, bucket| {
        if let Some(bucket) = bucket.filter(|_| import.has_model()) {
            bucket.start_backfills();
        }
        import.run(client, &own_process(), &printer).await
    })
    .map_err(flag_names::in_error)
}

pub(super) fn own_process() -> Process {
    Process {
        reader_command: child::command(),
        environment: config::load::environment().collect(),
    }
}
