//! Distributed loads: segments that many workers upload under one claim, and that one write publishes.
//!
//! A load takes effect at its own slot, like an upsert of all its rows. Rows of older segments that it replaces are in its deletions.
//! A row of the tail would hide the load's, so the same entry also carries the load's version of each id that the tail has touched.
//! Those rows are deleted in the load's segments, so no id is ever live in two segments.
//!
//! Reasons: `docs/decisions/0021-distributed-loads-commit-as-a-write.md`.

use serde::{Deserialize, Serialize};

use super::segment::{DeletionUpdate, Segment};
use crate::types::WalSeq;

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
