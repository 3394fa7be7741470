//! Standard output and error, which a reader such as `head` may close at any time.
//!
//! A command still does its work then, and its exit status still tells the result.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::sync::OnceLock;

use crate::error::{Error, Result};

/// Replaces the standard macro, which panics on a closed pipe, in all commands.
macro_rules! println {
    () => { println!("") };
    ($($argument:tt)*) => { $crate::cli::output::write_stdout_line(format_args!($($argument)*)) };
}

/// Like `println`, for standard error.
macro_rules! eprintln {
    () => { eprintln!("") };
    ($($argument:tt)*) => { $crate::cli::output::write_stderr_line(format_args!($($argument)*)) };
}

/// The first failure of a write to standard output.
static FAILURE: OnceLock<ErrorKind> = OnceLock::new();

/// Standard output, which remembers a failure.
pub(super) struct Stdout;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::stdout().write(bytes).inspect_err(record_failure)
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush().inspect_err(record_failure)
    }
}

fn record_failure(error: &io::Error) {
    if error.kind() != ErrorKind::Interrupted {
        FAILURE.get_or_init(|| error.kind());
    }
}

pub(super) fn write_stdout_line(text: fmt::Arguments<'_>) {
    let _ = writeln!(io::stdout().lock(), "{text}").inspect_err(record_failure);
}

pub(super) fn write_stderr_line(text: fmt::Arguments<'_>) {
    // There is no other place to report a failure.
    let _ = writeln!(io::stderr().lock(), "{text}");
}

/// Whether the reader of standard output has gone.
pub(super) fn is_closed() -> bool {
    FAILURE.get() == Some(&ErrorKind::BrokenPipe)
}

/// Errors: `Unavailable` if output was lost although it had a reader, as on a full disk.
pub(super) fn check() -> Result<()> {
    match FAILURE.get() {
        None | Some(ErrorKind::BrokenPipe) => Ok(()),
        Some(kind) => Err(Error::unavailable(format!(
            "cannot write the output: {kind}"
        ))),
    }
}
