//! Taking turns at a contended log.
//!
//! The server that wins a slot learns of it first, and would win all that follow. So a server that loses joins a queue in the bucket,
//! and a server that commits without a pause looks at that queue, and joins it too if it finds another.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::contention::QueueMarker;
use super::guard::LogGuard;
use crate::boxed;
use crate::error::Result;
use crate::fleet::records::QueuePlace;
use crate::peers::Fleet;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::telemetry::Span;

/// Lost slots after which a commit queues. One only means that another server has written since the last read.
const LOSSES_BEFORE_QUEUE: u32 = 2;
/// Intervals at which a busy server looks at the queue, milliseconds. Without known peers, only a newcomer can be in it.
const CHECK_MS: u64 = 250;
const LONE_CHECK_MS: u64 = 1_000;
/// A pause of this many times the duration of an append lets another server in without a queue.
const PAUSE_FACTOR: u64 = 4;
/// The wait of the first in the queue after a lost slot, so that its attempts last until the winner has looked.
const RETRY_MS: u64 = 25;
const WAIT_MS_MAX: u64 = 10_000;

impl LogGuard<'_> {
    /// Waits for this server's turn, if others contend for the log. Returns whether the log has grown meanwhile.
    ///
    /// Errors: as `catch_up`.
    pub(super) async fn await_turn(&mut self) -> Result<bool> {
        let namespace = self.namespace;
        let Some(fleet) = namespace
            .shared
            .fleet
            .get()
            .filter(|_| self.turn.marker.is_none())
        else {
            return Ok(false);
        };
        if !namespace
            .contention
            .has_waiters
            .swap(false, Ordering::Relaxed)
            && self.turn.n_lost < LOSSES_BEFORE_QUEUE
        {
            return Ok(false);
        }
        let (seq, began_us) = (
            self.get().await?.state.seq,
            namespace.shared.clock.monotonic_us(),
        );
        // Without the queue, the servers race.
        within_ms(
            WAIT_MS_MAX,
            Span::child("log.turn").scope(self.join_queue(fleet)),
        )
        .await;
        let seconds = namespace.shared.clock.seconds_since(began_us);
        namespace
            .shared
            .metrics
            .fleet
            .turn_wait_seconds
            .observe(seconds);
        Ok(self.catch_up().await?.view.seq != seq)
    }

    #[boxed]
    async fn join_queue(&mut self, fleet: &Fleet) -> Result<()> {
        let (shared, id) = (&self.namespace.shared, self.namespace.id());
        let is_losing = std::mem::take(&mut self.turn.n_lost) >= LOSSES_BEFORE_QUEUE;
        let number = match fleet.queue(id).await?.last() {
            Some(last) => last.number.saturating_add(1),
            None if is_losing => 0,
            None => return Ok(()),
        };
        let place = QueuePlace {
            number,
            nonce: shared.entropy.next_u128() as u32,
            server: fleet.record.id,
        };
        self.turn.marker = Some(QueueMarker {
            shared: Arc::clone(shared),
            key: place.key(id),
        });
        fleet.wait_in_queue(id, place).await
    }

    pub(super) async fn record_lost_slot(&mut self) {
        self.turn.n_lost += 1;
        if self.turn.marker.is_some() {
            sleep_ms(RETRY_MS).await;
        }
    }

    /// Records an append that began at `began_us`, and looks at the queue in the background if that is due.
    pub(super) fn record_won_slot(&mut self, began_us: u64) {
        let (shared, contention) = (&self.namespace.shared, &self.namespace.contention);
        let Some(fleet) = shared.fleet.get() else {
            return;
        };
        self.turn.n_lost = 0;
        let (now_us, now_ms) = (shared.clock.monotonic_us(), shared.clock.monotonic_ms());
        let busy_until_us = now_us + PAUSE_FACTOR * now_us.saturating_sub(began_us);
        let is_busy = began_us
            <= contention
                .busy_until_us
                .swap(busy_until_us, Ordering::Relaxed);
        if is_busy && now_ms < contention.next_check_ms.load(Ordering::Relaxed) {
            return;
        }
        let interval_ms = if fleet.is_alone() {
            LONE_CHECK_MS
        } else {
            CHECK_MS
        };
        contention
            .next_check_ms
            .store(now_ms + interval_ms, Ordering::Relaxed);
        if is_busy {
            let (fleet, id, has_waiters) = (
                Arc::clone(fleet),
                self.namespace.id(),
                Arc::clone(&contention.has_waiters),
            );
            shared.tasks.spawn(async move {
                has_waiters.store(
                    fleet.queue(id).await.is_ok_and(|places| !places.is_empty()),
                    Ordering::Relaxed,
                );
            });
        }
    }
}
