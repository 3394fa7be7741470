//! The task that runs a background job in steps.

use std::sync::Arc;

use futures::future::BoxFuture;

use crate::namespace::{BackgroundJob, Namespace};
use crate::runtime::WorkClass;
use crate::runtime::clock::sleep_ms;

/// Spawns a task that runs `step` until it returns `false`, respecting the backoff. Does nothing if the job is running.
pub(super) fn spawn_job(
    namespace: &Arc<Namespace>,
    job: fn(&Namespace) -> &BackgroundJob,
    step: for<'a> fn(&'a Arc<Namespace>) -> BoxFuture<'a, bool>,
) {
    if !namespace.shared.works_in_background() || !job(namespace).begin() {
        return;
    }
    let shared = &namespace.shared;
    let mut namespace = Arc::clone(namespace);
    let shutdown = shared.shutdown.clone();
    let steps = async move {
        loop {
            let backoff_ms = job(&namespace)
                .backoff
                .remaining_ms(namespace.shared.clock.monotonic_ms());
            if backoff_ms > 0 {
                // If the namespace is closed meanwhile, its next use restarts the job.
                let handle = Arc::downgrade(&namespace);
                drop(namespace);
                tokio::select! {
                    biased;
                    () = sleep_ms(backoff_ms) => {}
                    () = shutdown.triggered() => return,
                }
                let Some(open) = handle.upgrade() else {
                    return;
                };
                namespace = open;
            } else if !step(&namespace).await {
                return;
            }
        }
    };
    shared
        .tasks
        .spawn_background(WorkClass::Maintenance.scope(steps));
}
