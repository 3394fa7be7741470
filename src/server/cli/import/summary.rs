//! The lines that an import of documents prints.

use std::collections::BTreeSet;

use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;

use super::arguments::ImportArgs;
use super::flags;
use super::sources::Sources;
use super::text_files::TextFiles;
use super::walk::enumerate;
use crate::error::Error;
use crate::types::NamespaceName;

/// The counts of files, and of the chunks that were written.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Summary {
    pub(super) files_added: u64,
    pub(super) files_changed: u64,
    pub(super) files_unchanged: u64,
    pub(super) files_removed: u64,
    pub(super) files_failed: u64,
    pub(super) chunks_written: u64,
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

    pub(super) fn line(&self, name: &NamespaceName, args: &ImportArgs) -> String {
        if args.json {
            return json!(self).to_string();
        }
        let verb = if args.dry_run {
            "would be written"
        } else {
            "written"
        };
        let failures = match self.files_failed {
            0 => String::new(),
            n_failed => format!(", {n_failed} not read"),
        };
        format!(
            "files: {} new, {} changed, {} unchanged, {} removed{failures}; chunks {verb} to `{name}`: {}",
            self.files_added,
            self.files_changed,
            self.files_unchanged,
            self.files_removed,
            self.chunks_written
        )
    }
}

/// Standard error, on which no note is repeated from one pass to the next.
#[derive(Debug)]
pub(super) struct Notes {
    pub(super) bar: ProgressBar,
    earlier: BTreeSet<String>,
    current: BTreeSet<String>,
}

impl Notes {
    pub(super) fn new() -> Self {
        Self {
            bar: ProgressBar::hidden(),
            earlier: BTreeSet::new(),
            current: BTreeSet::new(),
        }
    }

    pub(super) fn begin_pass(&mut self) {
        self.earlier = std::mem::take(&mut self.current);
    }

    pub(super) fn show_progress(&mut self, n_files: usize) {
        self.bar = ProgressBar::new(n_files as u64);
        if let Ok(style) =
            ProgressStyle::with_template("{bar:30} {pos}/{len} files, {msg}, {eta} left")
        {
            self.bar.set_style(style);
        }
    }

    /// Names of files may hold the control characters of a terminal.
    pub(super) fn tell(&mut self, note: &str) {
        if self.current.insert(note.to_owned()) && !self.earlier.contains(note) {
            let line = flags::in_message(note).replace(char::is_control, "\u{fffd}");
            self.bar.suspend(|| eprintln!("elacsym: {line}"));
        }
    }

    /// Tells of the chunks that stay though their files may be gone.
    pub(super) fn tell_kept_files(
        &mut self,
        sources: &Sources,
        files: &TextFiles,
        args: &ImportArgs,
    ) {
        if !args.prunes_excluded() && !sources.excluded.is_empty() {
            self.tell(&format!(
                "files that are left out, and whose chunks --prune-excluded would delete: {}",
                enumerate(sources.excluded.iter())
            ));
        }
        if !args.prunes() {
            if !sources.missing.is_empty() {
                self.tell(&format!(
                    "files that are gone, and whose chunks --prune would delete: {}",
                    sources.missing.len()
                ));
            }
            return;
        }
        if args.prune && files.scopes.is_empty() {
            self.tell("--prune found nothing to look through: name a folder, or put the pattern in quotes");
        }
        if !sources.elsewhere.is_empty() {
            self.tell(&format!(
                "--prune kept files that are not here, but still in the folder that they were imported from: {}",
                enumerate(sources.elsewhere.iter())
            ));
        }
        if !sources.doubtful.is_empty() {
            self.tell(&format!(
                "--prune kept files that seem to have been imported in another folder; if they are gone from this one, add --moved: {}",
                enumerate(sources.doubtful.iter())
            ));
        }
    }
}
