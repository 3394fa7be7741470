//! The size of a commit. It shrinks when a server refuses one as too large, and grows again slowly.

use super::changes::{Batch, Size};
use crate::types::limits::EMBEDDED_ROWS_MAX;
use crate::types::lock::Mutex;
use crate::types::position::Lsn;

/// The commits with rows after which a limit that has shrunk doubles.
const SUCCESSES_TO_GROW: u32 = 32;

struct Shrinkage {
    size: Size,
    n_successes: u32,
    /// The last transaction that was refused although it was alone.
    refused_transaction: Option<Lsn>,
}

pub(super) struct Limit {
    pub(super) bytes_max: usize,
    shrinkage: Mutex<Shrinkage>,
}

impl Limit {
    pub(super) fn new(bytes_max: usize) -> Self {
        let size = Size {
            rows: usize::MAX,
            bytes: bytes_max,
        };
        let shrinkage = Shrinkage {
            size,
            n_successes: 0,
            refused_transaction: None,
        };
        Self {
            bytes_max,
            shrinkage: Mutex::new(shrinkage),
        }
    }

    fn full(&self, has_embeddings: bool) -> Size {
        let rows = if has_embeddings {
            EMBEDDED_ROWS_MAX
        } else {
            usize::MAX
        };
        Size {
            rows,
            bytes: self.bytes_max,
        }
    }

    /// The limit on rows that need not appear together.
    pub(super) fn current(&self, has_embeddings: bool) -> Size {
        let size = self.shrinkage.lock().size;
        Size {
            rows: size.rows.min(self.full(has_embeddings).rows),
            ..size
        }
    }

    /// The size above which a transaction is split. The refusal of another must not split one that would fit.
    pub(super) fn of_transaction(&self, transaction: Lsn, has_embeddings: bool) -> Size {
        let was_refused = self.shrinkage.lock().refused_transaction == Some(transaction);
        if was_refused {
            self.current(has_embeddings)
        } else {
            self.full(has_embeddings)
        }
    }

    pub(super) fn halve(&self, refused: &Batch) {
        let Size { rows, bytes } = refused.size;
        if rows > 1 {
            *self.shrinkage.lock() = Shrinkage {
                size: Size {
                    rows: rows / 2,
                    bytes: bytes / 2,
                },
                n_successes: 0,
                refused_transaction: refused
                    .transactions
                    .first()
                    .copied()
                    .filter(|_| refused.transactions.len() == 1),
            };
        }
    }

    pub(super) fn count_success(&self, committed: Size) {
        let Shrinkage {
            size, n_successes, ..
        } = &mut *self.shrinkage.lock();
        *n_successes += u32::from(committed.rows > 0);
        if *n_successes == SUCCESSES_TO_GROW {
            *size = Size {
                rows: size.rows.saturating_mul(2),
                bytes: self.bytes_max.min(2 * size.bytes),
            };
            *n_successes = 0;
        }
    }
}
