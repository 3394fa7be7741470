//! `elacsym evaluate`: prints how well searches answer judged questions.

use clap::Args;
use elacsym_evaluator::{EvaluateArgs, Evaluation};

use super::target::{TargetArgs, with_client};
use crate::error::Result;

#[derive(Debug, Args)]
pub(super) struct EvaluateCommand {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    args: EvaluateArgs,
    /// Number of worst questions to list: the questions with the lowest nDCG or, in a comparison, with the largest loss
    #[arg(long, default_value_t = 5)]
    worst: usize,
    /// Print JSON, with the measures of every question
    #[arg(long)]
    json: bool,
}

/// Errors: `InvalidRequest` for the files and the settings; the server's error.
pub(super) fn evaluate(command: &EvaluateCommand) -> Result<()> {
    let warn = |warning: &str| eprintln!("elacsym: {warning}");
    let evaluation = Evaluation::new(&command.args, &warn)?;
    let report = with_client(&command.target, async |client| {
        evaluation.run(client, &warn).await
    })?;
    if command.json {
        println!("{}", report.to_json());
    } else {
        println!("{}", report.to_lines(command.worst).join("\n"));
    }
    Ok(())
}
