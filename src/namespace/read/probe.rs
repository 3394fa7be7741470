//! The strong read's probe: is the published view still the newest state?
//!
//! A probe serves everyone who came before it began; whoever comes later waits for the next one. What it asks is
//! `wal/probe.rs`. Those who wait drive it themselves: a task of its own would cost a small query more than all else.
//!
//! A local disk answers on the spot. There each event loop has probes of its own, since to wake another thread costs more than
//! the read, and a probe first lets the other requests of its loop join.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ThreadId};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::{Error, Result};
use crate::namespace::handle::{Namespace, View};
use crate::runtime::defer::after_ready_tasks;
use crate::store::StoreKind;
use crate::store::count::RequestCounter;
use crate::telemetry::Span;
use crate::wal::Probed;

type Found = Result<Arc<View>, Arc<Error>>;
type Round = Shared<BoxFuture<'static, Found>>;

/// The last probes, which may be under way.
#[derive(Debug, Default)]
pub(crate) struct Probe(Mutex<Vec<Last>>);

#[derive(Debug)]
struct Last {
    /// The thread whose readers it serves; `None` for all.
    thread: Option<ThreadId>,
    has_begun: Arc<AtomicBool>,
    round: WeakShared<BoxFuture<'static, Found>>,
}

impl Namespace {
    /// A view that holds every write acknowledged before this call. Cancel safe: others who wait go on.
    pub(crate) async fn current_view(self: &Arc<Self>) -> Result<Arc<View>> {
        let span = Span::child("log.check");
        let is_local = self.shared.bucket.kind() == StoreKind::Local;
        let round = self.next_round(is_local.then(|| thread::current().id()));
        if is_local {
            after_ready_tasks().await;
        }
        let found = span.scope(round).await;
        found.map_err(|error| error.duplicate())
    }

    /// The probe that has not begun yet.
    fn next_round(self: &Arc<Self>, thread: Option<ThreadId>) -> Round {
        let mut probes = self.probe.0.lock();
        let last = probes.iter().find(|last| last.thread == thread);
        let running = last.and_then(|last| last.round.upgrade());
        if let (Some(round), Some(last)) = (&running, last)
            && !last.has_begun.load(Ordering::SeqCst)
        {
            return round.clone();
        }
        let has_begun = Arc::new(AtomicBool::new(false));
        let counter = RequestCounter::current().unwrap_or_default();
        let (namespace, begins) = (Arc::clone(self), Arc::clone(&has_begun));
        let probe = async move {
            if let Some(running) = running {
                // One at a time; what it finds is too old for those who wait here.
                let _ = running.await;
            }
            begins.store(true, Ordering::SeqCst);
            namespace.probe_once().await.map_err(Arc::new)
        };
        let round = async move { counter.scope(probe).await }.boxed().shared();
        // A probe holds a reference to its flag until it ends.
        probes.retain(|last| last.thread != thread && Arc::strong_count(&last.has_begun) > 1);
        probes.extend(round.downgrade().map(|round| Last {
            thread,
            has_begun,
            round,
        }));
        round
    }

    async fn probe_once(self: &Arc<Self>) -> Result<Arc<View>> {
        let began_ms = self.shared.clock.monotonic_ms();
        let view = self.view();
        if self.is_stopped() {
            return self.refresh_apart().await;
        }
        if let Probed::Current { proof } = self.wal.probe(view.probe, view.proof()).await? {
            view.renew(proof);
            self.prove(began_ms);
            return Ok(view);
        }
        // Something is new, or the log was truncated under this view. A commit of this node that is on
        // its way holds the lock and publishes before it lets go.
        self.refresh_apart().await
    }

    /// Catches up in a task, which goes on when nobody waits any more: the next reader finds it done.
    async fn refresh_apart(self: &Arc<Self>) -> Result<Arc<View>> {
        let (sender, receiver) = oneshot::channel();
        let (namespace, counter) = (
            Arc::clone(self),
            RequestCounter::current().unwrap_or_default(),
        );
        self.shared.tasks.spawn(Span::current().scope(async move {
            let _ = sender.send(counter.scope(namespace.refresh()).await);
        }));
        let found = receiver.await;
        found.unwrap_or_else(|_| Err(Error::unavailable("the task that reads the log ended")))
    }
}
