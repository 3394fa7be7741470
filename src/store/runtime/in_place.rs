//! Immediate re-polling of futures that wake themselves.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// Maximum consecutive polls before yielding to other tasks.
const POLLS_MAX: usize = 4;

/// The future is not being polled: wakeups are forwarded to the task.
const IDLE: u8 = 0;
/// The future is being polled.
const RUNNING: u8 = 1;
/// The future was woken during a poll and must be polled again.
const WOKEN: u8 = 2;

/// Re-polls a future that was woken during its own poll, instead of rescheduling its task.
///
/// A task that reschedules itself makes tokio wake a second worker, which costs more than the rest of a small request.
/// An HTTP/1 connection does this for every body: it polls the handler, which requests the body from the connection.
/// Yields after four polls.
///
/// Cancel safe if the inner future is.
#[derive(Debug)]
pub struct RepollFuture<F> {
    future: Pin<Box<F>>,
    relay: Arc<Relay>,
    /// The cached waker of `relay`.
    waker: Waker,
}

impl<F: Future> RepollFuture<F> {
    /// Wraps a future.
    pub fn new(future: F) -> Self {
        let relay = Arc::new(Relay {
            state: AtomicU8::new(IDLE),
            task: AtomicWaker::new(),
        });
        Self {
            future: Box::pin(future),
            waker: Waker::from(Arc::clone(&relay)),
            relay,
        }
    }
}

impl<F: Future> Future for RepollFuture<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = &mut *self;
        this.relay.task.register(cx.waker());
        for _ in 0..POLLS_MAX {
            this.relay.state.store(RUNNING, Ordering::SeqCst);
            let mut relay_context = Context::from_waker(&this.waker);
            if let Poll::Ready(output) = this.future.as_mut().poll(&mut relay_context) {
                return Poll::Ready(output);
            }
            if this.relay.end_poll() {
                return Poll::Pending;
            }
        }
        this.relay.state.store(IDLE, Ordering::SeqCst);
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// The waker passed to the inner future.
#[derive(Debug)]
struct Relay {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Relay {
    /// Ends a poll; returns `false` if a wakeup arrived during it.
    fn end_poll(&self) -> bool {
        let (success_order, failure_order) = (Ordering::SeqCst, Ordering::SeqCst);
        self.state
            .compare_exchange(RUNNING, IDLE, success_order, failure_order)
            .is_ok()
    }
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let (success_order, failure_order) = (Ordering::SeqCst, Ordering::SeqCst);
        let previous_state =
            self.state
                .compare_exchange(RUNNING, WOKEN, success_order, failure_order);
        if previous_state == Err(IDLE) {
            self.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use futures::channel::oneshot;

    use super::*;

    /// Counts its wakes.
    #[derive(Debug, Default)]
    struct Wakes(AtomicUsize);

    impl Wakes {
        fn count(&self) -> usize {
            self.0.load(Ordering::SeqCst)
        }
    }

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Wakes itself in its first `times` polls, and is ready in the one after.
    fn self_waking(times: usize) -> (Arc<AtomicUsize>, impl Future<Output = ()>) {
        let polls = Arc::new(AtomicUsize::new(0));
        let poll_counter = Arc::clone(&polls);
        let future = std::future::poll_fn(move |cx| {
            if poll_counter.fetch_add(1, Ordering::SeqCst) == times {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        });
        (polls, future)
    }

    #[test]
    fn self_waking_future_is_repolled_without_waking_its_task() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let (polls, future) = self_waking(POLLS_MAX - 1);
        let mut future = std::pin::pin!(RepollFuture::new(future));
        let poll = future.as_mut().poll(&mut Context::from_waker(&waker));
        assert!(poll.is_ready());
        assert_eq!(
            (polls.load(Ordering::SeqCst), wakes.count()),
            (POLLS_MAX, 0)
        );
    }

    #[test]
    fn self_waking_future_yields_at_the_poll_limit() {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let (polls, future) = self_waking(usize::MAX);
        let mut future = std::pin::pin!(RepollFuture::new(future));
        for turn in 1..=3 {
            let poll = future.as_mut().poll(&mut Context::from_waker(&waker));
            assert!(poll.is_pending());
            let polls = polls.load(Ordering::SeqCst);
            assert_eq!((polls, wakes.count()), (turn * POLLS_MAX, turn));
        }
    }

    #[test]
    fn external_wake_uses_the_latest_waker() {
        let (old_wakes, new_wakes) = (Arc::new(Wakes::default()), Arc::new(Wakes::default()));
        let (sender, receiver) = oneshot::channel();
        let mut future = std::pin::pin!(RepollFuture::new(receiver));
        for wakes in [&old_wakes, &new_wakes] {
            let waker = Waker::from(Arc::clone(wakes));
            let poll = future.as_mut().poll(&mut Context::from_waker(&waker));
            assert!(poll.is_pending());
        }
        sender.send(7).expect("a receiver");
        assert_eq!((old_wakes.count(), new_wakes.count()), (0, 1));
        let waker = Waker::from(Arc::clone(&new_wakes));
        let poll = future.as_mut().poll(&mut Context::from_waker(&waker));
        assert_eq!(poll, Poll::Ready(Ok(7)));
    }

    /// A wakeup from another thread that races with a poll is never lost; otherwise this test would hang.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn wakeup_from_another_thread_during_a_poll_is_never_lost() {
        for _ in 0..2_000 {
            let (sender, receiver) = oneshot::channel();
            let receiving = tokio::task::JoinSet::from_iter([RepollFuture::new(receiver)]);
            let sending = tokio::task::JoinSet::from_iter([async { sender.send(()) }]);
            let (received, sent) = tokio::join!(receiving.join_all(), sending.join_all());
            assert_eq!((received, sent), (vec![Ok(())], vec![Ok(())]));
        }
    }
}
