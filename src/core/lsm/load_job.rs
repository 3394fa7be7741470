//! The description of a distributed load, which its coordinator hands to the workers.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::entry::Id16;
use super::segment::Segment;
use crate::types::{NamespaceId, NamespaceSchema, WalSeq};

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
    /// The most rows that one worker indexes by itself; 0 if the load gets no vector index.
    pub index_rows: u64,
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
