//! Tracked background tasks, joined at shutdown.

use std::pin::pin;

use futures::future::{BoxFuture, select};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::event_loops::background_runtime;

/// The tasks of one engine. Dropping it aborts them.
#[derive(Debug, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    abort_token: CancellationToken,
}

impl Tasks {
    /// Spawns a task that outlives its caller.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task), &Handle::current());
    }

    /// Like `spawn`, but never on an event loop. For tasks that read, verify and copy much data between their jobs on the compute pool.
    pub fn spawn_background(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task), &background_runtime());
    }

    /// Not generic, so that Tokio's task is compiled once.
    fn spawn_boxed(&self, task: BoxFuture<'static, ()>, runtime: &Handle) {
        let abort_token = self.abort_token.clone();
        let abortable_task = async move {
            // The token is polled first, so an aborted task takes no further step. `run_until_cancelled` would allow it one.
            select(pin!(abort_token.cancelled()), task).await;
        };
        self.tracker.spawn_on(abortable_task, runtime);
    }

    /// Waits for all tasks, including those spawned in the meantime. Cancel safe: the tasks keep running.
    pub async fn join_all(&self) {
        // A closed tracker still accepts tasks; an open one never ends the wait.
        self.tracker.close();
        while !self.tracker.is_empty() {
            self.tracker.wait().await;
        }
    }
}

impl Drop for Tasks {
    fn drop(&mut self) {
        self.abort_token.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::sync::oneshot;
    use tokio::task::yield_now;

    use super::*;
    use crate::runtime::EventLoops;

    #[tokio::test]
    async fn background_task_that_a_connection_starts_leaves_its_event_loop() {
        let event_loops = EventLoops::start(1).expect("a thread starts");
        let event_loop = event_loops.assign().runtime;
        let connection = event_loop.spawn(async {
            let tasks = Tasks::default();
            let report = |sender: oneshot::Sender<_>| async move {
                sender.send(Handle::current().id()).expect("a receiver");
            };
            let (sender, of_plain_task) = oneshot::channel();
            tasks.spawn(report(sender));
            let (sender, of_background_task) = oneshot::channel();
            tasks.spawn_background(report(sender));
            [of_plain_task.await, of_background_task.await]
        });
        assert_eq!(
            connection.await.expect("no panic"),
            [Ok(event_loop.id()), Ok(Handle::current().id())]
        );
    }

    #[tokio::test]
    async fn join_waits_for_nested_tasks_and_can_be_repeated() {
        let tasks = Arc::new(Tasks::default());
        for _ in 0..2 {
            let (sender, mut receiver) = oneshot::channel();
            let spawner = Arc::clone(&tasks);
            tasks.spawn(async move {
                spawner.spawn(async move {
                    yield_now().await;
                    sender.send(()).expect("a receiver");
                });
            });
            tasks.join_all().await;
            assert_eq!(receiver.try_recv(), Ok(()));
        }
    }

    #[tokio::test]
    async fn drop_aborts_a_task_that_is_ready_to_continue() {
        let tasks = Tasks::default();
        let (start_sender, start_receiver) = oneshot::channel();
        let (resume_sender, resume_receiver) = oneshot::channel();
        let (end_sender, end_receiver) = oneshot::channel();
        tasks.spawn(async move {
            start_sender.send(()).expect("a receiver");
            resume_receiver.await.expect("a sender");
            end_sender.send(()).expect("a receiver");
        });
        start_receiver.await.expect("the task starts");
        resume_sender.send(()).expect("the task waits");
        drop(tasks);
        assert!(end_receiver.await.is_err());
    }
}
