//! The passing of time: the end of undelete periods, runs of `maintain`, and the deadline.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use elacsym_engine::engine::RunOptions;
use elacsym_engine::error::Code;
use elacsym_engine::runtime::clock::sleep_ms;

use super::model::{Life, Model, VersionNumber};
use super::step::Step;
use super::{Deployment, Run};
use crate::{DAY_MS, HOUR_MS, Verdict};

pub(super) const DEADLINE_MS: u64 = DAY_MS;
/// The runs of `maintain` that the documentation demands in each deadline.
const RUNS_PER_DEADLINE: u64 = 12;
const RUN_OPTIONS: RunOptions = RunOptions {
    time_limit_ms: 120_000,
    sweep_interval_ms: HOUR_MS,
};

/// The event of a deadline whose values were sought.
pub(super) const DEADLINE_MET: &str = "deadline met";
/// The event of a deadline that promises nothing, since `maintain` has failed without a fault of the store.
pub(super) const DEADLINE_EXCUSED: &str = "maintain failed before a deadline";

impl Model {
    /// The versions that a deadline removes. Snapshots and backups may keep dead rows, and a revoked key stops all work.
    fn overdue_versions(&self) -> BTreeSet<VersionNumber> {
        let mut kept: BTreeSet<VersionNumber> = BTreeSet::new();
        for (number, namespace) in self.incarnations.iter().enumerate() {
            if self.is_locked(number) {
                kept.extend(&namespace.ever_stored);
            } else if namespace.life == Life::Live {
                kept.extend(
                    namespace
                        .all_contents()
                        .flat_map(|contents| &contents.stored),
                );
            }
        }
        kept.extend(
            self.backups
                .values()
                .flat_map(|backup| &backup.contents.stored),
        );
        (0..self.versions.len())
            .filter(|version| !kept.contains(version))
            .collect()
    }
}

impl Run {
    /// Runs `maintain` as a process of its own while the provider is down, again after a fault. Returns whether it exits with 0.
    pub(super) async fn maintain(&mut self) -> bool {
        self.provider.is_down.store(true, Ordering::Relaxed);
        let is_disturbed = self.world.choose(|random| random.strikes(100));
        if is_disturbed {
            self.run_maintain(true).await;
        }
        let has_succeeded = self.run_maintain(false).await;
        self.provider.is_down.store(false, Ordering::Relaxed);
        has_succeeded
    }

    async fn run_maintain(&mut self, is_disturbed: bool) -> bool {
        let server = self.start_server("maintain");
        let node = &server.node;
        if is_disturbed {
            self.begin_fault(&node.label);
        }
        let work = async {
            let outcome = node.engine.jobs().run_once(RUN_OPTIONS).await;
            node.engine.finish().await;
            outcome
        };
        let outcome = tokio::select! {
            biased;
            () = node.gate.dead() => None,
            outcome = Box::pin(work) => Some(outcome),
        };
        self.world.note(format_args!("MAINTAIN {outcome:?}"));
        node.crash(&self.world);
        if is_disturbed && self.end_fault().await {
            self.world.count("maintain killed");
        }
        let Some(Ok(report)) = outcome else {
            return false;
        };
        let mut failures = report.failures.iter();
        report.missed_deadlines.is_empty()
            && failures.all(|(_, error)| error.code() == Code::EncryptionKeyUnavailable)
    }

    /// Lets the time of a deadline pass, and requires what the deployment promises for it.
    pub(super) async fn wait(&mut self) -> Verdict {
        // Taken first, since a base that is collected on the way has less than a deadline left.
        let mut expected = self.model.clone();
        expected.apply(&Step::Wait);
        for namespace in &mut expected.incarnations {
            namespace.contents.rewrite();
        }
        let began_ms = self.world.now_ms();
        let mut is_promised = true;
        let n_failures = self.world.counts().get("model failed").copied();
        for run in 1..=RUNS_PER_DEADLINE {
            if self.features.deployment == Deployment::ScaleToZero {
                is_promised &= self.maintain().await;
            }
            let due_ms = began_ms + run * DEADLINE_MS / RUNS_PER_DEADLINE;
            sleep_ms(due_ms.saturating_sub(self.world.now_ms())).await;
        }
        self.model.apply(&Step::Wait);
        if self.features.deployment == Deployment::WithoutDeadline {
            return match self.any_server().node.engine.admin().reap(false).await {
                Err(error) if error.code() != Code::EncryptionKeyUnavailable => {
                    Err(format!("reap: {}", error.chain()))
                }
                _ => Ok(()),
            };
        }
        if !is_promised {
            self.world.count(DEADLINE_EXCUSED);
            return Ok(());
        }
        let versions = &expected.overdue_versions() - &self.in_failed_backups;
        self.check_bytes("the deadline has passed", &versions)?;
        self.world.count(DEADLINE_MET);
        if !versions.is_empty() && self.world.counts().get("model failed").copied() > n_failures {
            self.world.count("deadline met beside a waiting backfill");
        }
        Ok(())
    }
}
