//! The CPU pool, to which futures offload long computations.

mod queue;

use std::any::Any;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;

use futures::future::try_join_all;
use tokio::sync::oneshot;

use self::queue::{JobQueue, Worker};
use super::fairness::CpuShare;
use super::scheduler;
use crate::boxed;
use crate::error::cancellation::Cancellation;
use crate::error::{Error, Result};

/// Queue capacity per thread: keeps threads busy while bounding memory. Further callers wait asynchronously.
const QUEUE_JOBS_PER_THREAD: usize = 16;

/// Threads for the tenants that have no job running while others hold all regular threads.
const SPARE_THREADS: usize = 2;

/// Input size up to which running inline is faster than a round trip to another thread.
const INLINE_BYTES_MAX: u64 = 64 << 10;

/// The `nice` value of background threads: under contention they get a tenth of a normal thread's CPU time.
const BACKGROUND_NICENESS: i32 = 10;
/// The `nice` values of a local model's threads, for queries and for writes.
const MODEL_NICENESS: i32 = 5;
const MODEL_WRITE_NICENESS: i32 = 15;

type ErasedWork = Box<dyn FnOnce() -> ErasedOutput + Send>;
type ErasedOutput = Box<dyn Any + Send>;

/// A fixed-size thread pool that runs closures in FIFO order.
///
/// Dropping the pool drains the queue, then joins the threads.
pub struct ComputePool {
    queue: Arc<JobQueue>,
    threads: Vec<JoinHandle<()>>,
    spare_threads: Vec<JoinHandle<()>>,
    /// The tenant that the jobs without one count as; set if there are spare threads.
    default_share: Option<CpuShare>,
    /// Whether jobs run on the calling task, without threads.
    is_inline: bool,
    /// A separate pool for background work.
    background_pool: Option<Box<ComputePool>>,
    /// A separate pool for demoted tenants.
    demoted_pool: Option<Box<ComputePool>>,
}

impl ComputePool {
    /// Starts `n_threads` threads; 0 means one per core. Errors: `Internal` if a thread cannot start.
    pub fn new(n_threads: usize) -> Result<Self> {
        let n_threads = match n_threads {
            0 => n_cores(),
            n => n,
        };
        Self::start(n_threads, "compute", || {})
    }

    /// Adds `n_threads` low-priority background threads; 0 means half the cores, at least one. Errors: `Internal` if a
    /// thread cannot start.
    pub fn with_background(mut self, n_threads: usize) -> Result<Self> {
        let n_threads = match n_threads {
            0 => (n_cores() / 2).max(1),
            n => n,
        };
        let pool = Self::start(n_threads, "background", || {
            lower_priority_to(BACKGROUND_NICENESS)
        })?;
        self.background_pool = Some(Box::new(pool));
        Ok(self)
    }

    /// Adds spare threads, on which other tenants start at once when the long jobs of one hold the pool. Demotion comes too late for
    /// that, since it follows a tenant's past. Errors: `Internal` if a thread cannot start.
    pub fn with_spares(mut self) -> Result<Self> {
        self.default_share = Some(CpuShare::default());
        for idx in 0..SPARE_THREADS {
            let thread = self.spawn(format!("compute-spare-{idx}"), Worker::Spare, || {})?;
            self.spare_threads.push(thread);
        }
        Ok(self)
    }

    /// Adds as many threads again for demoted tenants, which run only on idle cores. Errors: `Internal` if a thread cannot start.
    pub fn with_fairness(mut self) -> Result<Self> {
        self.demoted_pool = Some(Box::new(Self::start(
            self.n_threads(),
            "demoted",
            scheduler::run_when_idle,
        )?));
        Ok(self)
    }

    /// Starts the threads of a local model: up to `max_threads` for queries, and as many background threads for documents. All
    /// yield to searches. Errors: `Internal` if a thread cannot start.
    pub fn for_model(max_threads: usize) -> Result<Self> {
        let n_threads = max_threads.clamp(1, n_cores());
        let mut pool = Self::start(n_threads, "model", || lower_priority_to(MODEL_NICENESS))?;
        let documents = Self::start(n_threads, "model-write", || {
            lower_priority_to(MODEL_WRITE_NICENESS)
        })?;
        pool.background_pool = Some(Box::new(documents));
        Ok(pool)
    }

    /// Starts threads, each of which runs `on_start` first.
    fn start(n_threads: usize, name: &str, on_start: fn()) -> Result<Self> {
        // Built first so that, if a thread fails to start, dropping the pool stops the others.
        let mut pool = Self::without_threads(n_threads.saturating_mul(QUEUE_JOBS_PER_THREAD));
        for idx in 0..n_threads {
            let thread = pool.spawn(format!("{name}-{idx}"), Worker::Regular, on_start)?;
            pool.threads.push(thread);
        }
        Ok(pool)
    }

    fn without_threads(queue_capacity: usize) -> Self {
        Self {
            queue: Arc::new(JobQueue::new(queue_capacity)),
            threads: Vec::new(),
            spare_threads: Vec::new(),
            default_share: None,
            is_inline: false,
            background_pool: None,
            demoted_pool: None,
        }
    }

    fn spawn(&self, name: String, worker: Worker, on_start: fn()) -> Result<JoinHandle<()>> {
        let queue = Arc::clone(&self.queue);
        let thread = std::thread::Builder::new().name(name.clone());
        let thread = thread.spawn(move || {
            on_start();
            queue.work(worker);
        });
        thread.map_err(|error| {
            Error::internal(format!("cannot start the thread `{name}`")).with_source(error)
        })
    }

    /// Creates a pool that runs each job on the calling task after one yield. For deterministic simulation.
    pub fn inline() -> Self {
        let mut pool = Self::without_threads(QUEUE_JOBS_PER_THREAD);
        pool.is_inline = true;
        pool
    }

    /// The number of threads, and so the useful degree of parallelism.
    pub fn n_threads(&self) -> usize {
        self.threads.len().max(1)
    }

    /// Runs `work` on a pool thread and returns its result.
    ///
    /// Errors: `Internal` if `work` panics; the thread survives. Cancel safe: queued work is skipped; running work
    /// ends at its next [`checkpoint`](crate::error::cancellation::checkpoint), or completes and its result is dropped.
    pub async fn run<T, F>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let output = self.run_erased(Box::new(move || Box::new(work()))).await?;
        let output = output.downcast().map_err(|_| wrong_output_error())?;
        Ok(*output)
    }

    /// The body of `run`, compiled once for all its callers.
    #[boxed]
    async fn run_erased(&self, work: ErasedWork) -> Result<ErasedOutput> {
        if self.is_inline {
            // Let other tasks run first, as they could while a job is queued.
            tokio::task::yield_now().await;
            return catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_error(&*panic));
        }
        let share = CpuShare::current();
        let pool = self.demoted_pool(share.as_ref()).unwrap_or(self);
        let tenant =
            (pool.default_share.as_ref()).map(|default| share.as_ref().unwrap_or(default).clone());
        let place = pool.queue.reserve(tenant.as_ref()).await?;
        let (sender, receiver) = oneshot::channel();
        let cancellation = Cancellation::default();
        let _cancel_guard = cancellation.guard();
        pool.queue.push(place, tenant, move || {
            if !sender.is_closed() {
                let cpu_start = share.map(|share| (share, scheduler::thread_cpu_us()));
                let outcome = cancellation.run(work).map_err(|panic| panic_error(&*panic));
                if let Some((share, start_us)) = cpu_start {
                    share.charge(scheduler::thread_cpu_us().saturating_sub(start_us));
                }
                // The caller may have been cancelled.
                let _ = sender.send(outcome);
            }
        });
        receiver
            .await
            .unwrap_or_else(|_| Err(Error::internal("the compute pool dropped a job")))
    }

    /// The pool for demoted tenants, if the share is of one.
    fn demoted_pool(&self, share: Option<&CpuShare>) -> Option<&Self> {
        self.demoted_pool
            .as_deref()
            .filter(|_| share.is_some_and(CpuShare::is_demoted))
    }

    /// Runs `work`, such as a flush, on the background threads if there are any, keeping the others free for queries.
    ///
    /// Errors and cancel safety: as `run`.
    pub async fn run_background<T, F>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        self.background_pool
            .as_deref()
            .unwrap_or(self)
            .run(work)
            .await
    }

    /// Runs `work` over about `bytes` bytes: inline if the input is small and the tenant is not demoted, otherwise as `run`.
    ///
    /// Errors and cancel safety: as `run`.
    pub async fn run_sized<T, F>(&self, bytes: u64, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        if bytes > INLINE_BYTES_MAX || self.demoted_pool(CpuShare::current().as_ref()).is_some() {
            return self.run(work).await;
        }
        catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_error(&*panic))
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
}

impl Drop for ComputePool {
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

impl fmt::Debug for ComputePool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ComputePool")
            .field("n_threads", &self.threads.len())
            .finish_non_exhaustive()
    }
}

pub(super) fn n_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Lowers the current thread's scheduling priority. Best effort.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
fn lower_priority_to(niceness: i32) {
    // Only Linux has per-thread priorities; elsewhere this would affect the whole process.
    #[cfg(target_os = "linux")]
    // A privileged process that was started with a lower priority would otherwise raise it.
    if rustix::process::getpriority_process(None).is_ok_and(|current| current < niceness) {
        let _ = rustix::process::setpriority_process(None, niceness);
    }
}

fn wrong_output_error() -> Error {
    Error::internal("a computation returned a value of another type")
}

fn panic_error(panic: &(dyn Any + Send)) -> Error {
    let text = panic
        .downcast_ref::<&'static str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message");
    Error::internal(format!("a computation panicked: {text}"))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;
    use crate::error::ErrorKind;
    use crate::error::cancellation::checkpoint;

    fn pool(n_threads: usize) -> ComputePool {
        ComputePool::new(n_threads).expect("threads start")
    }

    #[tokio::test]
    async fn job_runs_on_a_pool_thread_and_returns_its_result() {
        let name = pool(1)
            .run(|| std::thread::current().name().map(str::to_owned))
            .await;
        assert_eq!(name.expect("no panic").as_deref(), Some("compute-0"));
    }

    #[tokio::test]
    async fn run_on_inline_pool_stays_on_the_calling_thread_and_catches_panics() {
        let pool = ComputePool::inline();
        let here = std::thread::current().id();
        let ran_on = pool.run(|| std::thread::current().id()).await;
        assert_eq!(ran_on.expect("no panic"), here);
        assert_eq!(pool.n_threads(), 1);
        let error = pool
            .run(|| assert_eq!(1, 2, "planted"))
            .await
            .expect_err("a panic");
        assert_eq!(error.kind(), ErrorKind::Internal);
    }

    #[tokio::test]
    async fn background_jobs_use_dedicated_threads_if_configured() {
        let name = || std::thread::current().name().unwrap_or_default().to_owned();
        let alone = pool(1);
        assert_eq!(
            alone.run_background(name).await.ok().as_deref(),
            Some("compute-0")
        );
        let both = pool(1).with_background(1).expect("threads start");
        assert_eq!(both.run(name).await.ok().as_deref(), Some("compute-0"));
        assert_eq!(
            both.run_background(name).await.ok().as_deref(),
            Some("background-0")
        );
        assert_eq!(both.n_threads(), 1);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn only_background_threads_run_at_lower_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap_or(-1);
        let base_niceness = niceness();
        let both = pool(1).with_background(1).expect("threads start");
        assert_eq!(both.run(niceness).await.ok(), Some(base_niceness));
        assert_eq!(
            both.run_background(niceness).await.ok(),
            Some(base_niceness.max(BACKGROUND_NICENESS))
        );
    }

    #[tokio::test]
    async fn small_job_runs_on_the_calling_thread() {
        let pool = pool(1);
        let here = std::thread::current().id();
        for (bytes, stays) in [
            (0, true),
            (INLINE_BYTES_MAX, true),
            (INLINE_BYTES_MAX + 1, false),
        ] {
            let ran_on = pool.run_sized(bytes, || std::thread::current().id()).await;
            assert_eq!(ran_on.expect("no panic") == here, stays, "{bytes}");
        }
        let error = pool.run_sized(0, || assert_eq!(1, 2, "planted")).await;
        assert_eq!(error.expect_err("a panic").kind(), ErrorKind::Internal);
    }

    #[tokio::test]
    async fn panicking_job_returns_an_internal_error_and_the_thread_survives() {
        let pool = pool(1);
        let error = pool
            .run(|| assert_eq!(1, 2, "planted"))
            .await
            .expect_err("a panic");
        assert_eq!(error.kind(), ErrorKind::Internal);
        assert!(error.message().contains("planted"), "{}", error.message());
        assert_eq!(pool.run(|| 7).await.expect("no panic"), 7);
    }

    #[tokio::test]
    async fn run_many_keeps_order_with_more_jobs_than_the_queue_holds() {
        let n_jobs = 4 * QUEUE_JOBS_PER_THREAD;
        let jobs: Vec<_> = (0..n_jobs).map(|idx| move || idx).collect();
        let results = pool(2).run_many(jobs).await.expect("no panic");
        assert_eq!(results, (0..n_jobs).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn run_many_uses_threads_in_parallel() {
        let barrier = Arc::new(std::sync::Barrier::new(2));
        let job = || {
            let barrier = Arc::clone(&barrier);
            move || barrier.wait().is_leader()
        };
        let leaders = pool(2)
            .run_many(vec![job(), job()])
            .await
            .expect("no panic");
        assert_eq!(leaders.iter().filter(|leader| **leader).count(), 1);
    }

    #[tokio::test]
    async fn job_cancelled_while_queued_never_runs() {
        let pool = pool(1);
        let n_runs = Arc::new(AtomicUsize::new(0));
        let (release, release_receiver) = mpsc::channel::<()>();
        let mut blocker = Box::pin(pool.run(move || release_receiver.recv()));
        assert!(futures::poll!(blocker.as_mut()).is_pending());
        {
            let n_runs = Arc::clone(&n_runs);
            let mut cancelled_job =
                Box::pin(pool.run(move || n_runs.fetch_add(1, Ordering::SeqCst)));
            assert!(futures::poll!(cancelled_job.as_mut()).is_pending());
        }
        release.send(()).expect("the blocker listens");
        blocker.await.expect("no panic").expect("released");
        pool.run(|| ()).await.expect("no panic");
        assert_eq!(n_runs.load(Ordering::SeqCst), 0);
    }

    #[tokio::test]
    async fn job_queue_stays_within_its_capacity_and_excess_jobs_wait() {
        let pool = pool(1);
        let (release, release_receiver) = mpsc::channel::<()>();
        let mut blocker = Box::pin(pool.run(move || release_receiver.recv()));
        assert!(futures::poll!(blocker.as_mut()).is_pending());
        let mut queued_jobs: Vec<_> = (0..3 * QUEUE_JOBS_PER_THREAD)
            .map(|idx| Box::pin(pool.run(move || idx)))
            .collect();
        for future in &mut queued_jobs {
            assert!(futures::poll!(future.as_mut()).is_pending());
        }
        let n_queued = pool.queue.n_waiting_jobs();
        assert!(n_queued <= QUEUE_JOBS_PER_THREAD, "{n_queued} jobs queued");
        release.send(()).expect("the blocker listens");
        let results = try_join_all(queued_jobs).await.expect("no panic");
        assert_eq!(results.len(), 3 * QUEUE_JOBS_PER_THREAD);
    }

    #[tokio::test]
    async fn running_job_ends_at_a_checkpoint_once_its_caller_is_gone() {
        let pool = pool(1);
        let (begin, begun) = mpsc::channel();
        let mut endless_job = Box::pin(pool.run(move || {
            let _ = begin.send(());
            std::iter::repeat_with(checkpoint).any(|()| false)
        }));
        assert!(futures::poll!(endless_job.as_mut()).is_pending());
        begun.recv().expect("the job begins");
        drop(endless_job);
        assert_eq!(pool.run(|| 7).await.expect("no panic"), 7);
    }

    #[tokio::test]
    async fn tenant_that_fills_all_threads_and_the_queue_does_not_delay_another() {
        let pool = pool(2).with_spares().expect("threads start");
        let endless_job = || std::iter::repeat_with(checkpoint).any(|()| false);
        let flood = pool.run_many(vec![endless_job; 4 * QUEUE_JOBS_PER_THREAD]);
        let mut flood = Box::pin(CpuShare::scope(Some(CpuShare::default()), flood));
        assert!(futures::poll!(flood.as_mut()).is_pending());
        let jobs = pool.run_many(Vec::from_iter((0..3).map(|idx| move || idx)));
        let results = CpuShare::scope(Some(CpuShare::default()), jobs).await;
        assert_eq!(results.expect("no panic"), [0, 1, 2]);
    }

    #[tokio::test]
    async fn pool_dropped_by_its_own_job_does_not_hang() {
        let pool = Arc::new(pool(2));
        let (ended, end) = mpsc::channel();
        let (start, started) = mpsc::channel::<()>();
        let (begin, begun) = mpsc::channel();
        let last_handle = Arc::clone(&pool);
        let mut job = Box::pin(pool.run(move || {
            // Wait for the caller to drop its handle, so that this one is the last.
            let _ = begin.send(());
            let _ = started.recv();
            drop(last_handle);
            let _ = ended.send(());
        }));
        assert!(futures::poll!(job.as_mut()).is_pending());
        begun.recv().expect("the job begins");
        drop(job);
        drop(pool);
        start.send(()).expect("the job listens");
        end.recv().expect("the job ends");
    }
}
