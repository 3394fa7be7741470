//! Runs a program within a time limit, and collects a bounded output.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// Maximum bytes that a program may print.
const OUTPUT_BYTES_MAX: u64 = 256 << 20;
/// Bytes at the end of its error output in which its last words are.
const COMPLAINT_BYTES: u64 = 300;
/// Limits of the wait between two looks at it.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The reason why a program has given no output.
#[derive(Debug)]
pub(super) enum Failure {
    NotRun(io::Error),
    TooSlow,
    TooLong,
    /// With its last words.
    Exit(ExitStatus, String),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::NotRun(error)
    }
}

impl Failure {
    pub(super) fn describe(&self, program: &str, time_limit: Duration) -> String {
        match self {
            Self::NotRun(error) => format!("{program} cannot be run: {error}"),
            Self::TooSlow => format!(
                "{program} took more than {} s (`read_timeout`)",
                time_limit.as_secs()
            ),
            Self::TooLong => format!(
                "{program} printed more than {} MiB: split the file",
                OUTPUT_BYTES_MAX >> 20
            ),
            Self::Exit(status, complaint) if complaint.is_empty() => {
                format!("{program} failed ({status})")
            }
            Self::Exit(status, complaint) => format!("{program} failed ({status}): {complaint}"),
        }
    }
}

/// Returns the standard output of a program. Blocks.
pub(super) fn run(
    mut command: Command,
    input: Stdio,
    time_limit: Duration,
) -> Result<Vec<u8>, Failure> {
    // Files, since a pipe stays open for as long as any process that the program has started.
    let (output, errors) = (tempfile::tempfile()?, tempfile::tempfile()?);
    let mut child = command
        .stdin(input)
        .stdout(output.try_clone()?)
        .stderr(errors.try_clone()?)
        .spawn()?;
    let size = |file: &File| file.metadata().map_or(0, |metadata| metadata.len());
    let mut waited = Duration::ZERO;
    let status = loop {
        let status = child.try_wait()?;
        let is_too_long = size(&output).max(size(&errors)) > OUTPUT_BYTES_MAX;
        match status {
            Some(status) if !is_too_long => break status,
            None if !is_too_long && waited < time_limit => {}
            _ => {
                // It may have ended by itself.
                let _ = child.kill();
                child.wait()?;
                return Err(if is_too_long {
                    Failure::TooLong
                } else {
                    Failure::TooSlow
                });
            }
        }
        let pause = (waited / 8).clamp(PAUSE_MIN, PAUSE_MAX);
        #[expect(
            clippy::disallowed_methods,
            reason = "the standard library cannot wait for a process with a time limit"
        )]
        std::thread::sleep(pause);
        waited += pause;
    };
    if status.success() {
        return Ok(read_from(&output, 0)?);
    }
    let complaint = read_from(&errors, size(&errors).saturating_sub(COMPLAINT_BYTES))?;
    let complaint = String::from_utf8_lossy(&complaint).replace(char::is_control, " ");
    Err(Failure::Exit(status, complaint.trim().to_owned()))
}

fn read_from(mut file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
