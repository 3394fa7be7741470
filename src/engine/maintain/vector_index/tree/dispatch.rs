//! Divides the tasks of one step between this server and its helpers. Each takes the next task when it is free.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::{join_all, try_join};
use tokio::sync::SetOnce;

use crate::error::{Error, Result};
use crate::runtime::clock::within_ms;
use crate::types::lock::Mutex;

/// The pause before a helper that gave a task back is offered another. An idle indexer declines about once a minute, while it looks
/// for a build of its own, and a step can take much longer than that.
const DECLINED_PAUSE_MS: u64 = 1_000;

/// Runs the tasks `0..n_tasks`, and returns their outputs in order. `run_on` returns `None` if the helper has not finished the task.
///
/// Errors: the first of `run_here`. Cancel safe if the tasks are.
pub(super) async fn dispatch<Helper, Output, Local, Remote>(
    n_tasks: usize,
    run_here: impl Fn(usize) -> Local + Send + Sync,
    helpers: Vec<Helper>,
    run_on: impl Fn(Helper, usize) -> Remote + Send + Sync,
) -> Result<Vec<Output>>
where
    Helper: Clone + Send + Sync,
    Output: Send,
    Local: Future<Output = Result<Output>> + Send,
    Remote: Future<Output = Option<Output>> + Send,
{
    // The next task is the last.
    let waiting = Mutex::new(Vec::from_iter((0..n_tasks).rev()));
    let take = || waiting.lock().pop();
    let outputs = Mutex::new(BTreeMap::new());
    let all_taken = SetOnce::new();
    let work_here = || async {
        while let Some(position) = take() {
            let output = run_here(position).await?;
            outputs.lock().insert(position, output);
        }
        let _ = all_taken.set(());
        Ok::<_, Error>(())
    };
    let mut remote_work = Vec::new();
    for helper in &helpers {
        remote_work.push(async {
            while let Some(position) = take() {
                if let Some(output) = run_on(helper.clone(), position).await {
                    outputs.lock().insert(position, output);
                    continue;
                }
                waiting.lock().push(position);
                let pause = within_ms(DECLINED_PAUSE_MS, all_taken.wait());
                if pause.await.is_some() {
                    return;
                }
            }
        });
    }
    try_join(work_here(), join_all(remote_work).map(Ok)).await?;
    // A helper may have given a task back after this server had run out of tasks.
    work_here().await?;
    Ok(std::mem::take(&mut *outputs.lock()).into_values().collect())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::time::Instant;

    use super::*;
    use crate::runtime::clock::sleep_ms;

    const N_TASKS: usize = 100;
    const TASK_MS: u64 = 10_000;

    /// Runs a step with one helper, which gives a task back after `failure_ms(n)` in its n-th call. Returns the tasks that the helper
    /// has finished, and the milliseconds of the step.
    #[allow(clippy::disallowed_methods, reason = "tokio's clock is paused")]
    async fn run_step(failure_ms: impl Fn(usize) -> Option<u64> + Send + Sync) -> (usize, u64) {
        let began = Instant::now();
        let n_calls = AtomicUsize::new(0);
        let run_here = |position| async move {
            sleep_ms(TASK_MS).await;
            Ok((position, false))
        };
        let run_on = |(), position| {
            let failure_ms = failure_ms(n_calls.fetch_add(1, Ordering::Relaxed));
            async move {
                sleep_ms(failure_ms.unwrap_or(TASK_MS)).await;
                failure_ms.is_none().then_some((position, true))
            }
        };
        let outputs = dispatch(N_TASKS, run_here, vec![()], run_on).await;
        let (positions, are_remote): (Vec<usize>, Vec<bool>) =
            outputs.expect("no failure").into_iter().unzip();
        assert_eq!(positions, Vec::from_iter(0..N_TASKS));
        let n_remote = are_remote.iter().filter(|is_remote| **is_remote).count();
        (n_remote, began.elapsed().as_millis() as u64)
    }

    #[tokio::test(start_paused = true)]
    async fn helper_that_declines_now_and_then_still_runs_half_of_the_tasks() {
        for period in [2, 7, 1_000] {
            let (n_remote, _) = run_step(|call| (call % period == 0).then_some(1)).await;
            assert!((47..=50).contains(&n_remote), "{period}: {n_remote}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn helper_that_finishes_no_task_delays_the_step_by_at_most_one_call() {
        let alone_ms = N_TASKS as u64 * TASK_MS;
        assert_eq!(run_step(|_| Some(0)).await, (0, alone_ms));
        for failure_ms in [TASK_MS / 3, 3 * TASK_MS, 2 * alone_ms] {
            let (n_remote, step_ms) = run_step(|_| Some(failure_ms)).await;
            assert_eq!(n_remote, 0);
            assert!(step_ms <= alone_ms + failure_ms, "{failure_ms}: {step_ms}");
        }
    }
}
