//! Restores every snapshot and backup of a run, and compares them after their namespaces are gone.

use std::collections::BTreeSet;

use elacsym_engine::runtime::clock::sleep_ms;
use serde_json::Value;

use super::call::{Action, Call};
use super::draw::Plan;
use super::model::{Contents, Documents};
use super::server::Server;
use super::{DAY_MS, Simulation, Verdict};

/// Passes of the reaper: a chain of branches is released link by link.
const REAPER_PASSES: u32 = 3;

async fn call(server: &Server, namespace: &str, action: Action) -> Verdict<Value> {
    let call = Call {
        number: 0,
        namespace: namespace.to_owned(),
        action,
    };
    server.expect(call.request(false).expect("a route")).await
}

impl Simulation {
    /// Restores the snapshots of the namespaces that a plan deletes.
    pub(super) async fn restore_snapshots_before(&mut self, plan: &Plan) -> Verdict {
        for call in plan.clients.iter().flat_map(|client| &client.calls) {
            if matches!(call.action, Action::Delete { .. }) {
                self.restore_snapshots(&call.namespace).await?;
            }
        }
        Ok(())
    }

    async fn restore_snapshots(&mut self, name: &str) -> Verdict {
        let snapshots = self.possible[0]
            .namespaces
            .get(name)
            .map(|of| &of.snapshots);
        for label in Vec::from_iter(snapshots.into_iter().flat_map(|all| all.keys().cloned())) {
            let target = format!("of-{label}");
            if self.witnesses.iter().any(|(known, _)| *known == target) {
                continue;
            }
            let restore = Action::RestoreSnapshot {
                label: label.clone(),
                target: Some(target.clone()),
            };
            call(self.any_server(), name, restore).await?;
            let possible = self.possible.iter();
            let expected = possible.map(|model| &model.namespaces[name].snapshots[&label]);
            let found = self
                .compare(self.any_server(), &target, expected.collect())
                .await?;
            self.witnesses.push((target, found));
        }
        Ok(())
    }

    /// Reads a restored namespace, which must have one of the expected contents.
    async fn compare(
        &self,
        server: &Server,
        name: &str,
        expected: Vec<&Contents>,
    ) -> Verdict<Documents> {
        let (found, _) = server
            .read(name)
            .await?
            .ok_or(format!("`{name}` is missing"))?;
        if self.features.has_texts {
            self.check_vectors(server, name).await?;
        }
        let expected = expected.into_iter().map(|one| one.visible(self.moment()));
        let expected: BTreeSet<Documents> = expected.collect();
        if expected.contains(&found) {
            Ok(found)
        } else {
            Err(format!(
                "`{name}`: expected one of {expected:?}, found {found:?}"
            ))
        }
    }

    /// Deletes and reaps all namespaces. Then a new server must find every snapshot and backup whole.
    pub(super) async fn audit(&mut self) -> Verdict {
        let model = self.possible[0].clone();
        let read_only = self.possible.iter().flat_map(|model| &model.read_only);
        for name in BTreeSet::from_iter(read_only) {
            call(&self.servers[1], name, Action::SetReadOnly(false)).await?;
        }
        for server in &self.servers {
            server.refresh().await?;
        }
        for name in model.namespaces.keys() {
            self.restore_snapshots(name).await?;
        }
        self.collect_loads().await?;
        for name in model.namespaces.keys() {
            call(self.any_server(), name, Action::Delete { purge: true }).await?;
        }
        for _ in 0..REAPER_PASSES {
            sleep_ms(2 * DAY_MS).await;
            let reaped = self.servers[1].node.engine.admin().reap(false).await;
            reaped.map_err(|error| format!("reap: {}", error.chain()))?;
        }
        // Every expiry has passed by now.
        self.round = u64::from(u32::MAX);
        let server = self.start_server("last");
        server.refresh().await?;
        for (name, documents) in &self.witnesses {
            let expected = Contents::of(documents.clone());
            self.compare(&server, name, vec![&expected]).await?;
            self.world.count("snapshot read after its namespace");
        }
        for key @ (name, label) in model.backups.keys() {
            let target = format!("of-{label}");
            let restore = Action::RestoreBackup {
                label: label.clone(),
                target: Some(target.clone()),
            };
            call(&server, name, restore).await?;
            let expected = self.possible.iter().map(|model| &model.backups[key]);
            self.compare(&server, &target, expected.collect()).await?;
            self.world.count("backup restored after its namespace");
        }
        Ok(())
    }
}
