//! The finder loop: publishes hints, reads hints, and flushes due namespaces. `own_hints.rs` and `schedule.rs` make the decisions.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::BackgroundOptions;
use super::Jobs;
use super::own_hints::OwnHints;
use super::schedule::{Delays, Schedule, is_key_in_range};
use super::sweep::Sweep;
use super::tails::AttendOutcome;
use crate::error::{Error, ErrorKind, Result};
use crate::format::dirty;
use crate::format::path::{self, DirtyKey};
use crate::namespace::World;
use crate::runtime::Shutdown;
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::store::{GetOutcome, ListEntry, StoreError};
use crate::types::lock::Mutex;
use crate::types::{NamespaceId, NamespaceName, limits};

/// Timeout for the final hint at shutdown, milliseconds.
const FINAL_HINT_TIMEOUT_MS: u64 = 5_000;
const HOUR_MS: i64 = 60 * 60 * 1_000;
/// Nodes that read the same hint are staggered over this fraction of the flush age.
const FLUSH_AGE_SPREAD_DIVISOR: u64 = 16;

/// Outcomes of finished flush attempts, drained by the next round.
type OutcomeQueue = Arc<Mutex<Vec<(NamespaceId, Result<AttendOutcome>)>>>;

/// The background loop of one node.
pub(super) struct Finder {
    jobs: Jobs,
    world: World,
    options: BackgroundOptions,
    /// A random id for this process.
    node: u128,
    own_hints: OwnHints,
    schedule: Schedule,
    sweep: Sweep,
    outcomes: OutcomeQueue,
    /// The key after which the next listing starts, if the hints span several pages.
    cursor: Option<String>,
    rounds: u64,
    next_hint_ms: u64,
    next_round_ms: u64,
    next_reap_ms: u64,
    /// Jitter before this node flushes its own open tails.
    spread_ms: u64,
}

impl Finder {
    pub(super) fn new(jobs: Jobs, world: World, options: BackgroundOptions) -> Self {
        let now = world.clock.monotonic_ms();
        let interval_ms = options.interval_ms.max(1);
        let mut finder = Self {
            node: world.entropy.next_u128(),
            own_hints: OwnHints::default(),
            schedule: Schedule::new(Delays {
                age_ms: options.flush_age_ms,
                slack_ms: interval_ms.saturating_mul(2),
                retry_ms: interval_ms,
            }),
            sweep: Sweep::new(now, options.sweep_ms, world.entropy.next_u128()),
            outcomes: OutcomeQueue::default(),
            cursor: None,
            rounds: 0,
            next_hint_ms: now,
            next_round_ms: now,
            next_reap_ms: now,
            spread_ms: 0,
            jobs,
            world,
            options: BackgroundOptions {
                interval_ms,
                ..options
            },
        };
        // Stagger the requests of nodes that started together.
        finder.next_round_ms = now.saturating_add(finder.random_below(interval_ms));
        finder.next_reap_ms = now.saturating_add(finder.random_below(options.reap_ms));
        finder.spread_ms = finder.draw_spread();
        finder
    }

    fn now(&self) -> u64 {
        self.world.clock.monotonic_ms()
    }

    /// A random number below `end.max(1)`.
    fn random_below(&self, end: u64) -> u64 {
        (self.world.entropy.next_u128() % u128::from(end.max(1))) as u64
    }

    fn draw_spread(&self) -> u64 {
        let max_spread_ms = self.options.flush_age_ms / FLUSH_AGE_SPREAD_DIVISOR;
        self.random_below(max_spread_ms.max(self.options.interval_ms))
    }

    /// Runs until stopped, then publishes a final hint. A step in progress is cancelled: all its work is safe to repeat or skip.
    pub(super) async fn run(mut self, stop: Shutdown) {
        loop {
            let now = self.now();
            let wait_ms = self.next_step_ms().saturating_sub(now);
            let may_put = now >= self.next_hint_ms;
            tokio::select! {
                biased;
                () = stop.triggered() => break,
                () = self.jobs.dirtied(), if may_put => {}
                () = sleep_ms(wait_ms) => {}
            }
            if stop.unless_triggered(self.step()).await.is_none() {
                break;
            }
        }
        self.take_notes();
        // A failure is already logged, and another node's sweep will find these namespaces.
        let _ = within_ms(FINAL_HINT_TIMEOUT_MS, self.put_hint()).await;
    }

    /// The time of the next scheduled step.
    fn next_step_ms(&self) -> u64 {
        // If a hint is allowed but none is needed, the next note wakes the loop.
        if self.own_hints.is_empty() && self.now() >= self.next_hint_ms {
            self.next_round_ms
        } else {
            self.next_round_ms.min(self.next_hint_ms)
        }
    }

    async fn step(&mut self) {
        let now = self.now();
        if now >= self.next_hint_ms {
            self.take_notes();
            if !self.own_hints.is_empty() {
                // Set before the first await: a cancelled step must not rerun immediately.
                self.next_hint_ms = now.saturating_add((self.options.interval_ms / 2).max(1));
                self.update_hints().await;
            }
        }
        if now >= self.next_round_ms {
            self.next_round_ms = now.saturating_add(self.options.interval_ms);
            self.run_round().await;
        }
    }

    /// Publishes a hint for this node's unflushed rows and deletes obsolete hints.
    async fn update_hints(&mut self) {
        self.put_hint().await;
        for key in self.own_hints.obsolete_keys() {
            self.delete_hint(&key).await;
        }
    }

    fn take_notes(&mut self) {
        for (id, note) in self.jobs.take_dirty_notes() {
            self.own_hints.add_note(id, note);
        }
        if !self.own_hints.is_empty() {
            self.own_hints.reconcile(&self.jobs.open_tails());
        }
    }

    async fn put_hint(&mut self) {
        let now = self.now();
        let Some(draft) = self.own_hints.draft(now) else {
            return;
        };
        let hour = self.world.clock.now().0.div_euclid(HOUR_MS);
        let key = path::dirty(DirtyKey {
            hour: u64::try_from(hour).unwrap_or(0),
            node: self.node,
            n: draft.hint_number,
        });
        let bytes = dirty::encode(&draft.hint);
        // A failed put may still be stored, so the next hint gets a new number.
        self.own_hints.record_sent(&draft);
        match self.world.bucket.put(&key, bytes.into()).await {
            Ok(()) => {
                self.world.metrics.finder.hints_put_total.inc();
                let spread_ms = self.draw_spread();
                // An attempt started in this round may predate these rows.
                let now_and_round = (now, self.rounds.saturating_add(1));
                let hint = draft.hint.clone();
                self.schedule
                    .add_hint(key.clone(), hint, 0, spread_ms, now_and_round);
                self.own_hints.record_stored(draft, key);
            }
            Err(error) => self.report_failure("failed to write dirty hint", &error.into()),
        }
    }

    async fn delete_hint(&mut self, key: &str) {
        match self.world.bucket.delete(key).await {
            Ok(()) => {
                self.schedule.forget(key);
                self.own_hints
                    .forget_deleted(|deleted_key| deleted_key == key);
            }
            Err(error) => self.report_failure("failed to delete dirty hint", &error.into()),
        }
    }

    /// Closes idle namespaces, then finds and starts due work.
    async fn run_round(&mut self) {
        if self.options.idle_ms > 0 {
            self.jobs.close_idle(self.options.idle_ms);
        }
        if !self.options.find {
            return;
        }
        self.rounds = self.rounds.saturating_add(1);
        if self.now() >= self.next_reap_ms {
            self.next_reap_ms = self.now().saturating_add(self.options.reap_ms);
            self.jobs.catalog.reap_soon();
        }
        self.drain_outcomes();
        match self.list_hints().await {
            Ok(listed) => self.read_new_hints(&listed).await,
            Err(error) => self.report_failure("failed to list dirty hints", &error.into()),
        }
        self.start_due_flushes();
        for key in self.schedule.deletable_hints() {
            self.delete_hint(&key).await;
        }
        self.advance_sweep().await;
    }

    fn drain_outcomes(&mut self) {
        let outcomes = std::mem::take(&mut *self.outcomes.lock());
        let now = self.now();
        for (id, outcome) in outcomes {
            if let Err(error) = &outcome {
                self.world.metrics.finder.failures_total.inc();
                let error = error.chain();
                tracing::warn!(namespace_id = %id, error, "failed to flush due namespace");
            }
            self.schedule.record_outcome(id, outcome.ok(), now);
        }
    }

    /// Lists one page of hints and forgets the deleted ones. If there are more pages, the next round continues.
    async fn list_hints(&mut self) -> Result<Vec<ListEntry>, StoreError> {
        let start_after = self.cursor.take();
        let max_keys = limits::HINTS_LISTED_MAX;
        let bucket = &self.world.bucket;
        let listing = bucket
            .list(path::DIRTY, start_after.as_deref(), Some(max_keys))
            .await?;
        if listing.len() >= max_keys {
            self.cursor = listing.last().map(|last_hint| last_hint.key.clone());
        }
        let keys: BTreeSet<&str> = listing.iter().map(|listing| listing.key.as_str()).collect();
        let (start_after, end) = (start_after.as_deref(), self.cursor.as_deref());
        self.schedule.forget_unlisted(start_after, end, &keys);
        self.own_hints
            .forget_deleted(|key| is_key_in_range(key, start_after, end) && !keys.contains(key));
        Ok(listing)
    }

    /// Reads the hints that this node has not seen.
    async fn read_new_hints(&mut self, listed_hints: &[ListEntry]) {
        let unread_hints: Vec<ListEntry> = self
            .schedule
            .hints_to_read(listed_hints)
            .into_iter()
            .cloned()
            .collect();
        for listed_hint in unread_hints {
            let key = &listed_hint.key;
            if path::parse_dirty(key).is_err() {
                self.world.metrics.finder.hints_damaged_total.inc();
                tracing::warn!(object_key = %key, "ignoring object that is not a dirty hint");
                self.schedule.ignore(key);
                continue;
            }
            let (bytes, store_date) = match self.fetch_hint(&listed_hint).await {
                Ok(GetOutcome::Found(found)) => (found.bytes, found.store_date),
                // Deleted since it was listed.
                Ok(GetOutcome::Missing { .. }) => continue,
                Err(error) => {
                    self.report_failure("failed to read dirty hint", &error.into());
                    continue;
                }
            };
            // Use only the store's clock if it has one: node clocks are skewed.
            let now = store_date.unwrap_or_else(|| self.world.clock.now());
            let age_ms = now.0.saturating_sub(listed_hint.last_modified.0);
            let age_ms = u64::try_from(age_ms).unwrap_or(0);
            match dirty::decode(key, &bytes) {
                Ok(hint) => {
                    let spread_ms = self.draw_spread();
                    let now_and_round = (self.now(), self.rounds);
                    self.schedule
                        .add_hint(key.clone(), hint, age_ms, spread_ms, now_and_round);
                }
                Err(error) => self.report_unusable_hint(key, &error),
            }
        }
    }

    /// Reads a hint. An oversized one is read only far enough for the decoder to reject it.
    async fn fetch_hint(&self, entry: &ListEntry) -> Result<GetOutcome, StoreError> {
        let max_bytes = limits::DIRTY_HINT_BYTES_MAX;
        let bucket = &self.world.bucket;
        if entry.size_bytes > max_bytes {
            bucket.get_range(&entry.key, 0..max_bytes + 1).await
        } else {
            bucket.get(&entry.key).await
        }
    }

    /// Reports an unusable hint. A corrupt one will be deleted; one from a newer version is kept.
    fn report_unusable_hint(&mut self, key: &str, error: &Error) {
        if error.kind() != ErrorKind::Corrupted {
            self.schedule.ignore(key);
        } else if !self.schedule.record_failed_decode(key) {
            // Retry in the next round: the read may have been truncated.
            return;
        }
        self.world.metrics.finder.hints_damaged_total.inc();
        tracing::warn!(object_key = %key, error = %error.chain(), "dirty hint cannot be used");
    }

    /// Processes each due namespace on an engine task, so that a long flush does not block the loop.
    fn start_due_flushes(&mut self) {
        if !self.jobs.shared.is_ready() {
            return;
        }
        let tails = self.jobs.open_tails();
        for (id, name) in self
            .schedule
            .due_namespaces(self.now(), &tails, self.spread_ms)
        {
            self.schedule.mark_in_flight(id, self.rounds);
            let outcomes = Arc::clone(&self.outcomes);
            let on_finish = move |outcome| outcomes.lock().push((id, outcome));
            self.jobs.flush_if_dirty(name, id, on_finish);
        }
    }

    /// Runs this round's share of the sweep.
    async fn advance_sweep(&mut self) {
        if !self.sweep.is_active(self.now()) {
            return;
        }
        let names = match self.sweep.next_names(&self.jobs.catalog, self.now()).await {
            Ok(names) => names,
            Err(error) => return self.report_failure("failed to list names for a sweep", &error),
        };
        for name in names {
            if let Err(error) = self.note_if_unflushed(&name).await {
                self.world.metrics.finder.failures_total.inc();
                tracing::warn!(namespace = %name, error = %error.chain(), "sweep skipped a namespace");
            }
        }
    }

    /// Adds a dirty note for a namespace that has unflushed rows but is in no hint.
    async fn note_if_unflushed(&mut self, name: &NamespaceName) -> Result<()> {
        let Some(unflushed) = self.jobs.find_unflushed(name).await? else {
            return Ok(());
        };
        let id = unflushed.namespace;
        if self.own_hints.contains(id) || self.schedule.contains(id) {
            return Ok(());
        }
        let now = self.world.clock.now().0;
        let waited_ms = now.saturating_sub(unflushed.written_at.0).max(0);
        let age_ms = i64::try_from(self.options.flush_age_ms).unwrap_or(i64::MAX);
        let since_ms = i64::try_from(self.now()).unwrap_or(i64::MAX);
        let note = crate::namespace::DirtyNote {
            name: name.clone(),
            since_ms: since_ms.saturating_sub(waited_ms.min(age_ms)),
            flushed: unflushed.flushed,
        };
        self.own_hints.add_note(id, note);
        Ok(())
    }

    fn report_failure(&self, message: &'static str, error: &Error) {
        self.world.metrics.finder.failures_total.inc();
        tracing::warn!(error = %error.chain(), "{message}");
    }
}
