//! Erasure beside branches, reused names, restores, aliases and several buckets of backups. `tests/mixed` draws such histories at random.

mod receipts;
mod returns;
mod strangers;

use serde_json::{Value, json};

use crate::rig::Rig;

/// A request for the documents of `ann`, with some options.
pub(super) fn of_ann(options: &[&str]) -> Value {
    with_options(json!({"filters": ["user", "Eq", "ann"]}), options)
}

fn of_first_id(options: &[&str]) -> Value {
    with_options(json!({"ids": [1]}), options)
}

fn with_options(mut request: Value, options: &[&str]) -> Value {
    for option in options {
        request[*option] = json!(true);
    }
    request
}

pub(super) const ALL_OPTIONS: &[&str] = &[
    "erase_branches",
    "drop_snapshots",
    "drop_backups",
    "drop_deleted_namespaces",
];

/// Describes the holders in a list of a receipt as `kind namespace/name`, with `?` after those that are unverified.
pub(super) fn holders(list: &Value) -> Vec<String> {
    let describe = |holder: &Value| {
        let text = |field: &str| holder[field].as_str().unwrap_or_default();
        let path = format!("{}/{}", text("namespace"), text("name"));
        let doubt = if text("reason").is_empty() { "" } else { "?" };
        format!("{} {}{doubt}", text("kind"), path.trim_end_matches('/'))
    };
    let mut holders: Vec<String> =
        (list.as_array().expect("a list").iter().map(describe)).collect();
    holders.sort();
    holders
}

#[track_caller]
pub(super) fn assert_receipt(receipt: &Value, dropped: &[&str], remaining: &[&str]) {
    assert_eq!(holders(&receipt["dropped"]), dropped, "{receipt}");
    assert_eq!(holders(&receipt["remaining"]), remaining, "{receipt}");
}

/// A server, with a short call for each step of a history.
struct Story(Rig);

impl Story {
    fn new() -> Self {
        Self(Rig::new())
    }

    async fn post(&self, name: &str, path: &str, body: Value) -> Value {
        let path = format!("/v1/namespaces/{name}/{path}");
        self.0.ok("POST", &path, body).await
    }

    async fn status_of(&self, name: &str, path: &str, body: Value) -> u16 {
        let path = format!("/v1/namespaces/{name}/{path}");
        self.0.call("POST", &path, body).await.0
    }

    async fn put(&self, name: &str, id: u64, user: &str) {
        let write = json!({"upsert_rows": [{"id": id, "user": user}]});
        self.0.write_to(name, write).await;
    }

    async fn branch(&self, name: &str, source: &str) {
        let write = json!({"branch_from_namespace": source});
        self.0.write_to(name, write).await;
    }

    async fn snapshot(&self, name: &str) {
        self.post(name, "snapshots", json!({"name": "snap"})).await;
    }

    async fn back_up(&self, name: &str) {
        self.post(name, "backups", json!({"name": "bak"})).await;
    }

    async fn restore(&self, name: &str) {
        self.post(name, "backups/bak/restore", json!({})).await;
    }

    async fn delete(&self, name: &str) {
        let path = format!("/v2/namespaces/{name}");
        self.0.ok("DELETE", &path, Value::Null).await;
    }

    /// Removes a namespace for good, with all that the reaper can take.
    async fn purge(&self, name: &str) {
        let path = format!("/v2/namespaces/{name}?purge=true");
        self.0.ok("DELETE", &path, Value::Null).await;
        for _ in 0..3 {
            self.0.engine.admin().reap(false).await.expect("a pass");
        }
    }

    async fn erase(&self, name: &str, request: Value) -> Value {
        self.post(name, "erase", request).await
    }

    /// The users of the documents, by ascending id.
    async fn users(&self, name: &str) -> Vec<String> {
        let query = json!({"rank_by": ["id", "asc"], "limit": 100, "include_attributes": true});
        let path = format!("/v2/namespaces/{name}/query");
        let answer = self.0.ok("POST", &path, query).await;
        let rows = answer["rows"].as_array().expect("rows").iter();
        rows.map(|row| row["user"].as_str().expect("a user").to_owned())
            .collect()
    }

    /// The names of the snapshots and backups.
    async fn kept(&self, name: &str) -> Vec<String> {
        let mut labels = Vec::new();
        for kind in ["snapshots", "backups"] {
            let answer = self.0.get(&format!("/v1/namespaces/{name}/{kind}")).await;
            let items = answer[kind].as_array().expect("a list").iter();
            labels.extend(items.map(|item| item["name"].as_str().expect("a name").to_owned()));
        }
        labels
    }
}
