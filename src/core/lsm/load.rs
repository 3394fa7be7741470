//! Distributed loads: segments that many workers upload under one claim, and the transition that publishes them all.
//!
//! A load takes effect at its own slot, like an upsert of all its rows. Rows of older segments that it replaces are in its deletions.
//! A row of the tail would hide the load's, so the same entry also carries the load's version of each id that the tail has touched.
//! Those rows are deleted in the load's segments, so no id is ever live in two segments.
//!
//! Reasons: `docs/decisions/0021-distributed-loads-commit-as-a-write.md`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entry::{ClaimKind, Id16};
use super::segment::{DeletionUpdate, Segment};
use super::state::{ApplyOutcome, State};
use crate::types::{NamespaceId, NamespaceSchema, WalSeq};

/// The format level that introduced distributed loads.
pub const LEVEL: u16 = 8;

/// The segments that a write entry publishes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    /// The `write` claim under which the files were uploaded.
    pub claim: WalSeq,
    /// The new segments, ascending by id. An id that several have is live only in the last, and in none if the entry has its row.
    #[serde(with = "super::segment_list")]
    pub segments: Vec<Segment>,
    /// Rows of older segments that the load replaces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deletions: Vec<DeletionUpdate>,
}

/// The terms of a running load, which its driver hands to the workers. Never stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoadJob {
    /// The incarnation of the namespace.
    pub namespace: NamespaceId,
    /// The claim for all uploads.
    pub claim: WalSeq,
    /// The batch id of the commit, by which a repeated commit finds the first.
    pub batch: Id16,
    /// The schema of all rows.
    pub schema: Arc<NamespaceSchema>,
    /// The largest segment, in logical bytes.
    pub segment_bytes: u64,
    /// The largest segment, in rows.
    pub segment_rows: u64,
    /// The most rows that one worker indexes by itself; 0 without vectors.
    pub index_rows: u64,
    /// Whether more rows get a tree, and not several indexes.
    #[serde(default)]
    pub builds_trees: bool,
    /// A segment that is never published, and whose centroids the others reuse.
    pub sample: Option<Segment>,
}

impl LoadJob {
    /// Names the change by which `schema` would misread the load's rows, if any. New attributes and options do no harm.
    pub fn schema_conflict(&self, schema: &NamespaceSchema) -> Option<String> {
        if let Some((name, _)) = schema.embeddings().next() {
            return Some(format!("a model now fills `{name}`"));
        }
        let is_kept =
            |name: &str, loaded_id| schema.get(name).is_some_and(|kept| kept.id == loaded_id);
        let mut loaded_attributes = self.schema.attributes.iter();
        if let Some((name, _)) = loaded_attributes.find(|(name, loaded)| !is_kept(name, loaded.id))
        {
            return Some(format!("`{name}` was dropped or changed its type"));
        }
        let mut attributes = schema.attributes.iter();
        attributes
            .find(|(name, attribute)| attribute.is_required() && self.schema.get(name).is_none())
            .map(|(name, _)| format!("every document now needs `{name}`"))
    }
}

impl State {
    /// Whether the claim of a load still protects its files.
    pub fn is_loading(&self, claim: WalSeq) -> bool {
        self.claims.get(&claim) == Some(&ClaimKind::Write)
    }

    /// Whether a load was published after `seq`. It changes the documents of the segments without raising `flushed_seq`.
    pub fn has_load_after(&self, seq: WalSeq) -> bool {
        self.loaded_at > Some(seq)
    }

    pub(super) fn apply_load(&mut self, load: &Load) -> ApplyOutcome {
        if !self.is_loading(load.claim) {
            return ApplyOutcome::NoOp("the claim is not active");
        }
        let is_own = |segment: &Segment| segment.id.claim == load.claim;
        if !load.segments.is_sorted_by(|a, b| a.id < b.id) || !load.segments.iter().all(is_own) {
            return ApplyOutcome::NoOp("the segments do not belong to the claim");
        }
        let Some(updated_segments) = self.with_deletions(&load.deletions) else {
            return ApplyOutcome::NoOp("the deletions of a segment have changed");
        };
        self.segments = updated_segments;
        self.segments
            .extend(load.segments.iter().cloned().map(Arc::new));
        self.segments.sort_unstable_by_key(|segment| segment.id);
        self.end_claim(load.claim);
        self.loaded_at = Some(self.seq);
        ApplyOutcome::Effective
    }
}
