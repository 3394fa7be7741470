//! Values that log entries carry and that the rules for applying them read.

use serde::{Deserialize, Serialize};

use crate::types::{SegmentId, SlotHash, limits};

/// Limits at which a log block is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Rotation {
    /// Maximum slots per block.
    pub slots_max: u32,
    /// Body bytes after which a block is closed.
    pub bytes_max: u64,
}

impl Default for Rotation {
    fn default() -> Self {
        Self {
            slots_max: limits::BLOCK_SLOTS_MAX,
            bytes_max: limits::BLOCK_BYTES_MAX,
        }
    }
}

/// An input segment of a merge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MergeInput {
    /// The segment's id.
    pub segment: SegmentId,
    /// The deletion generation that the outputs reflect.
    pub generation: u32,
}

/// The hash chain at one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Link {
    /// The hash of the previous slot; `None` at the start of the chain.
    pub previous: Option<SlotHash>,
    /// The hash of this slot; `None` if only its header is known.
    pub hash: Option<SlotHash>,
}

impl Link {
    /// The format level that introduced links.
    pub const LEVEL: u16 = 3;
}
