//! A single run over a bucket that does what the background loops would, for servers that have none.
//!
//! A run visits the namespaces that dirty hints name, and then sweeps over all. A sweep that runs out of time leaves its place in the
//! bucket, for the next run. Runs may overlap with each other and with any server.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::stream::{self, StreamExt};

use super::Jobs;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::{dirty, path};
use crate::history::backup::Backups;
use crate::maintain::erasure::meet_deadline;
use crate::maintain::{self, FlushOutcome};
use crate::namespace::{Namespace, flushed_seq_if_dirty};
use crate::runtime::clock::within_ms;
use crate::types::lock::Mutex;
use crate::types::{NamespaceId, NamespaceName};
use crate::write::expiry;
use crate::{boxed, store};

/// Names per listing.
const NAMES_PER_PAGE: usize = 500;
/// Namespaces visited at once. Their merges and builds still take turns.
const VISITS_AT_ONCE: usize = 8;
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
    /// Namespaces whose due work was done.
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
    /// The namespaces whose work failed.
    pub failures: Vec<(NamespaceName, Error)>,
}

/// A run in progress.
struct Run<'a> {
    jobs: &'a Jobs,
    deadline_ms: u64,
    report: Mutex<RunReport>,
    /// The names that it has begun to visit for a hint.
    hinted_names: BTreeSet<NamespaceName>,
}

/// The work in one namespace.
#[derive(Default)]
struct Visit {
    flushes: u64,
    merges: u64,
    deleted_objects: u64,
    /// Whether rows have arrived that no later hint need name.
    is_dirty: bool,
}

/// The state in which a visit leaves a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum VisitOutcome {
    /// Without unflushed rows, or gone.
    Flushed,
    /// With new rows, or with work that has failed.
    Dirty,
    OutOfTime,
}

impl Jobs {
    /// Does the work that is due in the bucket. Work that outlasts the limit goes on until the engine drains.
    ///
    /// Errors: `Unavailable` if the bucket cannot be listed. Those of single namespaces are in the report.
    #[boxed]
    pub async fn run_once(&self, options: RunOptions) -> Result<RunReport> {
        let shared = &self.shared;
        let mut run = Run {
            jobs: self,
            deadline_ms: shared
                .clock
                .monotonic_ms()
                .saturating_add(options.time_limit_ms),
            report: Mutex::default(),
            hinted_names: BTreeSet::new(),
        };
        run.follow_hints().await?;
        let check_ms = shared
            .options
            .erasure_deadline
            .map(|deadline| deadline.check_interval_ms());
        run.sweep(options.sweep_interval_ms.min(check_ms.unwrap_or(u64::MAX)))
            .await?;
        if shared.options.gc.enabled {
            let catalog = Arc::clone(&self.catalog);
            let reaping = run.in_time(async move { catalog.reap(false).await }).await;
            run.report.lock().deleted_objects +=
                reaping.transpose()?.map_or(0, |report| report.objects);
        }
        Ok(run.report.into_inner())
    }

    /// Does all that is due in one namespace. The cheap and urgent steps come first.
    #[boxed]
    async fn visit(&self, name: &NamespaceName) -> Result<Visit> {
        let (options, mut visit) = (&self.shared.options, Visit::default());
        let Some(namespace) = self.catalog.peek(name).await? else {
            return Ok(visit);
        };
        if options.maintenance_ms > 0 {
            expiry::maintain_hidden(&namespace).await?;
        }
        visit.flushes += flush_if_dirty(&namespace).await?;
        visit.merges = maintain::merge_and_index(&namespace).await?;
        if let Some(deadline) = options.erasure_deadline {
            meet_deadline(&namespace, deadline).await?;
        }
        if options.gc.enabled {
            visit.deleted_objects = maintain::collect(&namespace, false).await?.objects;
        }
        Backups::new(&self.catalog)
            .back_up_if_scheduled(name)
            .await?;
        if self.finish_backfills(&namespace).await {
            visit.flushes += flush_if_dirty(&namespace).await?;
        }
        // A writer that has not seen the flush writes no new hint. The flush's own commit has brought such writes into the view.
        visit.is_dirty = flushed_seq_if_dirty(&namespace.view()).is_some();
        Ok(visit)
    }
}

async fn flush_if_dirty(namespace: &Arc<Namespace>) -> Result<u64> {
    if flushed_seq_if_dirty(&namespace.view()).is_none() {
        return Ok(0);
    }
    Ok(matches!(maintain::flush(namespace).await?, FlushOutcome::Done(_)).into())
}

impl Run<'_> {
    fn remaining_ms(&self) -> u64 {
        let now_ms = self.jobs.shared.clock.monotonic_ms();
        self.deadline_ms.saturating_sub(now_ms)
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

    async fn visit(&self, name: NamespaceName) -> VisitOutcome {
        let (jobs, visited_name) = (self.jobs.clone(), name.clone());
        let outcome = self
            .in_time(async move { jobs.visit(&visited_name).await })
            .await;
        let mut report = self.report.lock();
        match outcome {
            None => VisitOutcome::OutOfTime,
            Some(Ok(visit)) => {
                report.namespaces += 1;
                report.flushes += visit.flushes;
                report.merges += visit.merges;
                report.deleted_objects += visit.deleted_objects;
                match visit.is_dirty {
                    true => VisitOutcome::Dirty,
                    false => VisitOutcome::Flushed,
                }
            }
            Some(Err(error)) if error.code() == Code::NamespaceNotFound => VisitOutcome::Flushed,
            Some(Err(error)) => {
                report.failures.push((name, error));
                VisitOutcome::Dirty
            }
        }
    }

    /// Visits the namespaces that hints name, and replaces those hints by one for what is left.
    async fn follow_hints(&mut self) -> Result<()> {
        let shared = &self.jobs.shared;
        let (keys, names) = read_hints(&*shared.bucket).await?;
        let this = &*self;
        let visit = |(id, name): (NamespaceId, NamespaceName)| async move {
            (this.visit(name.clone()).await != VisitOutcome::Flushed).then_some((id, name))
        };
        let visits = stream::iter(names.clone())
            .map(visit)
            .buffered(VISITS_AT_ONCE);
        let unfinished: Vec<Option<_>> = visits.collect().await;
        shared
            .put_dirty_hints(unfinished.into_iter().flatten().collect())
            .await?;
        maintain::delete_objects(&*shared.bucket, keys, HINT_CONCURRENCY).await?;
        self.hinted_names = names.into_values().collect();
        Ok(())
    }

    /// Goes on with an unfinished sweep, or begins one if the last has ended `interval_ms` ago.
    async fn sweep(&self, interval_ms: u64) -> Result<()> {
        let (shared, catalog) = (&self.jobs.shared, &self.jobs.catalog);
        let stored = shared.bucket.get(path::SWEEP).await?.found();
        let text = stored
            .as_ref()
            .and_then(|stored| str::from_utf8(&stored.bytes).ok());
        let now = stored.as_ref().and_then(|stored| stored.store_date);
        let now = now.unwrap_or_else(|| shared.clock.now());
        let ended_at = text.and_then(|text| text.strip_prefix("ended ")?.parse::<i64>().ok());
        if ended_at.is_some_and(|ended_at| now.0.abs_diff(ended_at) < interval_ms) {
            return Ok(());
        }
        let mut place =
            text.and_then(|text| NamespaceName::parse(text.strip_prefix("after ")?).ok());
        let mut is_first_page = true;
        while self.remaining_ms() > 0 {
            let page = catalog.list("", place.as_ref(), NAMES_PER_PAGE).await?;
            // One namespace that takes too long must not keep every run from those after it.
            let n_given_up = usize::from(is_first_page && self.remaining_ms() > 0);
            is_first_page = false;
            let Some(n_done) = self.visit_page(&page.names).await else {
                place = page.next_after;
                if place.is_some() {
                    continue;
                }
                self.report.lock().has_swept = true;
                return self.put_place(format!("ended {}", now.0)).await;
            };
            place = match n_done.max(n_given_up) {
                0 => place,
                n_passed if n_passed == page.names.len() => page.next_after,
                n_passed => page.names.get(n_passed - 1).cloned(),
            };
            break;
        }
        self.report.lock().is_out_of_time = true;
        match place {
            Some(name) => self.put_place(format!("after {name}")).await,
            None => Ok(shared.bucket.delete(path::SWEEP).await?),
        }
    }

    /// Visits the namespaces that no hint has named. Returns the position of the first that the time limit has cut short, if any.
    async fn visit_page(&self, names: &[NamespaceName]) -> Option<usize> {
        let visit = |(position, name): (usize, NamespaceName)| async move {
            let is_hinted = self.hinted_names.contains(&name);
            (!is_hinted && self.visit(name).await == VisitOutcome::OutOfTime).then_some(position)
        };
        let visits = stream::iter(names.iter().cloned()).enumerate().map(visit);
        let positions: Vec<Option<usize>> = visits.buffer_unordered(VISITS_AT_ONCE).collect().await;
        positions.into_iter().flatten().min()
    }

    async fn put_place(&self, text: String) -> Result<()> {
        let bucket = &self.jobs.shared.bucket;
        Ok(bucket.put(path::SWEEP, text.into()).await?)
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
