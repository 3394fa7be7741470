//! Opens the namespace of a name: from the position at which this node closed it, from the name's hint, or from a manifest.
//!
//! Only a live log counts, and a live log is the one that its name points to (`lsm::naming`). So a remembered position is as safe
//! as a handle that has stayed open.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, FusedFuture, Shared};

use super::Catalog;
use super::lifecycle::revive_log;
use super::name::{self, FirstLook, NameBinding};
use crate::boxed;
use crate::error::{Code, Error, Result};
use crate::format::record::Hint;
use crate::lsm::State;
use crate::lsm::naming::{self, Step};
use crate::lsm::state::Lifecycle;
use crate::namespace::{
    FreshView, Namespace, SlotCopies, Speculation, TailAnchor, TailLoad, View, load_tail, open_log,
    while_proving,
};
use crate::runtime::clock::within_ms;
use crate::store::StoreKind;
use crate::types::{NamespaceId, NamespaceName};
use crate::wal::Proof;

/// Attempts per request when the name is concurrently rebound.
pub(super) const LOOKUP_ATTEMPTS_MAX: u32 = 5;

/// The memory of a remembered position: a base, and so much for each segment, attribute and remembered request.
const POSITION_BYTES: usize = 1 << 10;
const SEGMENT_BYTES: usize = 2 << 10;
const ATTRIBUTE_BYTES: usize = 256;
const REQUEST_BYTES: usize = 128;

/// A position in a log, from which its namespace can be opened.
#[derive(Debug, Clone)]
struct LogPosition {
    id: NamespaceId,
    /// The name record that led to the log.
    record: u64,
    state: Arc<State>,
    proof: Proof,
}

/// The fetch of footers that runs beside the reads of the log.
type FooterFetch<'a> = Shared<BoxFuture<'a, ()>>;

/// An open namespace, and the result already computed for the caller, if any.
pub(crate) struct NamespaceLookup<T> {
    pub(crate) namespace: Arc<Namespace>,
    /// The newest view, if this call opened the namespace.
    pub(crate) opened: Option<FreshView<T>>,
}

impl<T> NamespaceLookup<T> {
    pub(super) fn open(namespace: Arc<Namespace>) -> Self {
        Self {
            namespace,
            opened: None,
        }
    }

    fn opened(namespace: Arc<Namespace>, view: Arc<View>, early_result: Option<T>) -> Self {
        Self {
            namespace,
            opened: Some(FreshView {
                view,
                early: early_result,
            }),
        }
    }
}

fn memory_key(name: &NamespaceName) -> String {
    format!("closed/{name}")
}

impl Catalog {
    /// Keeps the position of a namespace that is being closed, while the cache has room.
    pub(super) fn remember(&self, namespace: &Namespace) {
        let view = namespace.view();
        let state = &view.state;
        // Only the birth record shows that a key is revoked. A stale state may hold erased values, and a stopped log must be read again.
        if state.life != Lifecycle::Live
            || state.encryption_key().is_some()
            || namespace.predates_clearing()
            || namespace.is_stopped()
        {
            return;
        }
        let n_bytes = POSITION_BYTES
            + SEGMENT_BYTES * state.segments.len()
            + ATTRIBUTE_BYTES * state.schema.attributes.len()
            + REQUEST_BYTES * state.keyed.len()
            + state.batches.capacity() * size_of::<(u64, u128)>();
        let position = LogPosition {
            id: namespace.id(),
            record: namespace.binding_record(state),
            state: Arc::clone(state),
            proof: view.proof(),
        };
        let key = memory_key(&namespace.name);
        (self.shared.cache).remember(&key, Arc::new(position), n_bytes as u64);
    }

    /// Opens a name at its remembered position, which it forgets. Returns `None` unless that is still the end of a live log: the
    /// hint is nearer to the end than a position of any age.
    #[boxed]
    pub(super) async fn reopen<T: Send>(
        &self,
        name: &NamespaceName,
        work: Option<&dyn Speculation<T>>,
    ) -> Option<NamespaceLookup<T>> {
        let position = self.shared.cache.recall::<LogPosition>(&memory_key(name))?;
        let footers = self.fetch_footers(Some(&position.state), work);
        let copies = SlotCopies {
            cache: &self.shared.cache,
            salt: self.started_at.0.cast_unsigned(),
        };
        let opening = async {
            let position = LogPosition::clone(&position);
            let (namespace, anchor) = self.open_at(name, position, Some(copies)).await?;
            let view = namespace.view();
            let proof =
                async { futures::try_join!(namespace.is_current(), anchor.holds(&namespace.wal)) };
            let holds = |proof: &(bool, bool)| *proof == (true, true);
            let run = async {
                footers.clone().await;
                work?.speculate(&namespace, &view).await
            };
            // The ordinary way meets any error again, and records it.
            let (proof, early_result) = while_proving(proof, holds, run.boxed()).await.ok()?;
            holds(&proof).then(|| NamespaceLookup::opened(namespace, view, early_result.flatten()))
        };
        let lookup = futures::join!(opening, footers.clone()).0?;
        self.shared.metrics.namespace.reopened_total.inc();
        Some(lookup)
    }

    /// Opens an incarnation in any lifecycle state, without registering it.
    pub(crate) async fn open_incarnation(
        &self,
        name: &NamespaceName,
        id: NamespaceId,
        record: u64,
    ) -> Result<Arc<Namespace>> {
        let (shared, wal) = (Arc::clone(&self.shared), self.shared.wal(id));
        let began_ms = shared.clock.monotonic_ms();
        let log = open_log(&shared, &wal, None).await?;
        let name_record = (name.clone(), record);
        Ok(Namespace::new(shared, name_record, wal, log, began_ms))
    }

    /// Opens the incarnation a name resolves to. The inner `Err` is the number of the record that would create one.
    #[boxed]
    pub(super) async fn resolve_live<T: Send>(
        &self,
        name: &NamespaceName,
        work: Option<&dyn Speculation<T>>,
    ) -> Result<std::result::Result<NamespaceLookup<T>, u64>> {
        let lookup = self.resolve(name, work).await;
        self.shared
            .store_health
            .unreadable_namespaces
            .record_outcome(name, &lookup);
        lookup
    }

    async fn resolve<T: Send>(
        &self,
        name: &NamespaceName,
        work: Option<&dyn Speculation<T>>,
    ) -> Result<std::result::Result<NamespaceLookup<T>, u64>> {
        for _ in 0..LOOKUP_ATTEMPTS_MAX {
            let look = name::look(&*self.shared.bucket, name).await?;
            let (binding, hinted_lookup) = self.open_from_hint(name, look, work).await?;
            let (id, record, is_restore) = match binding {
                NameBinding::Nothing { next_record } => return Ok(Err(next_record)),
                NameBinding::Live {
                    id,
                    record,
                    is_restore,
                } => (id, record, is_restore),
            };
            let lookup = match hinted_lookup {
                Some(lookup) => lookup,
                None => {
                    let open_result = self.open_incarnation(name, id, record).await?;
                    let view = open_result.view();
                    NamespaceLookup::opened(open_result, view, None)
                }
            };
            let state = Arc::clone(&lookup.namespace.view().state);
            // Complete any interrupted delete or undelete, then resolve again.
            match naming::next_step(record, is_restore, &state) {
                Step::Serve => return Ok(Ok(lookup)),
                Step::FreeName(next_record) => self.free_name(name, id, next_record, None).await?,
                Step::Revive(record) => match revive_log(&lookup.namespace, record).await {
                    Err(error) if error.code() != Code::NamespaceReaped => return Err(error),
                    _ => {}
                },
            }
        }
        Err(Error::unavailable(format!(
            "namespace `{name}` was created and dropped {LOOKUP_ATTEMPTS_MAX} times during this request"
        )))
    }

    /// Finds the binding of a name, and opens its incarnation if the hint is of that one and matches the log.
    async fn open_from_hint<T: Send>(
        &self,
        name: &NamespaceName,
        look: FirstLook,
        work: Option<&dyn Speculation<T>>,
    ) -> Result<(NameBinding, Option<NamespaceLookup<T>>)> {
        let record = look.newest_record;
        let position = look.hint.map(|Hint { namespace, state }| LogPosition {
            id: namespace,
            record,
            state: Arc::new(state),
            proof: Proof::default(),
        });
        let hinted_id = position.as_ref().map(|position| position.id);
        let footers = self.fetch_footers(position.as_ref().map(|position| &position.state), work);
        let binding = async {
            match look.binding {
                Some(binding) => Ok(binding),
                None => name::read_binding(&*self.shared.bucket, name, record, hinted_id).await,
            }
        };
        let unverified = async { self.open_at(name, position?, None).await };
        let opening = async {
            let (binding, unverified) = futures::join!(binding, unverified);
            let binding = binding?;
            let lookup = match (&binding, unverified) {
                (NameBinding::Live { id, .. }, Some((namespace, anchor)))
                    if namespace.id() == *id =>
                {
                    verify(namespace, &anchor, footers.clone(), work).await?
                }
                _ => None,
            };
            Ok((binding, lookup))
        };
        futures::join!(opening, footers.clone()).0
    }

    /// Fetches what `work` will need first of the segments of a state, if the store is remote.
    fn fetch_footers<T>(
        &self,
        state: Option<&Arc<State>>,
        work: Option<&dyn Speculation<T>>,
    ) -> FooterFetch<'_> {
        let plan = state.zip(work).map(|(state, work)| {
            let prefetch = work.prefetch(&state.schema).among(state);
            (Arc::clone(state), prefetch)
        });
        let fetch = async move {
            if let Some((state, prefetch)) = plan
                && self.shared.bucket.kind() == StoreKind::Http
            {
                self.shared.open_segments(&state, &prefetch).await;
            }
        };
        fetch.boxed().shared()
    }

    /// Opens an incarnation at a position that is not verified yet. Returns `None` if its tail cannot be read.
    async fn open_at(
        &self,
        name: &NamespaceName,
        position: LogPosition,
        copies: Option<SlotCopies<'_>>,
    ) -> Option<(Arc<Namespace>, TailAnchor)> {
        let wal = self.shared.wal(position.id);
        match load_tail(&wal, Arc::unwrap_or_clone(position.state), copies).await {
            Ok(TailLoad::Loaded(mut log, anchor)) => {
                log.proof = position.proof;
                let name_record = (name.clone(), position.record);
                // A time of 0 marks the view as never proven.
                let namespace = Namespace::new(Arc::clone(&self.shared), name_record, wal, *log, 0);
                Some((namespace, anchor))
            }
            Ok(TailLoad::MissingSlot(_)) | Err(_) => None,
        }
    }
}

/// Catches up a namespace that was opened at a position, while running `work` on it. `None` if the position does not match the log.
async fn verify<T: Send>(
    namespace: Arc<Namespace>,
    anchor: &TailAnchor,
    footers: FooterFetch<'_>,
    work: Option<&dyn Speculation<T>>,
) -> Result<Option<NamespaceLookup<T>>> {
    let guessed_view = namespace.view();
    let newest_view =
        async { futures::try_join!(namespace.refresh(), anchor.holds(&namespace.wal)) };
    let is_guess_current =
        |(view, anchor_holds): &(Arc<View>, bool)| *anchor_holds && view.seq == guessed_view.seq;
    let ((view, anchor_holds), early_result) = match work {
        Some(work) => {
            let clock = &namespace.shared.clock;
            let run = async {
                footers.await;
                work.speculate(&namespace, &guessed_view).await
            };
            let mut run = run.boxed().fuse();
            let began_ms = clock.monotonic_ms();
            let outcome = while_proving(newest_view, is_guess_current, (&mut run).boxed()).await?;
            let (view, anchor_holds) = &outcome.0;
            if *anchor_holds
                && !run.is_terminated()
                && namespace.shared.bucket.kind() == StoreKind::Http
            {
                // The run on the newest view needs mostly the same bytes, so those in flight are awaited while it finds its live rows.
                let run = within_ms(clock.monotonic_ms().saturating_sub(began_ms), run);
                drop(futures::join!(run, namespace.live_rows(view)));
            }
            outcome
        }
        None => (newest_view.await?, None),
    };
    Ok(anchor_holds
        .then(|| NamespaceLookup::opened(Arc::clone(&namespace), view, early_result.flatten())))
}
