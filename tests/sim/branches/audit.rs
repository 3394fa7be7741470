//! The checks: contents as a cold node sees them, and the objects that are left after garbage collection.

use std::collections::{BTreeMap, BTreeSet};

use elacsym_engine::engine::Engine;
use elacsym_engine::error::{Code, Result};
use elacsym_engine::format::{manifest, path};
use elacsym_engine::lsm::state::Lifecycle;
use elacsym_engine::query::request::{Include, Point, Query, QueryRequest, RankBy};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::{DocId, NamespaceId, NamespaceName, Value};

use super::{Contents, Documents, HOUR_MS, SETTLE_MS, Simulation, Verdict, must};

/// Passes after which collectors and the reaper must have nothing left to do: a chain of branches is released link by link.
const PASSES_MAX: u32 = 40;

async fn read(engine: &Engine, name: &NamespaceName, as_of: Option<Point>) -> Result<Documents> {
    let query = Query {
        include: Include::Everything,
        ..Query::new(RankBy::Id, 100)
    };
    let mut response = engine
        .query(
            name,
            &QueryRequest {
                as_of,
                ..query.into()
            },
        )
        .await?;
    let rows = response.found.remove(0).into_rows().into_iter();
    Ok(rows
        .map(|row| match (&row.id, &row.attributes[..]) {
            (DocId::Uint(id), [(_, Value::Int(value))]) => (*id, *value),
            _ => panic!("a row that was never written: {row:?}"),
        })
        .collect())
}

impl Simulation {
    /// Returns the expected contents, with those of `names` replaced by what a cold node finds. Backups are verified by their hashes,
    /// and their documents taken from `after`.
    pub(super) async fn observe(
        &mut self,
        names: &[&NamespaceName],
        after: &Contents,
    ) -> Verdict<Contents> {
        let (node, mut found) = (self.start("reader"), self.expected.clone());
        let engine = &node.engine;
        for name in names.iter().copied() {
            found.backups.retain(|(of, _), _| of != name);
            for (label, _) in must(
                "list backups",
                engine.backups().list_readable(name, None).await,
            )? {
                must("verify", engine.backups().verify(name, &label, None).await)?;
                let key = (name.clone(), label);
                found.backups.insert(
                    key.clone(),
                    after
                        .backups
                        .get(&key)
                        .or(self.expected.backups.get(&key))
                        .cloned()
                        .unwrap_or_default(),
                );
            }
            found.namespaces.remove(name);
            found.snapshots.retain(|(of, _), _| of != name);
            match read(engine, name, None).await {
                Err(error) if error.code() == Code::NamespaceNotFound => continue,
                documents => found
                    .namespaces
                    .insert(name.clone(), must("read", documents)?),
            };
            for (label, _) in must("list snapshots", engine.history().snapshots(name).await)? {
                let documents = must(
                    "read a snapshot",
                    read(engine, name, Some(Point::Snapshot(label.as_str().into()))).await,
                )?;
                found.snapshots.extend(
                    (!label.starts_with("merge-")).then(|| ((name.clone(), label), documents)),
                );
            }
        }
        Ok(found)
    }

    /// Collects all garbage and checks that exactly the needed files are left; then deletes everything, and checks that it goes.
    pub(super) async fn audit(&mut self) -> Verdict {
        self.collect_all().await?;
        let expected = self.expected.clone();
        let names: BTreeSet<&NamespaceName> = expected
            .namespaces
            .keys()
            .chain(expected.backups.keys().map(|(name, _)| name))
            .collect();
        let found = self.observe(&Vec::from_iter(names), &expected).await?;
        if found != expected {
            return Err(format!(
                "after garbage collection: expected {expected:?}, found {found:?}"
            ));
        }
        for name in self.expected.namespaces.keys() {
            must(
                "write a manifest",
                self.keeper.engine.admin().write_manifest(name).await,
            )?;
        }
        self.only_needed_files_are_left()?;
        let engine = self.keeper.engine.clone();
        for ((name, label), documents) in &expected.backups {
            let target = NamespaceName::parse(&format!("r{}", self.next())).expect("a name");
            must(
                "restore",
                engine
                    .backups()
                    .restore(name, label, None, Some(&target))
                    .await,
            )?;
            if must("read", read(&engine, &target, None).await)? != *documents {
                return Err(format!(
                    "backup {label} of {name} has other documents than {documents:?}"
                ));
            }
            must("purge", engine.purge(&target).await)?;
            must(
                "delete a backup",
                engine.backups().delete(name, label, None).await,
            )?;
        }
        for name in std::mem::take(&mut self.expected).namespaces.keys() {
            must("delete", engine.delete(name).await)?;
        }
        self.collect_all().await?;
        self.sweep_abandoned_backups().await;
        let mut left: BTreeMap<NamespaceId, Vec<String>> = BTreeMap::new();
        for key in ["ns/", "dropped/", "backups/"]
            .into_iter()
            .flat_map(|prefix| self.keys(prefix))
        {
            left.entry(path::namespace_of(&key)).or_default().push(key);
        }
        let is_end = |key: &String| key.ends_with("/genesis") || key.contains("/manifest/");
        match left
            .values()
            .find(|keys| keys.len() > 2 || !keys.iter().all(is_end))
        {
            Some(keys) => Err(format!(
                "more than a birth record and a tombstone is left: {keys:#?}"
            )),
            None => Ok(()),
        }
    }

    fn keys(&self, prefix: &str) -> Vec<String> {
        self.store
            .list(prefix, None, None)
            .into_iter()
            .map(|object| object.key)
            .collect()
    }

    /// The keys with their sizes, which show a pin that shrinks.
    fn footprint(&self) -> Vec<(String, u64)> {
        self.store
            .list("", None, None)
            .into_iter()
            .map(|object| (object.key, object.size_bytes))
            .collect()
    }

    /// Runs passes until two in a row change nothing.
    async fn collect_all(&self) -> Verdict {
        let (engine, mut n_idle) = (&self.keeper.engine, 0);
        for _ in 0..PASSES_MAX {
            let before = self.footprint();
            sleep_ms(2 * HOUR_MS + SETTLE_MS).await;
            // Only a request that arrives later than the grace period leaves something without a marker.
            if self.options.gc.undelete_grace_ms < SETTLE_MS {
                must("look for strays", engine.admin().mark_strays(false).await)?;
            }
            must("reap", engine.admin().reap(false).await)?;
            for name in self.expected.namespaces.keys() {
                must("collect", engine.admin().collect(name, false).await)?;
            }
            n_idle = if self.footprint() == before {
                n_idle + 1
            } else {
                0
            };
            if n_idle == 2 {
                return Ok(());
            }
        }
        Err("garbage collection never comes to rest".to_owned())
    }

    /// The manifests of live namespaces, which include their snapshots, must reference exactly the files that exist.
    fn only_needed_files_are_left(&self) -> Verdict {
        let (keys, mut needed) = (self.keys("ns/"), BTreeSet::new());
        for key in keys.iter().filter(|key| key.contains("/manifest/")) {
            let bytes = self.store.get(key, self.world.now_ms()).unwrap_or_default();
            let state = must("decode", manifest::decode(key, None, &bytes))?;
            needed.extend(
                state
                    .objects()
                    .filter(|_| state.life == Lifecycle::Live)
                    .map(|object| object.path.clone()),
            );
        }
        let surplus: Vec<&String> = keys
            .iter()
            .filter(|key| (key.contains("/seg/") || key.contains("/dv/")) && !needed.contains(*key))
            .collect();
        match surplus.is_empty() {
            true => Ok(()),
            false => Err(format!("files that nothing needs: {surplus:#?}")),
        }
    }

    /// An unfinished backup goes with the first sweep after a week.
    async fn sweep_abandoned_backups(&self) {
        let keys = self.keys("backups/");
        let names: BTreeSet<&str> = keys
            .iter()
            .filter_map(|key| key.strip_prefix("backups/")?.split('!').next())
            .collect();
        if !names.is_empty() {
            sleep_ms(8 * 24 * HOUR_MS).await;
        }
        for name in names {
            let _ = self
                .keeper
                .engine
                .backups()
                .delete(&NamespaceName::parse(name).expect("a name"), "none", None)
                .await;
        }
    }
}
