//! A yield that lasts until the scheduler has run the other ready tasks.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

#[derive(Default)]
struct Wakeup {
    is_woken: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

/// Waits for the wakeup of tokio's `yield_now`. On its own that completes on any second poll, and a connection polls
/// its handler several times in a row. Cancel safe.
pub async fn after_ready_tasks() {
    let wakeup = Arc::new(Wakeup::default());
    let waker = Waker::from(Arc::clone(&wakeup));
    let mut yield_future = pin!(tokio::task::yield_now());
    if yield_future
        .as_mut()
        .poll(&mut Context::from_waker(&waker))
        .is_ready()
    {
        return;
    }
    poll_fn(|cx| {
        wakeup.task.register(cx.waker());
        if wakeup.is_woken.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn after_ready_tasks_stays_pending_until_other_tasks_ran_despite_repeated_polls() {
        let mut others = JoinSet::new();
        let other = others.spawn(async {});
        let mut waiting = pin!(after_ready_tasks());
        for _ in 0..3 {
            assert!(futures::poll!(&mut waiting).is_pending());
        }
        waiting.await;
        assert!(other.is_finished());
    }
}
