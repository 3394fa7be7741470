//! The CPU pool, to which futures offload long computations.
//!
//! Each kind of work has a lane with threads of its own, so that no job waits in line behind a longer kind. Short queries have the
//! normal priority. The other lanes have lower ones, and still advance while queries fill every core.

mod lane;
mod queue;
#[cfg(test)]
mod tests;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use futures::future::try_join_all;

use self::lane::{ErasedOutput, ErasedWork, JobOutcome, Lane, panic_error, run_allowed};
use super::fairness::{CpuShare, FairLane};
use super::scheduler::Priority;
use super::{RequestTimes, WorkClass};
use crate::boxed;
use crate::error::{Error, Result};

/// Input size up to which running inline is faster than a round trip to another thread.
const INLINE_BYTES_MAX: u64 = 64 << 10;

/// The CPU times after which the further jobs of a query go to the lanes of medium and of long queries, microseconds. A search of
/// a busy namespace may be medium, and must not wait for the jobs of exports, which take seconds.
const SHORT_QUERY_CPU_US: u64 = 10_000;
const MEDIUM_QUERY_CPU_US: u64 = 250_000;

/// The `nice` value of medium queries, writes and flushes.
const REQUEST_NICENESS: i32 = 5;
/// The `nice` value of merges, index builds and long queries. Those read their input at the normal priority, and with a higher one here
/// they would starve the flushes.
const BACKGROUND_NICENESS: i32 = 10;
/// The `nice` values of a local model's threads, for queries and for writes.
const MODEL_NICENESS: i32 = 5;
const MODEL_WRITE_NICENESS: i32 = 15;

/// The expected length of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JobLength {
    Short,
    Long,
    Background,
}

/// A fixed set of threads, in lanes. The jobs for a missing lane run in the first.
///
/// Dropping the pool drains the queues, then joins the threads.
pub struct ComputePool {
    /// `None` if jobs run on the calling task.
    queries: Option<Lane>,
    medium_queries: Option<Lane>,
    long_queries: Option<Lane>,
    writes: Option<Lane>,
    flushes: Option<Lane>,
    background: Option<Lane>,
    /// For the requests of demoted tenants.
    demoted: Option<Lane>,
}

impl ComputePool {
    /// Starts one lane of `n_threads` threads, which must not be 0. Errors: `Internal` if a thread cannot start.
    pub fn new(n_threads: usize) -> Result<Self> {
        Ok(Self {
            queries: Some(Lane::start("compute", n_threads, Priority::Normal)?),
            ..Self::inline()
        })
    }

    /// Adds the lanes of lower priority. Medium queries, long queries and writes each get as many threads as the first lane has. Flushes and
    /// background jobs each get `n_threads`, which must not be 0. Errors: `Internal` if a thread cannot start.
    pub fn with_background(mut self, n_threads: usize) -> Result<Self> {
        let priority = Priority::Nice(REQUEST_NICENESS);
        self.medium_queries = Some(Lane::start("medium", self.n_threads(), priority)?);
        self.writes = Some(Lane::start("write", self.n_threads(), priority)?);
        self.flushes = Some(Lane::start("flush", n_threads, priority)?);
        let priority = Priority::Nice(BACKGROUND_NICENESS);
        self.long_queries = Some(Lane::start("long", self.n_threads(), priority)?);
        self.background = Some(Lane::start("background", n_threads, priority)?);
        Ok(self)
    }

    /// Adds spare threads to the existing lanes of requests. Other tenants start on them at once when the long jobs of one hold a
    /// lane. Demotion comes too late for that, since it follows a tenant's past. Errors: `Internal` if a thread cannot start.
    pub fn with_spares(mut self) -> Result<Self> {
        for (lane, fair_lane) in [
            (&mut self.queries, FairLane::Queries),
            (&mut self.medium_queries, FairLane::MediumQueries),
            (&mut self.long_queries, FairLane::LongQueries),
            (&mut self.writes, FairLane::Writes),
        ] {
            if let Some(lane) = lane {
                lane.add_spares(fair_lane)?;
            }
        }
        Ok(self)
    }

    /// Adds a lane for demoted tenants, which runs only on idle cores. Errors: `Internal` if a thread cannot start.
    pub fn with_fairness(mut self) -> Result<Self> {
        self.demoted = Some(Lane::start("demoted", self.n_threads(), Priority::Idle)?);
        Ok(self)
    }

    /// Starts the threads of a local model: up to `max_threads` for queries, and as many background threads for documents. All
    /// yield to searches. Errors: `Internal` if a thread cannot start.
    pub fn for_model(max_threads: usize) -> Result<Self> {
        let n_threads = max_threads.clamp(1, n_cores());
        let start = |name, niceness| Lane::start(name, n_threads, Priority::Nice(niceness));
        Ok(Self {
            queries: Some(start("model", MODEL_NICENESS)?),
            background: Some(start("model-write", MODEL_WRITE_NICENESS)?),
            ..Self::inline()
        })
    }

    /// Creates a pool that runs each job on the calling task after one yield. For deterministic simulation.
    pub fn inline() -> Self {
        Self {
            queries: None,
            medium_queries: None,
            long_queries: None,
            writes: None,
            flushes: None,
            background: None,
            demoted: None,
        }
    }

    /// The number of threads for requests of one kind, and so the useful degree of parallelism.
    pub fn n_threads(&self) -> usize {
        self.queries.as_ref().map_or(1, Lane::n_threads)
    }

    /// Runs `work` in the lane of the current [`WorkClass`] and returns its result.
    ///
    /// Errors: `Internal` if `work` panics; the thread survives. For a request, those of its [allowance](crate::error::allowance). Cancel safe: queued work is skipped; running work
    /// ends at its next [`checkpoint`](crate::error::cancellation::checkpoint), or completes and its result is dropped.
    pub async fn run<T, F>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        downcast(self.run_erased(erase(work), JobLength::Short).await?)
    }

    /// Like `run`, for a step of a query that is known to be long, such as the encoding of a large response.
    pub async fn run_long<T, F>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        downcast(self.run_erased(erase(work), JobLength::Long).await?)
    }

    /// Like `run`, for a job that may take many seconds, such as the sealing of a segment.
    pub async fn run_background<T, F>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        downcast(self.run_erased(erase(work), JobLength::Background).await?)
    }

    /// Runs `work` over about `bytes` bytes: inline if the input is small and the tenant is not demoted, otherwise as `run`.
    ///
    /// Errors and cancel safety: as `run`.
    pub async fn run_sized<T, F>(&self, bytes: u64, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        if bytes > INLINE_BYTES_MAX || self.demoted_lane().is_some() {
            return self.run(work).await;
        }
        let work = || run_allowed(RequestTimes::current().is_some(), work);
        catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_error(&*panic))?
    }

    /// Runs all `jobs` in parallel and returns their results in the same order.
    ///
    /// Errors: the first panic; jobs not yet started are skipped. Cancel safe: as `run`. The caller bounds the number of jobs.
    pub async fn run_many<T, F>(&self, jobs: Vec<F>) -> Result<Vec<T>>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        try_join_all(jobs.into_iter().map(|job| self.run(job))).await
    }

    /// The body of `run`, compiled once for all its callers.
    #[boxed]
    async fn run_erased(&self, work: ErasedWork, length: JobLength) -> Result<ErasedOutput> {
        let Some(first_lane) = &self.queries else {
            // Let other tasks run first, as they could while a job is queued.
            tokio::task::yield_now().await;
            return catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_error(&*panic));
        };
        let mut work = work;
        let mut last_lane = first_lane;
        if let Some(lane) = self.lower_lane(length) {
            last_lane = lane;
        } else if let (Some(medium_lane), Some(long_lane)) =
            (&self.medium_queries, &self.long_queries)
        {
            last_lane = long_lane;
            let limited_lanes = [
                (first_lane, SHORT_QUERY_CPU_US),
                (medium_lane, MEDIUM_QUERY_CPU_US),
            ];
            let is_large = RequestTimes::current().is_some_and(|times| times.is_large());
            for (lane, cpu_limit_us) in limited_lanes.into_iter().skip(usize::from(is_large)) {
                match lane.run(work, cpu_limit_us).await? {
                    JobOutcome::Done(output) => return Ok(output),
                    JobOutcome::OverLimit(returned_work) => work = returned_work,
                }
            }
        }
        match last_lane.run(work, u64::MAX).await? {
            JobOutcome::Done(output) => Ok(output),
            JobOutcome::OverLimit(_) => {
                Err(Error::internal("a lane without a limit refused a job"))
            }
        }
    }

    /// The lane for a job of the current task, unless that is the first.
    fn lower_lane(&self, length: JobLength) -> Option<&Lane> {
        let lane = match (WorkClass::current(), length) {
            (WorkClass::Warmup, _) => &self.long_queries,
            (WorkClass::Flush, JobLength::Background) => &self.flushes,
            (_, JobLength::Background) => &self.background,
            _ if self.demoted_lane().is_some() => &self.demoted,
            (WorkClass::Query, JobLength::Short) => return None,
            (WorkClass::Query, JobLength::Long) => &self.long_queries,
            (WorkClass::Write | WorkClass::Flush | WorkClass::Maintenance, _) => &self.writes,
        };
        lane.as_ref()
    }

    /// The lane for demoted tenants, if the current task works for one.
    fn demoted_lane(&self) -> Option<&Lane> {
        let lane = self.demoted.as_ref()?;
        CpuShare::current()?.is_demoted().then_some(lane)
    }
}

impl fmt::Debug for ComputePool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ComputePool")
            .field("n_threads", &self.n_threads())
            .finish_non_exhaustive()
    }
}

/// The number of cores that this process may use, at least one.
pub fn n_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn erase<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> ErasedWork {
    Box::new(move || Box::new(work()))
}

fn downcast<T: 'static>(output: ErasedOutput) -> Result<T> {
    let output = output.downcast().map_err(|_| wrong_output_error())?;
    Ok(*output)
}

fn wrong_output_error() -> Error {
    Error::internal("a computation returned a value of another type")
}
