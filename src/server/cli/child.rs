//! The hidden command by which this program starts itself to read one document.

use std::ffi::OsString;
use std::sync::OnceLock;

use clap::Args;

use crate::error::Result;

/// The name of the command.
pub const READ_COMMAND: &str = "read-document";

/// The words that start this program, if it is no executable of its own.
static PROGRAM: OnceLock<Vec<OsString>> = OnceLock::new();

#[derive(Debug, Args)]
pub(super) struct ChildArgs {
    extension: String,
    seconds: u64,
    option: Option<String>,
}

/// Names the words that start this program, such as an interpreter and its module. The first call counts.
pub fn set_program(words: Vec<OsString>) {
    PROGRAM.get_or_init(|| words);
}

/// The program and the arguments that lead to [`run`].
pub(super) fn command() -> Vec<OsString> {
    let own_executable = || {
        // On Linux this is the running file even after an upgrade has replaced it.
        let running = cfg!(target_os = "linux").then_some("/proc/self/exe".into());
        let path = running.filter(|path: &std::path::PathBuf| path.exists());
        vec![
            path.or_else(|| std::env::current_exe().ok())
                .unwrap_or_else(|| "elacsym".into())
                .into(),
        ]
    };
    let mut words = PROGRAM.get().cloned().unwrap_or_else(own_executable);
    words.push(READ_COMMAND.into());
    words
}

pub(super) fn run(args: &ChildArgs) -> Result<()> {
    elacsym_documents::run_child(&args.extension, args.seconds, args.option.as_deref())
}
