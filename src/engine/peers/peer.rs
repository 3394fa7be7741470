//! Another server, and calls to it. A call ends when the server stops answering pings, so slow work needs no guess at a timeout.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use futures::future::join_all;
use tokio::sync::Notify;

use super::{Fleet, Transport, address_key};
use crate::boxed;
use crate::fleet::ServerRecord;
use crate::fleet::messages::{PeerRequest, PeerResponse};
use crate::fleet::report::{ReplicaStatus, ServerReport};
use crate::runtime::clock::within_ms;
use crate::telemetry::Span;
use crate::telemetry::metrics::FleetMetrics;
use crate::types::Timestamp;

/// Interval between rounds of pings, milliseconds. With their timeout, it bounds the wait for a stalled server.
pub(crate) const PING_INTERVAL_MS: u64 = 500;
const PING_TIMEOUT_MS: u64 = 750;
/// The pause between the pings of a quiet server: until the fourth round, even if that comes a little early. A ping costs about as
/// much CPU as a rerank.
const QUIET_PAUSE_MS: u64 = 4 * PING_INTERVAL_MS - PING_INTERVAL_MS / 2;

/// Another server with a heartbeat.
#[derive(Debug)]
pub struct Peer {
    /// The contents of its heartbeat.
    pub record: ServerRecord,
    pub(super) key: u64,
    is_reachable: AtomicBool,
    /// Ends the calls in flight. A `watch` channel would wake them in random order, which a simulation cannot repeat.
    disconnected: Notify,
    is_leaving: AtomicBool,
    /// Reference count: one, plus one for each call in flight.
    call_token: Arc<()>,
    /// The monotonic time until which it needs no ping if it is quiet.
    paused_until_ms: AtomicU64,
    report: ArcSwap<ServerReport>,
    seen_at_ms: AtomicI64,
    transport: Arc<dyn Transport>,
    metrics: FleetMetrics,
}

impl Peer {
    pub(super) fn new(fleet: &Fleet, record: ServerRecord) -> Self {
        Self {
            key: address_key(&record),
            record,
            is_reachable: AtomicBool::new(false),
            disconnected: Notify::new(),
            is_leaving: AtomicBool::new(false),
            call_token: Arc::default(),
            paused_until_ms: AtomicU64::new(0),
            report: ArcSwap::default(),
            seen_at_ms: AtomicI64::new(0),
            transport: Arc::clone(&fleet.transport),
            metrics: fleet.metrics.clone(),
        }
    }

    /// The answer to the last ping that succeeded.
    pub fn report(&self) -> Arc<ServerReport> {
        self.report.load_full()
    }

    /// The status.
    pub fn status(&self) -> ReplicaStatus {
        ReplicaStatus::of(
            self.is_reachable() && !self.is_leaving.load(Ordering::Relaxed),
            &self.report.load(),
        )
    }

    /// The time of its last answer or heartbeat.
    pub fn seen_at(&self) -> Timestamp {
        Timestamp(self.seen_at_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn is_reachable(&self) -> bool {
        self.is_reachable.load(Ordering::SeqCst)
    }

    pub(crate) fn is_available(&self) -> bool {
        self.status() != ReplicaStatus::Disconnected
    }

    pub(crate) fn mark_leaving(&self) {
        self.is_leaving.store(true, Ordering::Relaxed);
    }

    /// Has the next round ping it.
    pub(crate) fn request_ping(&self) {
        self.paused_until_ms.store(0, Ordering::Relaxed);
    }

    /// A call in flight may be waiting for a stalled server.
    fn is_ping_due(&self, now_ms: u64) -> bool {
        now_ms >= self.paused_until_ms.load(Ordering::Relaxed)
            || !self.is_reachable()
            || !self.report.load().is_quiet
            || Arc::strong_count(&self.call_token) > 1
    }

    pub(super) fn mark_seen(&self, at: Timestamp) {
        self.seen_at_ms.fetch_max(at.0, Ordering::Relaxed);
    }

    /// Makes a call. Any failure is `Declined`, though the server may have done the work. Cancel safe.
    #[boxed]
    pub(crate) async fn call(&self, request: &PeerRequest) -> PeerResponse {
        match request.encode() {
            Ok(bytes) => self.call_encoded(request.kind(), bytes).await,
            Err(_) => PeerResponse::Declined,
        }
    }

    /// Like `call`, for a request that was too large to encode on the event loop.
    pub(crate) async fn call_encoded(&self, kind: &'static str, request: Vec<u8>) -> PeerResponse {
        let span = Span::client("fleet.call");
        span.set_text("elacsym.kind", kind)
            .set_text("server.address", &self.record.host);
        let _call_token = Arc::clone(&self.call_token);
        let response = tokio::select! {
            biased;
            () = self.until_unreachable() => None,
            response = span.scope(self.exchange(request)) => response,
        };
        let result = match &response {
            Some(PeerResponse::Declined) => "declined",
            Some(_) => "ok",
            None => "unreachable",
        };
        span.set_text("elacsym.result", result);
        self.metrics
            .calls_total
            .with_label_values(&[kind, result])
            .inc();
        response.unwrap_or(PeerResponse::Declined)
    }

    async fn until_unreachable(&self) {
        let disconnected = self.disconnected.notified();
        if self.is_reachable() {
            disconnected.await;
        }
    }

    async fn exchange(&self, request: Vec<u8>) -> Option<PeerResponse> {
        let response = self.transport.call(&self.record, request.into()).await;
        let response = response.and_then(|bytes| PeerResponse::decode(&bytes));
        if let Err(error) = &response {
            self.request_ping();
            let host = &self.record.host;
            let port = self.record.port_number();
            tracing::debug!(
                host,
                port,
                error = error.chain(),
                "call to another server failed"
            );
        }
        response.ok()
    }
}

impl Fleet {
    /// Runs one round of pings. Cancel safe.
    #[boxed]
    pub(crate) async fn ping_due_peers(&self) {
        let peers = self.peers();
        let mut pings = Vec::new();
        let now_ms = self.clock.monotonic_ms();
        // This server's share of a quota depends on who answers.
        let has_quotas =
            (self.report.load().limited_names.as_ref()).is_none_or(|names| !names.is_empty());
        // The same address is a former life of this server, or the loopback of another machine.
        for peer in peers
            .iter()
            .filter(|peer| peer.key != self.key && peer.record.port.is_some())
        {
            if has_quotas || peer.is_ping_due(now_ms) {
                let paused_until_ms = now_ms + QUIET_PAUSE_MS;
                peer.paused_until_ms
                    .store(paused_until_ms, Ordering::Relaxed);
                pings.push(self.ping(peer));
            }
        }
        join_all(pings).await;
    }

    async fn ping(&self, peer: &Peer) {
        let response = within_ms(PING_TIMEOUT_MS, async {
            peer.exchange(PeerRequest::Ping.encode().ok()?).await
        });
        let is_reachable = match response.await.flatten() {
            Some(PeerResponse::Report(report)) => {
                peer.report.store(report);
                peer.mark_seen(self.clock.now());
                true
            }
            _ => false,
        };
        let host = &peer.record.host;
        let port = peer.record.port_number();
        match (
            peer.is_reachable.swap(is_reachable, Ordering::SeqCst),
            is_reachable,
        ) {
            (false, true) => tracing::info!(host, port, "connected to another server"),
            (true, false) => {
                peer.disconnected.notify_waiters();
                tracing::info!(host, port, "another server stopped answering");
            }
            _ => {}
        }
    }
}
