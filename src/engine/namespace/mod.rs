//! An open namespace, and the state that the namespaces of a node share.
//!
//! Owns: the log in memory, appends, views and their freshness, the bookkeeping of jobs. Must not know: name records, how queries
//! and writes are evaluated, how jobs run. Read `handle.rs` first, then `guard.rs` and `append.rs`.

mod append;
mod bookkeeping;
mod chunk_indexes;
mod contention;
mod delete_cache;
mod deletes;
mod dirty;
mod dirty_notes;
mod dropped;
mod due;
mod encryption;
mod errors;
mod freshness;
mod guard;
mod handle;
mod hidden;
mod jobs;
mod log;
mod lost;
mod merge_debt;
mod node;
mod open;
mod options;
mod own_appends;
mod past;
mod past_views;
mod prefetch;
mod probe_rounds;
mod queue;
mod results;
mod searches;
mod sharing;
mod sizes;
mod slot_copies;
mod speculate;
mod thesaurus;
mod turns;
mod usage;
mod view;
mod visibility;

pub(crate) use self::append::{AppendAttempt, ensure_effective};
pub(crate) use self::chunk_indexes::{CODED_DIMS_MIN, CODED_ROWS_MIN, ChunkText, encode_vectors};
pub(crate) use self::deletes::SegmentDeletes;
pub(crate) use self::dirty::flushed_seq_if_dirty;
pub use self::dirty_notes::DirtyNote;
pub(crate) use self::dropped::{is_purge, purge_marker_time};
pub(crate) use self::due::{DueAfterCommit, DueOnRead, ReportDue};
pub(crate) use self::errors::{is_missing, not_found, read_only, with_segment_context};
pub(crate) use self::guard::LogGuard;
pub(crate) use self::handle::Namespace;
pub use self::jobs::RecentMerges;
pub(crate) use self::jobs::{
    BackgroundJob, CLAIM_TIMEOUT_MS_MAX, Claims, CompactionScope, Flusher,
};
pub(crate) use self::log::Log;
pub(crate) use self::lost::{MissingObject, RESTARTS_MAX, classify_missing, degraded, segment_in};
pub use self::node::{Creation, CreationGuard, with_creation_guard};
pub(crate) use self::node::{
    GrowthPermit, HistoryBudget, NodeState, RecallFloor, SEGMENT_CONCURRENCY,
};
pub use self::node::{QuotaSource, WarmProgress, World};
pub(crate) use self::node::{admit_creation, inherit_creation_guard};
pub(crate) use self::open::{TailAnchor, TailLoad, load_tail, open_log, open_log_at};
pub use self::options::{
    BackupOptions, Compaction, EngineOptions, RemoteOptions, VectorIndexOptions, WriteLimits,
};
pub(crate) use self::past::{not_retained, snapshot_in};
pub(crate) use self::prefetch::{
    PROBED_SELECTIVITY_DIVISOR, Prefetch, SCANNED_BYTES_MAX, SCANNED_SELECTIVITY_DIVISOR,
    is_passed_over_while_cold, predicted_selectivity,
};
pub use self::queue::IdempotencyKey;
pub(crate) use self::queue::{Forwarder, WriteReply, WriteRequest, WriteTerms};
pub(crate) use self::results::Repetition;
pub(crate) use self::searches::SEARCHED_WITHIN_MS;
pub(crate) use self::sizes::SizeBasis;
pub(crate) use self::slot_copies::SlotCopies;
pub(crate) use self::speculate::{FreshView, Speculation, while_proving};
pub(crate) use self::view::View;
pub(crate) use self::visibility::{Period, Visibility};
