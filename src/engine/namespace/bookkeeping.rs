//! The small records that an open namespace keeps between calls: sizes, synonyms, requests and delegated jobs.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use tokio::sync::Mutex as AsyncMutex;

use crate::filter::RowMask;
use crate::fleet::messages::DelegatedJob;
use crate::lsm::SegmentId;
use crate::query::search::synonyms::Thesaurus;
use crate::telemetry::metrics::usage::Requests;
use crate::types::lock::Mutex;

/// The deletions that a measured set of rows leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deletions {
    Flushed,
    All,
}

/// The last measured rows of each segment, and their bytes. The next measurement reads only the difference.
#[derive(Debug, Default)]
pub(super) struct MeasuredSegments(pub(super) Mutex<BTreeMap<(SegmentId, Deletions), Measurement>>);

pub(super) type Measurement = (Arc<RowMask>, u64);

/// The requests to a namespace, and the monotonic time of the last one.
#[derive(Debug, Default)]
pub(crate) struct Activity(pub(super) Mutex<(Requests, u64)>);

/// The monotonic time at which each job was last sent.
#[derive(Debug, Default)]
pub(super) struct DelegatedJobs(pub(super) Mutex<BTreeMap<DelegatedJob, u64>>);

/// The thesaurus that was last made, with its key in the cache. Concurrent searches share it even if the cache has dropped it.
#[derive(Debug, Default)]
pub(super) struct CachedThesaurus(pub(super) AsyncMutex<(Arc<str>, Weak<Thesaurus>)>);
