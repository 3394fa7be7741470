//! Erasure, on request and by its deadline, beside kills: no marked value may stay in an object or on a cache disk.
//!
//! `history.rs` makes the histories, and the harness's `scan.rs` searches.

mod centroids;
mod history;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use elacsym_engine::engine::{Erase, ErasureReport, Holder, HolderKind};
use elacsym_engine::error::Code;
use elacsym_engine::format::path;
use elacsym_engine::lsm::checkpoint::MERGE_BASE;
use elacsym_engine::lsm::erasure_rules::Deadline;
use elacsym_engine::lsm::state::Lifecycle;
use elacsym_engine::query::request::Point;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::filter::Filter;
use harness::seeds::{Outcome, in_virtual_time};
use harness::world::World;
use harness::{scan, vectors};

use self::history::{Cluster, DOCUMENTS, MINUTE_MS, UNDELETE_MS, id, name};
use self::scan::{Mark, Scan};
use crate::branches::{Verdict, must};
use crate::objects::newest_state;

/// Events that must occur in a default run.
pub(crate) const REQUEST_EVENTS: [&str; 12] = [
    "marks found before",
    "marks in an index file before",
    "marks in a vector index before",
    "marks on a disk before",
    "erasure killed",
    "nothing remained",
    "snapshot remained",
    "backup remained",
    "branch remained",
    "deleted namespace remained",
    "restore refused",
    "vector index replaced",
];
pub(crate) const DEADLINE_EVENTS: [&str; 8] = [
    "snapshot kept",
    "merge base kept",
    "backup kept",
    "marks found before",
    "marks in an index file before",
    "marks in a vector index before",
    "marks on a disk before",
    "erasure killed",
];

const DEADLINE: Deadline = Deadline {
    total_ms: 2 * UNDELETE_MS,
};

impl Cluster {
    /// The marks of documents, in all their versions.
    fn marks_of(&self, documents: &BTreeSet<u64>) -> Vec<Mark> {
        let versions = (0..)
            .zip(&self.versions)
            .filter(|(_, document)| documents.contains(document));
        let versions =
            versions.flat_map(|(version, _)| [Mark::Version(version), Mark::Note(version)]);
        versions
            .chain(documents.iter().copied().map(Mark::Id))
            .collect()
    }

    /// Counts that the search can find marks.
    fn count_marks(&self, marks: &[Mark]) {
        let scan = Scan::of(&self.store);
        for key in scan.find(marks).into_keys() {
            self.world.count(match key.rsplit('.').next() {
                Some("idx") => "marks in an index file before",
                Some("vix") => "marks in a vector index before",
                _ => "marks found before",
            });
        }
        let n_disks = self
            .disks
            .iter()
            .filter_map(|disk| disk.find(marks))
            .count();
        self.world
            .count_many("marks on a disk before", n_disks as u64);
    }

    async fn check_store(&self, marks: &[Mark]) -> Verdict {
        let scan = Scan::of(&self.store);
        let (holders, mut unexplained) = (scan.find(marks), Vec::new());
        // The working files of a build come from segments that its claim keeps in the store, where they were searched.
        for key in scan.unexplained(self.versions.len() as u64) {
            let id = path::namespace_of(key);
            let state = must("a state", newest_state(&self.nodes[1], id).await)?;
            let state = state.filter(|state| state.life == Lifecycle::Live);
            let claim = state.zip(path::claim_of(id, key));
            if !claim.is_some_and(|(state, claim)| state.claims.contains_key(&claim)) {
                unexplained.push(key);
            }
        }
        match holders.is_empty() && unexplained.is_empty() {
            true => Ok(()),
            false => Err(format!(
                "these objects still have marks: {holders:?}; these may: {unexplained:?}"
            )),
        }
    }

    fn check_disks(&self, marks: &[Mark]) -> Verdict {
        match self.disks.iter().find_map(|disk| disk.find(marks)) {
            None => Ok(()),
            Some(mark) => Err(format!("a cache disk still has {mark:?}")),
        }
    }

    async fn read_all(&self) -> Verdict<BTreeMap<NamespaceName, BTreeMap<u64, String>>> {
        let mut contents = BTreeMap::new();
        for name in &self.names {
            contents.insert(name.clone(), self.read(&self.any_node(), name).await?);
        }
        Ok(contents)
    }

    /// Sends a request until it succeeds, beside a kill, store faults and a merge on the other node.
    async fn erase_beside_faults(
        &mut self,
        target: &NamespaceName,
        request: &Erase,
    ) -> Verdict<ErasureReport> {
        for _ in 0..self.world.choose(|random| random.below(3)) {
            self.set_trap();
            self.world
                .set_stormy(self.world.choose(|random| random.below(2) == 0));
            let (victim, other, progress) = (
                Arc::clone(&self.nodes[0]),
                Arc::clone(&self.nodes[1]),
                Arc::default(),
            );
            let erasure = async {
                tokio::select! {
                    biased;
                    () = victim.gate.dead() => None,
                    report = victim.engine.history().erase(target, request, &progress) => report.ok(),
                }
            };
            let merge = async {
                sleep_ms(self.world.choose(|random| random.below(2_000))).await;
                drop(other.engine.compact(target, false).await);
            };
            let (report, ()) = futures::join!(Box::pin(erasure), Box::pin(merge));
            self.world.set_stormy(false);
            if self.world.trap.lock().take().is_none() {
                self.world.count("erasure killed");
            }
            self.restart(0).await;
            if let Some(report) = report {
                return Ok(report);
            }
        }
        must(
            "erase",
            self.any_node()
                .engine
                .history()
                .erase(target, request, &Arc::default())
                .await,
        )
    }

    /// Requires that no snapshot or backup among the holders can be restored unnoticed.
    async fn check_restores(&self, target: &NamespaceName, holders: &[Holder]) -> Verdict {
        let (node, copy) = (self.any_node(), name("copy"));
        for holder in holders.iter().filter(|holder| holder.namespace == *target) {
            let label = holder.name.as_deref().unwrap_or_default();
            for destination in [None, Some(&copy)] {
                let outcome = match holder.kind {
                    HolderKind::Snapshot => {
                        node.engine
                            .history()
                            .restore_snapshot(target, label, destination)
                            .await
                    }
                    HolderKind::Backup => {
                        node.engine
                            .backups()
                            .restore(target, label, None, destination)
                            .await
                    }
                    HolderKind::Branch | HolderKind::DeletedNamespace => continue,
                };
                // Garbage collection deletes the base of a merge whose source is gone.
                let codes = [Code::ErasedDocuments, Code::SnapshotNotFound];
                if !outcome
                    .as_ref()
                    .is_err_and(|error| codes.contains(&error.code()))
                {
                    return Err(format!(
                        "restoring {holder:?} to {destination:?}: {outcome:?}"
                    ));
                }
                self.world.count("restore refused");
            }
        }
        Ok(())
    }

    /// Removes holders by the ordinary means, which rewrite no segment and end no history of the others.
    async fn remove(&mut self, holders: &[Holder]) -> Verdict {
        let node = self.any_node();
        let engine = &node.engine;
        for Holder {
            kind,
            namespace,
            name,
            ..
        } in holders
        {
            let label = name.as_deref().unwrap_or_default();
            let (event, outcome) = match kind {
                HolderKind::Snapshot if self.names.contains(namespace) => (
                    "snapshot remained",
                    engine.history().delete_snapshot(namespace, label).await,
                ),
                HolderKind::Snapshot => continue,
                HolderKind::Backup => (
                    "backup remained",
                    engine.backups().delete(namespace, label, None).await,
                ),
                HolderKind::Branch => {
                    self.names.retain(|name| name != namespace);
                    ("branch remained", engine.purge(namespace).await)
                }
                HolderKind::DeletedNamespace => ("deleted namespace remained", Ok(())),
            };
            self.world.count(event);
            if !outcome
                .as_ref()
                .is_err_and(|error| error.code() == Code::SnapshotNotFound)
            {
                must(event, outcome)?;
            }
        }
        for _ in 0..4 {
            sleep_ms(2 * UNDELETE_MS).await;
            must("reap", engine.admin().reap(false).await)?;
            for name in &self.names {
                must("collect", engine.admin().collect(name, false).await)?;
            }
        }
        Ok(())
    }

    fn draw_request(&self, documents: &BTreeSet<u64>) -> Erase {
        self.world.choose(|random| {
            let owner = |document: u64| RawValue::Int(document as i64);
            let (attribute, value) =
                random.pick(&[("id", id as fn(u64) -> RawValue), ("owner", owner)]);
            let filter = Filter::In {
                attribute: attribute.to_owned(),
                values: documents.iter().copied().map(value).collect(),
                negated: false,
            };
            let share = random.pick(&[0, 500, 1_000]);
            Erase {
                erases_branches: random.strikes(share),
                drops_snapshots: random.strikes(share),
                drops_backups: random.strikes(share),
                drops_deleted_namespaces: random.strikes(share),
                ..Erase::new(filter)
            }
        })
    }

    /// Erases some documents after a history.
    async fn check_request(&mut self, number: u64) -> Verdict {
        self.make_history(self.world.choose(|random| random.between(3, 30)))
            .await?;
        let target = &match self.has_reused_name && self.names.contains(&name("main")) {
            true => name("main"),
            false => self.any_name(),
        };
        let documents = self.some_documents(2);
        let (request, marks) = (self.draw_request(&documents), self.marks_of(&documents));
        self.world
            .note(format_args!("ERASE in {target}: {request:?}"));
        let mut expected = self.read_all().await?;
        self.count_marks(&marks);
        let report = self.erase_beside_faults(target, &request).await?;
        self.world.note(format_args!("RECEIPT {report:?}"));
        for node in &self.nodes {
            // As the access log tells each server.
            must(
                "clear",
                node.engine.admin().clear_caches_if_due(number).await,
            )?;
        }
        self.check_disks(&marks)?;
        for erased in &report.namespaces {
            expected
                .entry(erased.name.clone())
                .or_default()
                .retain(|document, _| !documents.contains(document));
            let n_indexes = erased.rewritten.vector_indexes.len() as u64;
            self.world.count_many("vector index replaced", n_indexes);
        }
        let found = self.read_all().await?;
        if found != expected {
            return Err(format!("expected {expected:?}, found {found:?}"));
        }
        if report.remaining.is_empty() {
            self.world.count("nothing remained");
        } else {
            self.check_restores(target, &report.remaining).await?;
            self.remove(&report.remaining).await?;
        }
        self.check_store(&marks).await?;
        // A snapshot from before the documents may keep an index.
        let mut has_snapshots = false;
        for name in &self.names {
            has_snapshots |= !must(
                "snapshots",
                self.nodes[1].engine.history().snapshots(name).await,
            )?
            .is_empty();
        }
        let replaced = report
            .namespaces
            .iter()
            .flat_map(|erased| &erased.rewritten.vector_indexes);
        match replaced
            .into_iter()
            .find(|key| !has_snapshots && self.store.n_keys(key) > 0)
        {
            Some(key) => Err(format!("the replaced vector index `{key}` is still there")),
            None => Ok(()),
        }
    }

    async fn check_deadline(&mut self) -> Verdict {
        for _ in 0..2 {
            self.make_history(self.world.choose(|random| random.between(3, 30)))
                .await?;
            if self.world.choose(|random| random.below(3) == 0) {
                self.remove_checkpoints().await?;
                self.backed_up_text.clear();
            }
            let contents = self.read_all().await?;
            let live_text = format!("{contents:?} {}", self.read_checkpoints().await?);
            let mut marks = self.marks_of(&(0..DOCUMENTS).collect());
            marks.retain(|mark| !live_text.contains(&mark.text()));
            self.count_marks(&marks);
            self.set_trap();
            let (victim, ends_at_ms) = (
                Arc::clone(&self.nodes[0]),
                self.world.now_ms() + DEADLINE.total_ms,
            );
            tokio::select! {
                biased;
                () = victim.gate.dead() => self.world.count("erasure killed"),
                () = sleep_ms(DEADLINE.total_ms - 2 * MINUTE_MS) => {}
            }
            self.world.trap.lock().take();
            self.restart(0).await;
            sleep_ms(ends_at_ms - self.world.now_ms()).await;
            self.check_disks(&marks)?;
            self.check_store(&marks).await?;
            if self.read_all().await? != contents {
                return Err("the deadline has changed documents".to_owned());
            }
        }
        Ok(())
    }

    /// Returns the documents of all snapshots and backups as text. They may keep these values, and no others.
    async fn read_checkpoints(&self) -> Verdict<String> {
        let node = &self.nodes[1];
        let mut text = self.backed_up_text.clone();
        if !text.is_empty() {
            self.world.count("backup kept");
        }
        for name in &self.names {
            // A pass deletes the base of a merge whose source is gone, which would otherwise race with the reads below.
            must("collect", node.engine.admin().collect(name, false).await)?;
            for (label, _) in must("snapshots", node.engine.history().snapshots(name).await)? {
                if label == MERGE_BASE {
                    self.world.count("merge base kept");
                } else {
                    self.world.count("snapshot kept");
                }
                let snapshot = Some(Point::Snapshot(label.into()));
                text += &format!("{:?}", self.read_at(node, name, snapshot).await?);
            }
        }
        Ok(text)
    }

    /// Deletes the snapshots and backups, which keep values on purpose.
    async fn remove_checkpoints(&self) -> Verdict {
        let engine = &self.nodes[1].engine;
        for name in &self.names {
            for (label, _) in must("snapshots", engine.history().snapshots(name).await)? {
                must(
                    "delete",
                    engine.history().delete_snapshot(name, &label).await,
                )?;
            }
        }
        let backups = self.store.list("backups/", None, None).into_iter();
        let owners = backups
            .filter_map(|object| Some(name(object.key.split('/').nth(1)?.trim_end_matches('!'))));
        for name in BTreeSet::from_iter(owners) {
            for (label, _) in must("backups", engine.backups().list_readable(&name, None).await)? {
                must("delete", engine.backups().delete(&name, &label, None).await)?;
            }
        }
        Ok(())
    }
}

fn simulate(seed: u64, keep_trace: bool, run: impl AsyncFnOnce(&Arc<World>) -> Verdict) -> Outcome {
    in_virtual_time(async move {
        let world = Arc::new(World::new(seed, keep_trace));
        if let Err(violation) = Box::pin(run(&world)).await {
            world.alarm(violation);
        }
        Outcome {
            violations: world.alarms(),
            trace_hash: world.trace_hash(),
            trace: world.take_lines(),
            counts: world.counts(),
            virtual_ms: world.now_ms(),
        }
    })
}

/// Runs one seed of erasures on request.
pub(crate) fn simulate_requests(seed: u64, keep_trace: bool) -> Outcome {
    simulate(seed, keep_trace, async |world| {
        let mut cluster = Cluster::start(world, None);
        Box::pin(cluster.check_request(1)).await?;
        Box::pin(cluster.check_request(2)).await
    })
}

/// Runs one seed in which only the deadline erases.
pub(crate) fn simulate_deadline(seed: u64, keep_trace: bool) -> Outcome {
    simulate(seed, keep_trace, async |world| {
        Cluster::start(world, Some(DEADLINE)).check_deadline().await
    })
}
