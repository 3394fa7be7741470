//! `elacsym export`: writes a namespace to a file or to standard output.

use clap::Args;
use elacsym_exporter::{Export, ExportArgs};

use super::output::{Stdout, is_closed};
use super::target::{TargetArgs, with_client};
use crate::error::Result;

#[derive(Debug, Args)]
pub(super) struct ExportCommand {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    args: ExportArgs,
}

/// Errors: `InvalidRequest`; the server's error; `Unavailable` if the output cannot be written.
pub(super) fn export(command: &ExportCommand) -> Result<()> {
    let export = Export::new(&command.args)?;
    let tell = |note: &str| eprintln!("{note}");
    let outcome = with_client(&command.target, async |client| {
        export.run(client, Box::new(Stdout), &tell).await
    });
    // The reader has all that it wants.
    if is_closed() { Ok(()) } else { outcome }
}
