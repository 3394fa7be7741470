//! The rows that a write rejects, as a load reports them.

use crate::error::Error;
use crate::files::Failure;

/// Maximum failures listed in the response.
pub(super) const REPORTED_FAILURES_MAX: usize = 100;

/// Describes a rejected `row` of a batch by its line in the file.
pub(super) fn row_failure(error: &Error, row: usize, line: u64) -> Failure {
    let message = error.message();
    let reason = message.strip_prefix(&format!("upsert row {row}"));
    let problem = reason.unwrap_or(message).trim_start_matches([':', ' ']);
    Failure {
        line,
        error: format!("{problem}{}", advice(error)),
    }
}

/// The ways out that a load has and a write has not, as the end of a write's message.
pub(super) fn advice(error: &Error) -> &'static str {
    if error.found() == Some("array of array") {
        "; declare it as `string` to keep its JSON, or as a list of vectors such as `[][2]f32` (`schema`), or leave it out (`exclude`)"
    } else {
        ""
    }
}
