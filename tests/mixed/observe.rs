//! Reads the state after a round, in a form that the model can predict.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::call::{Action, Call, DROPPED, EXPIRES_AT, Fields, Mark, Request, TEXT};
use super::embeddings::Embeddings;
use super::model::{Documents, Model, Moment};
use super::server::{OPERATOR, Server};
use super::{Simulation, Verdict};

/// The parts of the state that a round may have changed.
#[derive(Debug)]
pub(super) struct Scope {
    names: BTreeSet<String>,
    has_snapshots: bool,
    has_backups: bool,
    has_access: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Observation {
    /// The visible documents, and whether the schema has the attribute that gets dropped.
    namespaces: BTreeMap<String, (Documents, bool)>,
    embeddings: BTreeMap<String, Embeddings>,
    snapshots: BTreeSet<String>,
    backups: BTreeSet<String>,
    /// The targets of the access log's entries, sorted.
    audit: Vec<String>,
}

impl Scope {
    pub(super) fn of<'a>(names: BTreeSet<String>, calls: impl Iterator<Item = &'a Call>) -> Self {
        let mut scope = Self {
            names,
            has_snapshots: false,
            has_backups: false,
            has_access: false,
        };
        for call in calls {
            match call.action {
                Action::Snapshot(_) | Action::Undelete => scope.has_snapshots = true,
                Action::Backup(_) => scope.has_backups = true,
                Action::CreateKey(_)
                | Action::RotateKey(_)
                | Action::RevokeKey(_)
                | Action::SetReadOnly(_) => scope.has_access = true,
                _ => {}
            }
        }
        scope
    }

    pub(super) fn expected(&self, model: &Model, moment: Moment) -> Observation {
        let mut expected = Observation::default();
        for name in &self.names {
            if self.has_backups {
                let backups = model.backups.keys().filter(|(of, _)| of == name);
                expected
                    .backups
                    .extend(backups.map(|(_, label)| label.clone()));
            }
            let Some(namespace) = model.namespaces.get(name) else {
                continue;
            };
            let contents = &namespace.contents;
            let state = (contents.visible(moment), contents.dropped.is_some());
            expected.namespaces.insert(name.clone(), state);
            if !contents.embeddings.is_empty() {
                let embeddings = contents.embeddings.clone();
                expected.embeddings.insert(name.clone(), embeddings);
            }
            if self.has_snapshots {
                expected
                    .snapshots
                    .extend(namespace.snapshots.keys().cloned());
            }
        }
        if self.has_access {
            expected.audit.clone_from(&model.audit);
            expected.audit.sort();
        }
        expected
    }
}

/// A row as the model has it.
pub(super) fn parse_row(row: &Value) -> (u64, Fields) {
    let mut fields = Fields::new();
    for name in ["a", "b", "c"] {
        fields.extend(row[name].as_f64().map(|value| (name, value as i64)));
    }
    super::objects::decode(row, &mut fields);
    if let Some(text) = row[TEXT].as_str() {
        fields.insert(TEXT, text[1..].parse().expect("a letter and a number"));
    }
    if let Some(time) = row[EXPIRES_AT].as_str() {
        let time = chrono::DateTime::parse_from_rfc3339(time).expect("a time");
        fields.insert(EXPIRES_AT, time.timestamp());
    }
    (row["id"].as_u64().expect("a numeric id"), fields)
}

fn texts(list: &Value, field: &str) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items
        .filter_map(|item| item[field].as_str().map(str::to_owned))
        .collect()
}

impl Server {
    /// Reads all documents and the log position; `None` if the namespace does not exist.
    pub(super) async fn read(&self, name: &str) -> Verdict<Option<(Documents, u64)>> {
        let all = json!({"rank_by": ["id", "asc"], "limit": 100, "include_attributes": true});
        let response = self.send(OPERATOR, Request::query(name, &all)).await;
        if response.body["type"] == "namespace_not_found" {
            return Ok(None);
        }
        let body = response.ok(&format!("read `{name}`"))?;
        let rows = body["rows"].as_array().ok_or("no rows")?;
        let seq = body["performance"]["as_of_seq"].as_u64().ok_or("no seq")?;
        Ok(Some((rows.iter().map(parse_row).collect(), seq)))
    }
}

impl Simulation {
    /// Also returns the namespaces whose backfills are all complete.
    pub(super) async fn observe(
        &mut self,
        scope: &Scope,
        ends_backfills: bool,
    ) -> Verdict<(Observation, Vec<String>)> {
        let mut complete_names = Vec::new();
        let (mut found, mut marks) = (Observation::default(), Vec::new());
        let server = self.any_server();
        for name in &scope.names {
            let get = |path| server.expect(Request::get(format!("/v1/namespaces/{name}/{path}")));
            if scope.has_backups {
                found
                    .backups
                    .extend(texts(&get("backups").await?["backups"], "name"));
            }
            let Some((documents, seq)) = server.read(name).await? else {
                continue;
            };
            marks.push((name.clone(), seq));
            if self.features.has_texts {
                if ends_backfills {
                    server.await_backfills(name).await?;
                }
                let (embeddings, is_complete) = self.check_vectors(server, name).await?;
                if !embeddings.is_empty() {
                    found.embeddings.insert(name.clone(), embeddings);
                }
                complete_names.extend(is_complete.then(|| name.clone()));
            }
            if self.features.has_vectors && !documents.is_empty() {
                self.search(server, name, &documents).await?;
            }
            self.search_objects(server, name, &documents).await?;
            let has_dropped = !get("schema").await?[DROPPED].is_null();
            found
                .namespaces
                .insert(name.clone(), (documents, has_dropped));
            if scope.has_snapshots {
                let labels = texts(&get("snapshots").await?["snapshots"], "name").into_iter();
                found
                    .snapshots
                    .extend(labels.filter(|label| !label.starts_with("merge-")));
            }
        }
        let namespaces = found
            .namespaces
            .iter()
            .map(|(name, (documents, _))| (name.as_str(), documents));
        self.rank_together(server, namespaces.collect()).await?;
        if scope.has_access {
            let audit = Request::get("/v1/admin/audit?page_size=100".to_owned());
            let mut entries = server.expect(audit).await?["entries"].take();
            let is_erasure = |entry: &Value| {
                entry["action"]
                    .as_str()
                    .is_some_and(|action| action.contains("eras"))
            };
            entries
                .as_array_mut()
                .ok_or("no entries")?
                .retain(|entry| !is_erasure(entry));
            found.audit = texts(&entries, "target");
            found.audit.retain(|target| target != super::feeds::VIEWER);
            found.audit.sort();
        }
        for (name, seq) in marks {
            let round = self.round;
            self.marks
                .entry(name)
                .or_default()
                .push(Mark { round, seq });
        }
        Ok((found, complete_names))
    }
}
