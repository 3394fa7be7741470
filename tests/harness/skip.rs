//! The notice of a test that cannot run. Suites include this file by its path.

use std::fmt::Display;
use std::io::Write;

/// Prints the line that `.ci/run` collects. The test harness would hide one from `println!`, since the test passes.
pub(crate) fn skip(test: &str, reason: impl Display) {
    let line = format!("SKIPPED {test}: {reason}\n");
    std::io::stderr()
        .write_all(line.as_bytes())
        .expect("standard error");
}
