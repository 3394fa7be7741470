//! The notes of an import of documents.

use std::collections::BTreeSet;

use super::arguments::ImportArgs;
use super::events::{Event, Observer};
use super::sources::Sources;
use super::text_files::TextFiles;
use super::walk::enumerate;

/// The notes of an import, none of which is repeated from one pass to the next.
pub(super) struct Notes<'a> {
    observer: &'a dyn Observer,
    earlier: BTreeSet<String>,
    current: BTreeSet<String>,
}

impl<'a> Notes<'a> {
    pub(super) fn new(observer: &'a dyn Observer) -> Self {
        Self {
            observer,
            earlier: BTreeSet::new(),
            current: BTreeSet::new(),
        }
    }

    pub(super) fn begin_pass(&mut self) {
        self.earlier = std::mem::take(&mut self.current);
    }

    pub(super) fn tell(&mut self, note: &str) {
        if self.is_new(note) {
            self.observer.tell(Event::Note(note));
        }
    }

    pub(super) fn tell_language(&mut self, note: &str) {
        if self.is_new(note) {
            self.observer.tell(Event::LanguageChosen(note));
        }
    }

    fn is_new(&mut self, note: &str) -> bool {
        self.current.insert(note.to_owned()) && !self.earlier.contains(note)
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
        if args.documents.prune && files.scopes.is_empty() {
            self.tell("--prune found nothing to look through: name a folder, or put the pattern in quotes");
        }
        if !sources.unmounted.is_empty() {
            self.tell(&format!(
                "kept the files of a folder that is empty, since its disk may not be mounted; if they are gone, import once with --prune: {}",
                enumerate(sources.unmounted.iter())
            ));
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
