//! Backpressure: writes are delayed, then rejected, when flushes fall behind. They are only delayed when merges fall behind.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::boxed;
use crate::catalog::Catalog;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::lsm::pick;
use crate::maintain;
use crate::namespace::Namespace;
use crate::runtime::Wait;
use crate::runtime::clock::sleep_ms;

/// The delay of a write halfway to the limit of its tail, and the longest delay for other reasons, milliseconds.
const WRITE_DELAY_MS: u64 = 500;
/// The delay close to that limit, and the pause that a refusal asks for, milliseconds.
const TAIL_DELAY_MS_MAX: u64 = 5_000;
/// The time between two looks of a delayed write at its tail, milliseconds.
const RECHECK_MS: u64 = 100;
/// Age of a view at which a node that may have been frozen reads the log before it writes, milliseconds.
const STALENESS_MS_MAX: u64 = 60_000;
/// The lowest segment limit of any merge policy. Below it, the policy need not be consulted.
const SEGMENT_LIMIT_MIN: usize = 2;

/// The backpressure on a write, based on the tail's memory use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Pressure {
    None,
    Delay { ms: u64 },
    Refuse,
}

/// The delay rises steeply near the limit, so that fast writers settle at the pace of the flushes before they are refused.
fn pressure(tail_bytes: u64, slow_bytes: u64, max_bytes: u64) -> Pressure {
    if tail_bytes >= max_bytes {
        return Pressure::Refuse;
    }
    if tail_bytes < slow_bytes || max_bytes <= slow_bytes {
        return Pressure::None;
    }
    let excess_bytes = tail_bytes - slow_bytes;
    let delay_ms =
        u128::from(WRITE_DELAY_MS) * u128::from(excess_bytes) / u128::from(max_bytes - tail_bytes);
    let ms = delay_ms.min(TAIL_DELAY_MS_MAX.into()) as u64;
    Pressure::Delay { ms }
}

/// The write delay for `n_small` small segments. Never rejects: merges may be blocked by a corrupt segment, which no flush
/// repairs.
fn backlog_delay_ms(n_small: usize, max_segments: usize) -> u64 {
    let slow_segments = max_segments.max(1).saturating_mul(2);
    let excess_segments = n_small.saturating_sub(slow_segments).min(slow_segments) as u64;
    WRITE_DELAY_MS * excess_segments / slow_segments as u64
}

/// The write delay due to the merge backlog, milliseconds.
fn compaction_delay_ms(namespace: &Namespace) -> u64 {
    let view = namespace.view();
    let n_segments = view.state.segments.len();
    if backlog_delay_ms(n_segments, SEGMENT_LIMIT_MIN) == 0
        || namespace.due_compaction(&view).is_none()
    {
        return 0;
    }
    let policy = namespace.compaction_policy(&view.state);
    backlog_delay_ms(pick::n_small(&view.state, &policy), policy.max_segments)
}

/// Delays or rejects a write, and requests a flush. The end of a flush ends the delay. Errors: `QuotaExceeded` at the limit.
///
/// Commits request flushes too, but there are no commits while every write is rejected, e.g. after a restart.
pub(super) async fn apply_backpressure(namespace: &Arc<Namespace>) -> Result<()> {
    let options = &namespace.shared.options;
    if !namespace.shared.works_in_background() {
        catch_up_and_flush(namespace).await?;
    }
    let backlog_ms = compaction_delay_ms(namespace);
    let mut waited_ms = 0;
    loop {
        let tail_bytes = namespace.view().tail.memory_bytes;
        let pressure = pressure(tail_bytes, options.tail_slow_bytes, options.tail_max_bytes);
        if pressure != Pressure::None && waited_ms == 0 {
            maintain::flush_soon(namespace);
        }
        let tail_ms = match pressure {
            Pressure::None => 0,
            Pressure::Delay { ms } => ms,
            // Other writes have filled the tail while this one waited, and the flush may yet end in time.
            Pressure::Refuse if (1..TAIL_DELAY_MS_MAX).contains(&waited_ms) => TAIL_DELAY_MS_MAX,
            Pressure::Refuse => return Err(tail_full(namespace, tail_bytes)),
        };
        let remaining_ms = tail_ms.max(backlog_ms).saturating_sub(waited_ms);
        if remaining_ms == 0 {
            return Ok(());
        }
        let pause_ms = remaining_ms.min(RECHECK_MS);
        sleep_ms_if_any(pause_ms).await;
        waited_ms += pause_ms;
    }
}

fn tail_full(namespace: &Namespace, tail_bytes: u64) -> Error {
    let message = format!(
        "namespace `{}` holds {tail_bytes} bytes of unindexed rows, expected less than {}",
        namespace.name, namespace.shared.options.tail_max_bytes
    );
    Error::new(ErrorKind::QuotaExceeded, Code::TailFull, message)
        .with_fact(Fact::TailBytes(tail_bytes))
        .with_retry_after_ms(TAIL_DELAY_MS_MAX)
}

/// While all tails together are over their budget, flushes the largest and delays every write, up to a quarter above the budget. Never
/// rejects: the tails may be those of other tenants.
pub(super) async fn limit_all_tails(catalog: &Catalog) {
    let budget_bytes = catalog.shared.options.node_tail_bytes;
    let total_bytes = catalog.shared.metrics.namespace.tail_bytes.get().max(0) as u64;
    if total_bytes <= budget_bytes || !catalog.shared.works_in_background() {
        return;
    }
    // A tail whose flush is pending is passed over. Otherwise one failing flush would keep all other tails from being flushed.
    let unrequested = (catalog.open_namespaces().into_iter())
        .filter(|namespace| !namespace.flusher.is_requested.load(Ordering::Acquire));
    if let Some(largest) = unrequested.max_by_key(|namespace| namespace.view().tail.memory_bytes) {
        maintain::flush_soon(&largest);
    }
    let delay_ms = match pressure(total_bytes, budget_bytes, budget_bytes + budget_bytes / 4) {
        Pressure::None => 0,
        Pressure::Delay { ms } => ms.min(WRITE_DELAY_MS),
        Pressure::Refuse => WRITE_DELAY_MS,
    };
    sleep_ms_if_any(delay_ms).await;
}

/// Does before a write what the background jobs would have done while this node was frozen.
#[boxed]
async fn catch_up_and_flush(namespace: &Arc<Namespace>) -> Result<()> {
    // A commit behind a truncation may end with an unknown outcome.
    if namespace.staleness_ms() > STALENESS_MS_MAX {
        namespace.current_view().await?;
    }
    let view = namespace.view();
    if view.tail.is_touched() && maintain::is_tail_full(namespace, &view) {
        let handle = Arc::clone(namespace);
        let flush = async move { maintain::flush_unless_running(&handle).await };
        // It logs a failure, after which the limit of the tail applies.
        drop(namespace.shared.run_detached(flush).await);
    }
    Ok(())
}

async fn sleep_ms_if_any(delay_ms: u64) {
    if delay_ms > 0 {
        let _wait = Wait::Admission.begin();
        sleep_ms(delay_ms).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_delay_grows_to_a_cap_once_small_segments_exceed_twice_the_limit() {
        for (n_small, expected) in [
            (0, 0),
            (32, 0),
            (33, 15),
            (48, 250),
            (64, 500),
            (1_000, 500),
        ] {
            assert_eq!(
                backlog_delay_ms(n_small, 16),
                expected,
                "{n_small} segments"
            );
        }
    }

    #[test]
    fn growing_tail_first_delays_and_then_refuses_writes() {
        let cases = [
            (0, Pressure::None),
            (99, Pressure::None),
            (100, Pressure::Delay { ms: 0 }),
            (120, Pressure::Delay { ms: 125 }),
            (150, Pressure::Delay { ms: 500 }),
            (180, Pressure::Delay { ms: 2_000 }),
            (199, Pressure::Delay { ms: 5_000 }),
            (200, Pressure::Refuse),
            (u64::MAX, Pressure::Refuse),
        ];
        for (bytes, expected) in cases {
            assert_eq!(pressure(bytes, 100, 200), expected, "{bytes} bytes");
        }
    }
}
