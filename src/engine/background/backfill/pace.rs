//! The size of a backfill's batches, and its answer to a failure. Pure.

use crate::error::{Code, Error, ErrorKind};
use crate::runtime::Backoff;

/// Limits of a batch, in documents. A kill wastes at most one batch.
pub(super) const BATCH_MIN: usize = 16;
const BATCH_MAX: usize = 1_024;
/// The time that a batch should take, milliseconds.
const BATCH_MS: u64 = 2_000;
/// Limits of the wait after a failure that may pass, milliseconds. The upper one also holds if a provider asks for more.
pub(super) const RETRY_MS: u64 = 5_000;
const RETRY_MS_MAX: u64 = 300_000;
const BACKOFF: Backoff = Backoff {
    first_ms: RETRY_MS,
    max_ms: RETRY_MS_MAX,
};

/// The number of documents in the next batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct BatchSize {
    n_texts: usize,
    /// The next documents, among which one has made a call fail.
    n_suspects: usize,
}

impl BatchSize {
    pub(super) fn new() -> Self {
        Self {
            n_texts: BATCH_MIN,
            n_suspects: 0,
        }
    }

    pub(super) fn next(self) -> usize {
        match self.n_suspects {
            0 => self.n_texts,
            n_suspects => (n_suspects / 2).max(1),
        }
    }

    /// Whether it is narrowing down a failure.
    pub(super) fn has_suspects(self) -> bool {
        self.n_suspects > 0
    }

    pub(super) fn record_success(&mut self, n_documents: usize, elapsed_ms: u64) {
        if self.has_suspects() {
            self.n_suspects = self.n_suspects.saturating_sub(n_documents);
        } else if elapsed_ms > BATCH_MS {
            self.n_texts = (self.n_texts / 2).max(BATCH_MIN).min(self.n_texts);
        } else if elapsed_ms < BATCH_MS / 2 {
            self.n_texts = (self.n_texts * 2).min(BATCH_MAX);
        }
    }

    pub(super) fn record_failure(&mut self, n_documents: usize) {
        self.n_suspects = n_documents;
    }

    /// Starts small again, since texts that a model refuses seldom come alone.
    pub(super) fn record_skip(&mut self) {
        self.n_suspects = 0;
        self.n_texts = 1;
    }

    /// Halves the batches, which were too large for a quota.
    pub(super) fn shrink(&mut self, n_documents: usize) {
        self.n_suspects = 0;
        self.n_texts = (n_documents / 2).max(1);
    }
}

/// Whether an error would recur on any server until someone acts.
pub(super) fn is_lasting(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::InvalidRequest | ErrorKind::TooLarge | ErrorKind::QuotaExceeded
    ) && error.retry_after_ms().is_none()
        && !matches!(error.code(), Code::ModelNotFound | Code::ModelChanged)
}

/// Whether one text may have caused the failure of a call. Providers answer some with a 5xx.
pub(super) fn may_be_of_one_text(error: &Error) -> bool {
    let asks_to_wait = error
        .retry_after_ms()
        .is_some_and(|delay_ms| delay_ms > RETRY_MS);
    matches!(error.code(), Code::ModelRefused | Code::ModelUnavailable) && !asks_to_wait
}

/// The wait after the last of `n_failures` consecutive failures, milliseconds.
pub(super) fn wait_ms(n_failures: u32, error: &Error) -> u64 {
    let backoff_ms = BACKOFF.pause_ms(n_failures);
    let asked_ms = error.retry_after_ms().unwrap_or(0);
    backoff_ms.max(asked_ms).min(RETRY_MS_MAX)
}
