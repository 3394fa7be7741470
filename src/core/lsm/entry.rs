//! Log entries and slot headers.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::checkpoint::{self, Checkpoint, Parent, RestoreSource, Snapshot};
use super::erasure::{self, ErasureStep};
use super::load::{self, Load};
use super::segment::{DeletionUpdate, IndexUpdate, Segment, SegmentId};
use super::segment_list;
use super::types::{Link, MergeInput, Rotation};
use super::vector_index::{self, BuiltVectorIndex};
use crate::types::position::{self, Positions};
use crate::types::sequence::hex16;
use crate::types::{NamespaceSchema, Nonce, SlotName, Timestamp, WalSeq};

/// Slot metadata: position, nonce and size.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SlotHeader {
    /// The sequence number.
    pub seq: WalSeq,
    /// The slot's location, determined by the preceding state.
    pub slot: SlotName,
    /// The nonce of the create request that wrote the slot.
    pub nonce: Nonce,
    /// The writer's wall clock: informational, never used for decisions.
    pub written_at: Timestamp,
    /// Bytes of the body.
    pub body_bytes: u64,
    /// The hash chain link; `None` at format levels 1 and 2.
    pub link: Option<Link>,
}

/// A 16-byte id of a batch, a pin or an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Id16(#[serde(with = "hex16")] pub u128);

/// The idempotency record of one request in a write entry.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyedRequest {
    /// Hash of its `Idempotency-Key`.
    pub key: Id16,
    /// Hash of its body: reusing the key with a different body is rejected.
    pub body: Id16,
    /// Rows upserted, if it had upserts.
    pub rows_upserted: Option<u64>,
    /// Rows patched, if it had patches.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_patched: Option<u64>,
    /// Ids deleted, if it had deletes.
    pub rows_deleted: Option<u64>,
    /// Whether its filters matched more rows than it could change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rows_remaining: bool,
    /// Logical bytes written.
    pub bytes_written: u64,
}

/// A group of write requests that commit together. The rows are stored separately in the same slot.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WriteEntry {
    /// Lets the writer find its own batch after a failed anchor check.
    pub batch: Id16,
    /// Requests that carried an idempotency key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keyed: Vec<KeyedRequest>,
    /// The full schema after this entry, if it changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<Arc<NamespaceSchema>>,
    /// The API keys of the requests, in row and delete order; empty if no keys are configured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authors: Vec<Author>,
    /// The segments of a distributed load, which take effect before the rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Box<Load>>,
    /// The new positions in sources; an empty one is removed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub positions: Positions,
}

/// An API key and the part of a write entry that was sent with it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Author {
    /// The name of the key.
    pub key: Arc<str>,
    /// Number of consecutive rows written with this key.
    pub rows: u64,
    /// Number of consecutive deletes sent with this key.
    pub deletes: u64,
}

/// The purpose of a claim to upload objects under a sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClaimKind {
    /// To turn a prefix of the tail into segments.
    Flush,
    /// To upload the files of a restore or of a distributed load.
    Write,
    /// To give one segment a new index file.
    IndexBuild,
    /// To merge segments, purge their deleted rows, or build a vector index over them.
    Compact,
}

/// A log entry. Kind numbers are permanent; `format::wal` has the table, including kinds that are reserved for later
/// versions and rejected by this one.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Entry {
    /// The first entry of a namespace.
    Init {
        /// Creation time, by the creating node's clock.
        created_at_ms: i64,
        /// Block rotation limits, if not the default; fixed at creation for all nodes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rotation: Option<Rotation>,
    },
    /// Documents written and deleted.
    Write(WriteEntry),
    /// Authorises uploads under this entry's sequence, until it is committed or aborted.
    Claim {
        /// The claim's purpose.
        claim: ClaimKind,
        /// The input segments of a merge, ascending; empty for other claims.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        inputs: Vec<SegmentId>,
    },
    /// Ends a claim: a late commit of it is a no-op.
    Abort {
        /// Sequence of the claim.
        claim: WalSeq,
    },
    /// Moves the rows up to `up_to` into segments.
    Flush {
        /// Sequence of the claim.
        claim: WalSeq,
        /// The `flushed_seq` it was built on.
        base: WalSeq,
        /// The new `flushed_seq`.
        up_to: WalSeq,
        /// New segments with the range's rows that were still live at `up_to`, if any.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        segments: Vec<Segment>,
        /// Rows of older segments that entries of the range deleted or superseded.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        deletions: Vec<DeletionUpdate>,
    },
    /// Replaces segments with new ones that hold their live rows.
    Compact {
        /// Sequence of the claim.
        claim: WalSeq,
        /// The segments to remove: exactly those named in the claim.
        inputs: Vec<MergeInput>,
        /// The segments to add; empty if no row was live.
        #[serde(default, skip_serializing_if = "Vec::is_empty", with = "segment_list")]
        outputs: Vec<Segment>,
    },
    /// Replaces a segment's index file.
    IndexBuild {
        /// Sequence of the claim.
        claim: WalSeq,
        /// The new file and the one it replaces.
        built: Box<IndexUpdate>,
    },
    /// Adds a vector index to segments.
    VectorIndex {
        /// Sequence of the claim, which names the segments.
        claim: WalSeq,
        /// The new index and those it replaces.
        built: BuiltVectorIndex,
    },
    /// Removes a vector index from all segments.
    DropVectorIndex {
        /// The key of its directory.
        directory: String,
    },
    /// Changes only the schema.
    Schema {
        /// Lets the writer find this entry after a failed anchor check.
        batch: Id16,
        /// The whole schema after this entry.
        schema: Arc<NamespaceSchema>,
    },
    /// Changes namespace settings atomically.
    Configure {
        /// Lets the writer find this entry after a failed anchor check.
        batch: Id16,
        /// New values by name; `None` removes one.
        settings: BTreeMap<String, Option<String>>,
    },
    /// Protects a state's objects from garbage collection.
    Pin {
        /// The pin's id.
        id: Id16,
        /// The pinned state.
        at: WalSeq,
        /// The pin's owner.
        owner: String,
    },
    /// Releases a pin.
    Unpin {
        /// The pin's id.
        id: Id16,
    },
    /// Allows deleting blocks up to and including `floor`, and unlisted manifests older than the newest in `retained`.
    Truncate {
        /// The last deletable block; `None` if only manifests are released.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        floor: Option<u64>,
        /// Manifests to keep.
        retained: Vec<WalSeq>,
    },
    /// Hides the namespace.
    Drop {
        /// Lets the writer find this entry after a failed anchor check.
        batch: Id16,
    },
    /// Restores a dropped namespace.
    Undrop {
        /// The name record that points to the namespace again. Absent at format level 1.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        record: Option<u64>,
    },
    /// Permanently deletes a dropped namespace.
    Reap,
    /// Raises the format level that readers must support.
    SetLevel {
        /// The level.
        level: u32,
    },
    /// Replaces an unreadable slot whose loss was accepted.
    Lost {
        /// Body size of the lost slot, which block rotation depends on.
        bytes: u64,
        /// The full schema after the lost slot, if it may have changed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        schema: Option<Arc<NamespaceSchema>>,
    },
    /// The first entry of a branch or copy. Its position follows the checkpoint's, so that segment ids and row versions stay ordered.
    Fork {
        /// Block rotation limits.
        rotation: Rotation,
        /// The source of a branch; `None` if the namespace owns all its files.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        parent: Option<Parent>,
        /// The first contents.
        checkpoint: Checkpoint,
    },
    /// Creates, replaces and deletes snapshots atomically.
    Snapshots {
        /// Lets the writer find this entry after a failed anchor check.
        batch: Id16,
        /// Snapshots by name; `None` deletes one.
        changes: BTreeMap<String, Option<Snapshot>>,
    },
    /// Replaces all documents and the schema with those of a checkpoint.
    Restore {
        /// Lets the writer find this entry after a failed anchor check.
        batch: Id16,
        /// The holder of the checkpoint's objects.
        source: RestoreSource,
        /// The new contents.
        checkpoint: Checkpoint,
    },
    /// Records a step of an erasure.
    Erase {
        /// The step.
        step: ErasureStep,
    },
}

impl Entry {
    /// The format level that a reader must support.
    pub fn level(&self) -> u16 {
        match self {
            Self::Erase { .. } => erasure::LEVEL,
            Self::Write(write) if !write.positions.is_empty() => position::LEVEL,
            Self::Write(WriteEntry {
                load: Some(load), ..
            }) => load::LEVEL.max(vector_index::required_level(load.segments.iter())),
            Self::Write(WriteEntry {
                schema: Some(schema),
                ..
            })
            | Self::Schema { schema, .. }
                if schema.level() > 1 =>
            {
                schema.level()
            }
            Self::Write(write) if !write.authors.is_empty() => Link::LEVEL,
            Self::Undrop { record: Some(_) } => 2,
            // Lost slots with the schemas of earlier levels were written at level 1.
            Self::Lost {
                schema: Some(schema),
                ..
            } if schema.level() >= NamespaceSchema::OPTIONAL_VECTORS_LEVEL => schema.level(),
            Self::Fork { checkpoint, .. } | Self::Restore { checkpoint, .. } => checkpoint.level(),
            Self::Snapshots { .. } => checkpoint::LEVEL,
            Self::Flush { segments, .. }
            | Self::Compact {
                outputs: segments, ..
            } => vector_index::required_level(segments.iter()),
            Self::IndexBuild { built, .. } if built.tenant.is_some() => {
                NamespaceSchema::TENANT_LEVEL
            }
            Self::VectorIndex { built, .. } => built.index.level(),
            Self::DropVectorIndex { .. } => vector_index::LEVEL,
            Self::SetLevel { level } if *level >= checkpoint::LEVEL.into() => checkpoint::LEVEL,
            _ => 1,
        }
    }

    /// The body size that counts towards block rotation.
    pub(super) fn counted_bytes(&self, header: &SlotHeader) -> u64 {
        match self {
            Self::Lost { bytes, .. } => *bytes,
            _ => header.body_bytes,
        }
    }

    /// The batch id that lets the writer find this entry, if any.
    pub fn batch(&self) -> Option<Id16> {
        match self {
            Self::Write(write) => Some(write.batch),
            Self::Schema { batch, .. }
            | Self::Configure { batch, .. }
            | Self::Snapshots { batch, .. }
            | Self::Restore { batch, .. }
            | Self::Drop { batch, .. } => Some(*batch),
            Self::Init { .. }
            | Self::Fork { .. }
            | Self::Claim { .. }
            | Self::Abort { .. }
            | Self::Flush { .. }
            | Self::Compact { .. }
            | Self::IndexBuild { .. }
            | Self::VectorIndex { .. }
            | Self::DropVectorIndex { .. }
            | Self::Pin { .. }
            | Self::Unpin { .. }
            | Self::Truncate { .. }
            | Self::Undrop { .. }
            | Self::Reap
            | Self::SetLevel { .. }
            | Self::Erase { .. }
            | Self::Lost { .. } => None,
        }
    }
}
