//! The steps of a history, and their HTTP requests.

use harness::scan::Mark;
use serde_json::{Value, json};

use super::places::{Place, Places};
use crate::call::{Request, TEXT};

/// The name of a namespace or an alias.
pub(super) type Name = &'static str;

/// The attribute by which documents are erased.
pub(super) const USER: &str = "user";
/// The customer's key of all encrypted namespaces.
pub(super) const ENCRYPTION_KEY: &str = "customer";
/// The snapshot with which a branch is born.
pub(super) const MERGE_BASE: &str = "merge-base";

/// The address of a backup.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupPath {
    pub(super) name: Name,
    pub(super) place: Place,
    pub(super) label: String,
}

/// The documents that an erasure names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    User(&'static str),
    Id(u64),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Erasure {
    pub(super) name: Name,
    pub(super) subject: Subject,
    pub(super) is_dry_run: bool,
    pub(super) erases_branches: bool,
    pub(super) drops_snapshots: bool,
    pub(super) drops_backups: bool,
    pub(super) drops_deleted_namespaces: bool,
    pub(super) place: Place,
}

#[derive(Debug, Clone)]
pub(super) enum Step {
    /// Writes a document for each id and user. `has_key` counts only if that creates the namespace.
    Upsert {
        name: Name,
        rows: Vec<(u64, &'static str)>,
        has_key: bool,
    },
    Patch {
        name: Name,
        id: u64,
        user: &'static str,
    },
    DeleteDocument {
        name: Name,
        id: u64,
    },
    Flush(Name),
    Compact(Name),
    /// Adds an embedding, whose backfill cannot finish while the provider is down.
    Embed(Name),
    Snapshot {
        name: Name,
        label: String,
    },
    DeleteSnapshot {
        name: Name,
        label: String,
    },
    RestoreSnapshot {
        name: Name,
        label: String,
        target: Option<Name>,
    },
    Backup(BackupPath),
    DeleteBackup(BackupPath),
    RestoreBackup {
        path: BackupPath,
        target: Option<Name>,
    },
    Branch {
        source: Name,
        target: Name,
    },
    Copy {
        source: Name,
        target: Name,
    },
    Merge {
        source: Name,
        branch: Name,
    },
    Delete {
        name: Name,
        is_purge: bool,
    },
    Undelete(Name),
    PutAlias {
        alias: Name,
        target: Name,
    },
    DeleteAlias(Name),
    SetKeyRevoked(bool),
    /// Takes the directory `West` away, or brings it back.
    SetWestUnmounted(bool),
    /// A run of `maintain`.
    Maintain,
    /// Lets the undelete period pass, and the deadline if there is one.
    Wait,
    Erase(Erasure),
}

/// The text that only one version of a document has.
pub(super) fn mark_of(version: usize) -> Mark {
    Mark::Note(version as u64)
}

impl Step {
    /// The name under which steps are counted.
    pub(super) fn event(&self) -> &'static str {
        match self {
            Self::Upsert { .. } | Self::Patch { .. } | Self::DeleteDocument { .. } => "write",
            Self::Flush(_) | Self::Compact(_) => "flush or compaction",
            Self::Embed(_) => "embedding added",
            Self::Snapshot { .. } => "snapshot",
            Self::DeleteSnapshot { .. } | Self::DeleteBackup(_) => "holder deleted by hand",
            Self::RestoreSnapshot { .. } => "snapshot restored",
            Self::Backup(BackupPath {
                place: Place::Default,
                ..
            }) => "backup",
            Self::Backup(_) => "backup in another place",
            Self::RestoreBackup { target: None, .. } => "backup restored under its own name",
            Self::RestoreBackup { .. } => "backup restored under another name",
            Self::Branch { .. } => "branch",
            Self::Copy { .. } => "copy",
            Self::Merge { .. } => "merge",
            Self::Delete { .. } => "delete",
            Self::Undelete(_) => "undelete",
            Self::PutAlias { .. } | Self::DeleteAlias(_) => "alias changed",
            Self::SetKeyRevoked(_) => "key revoked or enabled",
            Self::SetWestUnmounted(_) => "directory unmounted or mounted",
            Self::Maintain => "run of maintain",
            Self::Wait => "wait",
            Self::Erase(_) => "erasure",
        }
    }

    /// The name of the namespace that the step may create from another.
    pub(super) fn target(&self) -> Option<Name> {
        match self {
            Self::Branch { target, .. } | Self::Copy { target, .. } => Some(target),
            Self::RestoreSnapshot { target, .. } => *target,
            Self::RestoreBackup { path, target } => target.or(Some(path.name)),
            _ => None,
        }
    }

    /// The request, whose documents get the versions from `next_version`; `None` for a step that is no call.
    pub(super) fn request(&self, next_version: usize, places: &Places) -> Option<Request> {
        let post = |name: Name, path: &str, body: Value| {
            Request::new("POST", format!("/v1/namespaces/{name}/{path}"), &body)
        };
        let write =
            |name: Name, body: Value| Request::new("POST", format!("/v2/namespaces/{name}"), &body);
        let delete = |path: String| Request::new("DELETE", path, &Value::Null);
        let row = |version: usize, id: u64, user: &str| json!({"id": id, USER: user, TEXT: mark_of(version).text()});
        Some(match self {
            Self::Upsert {
                name,
                rows,
                has_key,
            } => {
                let versions = rows.iter().zip(next_version..);
                let rows = versions.map(|((id, user), version)| row(version, *id, user));
                let mut body = json!({"upsert_rows": Value::from_iter(rows)});
                if *has_key {
                    body["encryption"] =
                        json!({"mode": "customer-managed", "key_name": ENCRYPTION_KEY});
                }
                write(name, body)
            }
            Self::Patch { name, id, user } => {
                write(name, json!({"patch_rows": [row(next_version, *id, user)]}))
            }
            Self::DeleteDocument { name, id } => write(name, json!({"deletes": [id]})),
            Self::Flush(name) => post(name, "flush", Value::Null),
            Self::Compact(name) => post(name, "compact", Value::Null),
            Self::Embed(name) => Request::new(
                "PUT",
                format!("/v1/namespaces/{name}/embeddings/v1"),
                &json!({"source": TEXT, "model": "m1"}),
            ),
            Self::Snapshot { name, label } => post(name, "snapshots", json!({"name": label})),
            Self::DeleteSnapshot { name, label } => {
                delete(format!("/v1/namespaces/{name}/snapshots/{label}"))
            }
            Self::RestoreSnapshot {
                name,
                label,
                target,
            } => post(
                name,
                &format!("snapshots/{label}/restore"),
                json!({"target": target, "include_erased": true}),
            ),
            Self::Backup(path) => post(
                path.name,
                "backups",
                json!({"name": path.label, "destination_url": places.url(path.place)}),
            ),
            Self::DeleteBackup(BackupPath { name, place, label }) => {
                let query = places
                    .url(*place)
                    .map(|url| format!("?destination_url={}", percent_encode(&url)));
                delete(format!(
                    "/v1/namespaces/{name}/backups/{label}{}",
                    query.unwrap_or_default()
                ))
            }
            Self::RestoreBackup { path, target } => post(
                path.name,
                &format!("backups/{}/restore", path.label),
                json!({"target": target, "destination_url": places.url(path.place), "include_erased": true}),
            ),
            Self::Branch { source, target } => {
                write(target, json!({"branch_from_namespace": source}))
            }
            Self::Copy { source, target } => write(target, json!({"copy_from_namespace": source})),
            Self::Merge { source, branch } => post(
                source,
                "merge",
                json!({"from": branch, "on_conflict": "theirs", "include_erased": true}),
            ),
            Self::Delete { name, is_purge } => {
                delete(format!("/v2/namespaces/{name}?purge={is_purge}"))
            }
            Self::Undelete(name) => post(name, "undelete", Value::Null),
            Self::PutAlias { alias, target } => Request::new(
                "PUT",
                format!("/v1/aliases/{alias}"),
                &json!({"namespace": target}),
            ),
            Self::DeleteAlias(alias) => delete(format!("/v1/aliases/{alias}")),
            Self::Erase(erasure) => post(erasure.name, "erase", erasure.body(places)),
            Self::SetKeyRevoked(_) | Self::SetWestUnmounted(_) | Self::Maintain | Self::Wait => {
                return None;
            }
        })
    }
}

impl Erasure {
    fn body(&self, places: &Places) -> Value {
        let mut body = json!({
            "dry_run": self.is_dry_run,
            "erase_branches": self.erases_branches,
            "drop_snapshots": self.drops_snapshots,
            "drop_backups": self.drops_backups,
            "drop_deleted_namespaces": self.drops_deleted_namespaces,
            "destination_url": places.url(self.place),
        });
        match self.subject {
            Subject::User(user) => body["filters"] = json!([USER, "Eq", user]),
            Subject::Id(id) => body["ids"] = json!([id]),
        }
        body
    }
}

fn percent_encode(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}
