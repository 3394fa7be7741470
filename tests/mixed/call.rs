//! The calls that clients make, and their HTTP requests.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::embeddings::TARGETS;
use super::objects;

/// The attribute that holds a document's expiry, in Unix seconds.
pub(super) const EXPIRES_AT: &str = "$expires_at";
/// The attribute that is dropped, added again, and made filterable or not.
pub(super) const DROPPED: &str = "c";
/// The attribute that is widened to `float`.
pub(super) const WIDENED: &str = "a";
/// The attribute that models embed. Its value 1 is sent as `t1`.
pub(super) const TEXT: &str = "text";

/// The attributes of a document.
pub(super) type Fields = BTreeMap<&'static str, i64>;
/// New values of attributes; `None` removes one.
pub(super) type Patch = BTreeMap<&'static str, Option<i64>>;

/// A stored key, with the number of the call that issued its secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) name: &'static str,
    pub(super) issued: u64,
}

/// A change to one document.
#[derive(Debug, Clone)]
pub(super) enum Edit {
    Upsert(Fields),
    Patch(Patch),
    Delete,
    SoftDelete,
    Restore,
}

/// The route of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// The data plane, which takes each id once.
    Rows,
    /// Ordered operations.
    Batch,
    /// An NDJSON upload with this idempotency key.
    Bulk { receipt: u64 },
    /// The engine's bulk load, which writes a segment without the log.
    Segment,
    /// A batch of such a load that is durable only with the next.
    Buffered,
}

impl Route {
    /// Whether it is a call of the engine, which passes no check of keys or statuses.
    pub(super) fn is_of_engine(self) -> bool {
        matches!(self, Self::Segment | Self::Buffered)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EmbeddingChange {
    Add,
    Pause,
    Resume,
    MakePrimary,
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OnConflict {
    Refuse,
    Ours,
    Theirs,
}

/// The end of a round, and the log position that a namespace had then.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mark {
    pub(super) round: u64,
    pub(super) seq: u64,
}

/// A distributed load, with the upserts of each of its tasks.
#[derive(Debug, Clone)]
pub(super) struct Load {
    pub(super) number: u64,
    pub(super) tasks: Vec<Vec<(u64, Edit)>>,
}

impl Load {
    pub(super) fn edits(&self) -> Vec<(u64, Edit)> {
        self.tasks.concat()
    }
}

#[derive(Debug, Clone)]
pub(super) enum Action {
    Write {
        key: Key,
        route: Route,
        edits: Vec<(u64, Edit)>,
    },
    /// Begins a distributed load, and uploads a segment for each task.
    BeginLoad(Load),
    CommitLoad(Load),
    DropAttribute,
    SetFilterable(bool),
    Widen,
    /// Changes the embedding of this vector attribute.
    Embedding(&'static str, EmbeddingChange),
    Flush,
    Compact,
    /// A compaction that keeps soft-deleted documents.
    CompactOnly,
    Expire,
    Collect,
    Branch {
        target: String,
    },
    Copy {
        target: String,
    },
    Merge {
        from: String,
        on_conflict: OnConflict,
    },
    Undo {
        key: Option<&'static str>,
        since: Mark,
        until: Mark,
    },
    Erase(Vec<u64>),
    Snapshot(String),
    RestoreSnapshot {
        label: String,
        target: Option<String>,
    },
    Backup(String),
    RestoreBackup {
        label: String,
        target: Option<String>,
    },
    Delete {
        purge: bool,
    },
    Undelete,
    CreateKey(&'static str),
    RotateKey(&'static str),
    RevokeKey(&'static str),
    SetReadOnly(bool),
}

/// An action on a namespace, numbered in the order of drawing.
#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) number: u64,
    pub(super) namespace: String,
    pub(super) action: Action,
}

#[derive(Debug)]
pub(super) struct Request {
    pub(super) method: &'static str,
    pub(super) path: String,
    pub(super) body: String,
    pub(super) idempotency_key: Option<u64>,
}

impl Request {
    pub(super) fn new(method: &'static str, path: String, body: &Value) -> Self {
        Self {
            method,
            path,
            body: if body.is_null() {
                String::new()
            } else {
                body.to_string()
            },
            idempotency_key: None,
        }
    }

    pub(super) fn get(path: String) -> Self {
        Self::new("GET", path, &Value::Null)
    }

    pub(super) fn query(namespace: &str, body: &Value) -> Self {
        Self::new("POST", format!("/v2/namespaces/{namespace}/query"), body)
    }
}

impl Action {
    /// The name under which successful calls are counted.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Write { route, .. } => match route {
                Route::Rows => "write",
                Route::Batch => "batch",
                Route::Bulk { .. } => "bulk load",
                Route::Segment | Route::Buffered => "bulk load of a segment",
            },
            Self::BeginLoad(_) => "load begun",
            Self::CommitLoad(_) => "load committed",
            Self::DropAttribute => "attribute dropped",
            Self::SetFilterable(_) => "attribute option changed",
            Self::Widen => "attribute widened",
            Self::Embedding(_, change) => match change {
                EmbeddingChange::Add => "embedding added",
                EmbeddingChange::Pause | EmbeddingChange::Resume => "backfill paused or resumed",
                EmbeddingChange::MakePrimary => "model switched",
                EmbeddingChange::End => "embedding ended",
            },
            Self::Flush => "flush",
            Self::Compact | Self::CompactOnly => "compaction",
            Self::Expire => "expiry",
            Self::Collect => "collection",
            Self::Branch { .. } => "branch",
            Self::Copy { .. } => "copy",
            Self::Merge { .. } => "merge",
            Self::Undo { .. } => "undo",
            Self::Erase(_) => "erasure",
            Self::Snapshot(_) => "snapshot",
            Self::RestoreSnapshot { .. } => "snapshot restored",
            Self::Backup(_) => "backup",
            Self::RestoreBackup { .. } => "backup restored",
            Self::Delete { .. } => "delete",
            Self::Undelete => "undelete",
            Self::CreateKey(_) | Self::RotateKey(_) | Self::RevokeKey(_) => "key changed",
            Self::SetReadOnly(_) => "status changed",
        }
    }

    pub(super) fn route(&self) -> Option<Route> {
        match self {
            Self::Write { route, .. } => Some(*route),
            _ => None,
        }
    }

    /// The second namespace that the action reads or creates.
    pub(super) fn other_namespace(&self) -> Option<&String> {
        match self {
            Self::Branch { target } | Self::Copy { target } => Some(target),
            Self::Merge { from, .. } => Some(from),
            Self::RestoreSnapshot { target, .. } | Self::RestoreBackup { target, .. } => {
                target.as_ref()
            }
            _ => None,
        }
    }
}

impl Call {
    /// Whether a restore or a merge may bring back erased documents.
    pub(super) fn includes_erased(&self) -> bool {
        self.number.is_multiple_of(2)
    }

    /// The HTTP request; `None` for the calls that only the engine has. Upserts get a vector if `has_vectors`.
    pub(super) fn request(&self, has_vectors: bool) -> Option<Request> {
        let name = &self.namespace;
        let post = |path: &str, body: Value| {
            Request::new("POST", format!("/v1/namespaces/{name}/{path}"), &body)
        };
        let write =
            |name: &str, body: Value| Request::new("POST", format!("/v2/namespaces/{name}"), &body);
        let admin = |method, path: String, body: Value| {
            Request::new(method, format!("/v1/admin/{path}"), &body)
        };
        Some(match &self.action {
            Action::Write { route, edits, .. } => match route {
                Route::Rows => write(name, rows_body(edits, has_vectors)),
                Route::Batch => post("batch", batch_body(edits, has_vectors)),
                Route::Bulk { receipt } => Request {
                    body: ndjson(edits, has_vectors),
                    idempotency_key: Some(*receipt),
                    ..post(bulk_path(has_vectors), Value::Null)
                },
                Route::Segment | Route::Buffered => return None,
            },
            Action::DropAttribute => post("schema", json!({DROPPED: {"drop": true}})),
            Action::SetFilterable(on) => post(
                "schema",
                json!({DROPPED: {"type": "int", "filterable": on, "tenant": on}}),
            ),
            Action::Widen => post("schema", json!({WIDENED: "float"})),
            Action::Embedding(target, change) => embedding_request(name, target, *change),
            Action::Flush => post("flush", Value::Null),
            Action::Compact => post("compact?purge_soft_deleted=true", Value::Null),
            Action::CompactOnly => post("compact", Value::Null),
            Action::Expire => post("expire", Value::Null),
            Action::Collect | Action::BeginLoad(_) | Action::CommitLoad(_) => return None,
            Action::Branch { target } => write(target, json!({"branch_from_namespace": name})),
            Action::Copy { target } => write(target, json!({"copy_from_namespace": name})),
            Action::Merge { from, on_conflict } => {
                let rule = format!("{on_conflict:?}").to_lowercase();
                post(
                    "merge",
                    json!({"from": from, "on_conflict": rule, "include_erased": self.includes_erased()}),
                )
            }
            Action::Undo { key, since, until } => post(
                "undo",
                json!({"key": key, "since": {"seq": since.seq}, "until": {"seq": until.seq}}),
            ),
            Action::Erase(ids) => post("erase", json!({"ids": ids})),
            Action::Snapshot(label) => post("snapshots", json!({"name": label})),
            Action::RestoreSnapshot { label, target } => post(
                &format!("snapshots/{label}/restore"),
                json!({"target": target, "include_erased": self.includes_erased()}),
            ),
            Action::Backup(label) => post("backups", json!({"name": label})),
            Action::RestoreBackup { label, target } => post(
                &format!("backups/{label}/restore"),
                json!({"target": target, "include_erased": self.includes_erased()}),
            ),
            Action::Delete { purge } => Request::new(
                "DELETE",
                format!("/v2/namespaces/{name}?purge={purge}"),
                &Value::Null,
            ),
            Action::Undelete => post("undelete", Value::Null),
            Action::CreateKey(key) => admin(
                "POST",
                "keys".to_owned(),
                json!({"name": key, "role": "write", "namespaces": ["*"]}),
            ),
            Action::RotateKey(key) => admin("POST", format!("keys/{key}/rotate"), json!({})),
            Action::RevokeKey(key) => admin("DELETE", format!("keys/{key}"), Value::Null),
            Action::SetReadOnly(on) => admin(
                "PUT",
                format!("namespaces/{name}/status"),
                json!({"status": if *on { "read_only" } else { "active" }}),
            ),
        })
    }
}

fn embedding_request(name: &str, target: &str, change: EmbeddingChange) -> Request {
    let (method, body) = match change {
        EmbeddingChange::Add => {
            let model = BTreeMap::from(TARGETS)[target];
            ("PUT", json!({"source": TEXT, "model": model}))
        }
        EmbeddingChange::Pause => ("PATCH", json!({"backfill": "paused"})),
        EmbeddingChange::Resume => ("PATCH", json!({"backfill": "running"})),
        EmbeddingChange::MakePrimary => ("PATCH", json!({"primary": true})),
        EmbeddingChange::End => ("DELETE", Value::Null),
    };
    let path = format!("/v1/namespaces/{name}/embeddings/{target}");
    Request::new(method, path, &body)
}

fn json_of(name: &str, value: Option<i64>) -> (String, Value) {
    let value = match value {
        Some(number) if name == TEXT => json!(format!("t{number}")),
        Some(number) => objects::encode(name, number).unwrap_or(json!(number)),
        None => Value::Null,
    };
    (name.to_owned(), value)
}

/// The attributes of an edit as JSON, with the id if there is one.
fn object(id: Option<u64>, edit: &Edit) -> Value {
    let mut object: Map<String, Value> = match edit {
        Edit::Upsert(fields) => fields
            .iter()
            .map(|(name, value)| json_of(name, Some(*value)))
            .collect(),
        Edit::Patch(patch) => patch
            .iter()
            .map(|(name, value)| json_of(name, *value))
            .collect(),
        Edit::Delete | Edit::SoftDelete | Edit::Restore => Map::new(),
    };
    object.extend(id.map(|id| ("id".to_owned(), json!(id))));
    Value::Object(object)
}

/// The vector of a document.
pub(super) fn vector_of(id: u64) -> [f64; 2] {
    [id as f64 + 0.5, (id * id % 5) as f64]
}

fn with_vector(mut upsert: Value, id: u64, has_vectors: bool) -> Value {
    if has_vectors {
        upsert["vector"] = json!(vector_of(id));
    }
    upsert
}

fn with_metric(mut body: Value, edits: &[(u64, Edit)], has_vectors: bool) -> Value {
    if has_vectors
        && edits
            .iter()
            .any(|(_, edit)| matches!(edit, Edit::Upsert(_)))
    {
        body["distance_metric"] = json!("euclidean_squared");
    }
    body
}

fn bulk_path(has_vectors: bool) -> &'static str {
    if has_vectors {
        "bulk?format=ndjson&distance_metric=euclidean_squared"
    } else {
        "bulk?format=ndjson"
    }
}

fn rows_body(edits: &[(u64, Edit)], has_vectors: bool) -> Value {
    let mut body: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
    for (id, edit) in edits {
        let (field, item) = match edit {
            Edit::Upsert(_) => (
                "upsert_rows",
                with_vector(object(Some(*id), edit), *id, has_vectors),
            ),
            Edit::Patch(_) => ("patch_rows", object(Some(*id), edit)),
            Edit::Delete => ("deletes", json!(id)),
            Edit::SoftDelete | Edit::Restore => panic!("only a batch has {edit:?}"),
        };
        body.entry(field).or_default().push(item);
    }
    let mut body = json!(body);
    if let Some(schema) = objects::schema(edits) {
        body["schema"] = schema;
    }
    with_metric(body, edits, has_vectors)
}

fn batch_body(edits: &[(u64, Edit)], has_vectors: bool) -> Value {
    let operation = |(id, edit): &(u64, Edit)| match edit {
        Edit::Upsert(_) => {
            let upsert = json!({"op": "upsert", "id": id, "metadata": object(None, edit)});
            with_vector(upsert, *id, has_vectors)
        }
        Edit::Patch(_) => {
            json!({"op": "update_metadata", "id": id, "metadata": object(None, edit)})
        }
        Edit::Delete => json!({"op": "delete", "id": id}),
        Edit::SoftDelete => json!({"op": "soft_delete", "id": id}),
        Edit::Restore => json!({"op": "restore", "id": id}),
    };
    let body = json!({"operations": edits.iter().map(operation).collect::<Value>()});
    with_metric(body, edits, has_vectors)
}

fn ndjson(edits: &[(u64, Edit)], has_vectors: bool) -> String {
    let lines = edits
        .iter()
        .map(|(id, edit)| with_vector(object(Some(*id), edit), *id, has_vectors));
    lines.map(|line| line.to_string() + "\n").collect()
}
