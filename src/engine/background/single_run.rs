//! A single run over a bucket that does what the background loops would, for servers that have none.
//!
//! Any work may outlast the run, so no kind of work waits for the end of another. The visits for dirty hints (`visit.rs`), the sweep
//! over all names (`sweep.rs`) and the reaper run side by side. Merges, index builds and backfills (`long_work.rs`) compete with them
//! for permits, so they begin afterwards, or at half time. Hints and long work are taken in random order, so that one namespace cannot
//! be ahead of another in every run. Unfinished work leaves a hint. Runs may overlap with each other and with any server.

mod long_work;
mod sweep;
mod visit;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;

use futures::future::{join, join3};
use futures::stream::{self, StreamExt};

use self::long_work::LongWork;
use super::Jobs;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::{dirty, path};
use crate::maintain;
use crate::runtime::clock::within_ms;
use crate::types::lock::Mutex;
use crate::types::{NamespaceId, NamespaceName};
use crate::{boxed, store};

/// Namespaces that each kind of work handles at once. Their merges and builds still take turns.
const NAMESPACES_AT_ONCE: usize = 8;
/// Hints read or deleted at once.
const HINT_CONCURRENCY: usize = 32;

/// The limits of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunOptions {
    /// The time after which it stops waiting for its work, milliseconds.
    pub time_limit_ms: u64,
    /// The least time between the end of a sweep and the next, milliseconds.
    pub sweep_interval_ms: u64,
}

/// The work of a run.
#[derive(Debug, Default)]
pub struct RunReport {
    /// Namespaces whose purges, flush, erasure, garbage collection and backup were done.
    pub namespaces: u64,
    /// Tails that were flushed.
    pub flushes: u64,
    /// Merges of segments.
    pub merges: u64,
    /// Objects that were deleted as garbage.
    pub deleted_objects: u64,
    /// Whether all namespaces have now been visited, in this run or since an earlier one.
    pub has_swept: bool,
    /// Whether work was left at the time limit.
    pub is_out_of_time: bool,
    /// The namespaces whose work failed, each with its first error.
    pub failures: Vec<(NamespaceName, Error)>,
    /// The namespaces with a backfill that must wait, such as for its provider or its quota, and that the next run takes up.
    pub waiting_backfills: Vec<NamespaceName>,
    /// The reasons for which deleted values may have outlived the erasure deadline.
    pub missed_deadlines: Vec<Error>,
}

/// A kind of work that a run may leave unfinished in a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum WorkKind {
    Visit,
    Merges,
    Backfills,
}

/// A run in progress.
struct Run<'a> {
    jobs: &'a Jobs,
    /// The time limit, on the monotonic clock.
    ends_at_ms: u64,
    report: Mutex<RunReport>,
    /// The names whose visits have begun, for a hint or in the sweep.
    visited_names: Mutex<BTreeSet<NamespaceName>>,
    /// The work that needs a hint for the next run if this run ends now.
    unfinished_work: Mutex<BTreeMap<(NamespaceName, WorkKind), NamespaceId>>,
    /// The namespaces in which a visit found erasure due, more than a deadline after the last round.
    overdue_names: Mutex<BTreeSet<NamespaceName>>,
    long_work: Mutex<LongWork>,
}

impl Jobs {
    /// Does the work that is due in the bucket. Work that outlasts the limit goes on until the engine drains.
    ///
    /// Errors: `Unavailable` if the bucket cannot be listed. Those of single namespaces are in the report.
    #[boxed]
    pub async fn run_once(&self, options: RunOptions) -> Result<RunReport> {
        let shared = &self.shared;
        let began_ms = shared.clock.monotonic_ms();
        // Before any visit, which must see the writes that a spent hint stands for.
        let (spent_keys, hinted_names) = read_hints(&*shared.bucket).await?;
        let hinted_work = hinted_names
            .iter()
            .map(|(id, name)| ((name.clone(), WorkKind::Visit), *id));
        let run = Run {
            jobs: self,
            ends_at_ms: began_ms.saturating_add(options.time_limit_ms),
            report: Mutex::default(),
            visited_names: Mutex::default(),
            unfinished_work: Mutex::new(hinted_work.collect()),
            overdue_names: Mutex::default(),
            long_work: Mutex::default(),
        };
        let hinted_names = hinted_names.into_values().collect();
        let outcome = run.work(hinted_names, options.sweep_interval_ms).await;
        let unfinished_work = run.unfinished_work.into_inner().into_iter();
        let unfinished_names = unfinished_work.map(|((name, _), id)| (id, name));
        shared.put_dirty_hints(unfinished_names.collect()).await?;
        maintain::delete_objects(shared, spent_keys).await?;
        outcome?;
        Ok(run.report.into_inner())
    }
}

impl Run<'_> {
    /// Gives each kind of work its turn.
    #[boxed]
    async fn work(&self, hinted_names: Vec<NamespaceName>, sweep_interval_ms: u64) -> Result<()> {
        let urgent_work = join3(
            self.visit_hinted(hinted_names),
            self.sweep(sweep_interval_ms),
            self.reap(),
        );
        let mut urgent_work = pin!(urgent_work);
        let outcomes = match within_ms(self.remaining_ms() / 2, &mut urgent_work).await {
            Some(outcomes) => outcomes,
            None => join(urgent_work, self.do_long_work()).await.0,
        };
        self.do_long_work().await;
        let ((), sweep_outcome, reap_outcome) = outcomes;
        if let Some(sweep_age) = sweep_outcome? {
            self.check_sweep_age(sweep_age);
        }
        reap_outcome
    }

    async fn visit_hinted(&self, mut names: Vec<NamespaceName>) {
        self.shuffle(&mut names);
        let visit = |name: NamespaceName| async move {
            self.visit(&name).await;
        };
        let visits = stream::iter(names).for_each_concurrent(NAMESPACES_AT_ONCE, visit);
        visits.await;
    }

    /// Removes the deleted namespaces whose undelete period is over.
    async fn reap(&self) -> Result<()> {
        let options = &self.jobs.shared.options;
        if !options.gc.enabled {
            return Ok(());
        }
        let catalog = Arc::clone(&self.jobs.catalog);
        let reaping = self.in_time(async move { catalog.reap_with_failures(false).await });
        let Some((reap_report, failures)) = reaping.await.transpose()? else {
            return Ok(());
        };
        let mut report = self.report.lock();
        report.deleted_objects += reap_report.objects;
        for (id, error) in failures {
            // A revoked key makes the values unreadable, and only its owner can enable it again.
            if options.erasure_deadline.is_some() && error.code() != Code::EncryptionKeyUnavailable
            {
                let subject = format!("deleted namespace {id} was not removed");
                report.missed_deadlines.push(error.within(&subject));
            }
        }
        Ok(())
    }

    fn shuffle<T>(&self, items: &mut [T]) {
        items.sort_by_cached_key(|_| self.jobs.shared.entropy.next_u128());
    }

    fn remaining_ms(&self) -> u64 {
        if self.report.lock().is_out_of_time {
            return 0;
        }
        let now_ms = self.jobs.shared.clock.monotonic_ms();
        self.ends_at_ms.saturating_sub(now_ms)
    }

    /// Runs work on a task of its own, which can give up its claims when the engine drains. `None` at the time limit.
    async fn in_time<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Option<Result<T>> {
        let outcome = match self.remaining_ms() {
            0 => None,
            remaining_ms => within_ms(remaining_ms, self.jobs.catalog.detach(work)).await,
        };
        self.report.lock().is_out_of_time |= outcome.is_none();
        outcome
    }

    /// Runs one step of the work in a namespace, and reports its failure. `None` if the step has failed or is out of time.
    ///
    /// A namespace that was deleted meanwhile has no work, so its steps give their default.
    async fn step<T: Default + Send + 'static>(
        &self,
        name: &NamespaceName,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Option<T> {
        match self.in_time(work).await? {
            Ok(value) => Some(value),
            Err(error) if error.code() == Code::NamespaceNotFound => Some(T::default()),
            Err(error) => {
                let failures = &mut self.report.lock().failures;
                if failures.iter().all(|(failed_name, _)| failed_name != name) {
                    failures.push((name.clone(), error));
                }
                None
            }
        }
    }

    fn mark_unfinished(&self, name: &NamespaceName, kind: WorkKind, id: NamespaceId) {
        self.unfinished_work.lock().insert((name.clone(), kind), id);
    }

    fn mark_finished(&self, name: &NamespaceName, kind: WorkKind) {
        self.unfinished_work.lock().remove(&(name.clone(), kind));
    }
}

/// Reads the dirty hints. Returns the keys of those that are spent once their namespaces are flushed, and those namespaces.
async fn read_hints(
    bucket: &dyn store::Bucket,
) -> Result<(Vec<String>, BTreeMap<NamespaceId, NamespaceName>)> {
    let listing = bucket
        .list(
            path::DIRTY,
            None,
            Some(crate::types::limits::HINTS_LISTED_MAX),
        )
        .await?;
    let keys = listing.into_iter().map(|hint| hint.key);
    let keys: Vec<String> = keys.filter(|key| path::parse_dirty(key).is_ok()).collect();
    let read =
        |key: String| async move { (store::read_decoded(bucket, &key, dirty::decode).await, key) };
    let mut hints = stream::iter(keys).map(read).buffered(HINT_CONCURRENCY);
    let (mut spent_keys, mut names) = (Vec::new(), BTreeMap::new());
    while let Some((hint, key)) = hints.next().await {
        match hint {
            Ok(hint) => {
                let namespaces = hint.into_iter().flat_map(|hint| hint.namespaces);
                names.extend(namespaces.map(|dirty| (dirty.namespace, dirty.name)));
            }
            Err(error) if error.kind() == ErrorKind::Corrupted => {}
            // A newer release may know it.
            Err(error) if error.code() == Code::UnknownFormat => continue,
            Err(error) => return Err(error),
        }
        spent_keys.push(key);
    }
    Ok((spent_keys, names))
}
