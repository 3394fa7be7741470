//! The state of the whole bucket, as the API shows it and as the model expects it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::Run;
use super::draw::NAMES;
use super::model::{Documents, Life, Model};
use super::places::PLACES;
use super::step::{BackupPath, MERGE_BASE, USER, mark_of};
use crate::Verdict;
use crate::call::{Request, TEXT};
use crate::server::{OPERATOR, Server};

/// The user and the text of each id.
pub(super) type Rows = BTreeMap<u64, String>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fact {
    Namespace(String),
    /// A namespace whose key is refused.
    Locked(String),
    Document {
        namespace: String,
        id: u64,
        values: String,
    },
    Snapshot {
        namespace: String,
        label: String,
    },
    Backup(BackupPath),
    Alias {
        name: String,
        target: String,
    },
}

pub(super) type Facts = BTreeSet<Fact>;

impl Model {
    pub(super) fn rows(&self, documents: &Documents) -> Rows {
        let values = |version: usize| {
            format!(
                "{} {}",
                self.versions[version].user,
                mark_of(version).text()
            )
        };
        documents
            .iter()
            .map(|(id, version)| (*id, values(*version)))
            .collect()
    }

    pub(super) fn facts(&self) -> Facts {
        let mut facts: Facts = self.backups.keys().cloned().map(Fact::Backup).collect();
        facts.extend(self.aliases.iter().map(|(name, target)| Fact::Alias {
            name: (*name).to_owned(),
            target: (*target).to_owned(),
        }));
        for (number, namespace) in self.incarnations.iter().enumerate() {
            if namespace.life != Life::Live {
                continue;
            }
            if self.is_locked(number) {
                facts.insert(Fact::Locked(namespace.name.to_owned()));
            } else {
                let rows = self.rows(&namespace.contents.documents);
                facts.extend(facts_of(
                    namespace.name,
                    rows,
                    namespace.snapshots.keys().cloned(),
                ));
            }
        }
        facts
    }

    /// Forgets the bases that garbage collection has deleted, as it may once the source of a branch is gone.
    pub(super) fn forget_collected_bases(&mut self, found: &Facts) {
        for number in 0..self.incarnations.len() {
            let branch = &self.incarnations[number];
            let is_orphan = branch.branched_from.is_some_and(|source| {
                matches!(self.incarnations[source].life, Life::InDoubt | Life::Ended)
            });
            let is_shown = branch.life == Life::Live
                && found.contains(&Fact::Namespace(branch.name.to_owned()));
            if is_orphan && is_shown && !found.contains(&snapshot_fact(branch.name, MERGE_BASE)) {
                self.incarnations[number].snapshots.remove(MERGE_BASE);
            }
        }
    }

    /// Requires that the facts are those of the model.
    pub(super) fn compare(&self, found: &Facts) -> Verdict {
        let expected = self.facts();
        if expected == *found {
            return Ok(());
        }
        Err(format!(
            "a step has changed what it does not name, or missed what it names: lost {:?}, gained {:?}",
            Vec::from_iter(expected.difference(found)),
            Vec::from_iter(found.difference(&expected)),
        ))
    }
}

pub(super) fn snapshot_fact(namespace: &str, label: &str) -> Fact {
    Fact::Snapshot {
        namespace: namespace.to_owned(),
        label: label.to_owned(),
    }
}

fn facts_of(name: &str, rows: Rows, snapshots: impl Iterator<Item = String>) -> Facts {
    let mut facts = Facts::from([Fact::Namespace(name.to_owned())]);
    facts.extend(rows.into_iter().map(|(id, values)| Fact::Document {
        namespace: name.to_owned(),
        id,
        values,
    }));
    facts.extend(snapshots.map(|label| snapshot_fact(name, &label)));
    facts
}

/// The elements of a list in a response.
pub(super) fn items<'a>(body: &'a Value, field: &str) -> Verdict<&'a Vec<Value>> {
    body[field]
        .as_array()
        .ok_or_else(|| format!("expected a list `{field}`, found {body}"))
}

pub(super) fn text(item: &Value, field: &str) -> String {
    item[field].as_str().unwrap_or_default().to_owned()
}

/// The query for all documents; `as_of` may be null.
pub(super) fn query_all(name: &str, as_of: &Value) -> Request {
    let query =
        json!({"rank_by": ["id", "asc"], "limit": 100, "include_attributes": true, "as_of": as_of});
    Request::query(name, &query)
}

pub(super) fn rows_of(body: &Value) -> Verdict<Rows> {
    let row = |row: &Value| {
        let id = row["id"].as_u64().ok_or("a row has no id")?;
        Ok((id, format!("{} {}", text(row, USER), text(row, TEXT))))
    };
    items(body, "rows")?.iter().map(row).collect()
}

impl Server {
    async fn observe_namespace(&self, name: &str) -> Verdict<Facts> {
        let response = self.send(OPERATOR, query_all(name, &Value::Null)).await;
        // The list has a name until a deletion that was killed is completed.
        if response.body["type"] == "namespace_not_found" {
            return Ok(Facts::new());
        }
        if response.body["type"] == "encryption_key_unavailable" {
            return Ok([Fact::Locked(name.to_owned())].into());
        }
        let rows = rows_of(&response.ok(&format!("read `{name}`"))?)?;
        let list = self
            .expect(Request::get(format!("/v1/namespaces/{name}/snapshots")))
            .await?;
        let labels = items(&list, "snapshots")?
            .iter()
            .map(|snapshot| text(snapshot, "name"));
        Ok(facts_of(name, rows, labels))
    }
}

impl Run {
    /// Reads all namespaces and aliases through one server. The records of backups are listed in their places, since the API shows
    /// none under the name of an alias.
    pub(super) async fn observe(&self) -> Verdict<Facts> {
        let server = self.any_server();
        let mut facts = Facts::new();
        let list = server
            .expect(Request::get("/v1/namespaces".to_owned()))
            .await?;
        for namespace in items(&list, "namespaces")? {
            facts.extend(server.observe_namespace(&text(namespace, "id")).await?);
        }
        let list = server
            .expect(Request::get("/v1/aliases".to_owned()))
            .await?;
        facts.extend(items(&list, "aliases")?.iter().map(|alias| Fact::Alias {
            name: text(alias, "name"),
            target: text(alias, "namespace"),
        }));
        for place in PLACES {
            for name in NAMES {
                let prefix = format!("backups/{name}!/names/");
                for key in self.places.keys(place, &self.store, &prefix) {
                    let label = key[prefix.len()..].to_owned();
                    facts.insert(Fact::Backup(BackupPath { name, place, label }));
                }
            }
        }
        Ok(facts)
    }

    /// Requires that `as_of` returns the documents of each snapshot.
    pub(super) async fn check_snapshots(&self) -> Verdict {
        let names = NAMES
            .into_iter()
            .filter(|name| self.model.live(name).is_some());
        for namespace in names.filter_map(|name| self.model.open(name)) {
            for (label, snapshot) in &namespace.snapshots {
                let query = query_all(namespace.name, &json!({"snapshot": label}));
                let found = rows_of(&self.any_server().expect(query).await?)?;
                let expected = self.model.rows(&snapshot.documents);
                if found != expected {
                    return Err(format!(
                        "snapshot `{label}` of `{}`: expected {expected:?}, found {found:?}",
                        namespace.name
                    ));
                }
            }
        }
        Ok(())
    }
}
