//! The loop that meets the deadline of erasure in all namespaces, open or not.

use std::sync::Arc;

use futures::future::join;

use super::Jobs;
use crate::boxed;
use crate::error::{Code, Error, Result};
use crate::lsm::erasure_rules::Deadline;
use crate::maintain::erasure::meet_deadline;
use crate::runtime::clock::sleep_ms;
use crate::runtime::periodic::{self, after_pause, first_after};
use crate::types::NamespaceName;
use crate::write::expiry;

/// The first pass begins within this time, so that a server which restarts often still makes it; milliseconds.
const FIRST_PASS_MS_MAX: u64 = 60_000;

impl Jobs {
    /// Passes over all namespaces, and empties the caches, as often as the deadline needs, until the engine drains. Cancel safe.
    #[boxed]
    pub async fn run_erasure_deadline(&self) {
        let shared = &self.shared;
        let Some(deadline) = shared.options.erasure_deadline else {
            return;
        };
        let interval_ms = deadline.check_interval_ms();
        let jitter_ms = shared.entropy.next_u128() % u128::from(interval_ms.min(FIRST_PASS_MS_MAX));
        let report = |outcome: Result<()>| {
            outcome.unwrap_or_else(|error| self.report_erasure_failure(None, &error));
        };
        // The interval counts from the start of a pass.
        let passes = periodic::run(first_after(jitter_ms as u64, after_pause(0)), || async {
            report(join(self.pass(deadline), sleep_ms(interval_ms)).await.0);
        });
        let clearings = periodic::run(first_after(0, after_pause(interval_ms / 8 + 1)), || async {
            report(self.catalog.clear_caches_if_due(0).await);
        });
        let work = join(passes, clearings);
        shared.shutdown.unless_triggered(work).await;
    }

    async fn pass(&self, deadline: Deadline) -> Result<()> {
        let mut pager = self.catalog.names("");
        while let Some(names) = pager.next().await? {
            for name in &names {
                match self.meet_deadline_in(name, deadline).await {
                    Err(error) if error.code() != Code::NamespaceNotFound => {
                        self.report_erasure_failure(Some(name), &error);
                    }
                    _ => {}
                }
            }
        }
        self.catalog.reap(false).await.map(drop)
    }

    async fn meet_deadline_in(&self, name: &NamespaceName, deadline: Deadline) -> Result<()> {
        let Some(namespace) = self.catalog.peek(name).await? else {
            return Ok(());
        };
        let (catalog, purges) = (
            Arc::clone(&self.catalog),
            self.shared.options.maintenance_ms > 0,
        );
        let work = async move {
            if let Err(error) = namespace.live_view().await {
                // The name may have another incarnation by the next pass.
                if error.code() == Code::NamespaceNotFound {
                    catalog.forget(&namespace);
                }
                return Err(error);
            }
            if purges {
                expiry::maintain_or_warn(&namespace).await;
            }
            meet_deadline(&namespace, deadline).await
        };
        self.catalog.detach(work).await
    }

    fn report_erasure_failure(&self, name: Option<&NamespaceName>, error: &Error) {
        if self.shared.is_ready() {
            self.shared.metrics.gc.failures_total.inc();
            let namespace = name.map(NamespaceName::as_str);
            tracing::warn!(namespace, error = %error.chain(), "erasure is behind its deadline");
        }
    }
}
