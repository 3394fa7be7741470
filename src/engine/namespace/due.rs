//! Background work that commits and reads report as due, for `maintain` to start.

use std::sync::Arc;

use super::handle::Namespace;
use super::view::View;
use crate::error::Error;

/// The work due after a commit. Index builds and merges follow from the view.
#[must_use = "pass it to `maintain::after_commit`"]
#[derive(Debug, Default)]
pub(crate) struct DueAfterCommit {
    /// The view that the commit published. Without one, nothing is due.
    pub(crate) view: Option<Arc<View>>,
    /// Whether a flush must be started or scheduled.
    pub(crate) flush: bool,
    /// Whether the rows that the commit deleted from segments should be looked up now, since a query is likely to need them.
    pub(crate) deletes: bool,
    /// Whether the view's manifest must be written.
    pub(crate) manifest: bool,
}

/// Work that a read finds due.
#[derive(Debug, Clone, Copy)]
pub(crate) enum DueOnRead<'a> {
    /// The flushes, index builds and merges that the view being queried needs.
    Upkeep(&'a View),
    /// The repair of the index file that this error names, if any.
    Repair(&'a Error),
}

/// The receiver of a read's reports. A callback, since the work stays due if the read fails or is cancelled.
pub(crate) type ReportDue = fn(&Arc<Namespace>, DueOnRead<'_>);
