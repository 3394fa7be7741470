//! Tests of the compute pool.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use super::lane::QUEUE_JOBS_PER_THREAD;
use super::*;
use crate::error::ErrorKind;
use crate::error::cancellation::checkpoint;
use crate::runtime::{ManualClock, RequestTimes, scheduler};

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
        let mut cancelled_job = Box::pin(pool.run(move || n_runs.fetch_add(1, Ordering::SeqCst)));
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
    let n_queued = pool
        .queries
        .as_ref()
        .expect("threads")
        .queue
        .n_waiting_jobs();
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

fn pool_with_lanes() -> ComputePool {
    let pool = pool(1).with_background(1).expect("threads start");
    pool.with_spares().expect("threads start")
}

fn thread_name() -> String {
    std::thread::current().name().unwrap_or_default().to_owned()
}

fn endless_job() -> bool {
    std::iter::repeat_with(checkpoint).any(|()| false)
}

#[tokio::test]
async fn class_of_a_task_chooses_the_lane_of_its_jobs() {
    let pool = pool(1).with_background(1).expect("threads start");
    for (class, expected) in [
        (WorkClass::Query, ["compute-0", "background-0"]),
        (WorkClass::Write, ["write-0", "background-0"]),
        (WorkClass::Flush, ["write-0", "flush-0"]),
        (WorkClass::Warmup, ["long-0", "long-0"]),
        (WorkClass::Maintenance, ["write-0", "background-0"]),
    ] {
        let short_job = class.scope(pool.run(thread_name)).await;
        let long_job = class.scope(pool.run_background(thread_name)).await;
        let names = [short_job, long_job].map(|name| name.expect("no panic"));
        assert_eq!(names, expected, "{class:?}");
    }
}

#[tokio::test]
async fn query_and_flush_run_while_all_other_work_of_their_tenant_is_endless() {
    let pool = pool_with_lanes();
    let writes = pool.run_many(vec![endless_job; 4 * QUEUE_JOBS_PER_THREAD]);
    let mut other_work = Box::pin(futures::future::join3(
        WorkClass::Write.scope(writes),
        WorkClass::Maintenance.scope(pool.run_background(endless_job)),
        pool.run_long(endless_job),
    ));
    assert!(futures::poll!(other_work.as_mut()).is_pending());
    assert_eq!(pool.run(|| 1).await.expect("no panic"), 1);
    let flush = WorkClass::Flush.scope(pool.run_background(|| 2));
    assert_eq!(flush.await.expect("no panic"), 2);
}

#[tokio::test]
async fn endless_writes_and_long_queries_of_one_tenant_do_not_delay_those_of_another() {
    let pool = pool_with_lanes();
    let flood = futures::future::join(
        WorkClass::Write.scope(pool.run_many(vec![endless_job; 4])),
        try_join_all([(); 4].map(|()| pool.run_long(endless_job))),
    );
    let mut flood = Box::pin(CpuShare::scope(Some(CpuShare::default()), flood));
    assert!(futures::poll!(flood.as_mut()).is_pending());
    let jobs =
        futures::future::try_join(WorkClass::Write.scope(pool.run(|| 1)), pool.run_long(|| 2));
    let results = CpuShare::scope(Some(CpuShare::default()), jobs).await;
    assert_eq!(results.expect("no panic"), (1, 2));
}

#[cfg(unix)]
#[tokio::test]
async fn queued_jobs_of_a_query_move_to_later_lanes_as_it_computes_for_longer() {
    let pool = pool(1).with_background(1).expect("threads start");
    let job = |cpu_us: u64| {
        move || {
            let end_us = scheduler::thread_cpu_us() + cpu_us;
            while scheduler::thread_cpu_us() < end_us {}
            thread_name()
        }
    };
    let times = RequestTimes::new(Arc::new(ManualClock::default()));
    let jobs = pool.run_many(vec![
        job(0),
        job(SHORT_QUERY_CPU_US + 1),
        job(MEDIUM_QUERY_CPU_US),
        job(0),
    ]);
    let names = RequestTimes::scope(Some(times), jobs).await;
    assert_eq!(
        names.expect("no panic"),
        ["compute-0", "compute-0", "medium-0", "long-0"]
    );
}

#[tokio::test]
async fn query_that_is_known_to_be_large_leaves_the_first_lane_to_short_ones() {
    let pool = pool(1).with_background(1).expect("threads start");
    let times = RequestTimes::new(Arc::new(ManualClock::default()));
    let names = RequestTimes::scope(Some(times), async {
        let before = pool.run(thread_name).await.expect("no panic");
        RequestTimes::mark_current_as_large();
        [before, pool.run(thread_name).await.expect("no panic")]
    });
    assert_eq!(names.await, ["compute-0", "medium-0"]);
}
