//! Historical states: found by position, time or snapshot, replayed from the log, and cached for a while.

use std::sync::Arc;

use futures::FutureExt;

use super::handle::Namespace;
use super::log::Log;
use super::open::open_log_at;
use super::view::View;
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::path;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Rotation, Snapshot, State};
use crate::manifest;
use crate::query::request::{AsOf, Point};
use crate::types::{NamespaceName, Timestamp, WalSeq};

impl Namespace {
    /// Returns the view at a point, given a sufficiently fresh `newest_view`. Errors: as `view_as_of`; `NotFound` for a snapshot.
    #[boxed]
    pub(crate) async fn view_of(
        self: &Arc<Self>,
        point: &Point,
        newest_view: Arc<View>,
    ) -> Result<Arc<View>> {
        if newest_view.state.life != Lifecycle::Live {
            return Ok(newest_view);
        }
        let as_of = self.position_of(point, &newest_view).await?;
        self.view_as_of(as_of, newest_view).await
    }

    /// Like `view_of`, but position 0 is the empty namespace, so that all documents count as changed since then.
    #[boxed]
    pub(crate) async fn view_since(
        self: &Arc<Self>,
        point: &Point,
        newest_view: Arc<View>,
    ) -> Result<Arc<View>> {
        match self.position_of(point, &newest_view).await? {
            AsOf { seq: WalSeq(0), .. } => {
                let empty_log = Log::flushed(Arc::new(State::initial(Rotation::default())));
                Ok(Arc::new(View::from_log(
                    &empty_log,
                    None,
                    &self.shared.index_storage(),
                )))
            }
            as_of => self.view_as_of(as_of, newest_view).await,
        }
    }

    /// Resolves a point to a log position, 0 for a time before the namespace. Errors: as `view_of`.
    pub(crate) async fn position_of(
        self: &Arc<Self>,
        point: &Point,
        newest_view: &View,
    ) -> Result<AsOf> {
        let seq = match point {
            Point::Seq(as_of) => return Ok(*as_of),
            Point::Snapshot(name) => snapshot_in(&newest_view.state, &self.name, name)?.seq,
            Point::Time(time) => self.seq_at(*time, &newest_view.state).await?,
        };
        Ok(AsOf {
            seq,
            namespace: None,
        })
    }

    async fn seq_at(self: &Arc<Self>, time: Timestamp, newest_state: &State) -> Result<WalSeq> {
        if time >= newest_state.written_at {
            return Ok(newest_state.seq);
        }
        let last_slot = self
            .wal
            .last_slot(newest_state, |header| header.written_at <= time)
            .await?;
        let current_view = self.current_view().await?;
        match last_slot {
            _ if current_view.state.floor != newest_state.floor => Err(Error::unavailable(
                "the log was truncated while it was searched",
            )
            .with_retry_after_ms(100)),
            Some(header) => Ok(header.seq),
            None if newest_state.floor == 0 => Ok(WalSeq(0)),
            None => Err(self
                .with_oldest_position(
                    not_retained_at_error(&self.name, time.to_rfc3339(), current_view.seq),
                    &current_view.state,
                )
                .await),
        }
    }

    /// The positions of the retained manifests, oldest first: states from the first on can be read. Errors: `Unavailable`.
    pub(crate) async fn retained_seqs(&self, state: &State) -> Result<Vec<WalSeq>> {
        let listing = self
            .shared
            .bucket
            .list(&path::manifest_prefix(self.id()), None, None)
            .await?;
        let seqs = listing
            .iter()
            .rev()
            .filter_map(|object| path::parse_manifest(self.id(), &object.key).ok());
        Ok(seqs
            .filter(|seq| state.retains(*seq) && *seq >= state.history_seq())
            .collect())
    }

    /// Adds the oldest retained position to an error, if it can be found.
    pub(crate) async fn with_oldest_position(&self, error: Error, state: &State) -> Error {
        match self.retained_seqs(state).await.unwrap_or_default().first() {
            Some(oldest_seq) => error.with_fact(Fact::OldestSeq(*oldest_seq)),
            None => error,
        }
    }

    /// Loads the state of a snapshot, without its manifest's tail.
    ///
    /// Errors: `Gone` if the snapshot was deleted meanwhile; `Corrupted` naming the manifest; `Unavailable`.
    pub(crate) async fn snapshot_state(self: &Arc<Self>, snapshot: Snapshot) -> Result<State> {
        if let Some(state) =
            manifest::load_at(&*self.shared.bucket, self.id(), snapshot.manifest).await?
        {
            self.shared.keys.note_files(&state);
            return Ok(State {
                seq: snapshot.seq,
                ..state
            });
        }
        let newest_view = self.current_view().await?;
        if newest_view.state.life != Lifecycle::Live
            || !newest_view.state.has_snapshot_of(snapshot.manifest)
        {
            return Err(not_retained(&self.name, snapshot.seq, newest_view.seq));
        }
        let key = path::manifest(self.id(), snapshot.manifest);
        Err(Error::corrupted(format!(
            "object `{key}` is missing: a snapshot refers to it"
        ))
        .with_fact(Fact::Object(key)))
    }

    /// Returns the view of a historical state, given a sufficiently fresh `newest_view`. A cached view costs no store request.
    ///
    /// Errors: `Gone` with code `state_not_retained` if the log no longer reaches back to the state, or it belongs to a dropped
    /// incarnation; `InvalidRequest` with code `as_of_not_reached` if it lies in the future. Cancel safe.
    pub(crate) async fn view_as_of(
        self: &Arc<Self>,
        as_of: AsOf,
        newest_view: Arc<View>,
    ) -> Result<Arc<View>> {
        let seq = as_of.seq;
        let newest_view = if newest_view.seq < seq {
            self.current_view().await?
        } else {
            newest_view
        };
        // The newest state reports a drop: the name may already refer to another incarnation.
        if newest_view.state.life != Lifecycle::Live {
            return Ok(newest_view);
        }
        if seq == WalSeq(0) {
            return Err(not_created_error(&self.name, &newest_view.state));
        }
        if as_of
            .namespace
            .is_some_and(|cursor_namespace| cursor_namespace != self.id())
        {
            return Err(not_retained(&self.name, seq, newest_view.seq));
        }
        if newest_view.seq == seq {
            return Ok(newest_view);
        }
        if newest_view.seq < seq {
            return Err(not_reached_error(seq, newest_view.seq));
        }
        let now = self.shared.clock.monotonic_ms();
        let snapshot = newest_view
            .state
            .snapshots
            .values()
            .find(|snapshot| snapshot.seq == seq);
        // This node's cache, or the log for a moment, may still hold what was erased.
        if snapshot.is_none() && seq < newest_view.state.history_seq() {
            let error = not_retained(&self.name, seq, newest_view.seq);
            return Err(self.with_oldest_position(error, &newest_view.state).await);
        }
        // A view that was replayed to a snapshot's position may use older segments, which the snapshot does not hold.
        let is_held = |view: &Arc<View>| {
            snapshot.is_none_or(|snapshot| {
                view.state.slot_of(snapshot.manifest).is_some()
                    && !self
                        .shared
                        .store_health
                        .memory_indexes
                        .has_suspect(&view.state)
            })
        };
        if let Some(view) = self
            .shared
            .past_views
            .get(self.id(), seq, now)
            .filter(is_held)
        {
            return Ok(view);
        }
        if let Some(snapshot) = snapshot.copied() {
            return self.snapshot_view(snapshot, newest_view).await;
        }
        match open_log_at(&self.shared, &self.wal, seq).await? {
            Some(past)
                if !past.is_replayed_from_start || self.current_view().await?.state.floor == 0 =>
            {
                Ok(self.past_view(&past.log, &newest_view))
            }
            _ => Err(self
                .with_oldest_position(
                    not_retained(&self.name, seq, newest_view.seq),
                    &newest_view.state,
                )
                .await),
        }
    }

    /// Loads the view of a snapshot, with replacements for the index files that reads have failed on.
    async fn snapshot_view(
        self: &Arc<Self>,
        snapshot: Snapshot,
        newest_view: Arc<View>,
    ) -> Result<Arc<View>> {
        let mut state = self.snapshot_state(snapshot).await?;
        if !self.shared.store_health.memory_indexes.has_suspect(&state) {
            return Ok(self.past_view(&Log::flushed(Arc::new(state)), &newest_view));
        }
        // If the request times out, the next one finds the result.
        let namespace = Arc::clone(self);
        let rebuild = async move {
            namespace.shared.replace_damaged_indexes(&mut state).await?;
            Ok(namespace.past_view(&Log::flushed(Arc::new(state)), &newest_view))
        };
        self.shared.run_detached(rebuild.boxed()).await
    }

    /// Builds and caches the view of a historical log.
    fn past_view(&self, log: &Log, newest_view: &View) -> Arc<View> {
        self.shared.metrics.query.past_states_total.inc();
        self.shared.keys.note_files(&log.state);
        let view = Arc::new(View::from_log(
            log,
            Some(newest_view),
            &self.shared.index_storage(),
        ));
        self.cache_past_view(&view);
        view
    }

    /// Caches a view for a while.
    pub(crate) fn cache_past_view(&self, view: &Arc<View>) {
        let now = self.shared.clock.monotonic_ms();
        self.shared.past_views.keep(self.id(), view, now);
    }
}

/// Looks up a snapshot. Errors: `NotFound`.
pub(crate) fn snapshot_in(
    state: &State,
    namespace: &NamespaceName,
    name: &str,
) -> Result<Snapshot> {
    state.snapshots.get(name).copied().ok_or_else(|| {
        let message = format!("namespace `{namespace}` has no snapshot `{name}`");
        Error::new(ErrorKind::NotFound, Code::SnapshotNotFound, message)
    })
}

/// The error for a state that is no longer retained.
pub(crate) fn not_retained(name: &NamespaceName, seq: WalSeq, newest_seq: WalSeq) -> Error {
    not_retained_at_error(name, seq, newest_seq).with_fact(Fact::Seq(seq))
}

fn not_retained_at_error(
    name: &NamespaceName,
    point: impl std::fmt::Display,
    newest_seq: WalSeq,
) -> Error {
    Error::new(
        ErrorKind::Gone,
        Code::StateNotRetained,
        format!("the state of namespace `{name}` at {point} is no longer retained: restart from the newest state, at {newest_seq}"),
    )
    .with_fact(Fact::NewestSeq(newest_seq))
}

/// The error for position 0, which precedes the namespace.
fn not_created_error(name: &NamespaceName, newest_state: &State) -> Error {
    let created_at = newest_state.created_at.to_rfc3339();
    Error::new(
        ErrorKind::Gone,
        Code::StateNotRetained,
        format!("namespace `{name}` did not exist at that point: it was created at {created_at}"),
    )
    .with_fact(Fact::NewestSeq(newest_state.seq))
    .with_fact(Fact::Seq(WalSeq(0)))
}

fn not_reached_error(seq: WalSeq, newest_seq: WalSeq) -> Error {
    Error::new(
        ErrorKind::InvalidRequest,
        Code::AsOfNotReached,
        format!("`as_of.seq` lies in the future: expected at most {newest_seq}, found {seq}"),
    )
    .with_fact(Fact::NewestSeq(newest_seq))
}
