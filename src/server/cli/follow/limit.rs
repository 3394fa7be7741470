//! The size of a commit. It shrinks when a server refuses one as too large, and grows again slowly.

use super::changes::Size;
use crate::types::limits::EMBEDDED_ROWS_MAX;
use crate::types::lock::Mutex;

/// The commits with rows after which a limit that has shrunk doubles.
const SUCCESSES_TO_GROW: u32 = 32;

pub(super) struct Limit {
    pub(super) bytes_max: usize,
    /// The limit, and the commits with rows since it last changed.
    state: Mutex<(Size, u32)>,
}

impl Limit {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            state: Mutex::new((
                Size {
                    rows: usize::MAX,
                    bytes: bytes_max,
                },
                0,
            )),
        }
    }

    pub(super) fn current(&self, has_embeddings: bool) -> Size {
        let (size, _) = *self.state.lock();
        let rows_max = if has_embeddings {
            EMBEDDED_ROWS_MAX
        } else {
            usize::MAX
        };
        Size {
            rows: size.rows.min(rows_max),
            ..size
        }
    }

    pub(super) fn halve(&self, refused: Size) {
        if refused.rows > 1 {
            *self.state.lock() = (
                Size {
                    rows: refused.rows / 2,
                    bytes: refused.bytes / 2,
                },
                0,
            );
        }
    }

    /// A small commit counts too: a limit that only one large transaction needed must not split later ones.
    pub(super) fn count_success(&self, committed: Size) {
        let (size, n_successes) = &mut *self.state.lock();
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
