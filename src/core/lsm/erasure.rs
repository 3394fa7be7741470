//! Erasure: the record of how far deleted and replaced values have left a namespace.
//!
//! A round flushes, rewrites what holds dead values, and seals the log's block. A cut then ends the history before that seal.
//! Reasons: `docs/decisions/0026-erasure-ends-history.md`.

use serde::{Deserialize, Serialize};

use crate::types::{Timestamp, WalSeq};

/// The format level that introduced erasure.
pub const LEVEL: u16 = 15;

/// The erasures of a namespace. Without this record, nothing is known of what its files hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Erasure {
    /// The entry that began the record. Later segments share no centroids.
    pub first_seq: WalSeq,
    /// The last change to documents, schema or snapshots.
    pub changed_seq: WalSeq,
    /// The last change that may have deleted rows of segments.
    pub deleted_seq: WalSeq,
    /// Earlier states can no longer be read, except as snapshots.
    pub history_seq: WalSeq,
    /// The last round that was sealed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round: Option<Round>,
    /// The last erasure of chosen documents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<ErasureMark>,
}

/// A round whose files are rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Round {
    /// No live file holds a value that was deleted or replaced up to here.
    pub covered_seq: WalSeq,
    /// The time at which it began, by its node's clock.
    pub began_at: Timestamp,
    /// The entry that closed the log's block.
    pub sealed_seq: WalSeq,
    /// The time of that entry.
    pub sealed_at: Timestamp,
    /// The first block after it.
    pub next_block: u64,
}

/// The place and the time at which chosen documents were gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ErasureMark {
    /// The entry.
    pub seq: WalSeq,
    /// The start of the request, by its node's clock.
    pub at: Timestamp,
}

/// The content of an `Erase` entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ErasureStep {
    /// Begins the record, if there is none. So does any other step.
    Begin,
    /// Marks an erasure of chosen documents, and ends the history before it.
    Mark {
        /// The start of the request.
        at: Timestamp,
    },
    /// Records a round, and closes the log's block.
    Seal {
        /// As in [`Round`].
        covered_seq: WalSeq,
        /// As in [`Round`].
        began_at: Timestamp,
    },
    /// Ends the history before the last seal.
    Cut,
}

impl Erasure {
    /// Whether rows of segments may have been deleted since the last round.
    pub fn has_new_deletions(&self) -> bool {
        self.round
            .is_none_or(|round| self.deleted_seq > round.covered_seq)
    }

    /// The last round, if the history before it has been ended.
    pub fn cut_round(&self) -> Option<Round> {
        self.round
            .filter(|round| round.sealed_seq <= self.history_seq)
    }
}
