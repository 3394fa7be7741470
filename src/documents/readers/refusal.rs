//! The answer of a reader that finds no text.

use serde::{Deserialize, Serialize};

/// The reason why a file has no text.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Refusal {
    /// A PDF whose pages are pictures.
    Scan,
    Locked,
    Other(String),
}

#[cfg(feature = "formats")]
pub(super) fn damaged(format: &str, error: impl std::fmt::Display) -> Refusal {
    let cause = error.to_string().replace(char::is_control, " ");
    Refusal::Other(format!("not {format}, or damaged: {cause:.200}"))
}
