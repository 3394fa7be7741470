//! Write health of the store: the outcome of the latest write, rechecked by a probe after a failure.

use super::NodeState;
use crate::error::{ErrorKind, Result};
use crate::format::path;
use crate::store::probe;
use crate::types::lock::Mutex;

/// Maximum probe size in bytes. Size matters: a nearly full store may still accept small writes.
const PROBE_BYTES_MAX: usize = 8 << 20;
/// Minimum interval between probes, in milliseconds, since health checks are unauthenticated.
const PROBE_INTERVAL_MS: u64 = 1_000;

/// The store's write health.
#[derive(Debug, Default)]
pub(crate) struct WriteHealth {
    fault: Mutex<Option<WriteFault>>,
    /// Start of the last probe, in monotonic milliseconds. Locked while a probe runs.
    probed_at_ms: tokio::sync::Mutex<Option<u64>>,
}

/// The failure of the latest write.
#[derive(Debug, Clone)]
struct WriteFault {
    error: String,
    bytes: usize,
    /// Distinguishes this failure from a later one with the same message.
    fault_number: u64,
}

impl WriteHealth {
    /// Records the outcome of a write of `bytes` bytes. Ignores errors unrelated to the store.
    pub(crate) fn record_outcome<T>(&self, outcome: &Result<T>, bytes: usize) {
        let mut fault = self.fault.lock();
        match outcome {
            Ok(_) => *fault = None,
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::Unavailable | ErrorKind::OutcomeUnknown
                ) =>
            {
                let fault_number = fault.as_ref().map_or(0, |fault| fault.fault_number + 1);
                *fault = Some(WriteFault {
                    error: error.message().to_owned(),
                    bytes,
                    fault_number,
                });
            }
            Err(_) => {}
        }
    }

    /// Returns the error if the latest write failed and a probe of the same size fails too.
    ///
    /// Makes no request while writes succeed. Cancel safe: the probe object may be left behind.
    pub(crate) async fn fault(&self, shared: &NodeState) -> Option<String> {
        self.fault.lock().as_ref()?;
        let mut probed_at_ms = self.probed_at_ms.lock().await;
        let fault = self.fault.lock().clone()?;
        let now = shared.clock.monotonic_ms();
        if probed_at_ms.is_some_and(|last_ms| now.saturating_sub(last_ms) < PROBE_INTERVAL_MS) {
            return Some(fault.error);
        }
        *probed_at_ms = Some(now);
        let key = path::probe(shared.entropy.next_u128());
        match probe(&*shared.bucket, &key, fault.bytes.min(PROBE_BYTES_MAX)).await {
            Ok(()) => {
                let mut newest_fault = self.fault.lock();
                // A write that failed during the probe takes precedence.
                if newest_fault
                    .as_ref()
                    .is_some_and(|newest_fault| newest_fault.fault_number == fault.fault_number)
                {
                    *newest_fault = None;
                }
                newest_fault
                    .as_ref()
                    .map(|newest_fault| newest_fault.error.clone())
            }
            Err(error) => Some(error.to_string()),
        }
    }
}
