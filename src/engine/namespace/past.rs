//! Historical states: cached for a while when a response has more pages, and replayed from the log on other nodes.

use std::sync::Arc;

use parking_lot::Mutex;

use super::handle::Namespace;
use super::open::open_log_at;
use super::view::View;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::lsm::state::Lifecycle;
use crate::query::request::AsOf;
use crate::types::{NamespaceId, NamespaceName, WalSeq};

/// Time for which an unused state stays cached, milliseconds.
const KEPT_MS: u64 = 5 * 60 * 1_000;
/// Maximum cached states.
const KEPT_MAX: usize = 64;

/// The views that a node caches for pagination, most recently used last.
#[derive(Debug)]
pub(crate) struct PastViews {
    kept: Mutex<Vec<CachedView>>,
    /// Limit on the total bytes of their tails.
    bytes_max: u64,
}

#[derive(Debug)]
struct CachedView {
    namespace: NamespaceId,
    view: Arc<View>,
    used_at_ms: u64,
}

impl PastViews {
    /// Creates a cache for up to `bytes_max` of tails. A shared tail is counted once per view.
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            kept: Mutex::default(),
            bytes_max,
        }
    }

    fn get(&self, namespace: NamespaceId, seq: WalSeq, now_ms: u64) -> Option<Arc<View>> {
        let mut kept = self.kept.lock();
        let is_it = |kept: &CachedView| kept.namespace == namespace && kept.view.seq == seq;
        let at = kept.iter().position(is_it)?;
        let mut found = kept.remove(at);
        found.used_at_ms = now_ms;
        let view = Arc::clone(&found.view);
        kept.push(found);
        Some(view)
    }

    /// Evicts views that have not been used recently.
    pub(crate) fn expire(&self, now_ms: u64) {
        let is_used = |kept: &CachedView| now_ms.saturating_sub(kept.used_at_ms) < KEPT_MS;
        self.kept.lock().retain(is_used);
    }

    fn keep(&self, namespace: NamespaceId, view: &Arc<View>, now_ms: u64) {
        self.expire(now_ms);
        let mut kept = self.kept.lock();
        kept.retain(|kept| kept.namespace != namespace || kept.view.seq != view.seq);
        kept.push(CachedView {
            namespace,
            view: Arc::clone(view),
            used_at_ms: now_ms,
        });
        let mut bytes = 0_u64;
        let fits = |kept: &&CachedView| {
            bytes = bytes.saturating_add(kept.view.tail.memory_bytes);
            bytes <= self.bytes_max
        };
        let fitting = kept.iter().rev().take(KEPT_MAX).take_while(fits).count();
        let over = kept.len() - fitting;
        kept.drain(..over);
    }
}

impl Namespace {
    /// Returns the view of a historical state, given a sufficiently fresh `newest`. A cached view costs no store request.
    ///
    /// Errors: `Gone` with code `state_not_retained` if the log no longer reaches back to the state, or it belongs to a dropped
    /// incarnation; `InvalidRequest` with code `as_of_not_reached` if it lies in the future. Cancel safe.
    pub(crate) async fn view_as_of(
        self: &Arc<Self>,
        as_of: AsOf,
        newest: Arc<View>,
    ) -> Result<Arc<View>> {
        let seq = as_of.seq;
        let newest = match newest.seq < seq {
            true => self.current_view().await?,
            false => newest,
        };
        // The newest state reports a drop: the name may already refer to another incarnation.
        if newest.state.life != Lifecycle::Live {
            return Ok(newest);
        }
        // Position 0 precedes the namespace.
        if seq == WalSeq(0) || as_of.namespace.is_some_and(|other| other != self.id()) {
            return Err(not_retained(&self.name, seq, newest.seq));
        }
        if newest.seq == seq {
            return Ok(newest);
        }
        if newest.seq < seq {
            return Err(not_reached(seq, newest.seq));
        }
        let now = self.shared.clock.monotonic_ms();
        if let Some(view) = self.shared.past.get(self.id(), seq, now) {
            return Ok(view);
        }
        let gone = || not_retained(&self.name, seq, newest.seq);
        let past = open_log_at(&self.shared, &self.wal, seq).await?;
        let past = past.ok_or_else(gone)?;
        if past.from_start && self.current_view().await?.state.floor > 0 {
            return Err(gone());
        }
        self.shared.metrics.query.past_states_total.inc();
        let view = Arc::new(View::of(&past.log, Some(&newest), &self.shared));
        self.keep_past(&view);
        Ok(view)
    }

    /// Caches a view for a while.
    pub(crate) fn keep_past(&self, view: &Arc<View>) {
        let now = self.shared.clock.monotonic_ms();
        self.shared.past.keep(self.id(), view, now);
    }
}

/// The error for a state that is no longer retained.
pub(crate) fn not_retained(name: &NamespaceName, seq: WalSeq, newest: WalSeq) -> Error {
    Error::new(
        ErrorKind::Gone,
        Code::StateNotRetained,
        format!("the state of namespace `{name}` at {seq} is no longer retained: restart from the newest state, at {newest}"),
    )
    .with_fact(Fact::Seq(seq))
    .with_fact(Fact::NewestSeq(newest))
}

fn not_reached(seq: WalSeq, newest: WalSeq) -> Error {
    Error::new(
        ErrorKind::InvalidRequest,
        Code::AsOfNotReached,
        format!("`as_of.seq` lies in the future: expected at most {newest}, found {seq}"),
    )
    .with_fact(Fact::NewestSeq(newest))
}
