//! A set of threads with one priority and one queue.

use std::any::Any;
use std::sync::Arc;
use std::thread::JoinHandle;

use tokio::sync::oneshot;

use super::queue::{JobQueue, Tenant, Worker};
use crate::error::cancellation::Cancellation;
use crate::error::{Error, Result, allowance};
use crate::runtime::fairness::{CpuShare, FairLane};
use crate::runtime::scheduler::{self, Priority};
use crate::runtime::{RequestTimes, Wait};

/// Queue capacity per thread: keeps threads busy while bounding memory. Further callers wait asynchronously.
pub(super) const QUEUE_JOBS_PER_THREAD: usize = 16;

/// Threads for the tenants that have no job running while others hold all regular threads.
const SPARE_THREADS: usize = 2;

pub(super) type ErasedWork = Box<dyn FnOnce() -> ErasedOutput + Send>;
pub(super) type ErasedOutput = Box<dyn Any + Send>;

/// The end of a job's turn in a lane.
pub(super) enum JobOutcome {
    Done(ErasedOutput),
    /// The job has not run, since its request had used up the CPU that the lane allows.
    OverLimit(ErasedWork),
}

/// Threads that run jobs in FIFO order. Dropping the lane drains the queue, then joins the threads.
pub(super) struct Lane {
    name: &'static str,
    priority: Priority,
    pub(super) queue: Arc<JobQueue>,
    threads: Vec<JoinHandle<()>>,
    spare_threads: Vec<JoinHandle<()>>,
    /// The tenant that the jobs without one count as; set if there are spare threads.
    default_tenant: Option<Tenant>,
}

impl Lane {
    /// Errors: `Internal` if a thread cannot start.
    pub(super) fn start(name: &'static str, n_threads: usize, priority: Priority) -> Result<Self> {
        // Built first so that, if a thread fails to start, dropping the lane stops the others.
        let mut lane = Self {
            name,
            priority,
            queue: Arc::new(JobQueue::new(
                n_threads.saturating_mul(QUEUE_JOBS_PER_THREAD),
            )),
            threads: Vec::new(),
            spare_threads: Vec::new(),
            default_tenant: None,
        };
        for number in 0..n_threads {
            let thread = lane.spawn(format!("{name}-{number}"), Worker::Regular)?;
            lane.threads.push(thread);
        }
        Ok(lane)
    }

    /// Errors: `Internal` if a thread cannot start.
    pub(super) fn add_spares(&mut self, lane: FairLane) -> Result<()> {
        let share = CpuShare::default();
        self.default_tenant = Some(Tenant { share, lane });
        for number in 0..SPARE_THREADS {
            let thread = self.spawn(format!("{}-spare-{number}", self.name), Worker::Spare)?;
            self.spare_threads.push(thread);
        }
        Ok(())
    }

    pub(super) fn n_threads(&self) -> usize {
        self.threads.len()
    }

    fn spawn(&self, name: String, worker: Worker) -> Result<JoinHandle<()>> {
        let queue = Arc::clone(&self.queue);
        let priority = self.priority;
        let thread = std::thread::Builder::new().name(name.clone());
        let thread = thread.spawn(move || {
            priority.apply();
            queue.work(worker);
        });
        thread.map_err(|error| {
            Error::internal(format!("cannot start the thread `{name}`")).with_source(error)
        })
    }

    /// Runs a job, unless its request has used more than `cpu_limit_us` by its turn. Errors and cancel safety: as `ComputePool::run`.
    pub(super) async fn run(&self, work: ErasedWork, cpu_limit_us: u64) -> Result<JobOutcome> {
        let share = CpuShare::current();
        let times = RequestTimes::current();
        let is_over_limit = move |times: Option<&RequestTimes>| {
            times.map_or(0, RequestTimes::cpu_us) > cpu_limit_us
        };
        if is_over_limit(times.as_ref()) {
            return Ok(JobOutcome::OverLimit(work));
        }
        let wait = times.clone().map(|times| times.begin(Wait::Cpu));
        let tenant = self.default_tenant.as_ref().map(|default| Tenant {
            share: share.as_ref().unwrap_or(&default.share).clone(),
            lane: default.lane,
        });
        let place = self.queue.reserve(tenant.as_ref()).await?;
        let (sender, receiver) = oneshot::channel();
        let cancellation = Cancellation::default();
        let _cancel_guard = cancellation.guard();
        self.queue.push(place, tenant, move || {
            drop(wait);
            if sender.is_closed() {
                return;
            }
            let outcome = if is_over_limit(times.as_ref()) {
                Ok(JobOutcome::OverLimit(work))
            } else {
                run_charged(work, cancellation, share, times).map(JobOutcome::Done)
            };
            // The caller may have been cancelled.
            let _ = sender.send(outcome);
        });
        receiver
            .await
            .unwrap_or_else(|_| Err(Error::internal("the compute pool dropped a job")))
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.queue.close();
        for thread in self.threads.drain(..).chain(self.spare_threads.drain(..)) {
            // A job may drop the last handle, and a thread cannot join itself.
            if thread.thread().id() != std::thread::current().id() {
                // Cannot fail: panics in jobs are caught.
                let _ = thread.join();
            }
        }
    }
}

/// Runs a job on this thread, and charges its CPU time to its tenant and its request.
fn run_charged(
    work: ErasedWork,
    cancellation: Cancellation,
    share: Option<CpuShare>,
    times: Option<RequestTimes>,
) -> Result<ErasedOutput> {
    let start_us = scheduler::thread_cpu_us();
    let outcome = cancellation.run(|| run_allowed(times.is_some(), work));
    let outcome = outcome.unwrap_or_else(|panic| Err(panic_error(&*panic)));
    let cpu_us = scheduler::thread_cpu_us().saturating_sub(start_us);
    if let Some(share) = share {
        share.charge(cpu_us);
    }
    if let Some(times) = times {
        times.charge(cpu_us);
    }
    outcome
}

/// Runs work within the allowance of memory if a request waits for it. Other work is bounded by its budget, and is never ended.
pub(super) fn run_allowed<T>(is_for_request: bool, work: impl FnOnce() -> T) -> Result<T> {
    if is_for_request {
        allowance::within(u64::MAX, work)
    } else {
        Ok(work())
    }
}

pub(super) fn panic_error(panic: &(dyn Any + Send)) -> Error {
    let text = panic
        .downcast_ref::<&'static str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message");
    Error::internal(format!("a computation panicked: {text}"))
}
