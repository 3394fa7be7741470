//! The counts of an import of documents.

use crate::error::Error;

/// The counts of files, and of the chunks that were written.
#[derive(Debug, Default, serde::Serialize)]
pub struct Summary {
    /// The files that the namespace lacked.
    pub files_added: u64,
    /// The files whose chunks were replaced.
    pub files_changed: u64,
    /// The files that needed no work.
    pub files_unchanged: u64,
    /// The files whose chunks were deleted.
    pub files_removed: u64,
    /// The files that could not be read.
    pub files_failed: u64,
    /// The chunks that were written, or would be in a dry run.
    pub chunks_written: u64,
    /// Whether outdated chunks are left for the next pass.
    #[serde(skip)]
    pub(super) has_put_off_deletes: bool,
    /// The reason for the command to fail, though it has imported the other files.
    #[serde(skip)]
    pub(super) failure: Option<Error>,
}

impl Summary {
    pub(super) fn has_changes(&self) -> bool {
        self.files_added + self.files_changed + self.files_removed > 0
    }
}
