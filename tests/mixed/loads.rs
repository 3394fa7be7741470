//! The steps of a distributed load, which only the engine offers, and the check that its unused files are collected.

use elacsym_engine::engine::{Engine, LoadJob, Segment};
use elacsym_engine::error::Result;
use elacsym_engine::format::{path, wal};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::{NamespaceName, WalSeq};

use super::call::Load;
use super::round::batch_of;
use super::{HOUR_MS, Simulation, Verdict};

/// A load whose segments are uploaded.
#[derive(Debug, Clone)]
pub(super) struct Upload {
    /// The namespace, by the call that created it.
    identity: u64,
    job: LoadJob,
    segments: Vec<Segment>,
    /// The result of a repeated task, which no commit names.
    dropped: Vec<Segment>,
}

impl Simulation {
    /// Forgets the loads that no round will commit, which would only multiply the possible states.
    pub(super) fn forget_loads(&mut self) {
        let numbers = self.workload.keep_loads(&self.uploads.lock());
        for model in &mut self.possible {
            model.keep_loads(&numbers);
        }
        self.possible.sort();
        self.possible.dedup();
    }

    pub(super) async fn begin_load(
        &self,
        engine: &Engine,
        name: &NamespaceName,
        load: &Load,
    ) -> Result<()> {
        let mut sample = batch_of(None, &load.edits(), self.features.has_vectors);
        for (document, id) in sample.upserts_mut().into_iter().flatten().zip(0..) {
            document.id = RawValue::Uint(id);
        }
        engine.loads().declare(name, sample).await?;
        let job = engine.loads().begin(name).await?;
        let mut segments = Vec::new();
        for task in load.tasks.iter().chain(load.tasks.first()) {
            let mut writer = engine.loads().segment_writer(name, &job).await?;
            writer
                .write(batch_of(None, task, self.features.has_vectors))
                .await?;
            segments.extend(writer.finish().await?);
        }
        let dropped = segments.split_off(load.tasks.len());
        let upload = Upload {
            segments: engine.loads().index(name, &job, segments).await?,
            identity: self.possible[0].namespaces[name.as_str()].identity,
            dropped,
            job,
        };
        self.uploads.lock().insert(load.number, upload);
        Ok(())
    }

    pub(super) async fn commit_load(
        &self,
        engine: &Engine,
        name: &NamespaceName,
        load: &Load,
    ) -> Result<()> {
        let Upload { job, segments, .. } = self.uploads.lock()[&load.number].clone();
        let seq = engine.loads().commit(name, &job, segments).await?.seq;
        if self.has_rows(&job, seq) {
            self.world.count("load with rows in its entry");
        }
        Ok(())
    }

    fn has_rows(&self, job: &LoadJob, seq: WalSeq) -> bool {
        let prefix = path::wal_prefix(job.namespace);
        let listing = self.store.list(&prefix, None, None);
        let mut slots = listing.iter().rev().filter_map(|object| {
            wal::decode(&object.key, &self.store.get(&object.key, u64::MAX)?).ok()
        });
        let commit = slots.find(|slot| slot.header.seq == seq);
        commit.is_some_and(|slot| !slot.effects.is_empty())
    }

    /// Lets the claims of loads expire. Then garbage collection must remove the results of repeated tasks.
    pub(super) async fn collect_loads(&self) -> Verdict {
        let uploads = Vec::from_iter(self.uploads.lock().values().cloned());
        if uploads.is_empty() {
            return Ok(());
        }
        // The store's clock is two hours ahead.
        sleep_ms(4 * HOUR_MS).await;
        let engine = &self.servers[1].node.engine;
        for (name, namespace) in &self.possible[0].namespaces {
            let name = NamespaceName::parse(name).expect("a name");
            let mut own = uploads.clone();
            own.retain(|upload| upload.identity == namespace.identity);
            for _ in 0..if own.is_empty() { 0 } else { 2 } {
                let pass = engine.admin().collect(&name, false).await;
                pass.map_err(|error| format!("collect: {}", error.chain()))?;
            }
            for file in own
                .iter()
                .flat_map(|upload| &upload.dropped)
                .flat_map(Segment::objects)
            {
                if self.store.n_keys(&file.path) > 0 {
                    return Err(format!("`{}` is never collected", file.path));
                }
                self.world.count("file of a load collected");
            }
        }
        Ok(())
    }
}
