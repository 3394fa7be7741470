//! Reads the next documents of an import on the other cores, while the import cuts and writes the current one.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use elacsym_documents::chunks::Document;
use elacsym_documents::{Content, DocumentReader};
use tokio::task::{JoinError, JoinSet, block_in_place};

use crate::error::Result;

/// Files that are read at once. Each may take much memory.
const READERS_MAX: usize = 4;
/// The files that are read ahead for each reader, so that a long one keeps no core idle.
const FILES_PER_READER: usize = 2;

/// A document with its digest.
pub(super) type Outcome = Result<(Document, String)>;

pub(super) struct ReadAhead {
    reader: Arc<DocumentReader>,
    n_readers: usize,
    running: JoinSet<(PathBuf, Outcome)>,
    /// The files that were begun, with their outcomes once they are read.
    outcomes: BTreeMap<PathBuf, Option<Outcome>>,
}

impl ReadAhead {
    pub(super) fn new(reader: &DocumentReader) -> Self {
        let n_cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            reader: Arc::new(reader.clone()),
            // Some converters fail beside a second copy of themselves.
            n_readers: if reader.converters.is_empty() {
                n_cores.min(READERS_MAX)
            } else {
                1
            },
            running: JoinSet::new(),
            outcomes: BTreeMap::new(),
        }
    }

    /// Returns the first of `paths`, and begins to read the next ones. `open` gives the content of a file with its digest.
    pub(super) async fn take(
        &mut self,
        paths: &[&Path],
        mut open: impl FnMut(&DocumentReader, &Path) -> Result<(Content, String)>,
    ) -> Outcome {
        loop {
            while let Some(joined) = self.running.try_join_next() {
                self.finish(joined);
            }
            for path in paths.iter().take(self.n_readers * FILES_PER_READER) {
                if self.running.len() < self.n_readers && !self.outcomes.contains_key(*path) {
                    let opened = block_in_place(|| open(&self.reader, path));
                    self.begin(path, opened);
                }
            }
            if let Some(outcome) = self.outcomes.get_mut(paths[0]).and_then(Option::take) {
                self.outcomes.remove(paths[0]);
                return outcome;
            }
            if let Some(joined) = self.running.join_next().await {
                self.finish(joined);
            }
        }
    }

    /// Keeps an outcome for a later [`Self::take`].
    pub(super) fn put_back(&mut self, path: &Path, outcome: Outcome) {
        self.outcomes.insert(path.to_owned(), Some(outcome));
    }

    fn finish(&mut self, joined: Result<(PathBuf, Outcome), JoinError>) {
        // Nothing aborts a reader, so an error is its panic.
        let (path, outcome) = joined.unwrap_or_else(|error| resume_unwind(error.into_panic()));
        self.outcomes.insert(path, Some(outcome));
    }

    fn begin(&mut self, path: &Path, opened: Result<(Content, String)>) {
        self.outcomes.insert(path.to_owned(), None);
        let reader = Arc::clone(&self.reader);
        let path = path.to_owned();
        self.running.spawn_blocking(move || {
            let outcome = opened.and_then(|(content, digest)| Ok((reader.read(content)?, digest)));
            (path, outcome)
        });
    }
}
