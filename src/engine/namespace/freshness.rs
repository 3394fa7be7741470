//! Freshness of reads: is the published view still the newest state?
//!
//! A probe serves all readers that arrived before it began; later ones wait for the next. `wal/probe.rs` issues the requests. The
//! waiters poll the probe themselves: spawning a task would dominate the cost of a small query.
//!
//! A local disk responds immediately, so waking another thread costs more than the read. Each event loop then runs its own
//! probes, and yields first so that its other requests can join. While none does, it yields only now and then.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ThreadId};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use tokio::sync::oneshot;

use super::errors::not_found;
use super::handle::Namespace;
use super::probe_rounds::{LatestRound, ProbeResult};
use super::view::View;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::state::Lifecycle;
use crate::query::request::Consistency;
use crate::runtime::clock::sleep_ms;
use crate::runtime::defer::after_ready_tasks;
use crate::runtime::{RequestTimes, Wait};
use crate::store::StoreKind;
use crate::store::count::RequestCounter;
use crate::telemetry::Span;
use crate::wal::ProbeOutcome;

type ProbeRound = Shared<BoxFuture<'static, ProbeResult>>;

impl Namespace {
    /// Returns a view that satisfies `consistency`.
    pub(crate) async fn view_at(self: &Arc<Self>, consistency: Consistency) -> Result<Arc<View>> {
        self.check_key().await?;
        match consistency {
            Consistency::Eventual {
                max_staleness_seconds,
            } if !self.predates_clearing()
                && self.staleness_ms() <= max_staleness_seconds.saturating_mul(1_000) =>
            {
                Ok(self.view())
            }
            Consistency::Strong | Consistency::Eventual { .. } => self.current_view().await,
            // A position does not tell its incarnation, so the cached view may be of a namespace that had the name before.
            Consistency::PostgresLsn(lsn) => {
                let view = self.live_view().await?;
                lsn.check_applied(&view.state.positions)?;
                Ok(view)
            }
            Consistency::Session { min_seq } => {
                let view = self.live_view().await?;
                if view.seq >= min_seq {
                    return Ok(view);
                }
                Err(Error::new(
                    ErrorKind::InvalidRequest,
                    Code::MinSeqNotReached,
                    format!(
                        "`min_seq` lies in the future: expected at most {}, found {min_seq}",
                        view.seq
                    ),
                ))
            }
        }
    }

    /// Returns a view that includes every write acknowledged before this call. Cancel safe: other waiters continue.
    pub(crate) async fn current_view(self: &Arc<Self>) -> Result<Arc<View>> {
        self.check_key().await?;
        let span = Span::child("log.check");
        let _wait = Wait::Log.begin();
        let is_local = self.shared.bucket.kind() == StoreKind::Local;
        let round = self.next_round(is_local.then(|| thread::current().id()));
        if is_local && self.probe.expects_readers() {
            after_ready_tasks().await;
        }
        let result = span.scope(round).await;
        result.map_err(|error| error.duplicate())
    }

    /// Like `current_view`. Errors: also `NotFound` if the namespace was dropped.
    pub(crate) async fn live_view(self: &Arc<Self>) -> Result<Arc<View>> {
        let view = self.current_view().await?;
        match view.state.life {
            Lifecycle::Live => Ok(view),
            Lifecycle::Dropped | Lifecycle::Reaped => Err(not_found(&self.name)),
        }
    }

    /// Whether the published view is the newest. Unlike `current_view`, never catches up. Errors: as `Wal::probe`. Cancel safe.
    pub(crate) async fn is_current(&self) -> Result<bool> {
        let began_ms = self.shared.clock.monotonic_ms();
        let view = self.view();
        let ProbeOutcome::Current { proof } = self.wal.probe(view.probe, view.proof()).await?
        else {
            return Ok(false);
        };
        view.renew(proof);
        self.mark_proven(began_ms);
        Ok(true)
    }

    /// Joins the pending poll, or starts one that probes after `delay_ms`. Errors and cancel safety: as `live_view`.
    pub(crate) async fn next_poll(self: &Arc<Self>, delay_ms: u64) -> Result<Arc<View>> {
        let round = {
            let mut poll = self.probe.poll.lock();
            let last_poll = poll.as_ref().and_then(WeakShared::upgrade);
            last_poll
                .filter(|last_poll| last_poll.peek().is_none())
                .unwrap_or_else(|| {
                    let namespace = Arc::clone(self);
                    let probe = async move {
                        sleep_ms(delay_ms).await;
                        namespace.live_view().await.map_err(Arc::new)
                    };
                    let round = probe.boxed().shared();
                    *poll = round.downgrade();
                    round
                })
        };
        round.await.map_err(|error| error.duplicate())
    }

    /// Returns the probe that has not begun yet, creating it if needed.
    fn next_round(self: &Arc<Self>, thread: Option<ThreadId>) -> ProbeRound {
        let mut probes = self.probe.latest_rounds.lock();
        let last_round = probes.iter().find(|last_round| last_round.thread == thread);
        let running_round = last_round.and_then(|last_round| last_round.round.upgrade());
        if let (Some(round), Some(last_round)) = (&running_round, last_round)
            && !last_round.has_begun.load(Ordering::SeqCst)
        {
            self.probe.n_unshared.store(0, Ordering::Relaxed);
            return round.clone();
        }
        self.probe.n_unshared.fetch_add(1, Ordering::Relaxed);
        let has_begun = Arc::new(AtomicBool::new(false));
        let counter = RequestCounter::current().unwrap_or_default();
        let (namespace, begins) = (Arc::clone(self), Arc::clone(&has_begun));
        let probe = async move {
            if let Some(running_round) = running_round {
                // Probes run one at a time. The previous result is too old for these waiters.
                let _ = running_round.await;
            }
            begins.store(true, Ordering::SeqCst);
            namespace.probe_once().await.map_err(Arc::new)
        };
        // Each reader counts its own wait, whichever of them polls the probe.
        let round = RequestTimes::scope(None, counter.scope(probe));
        let round = round.boxed().shared();
        // A probe holds a reference to its flag until it ends.
        probes.retain(|last_round| {
            last_round.thread != thread && Arc::strong_count(&last_round.has_begun) > 1
        });
        probes.extend(round.downgrade().map(|round| LatestRound {
            thread,
            has_begun,
            round,
        }));
        round
    }

    async fn probe_once(self: &Arc<Self>) -> Result<Arc<View>> {
        let began_ms = self.shared.clock.monotonic_ms();
        let last_earlier_append = self.own_appends.progress().begun;
        while !self.is_stopped() {
            let published = self.own_appends.progress().published;
            let view = self.view();
            if let ProbeOutcome::Current { proof } =
                self.wal.probe(view.probe, view.proof()).await?
            {
                view.renew(proof);
                self.mark_proven(began_ms);
                return Ok(view);
            }
            // The new slot may be this node's own. The log's lock would make the readers wait for the next commit too.
            if self.own_appends.progress().published == published {
                self.own_appends.wait_for_running().await;
            }
            let newest_published = self.own_appends.progress().published;
            if newest_published > last_earlier_append {
                self.mark_proven(began_ms);
                return Ok(self.view());
            }
            // Only one earlier append can have been running, so there are at most two probes.
            if newest_published == published {
                break;
            }
        }
        // Another node has written, or the log was truncated under this view.
        self.refresh_detached().await
    }

    /// Catches up on a separate task, which outlives cancelled waiters so that the next reader benefits.
    async fn refresh_detached(self: &Arc<Self>) -> Result<Arc<View>> {
        let (sender, receiver) = oneshot::channel();
        let (namespace, counter) = (
            Arc::clone(self),
            RequestCounter::current().unwrap_or_default(),
        );
        self.shared.tasks.spawn(Span::current().scope(async move {
            let _ = sender.send(counter.scope(namespace.refresh()).await);
        }));
        let result = receiver.await;
        result.unwrap_or_else(|_| Err(Error::unavailable("the task that reads the log ended")))
    }
}
