//! The events of an import, for the program that shows them.

use std::sync::Arc;

use serde_json::Value;

use crate::error::Error;
use crate::summary::Summary;
use crate::types::NamespaceName;

/// The receiver of an import's events and progress.
pub trait Observer: Send + Sync {
    /// Takes an event.
    fn tell(&self, event: Event<'_>);

    /// Takes the start of long work. Returns `None` if nobody watches its progress, which then is not measured.
    fn begin(&self, work: Work<'_>) -> Option<Arc<dyn Progress>>;
}

/// An event. Its texts may hold the names of files, and so any character.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// A remark, such as on a file that is left out.
    Note(&'a str),
    /// A remark on the language that was chosen for the text of documents.
    LanguageChosen(&'a str),
    /// A file of rows is loaded, or previewed in a dry run.
    FileLoaded(&'a FileReport<'a>),
    /// A new namespace has fewer documents than the rows that were written to it.
    RowsReplaced {
        /// The namespace.
        name: &'a NamespaceName,
        /// The documents that the namespace has.
        n_documents: u64,
        /// The rows that later rows with the same id have replaced.
        n_replaced: u64,
    },
    /// The first pass over the documents has ended, or a later pass that has changed something.
    PassEnded(&'a NamespaceName, &'a Summary),
    /// A pass of `--watch` has failed, and the import goes on.
    PassFailed(&'a Error),
    /// A dry run has read the description of a collection.
    CollectionPreviewed(&'a Value),
    /// A collection is copied.
    CollectionCopied(&'a CopyReport<'a>),
}

/// The outcome of the load of one file.
#[derive(Debug)]
pub struct FileReport<'a> {
    /// The name of the file in messages.
    pub label: &'a str,
    /// The namespace.
    pub name: &'a NamespaceName,
    /// The reply of the load, with the notes of the import.
    pub reply: &'a Value,
    /// Whether the load had the idempotency key of an earlier run.
    pub is_resumed: bool,
}

/// The outcome of the copy of a collection.
#[derive(Debug)]
pub struct CopyReport<'a> {
    /// The address of the source, without secrets.
    pub label: &'a str,
    /// The target.
    pub name: &'a NamespaceName,
    /// The points that all runs have copied.
    pub n_points: u64,
    /// The points that earlier runs have copied.
    pub n_earlier: u64,
    /// The duration of this run.
    pub seconds: f64,
}

/// Work that may take long.
#[derive(Debug, Clone, Copy)]
pub enum Work<'a> {
    /// The transfer of a file with this label and size. Its units are bytes, and its rows are the lines of a file without compression.
    File(&'a str, Option<u64>),
    /// The import of this many documents. Its units are files, and its rows are chunks.
    Documents(u64),
    /// The embedding of this many chunks, which are its units. Their words are searchable already.
    Vectors(u64),
    /// The copy of this many points, which are its units.
    Points(u64),
}

/// The progress of one [`Work`].
pub trait Progress: Send + Sync {
    /// Takes the units and the rows that are done so far.
    fn update(&self, n_units: u64, n_rows: u64);

    /// Takes the end of the work, whatever its outcome.
    fn end(&self);
}

/// Work in progress, which ends when this is dropped.
pub(crate) struct RunningWork(Option<Arc<dyn Progress>>);

impl RunningWork {
    pub(crate) fn begin(observer: &dyn Observer, work: Work<'_>) -> Self {
        Self(observer.begin(work))
    }

    pub(crate) fn progress(&self) -> Option<Arc<dyn Progress>> {
        self.0.clone()
    }

    pub(crate) fn update(&self, n_units: u64, n_rows: u64) {
        if let Some(progress) = &self.0 {
            progress.update(n_units, n_rows);
        }
    }
}

impl Drop for RunningWork {
    fn drop(&mut self) {
        if let Some(progress) = &self.0 {
            progress.end();
        }
    }
}
