//! The sweep of a run over all names. A sweep that runs out of time leaves its place in the bucket, for the next run.

use futures::stream::{self, StreamExt};

use super::{NAMESPACES_AT_ONCE, Run};
use crate::boxed;
use crate::error::{Error, Result};
use crate::format::path;
use crate::types::{NamespaceName, Timestamp};

/// The advisory record of the last sweep. Format: `docs/format/paths.md`.
#[derive(Debug, Default)]
struct SweepRecord {
    has_ended: bool,
    /// The last name that an unfinished sweep has passed.
    place: Option<NamespaceName>,
    /// The time at which a sweep last ended, or else the first began.
    since: Option<Timestamp>,
}

impl SweepRecord {
    fn parse(text: &str) -> Self {
        let mut record = Self::default();
        let mut words = text.split(' ');
        while let Some((word, value)) = words.next().zip(words.next()) {
            match word {
                "after" => record.place = NamespaceName::parse(value).ok(),
                "ended" | "since" => {
                    record.has_ended = word == "ended";
                    record.since = value.parse().ok().map(Timestamp);
                }
                _ => {}
            }
        }
        record
    }
}

/// The time for which a namespace may have gone without a visit.
#[derive(Debug, Clone, Copy)]
pub(super) struct SweepAge {
    ms: u64,
}

impl Run<'_> {
    /// Goes on with an unfinished sweep, or begins one if the last has ended `interval_ms` ago or the erasure deadline needs one.
    ///
    /// Returns `None` if no sweep was due.
    #[boxed]
    pub(super) async fn sweep(&self, interval_ms: u64) -> Result<Option<SweepAge>> {
        let shared = &self.jobs.shared;
        let deadline = shared.options.erasure_deadline;
        let check_ms = deadline.map_or(u64::MAX, |deadline| deadline.check_interval_ms());
        let stored = shared.bucket.get(path::SWEEP).await?.found();
        let text = stored
            .as_ref()
            .and_then(|stored| str::from_utf8(&stored.bytes).ok());
        let record = SweepRecord::parse(text.unwrap_or_default());
        let now = stored.as_ref().and_then(|stored| stored.store_date);
        let now = now.unwrap_or_else(|| shared.clock.now());
        let since = record.since.unwrap_or(now);
        let age_ms = now.0.abs_diff(since.0);
        if record.has_ended && record.since.is_some() && age_ms < interval_ms.min(check_ms) {
            return Ok(None);
        }
        let place = self.visit_names_after(record.place).await?;
        let text = match place {
            _ if self.report.lock().has_swept => format!("ended {}", now.0),
            Some(name) => format!("after {name} since {}", since.0),
            None => format!("since {}", since.0),
        };
        shared.bucket.put(path::SWEEP, text.into()).await?;
        Ok(Some(SweepAge { ms: age_ms }))
    }

    /// Visits the names after `place`, until their end or the time limit. Returns the place for the next run.
    async fn visit_names_after(
        &self,
        mut place: Option<NamespaceName>,
    ) -> Result<Option<NamespaceName>> {
        let mut pager = self.jobs.catalog.names("").after(place.clone());
        let mut is_first_page = true;
        while self.remaining_ms() > 0
            && let Some(names) = pager.next().await?
        {
            // One namespace that takes too long must not keep every run from those after it.
            let n_given_up = usize::from(is_first_page && self.remaining_ms() > 0);
            is_first_page = false;
            let first_unfinished = self.visit_page(&names).await;
            let n_passed = first_unfinished.map_or(names.len(), |n_done| n_done.max(n_given_up));
            if n_passed == names.len() && pager.has_ended() {
                place = None;
            } else if n_passed > 0 {
                place = Some(names[n_passed - 1].clone());
            }
            if first_unfinished.is_some() {
                break;
            }
            if pager.has_ended() {
                self.report.lock().has_swept = true;
                return Ok(None);
            }
        }
        self.report.lock().is_out_of_time = true;
        Ok(place)
    }

    /// Visits a page of namespaces. Returns the position of the first that the time limit has cut short, if any.
    async fn visit_page(&self, names: &[NamespaceName]) -> Option<usize> {
        let visit = |(position, name): (usize, NamespaceName)| async move {
            let is_cut_short = self.visit(&name).await;
            is_cut_short.then_some(position)
        };
        let visits = stream::iter(names.iter().cloned()).enumerate().map(visit);
        let visits = visits.buffer_unordered(NAMESPACES_AT_ONCE);
        let positions: Vec<Option<usize>> = visits.collect().await;
        positions.into_iter().flatten().min()
    }

    /// Reports sweeps that are too far apart for the erasure deadline, in which a value needs two visits: for its round and its cut.
    ///
    /// A whole sweep that finds nothing overdue shows that nothing has changed, or that servers have done the work.
    pub(super) fn check_sweep_age(&self, age: SweepAge) {
        let Some(deadline) = self.jobs.shared.options.erasure_deadline else {
            return;
        };
        if age.ms <= deadline.total_ms / 2 {
            return;
        }
        let overdue_name = self.overdue_names.lock().first().cloned();
        let mut report = self.report.lock();
        let subject = match overdue_name {
            Some(name) => format!("namespace `{name}` was overdue"),
            None if report.has_swept => return,
            None => "not all namespaces were visited".to_owned(),
        };
        report.missed_deadlines.push(Error::unavailable(format!(
            "{subject}: expected a sweep every {} ms, found none for {} ms: run `elacsym maintain` more often, or raise `--time-limit`",
            deadline.check_interval_ms(),
            age.ms
        )));
    }
}
