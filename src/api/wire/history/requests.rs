//! Requests and responses of snapshots, backups, merges, undos and the versions of a document.

use serde::Serialize;
use serde_json::Value;

use crate::engine::{
    Backup, BackupList, BackupReport, Commits, CopyReport, Fields, Merge, MergeReport, OnConflict,
    Snapshot, Undo, UndoReport, Versions,
};
use crate::error::Result;
use crate::query::reply::Row;
use crate::runtime::Meter;
use crate::types::NamespaceName;
use crate::types::system::DELETED_AT;
use crate::wire::json::fields::{FromJson, Object, object, required};
use crate::wire::json::reader::{parse_object, unknown_variant};
use crate::wire::query::point::PointExpr;
use crate::wire::query::views::{IdView, RowFormat, RowView};

object! {
    /// A snapshot to create.
    pub struct NewSnapshot {
        /// The name, by the rule for namespace names.
        name: Option<String>,
    }
}

object! {
    /// The destination of a snapshot's restore.
    pub struct SnapshotRestore {
        /// A new namespace, which becomes a branch. Defaults to a restore in place.
        target: Option<String>,
        /// Whether to go on although documents were erased since, which this may bring back.
        include_erased: Option<bool>,
    }
}

object! {
    /// A backup to create.
    pub struct NewBackup {
        /// The name, by the rule for namespace names.
        name: Option<String>,
        /// The bucket, which `remote.allowed_urls` must allow. Defaults to `backup.url`, or else the server's own.
        destination_url: Option<String>,
        /// Whether to copy all files instead of sharing those of the previous backup.
        full: Option<bool>,
    }
}

object! {
    /// The bucket of a backup, and the destination of its restore.
    pub struct BackupRestore {
        /// A new namespace. Defaults to the backup's own name, whose documents are replaced if it exists.
        target: Option<String>,
        /// The bucket that holds the backup, as when it was created.
        destination_url: Option<String>,
        /// Whether to go on although documents were erased since, which this may bring back.
        include_erased: Option<bool>,
    }
}

object! {
    /// A branch to merge into its source.
    pub struct MergeRequest {
        /// The branch.
        from: Option<String>,
        /// The rule for documents that both sides changed. Defaults to `refuse`.
        on_conflict: Option<ConflictRule>,
        /// Whether to report the changes and conflicts without writing.
        dry_run: Option<bool>,
        /// Whether to go on although documents were erased since, which this may bring back.
        include_erased: Option<bool>,
    }
}

object! {
    /// The writes to take back: those of `key`, those after `since`, or both.
    pub struct UndoRequest {
        /// The name of the API key that made the writes. Defaults to any.
        key: Option<String>,
        /// The last state before the writes. Defaults to the oldest that is retained.
        since: Option<PointExpr>,
        /// The state after the last of the writes. Defaults to the newest.
        until: Option<PointExpr>,
        /// Whether to count the changes without writing.
        dry_run: Option<bool>,
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline, with = "String", extend("enum" = ["refuse", "ours", "theirs"])))]
struct ConflictRule(OnConflict);

impl FromJson<'_> for ConflictRule {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match <&str>::from_json(path, value)? {
            "refuse" => Ok(Self(OnConflict::Refuse)),
            "ours" => Ok(Self(OnConflict::Ours)),
            "theirs" => Ok(Self(OnConflict::Theirs)),
            other => Err(unknown_variant(path, other, &["refuse", "ours", "theirs"])),
        }
    }
}

/// Reads a body. An empty one has no fields.
pub(super) fn read<T: for<'a> Object<'a>>(body: &[u8], meter: &Meter) -> Result<T> {
    if body.trim_ascii().is_empty() {
        Ok(T::default())
    } else {
        T::read("", &parse_object(body, meter)?)
    }
}

fn parse_target(target: Option<String>) -> Result<Option<NamespaceName>> {
    target.as_deref().map(NamespaceName::parse).transpose()
}

/// Parses the name of a new snapshot.
pub fn parse_snapshot(body: &[u8], meter: &Meter) -> Result<String> {
    required(read::<NewSnapshot>(body, meter)?.name, "", "name")
}

/// The options of a restore.
pub struct Restore {
    /// The bucket of a backup.
    pub url: Option<String>,
    pub target: Option<NamespaceName>,
    pub includes_erased: bool,
}

/// Parses the options of a snapshot's restore.
pub fn parse_snapshot_restore(body: &[u8], meter: &Meter) -> Result<Restore> {
    let restore: SnapshotRestore = read(body, meter)?;
    Ok(Restore {
        url: None,
        target: parse_target(restore.target)?,
        includes_erased: restore.include_erased.unwrap_or(false),
    })
}

/// Parses the name, the bucket and `full` of a new backup.
pub fn parse_backup(body: &[u8], meter: &Meter) -> Result<(String, Option<String>, bool)> {
    let backup: NewBackup = read(body, meter)?;
    Ok((
        required(backup.name, "", "name")?,
        backup.destination_url,
        backup.full.unwrap_or(false),
    ))
}

/// Parses the options of a backup's restore.
pub fn parse_backup_restore(body: &[u8], meter: &Meter) -> Result<Restore> {
    let restore: BackupRestore = read(body, meter)?;
    Ok(Restore {
        url: restore.destination_url,
        target: parse_target(restore.target)?,
        includes_erased: restore.include_erased.unwrap_or(false),
    })
}

/// Parses a merge and its `include_erased`.
pub fn parse_merge(body: &[u8], meter: &Meter) -> Result<(Merge, bool)> {
    let request: MergeRequest = read(body, meter)?;
    let merge = Merge {
        from: NamespaceName::parse(&required(request.from, "", "from")?)?,
        on_conflict: request.on_conflict.map(|rule| rule.0).unwrap_or_default(),
        dry_run: request.dry_run.unwrap_or(false),
        author: None,
    };
    Ok((merge, request.include_erased.unwrap_or(false)))
}

pub fn parse_undo(body: &[u8], meter: &Meter) -> Result<Undo> {
    let request: UndoRequest = read(body, meter)?;
    Ok(Undo {
        key: request.key.map(Into::into),
        since: request.since.map(|point| point.0),
        until: request.until.map(|point| point.0),
        dry_run: request.dry_run.unwrap_or(false),
        author: None,
    })
}

/// A snapshot or a backup.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Checkpoint")
)]
pub struct CheckpointView {
    /// The name.
    name: String,
    /// The sequence number of the last commit included.
    seq: u64,
    /// The creation time in RFC 3339 format.
    created_at: String,
    /// The number of documents, including expired and soft-deleted ones.
    rows: u64,
    /// The size of a backup's files, including those shared with other backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    /// The id of the namespace that a backup was made of. A namespace that is created again under its name gets another id.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace_id: Option<String>,
}

impl From<(String, Snapshot)> for CheckpointView {
    fn from((name, snapshot): (String, Snapshot)) -> Self {
        Self {
            name,
            seq: snapshot.seq.0,
            created_at: snapshot.created_at.to_rfc3339(),
            rows: snapshot.rows,
            bytes: None,
            namespace_id: None,
        }
    }
}

impl From<(String, Backup)> for CheckpointView {
    fn from((name, backup): (String, Backup)) -> Self {
        Self {
            name,
            seq: backup.seq.0,
            created_at: backup.created_at.to_rfc3339(),
            rows: backup.rows,
            bytes: Some(backup.bytes),
            namespace_id: Some(backup.namespace.to_string()),
        }
    }
}

/// The origin of a namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BranchReply {
    /// The namespace that it was branched from; null if it is no branch, or if the key may not read that namespace.
    pub source: Option<String>,
}

/// The snapshots of a namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Snapshots {
    /// The snapshots, oldest first.
    pub snapshots: Vec<CheckpointView>,
}

impl From<Vec<(String, Snapshot)>> for Snapshots {
    fn from(snapshots: Vec<(String, Snapshot)>) -> Self {
        Self {
            snapshots: snapshots.into_iter().map(Into::into).collect(),
        }
    }
}

/// The backups of a namespace in one bucket.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Backups {
    /// The backups, oldest first.
    pub backups: Vec<CheckpointView>,
    /// The names of backups whose records cannot be read; absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<Vec<String>>,
}

impl From<BackupList> for Backups {
    fn from(list: BackupList) -> Self {
        Self {
            backups: list.backups.into_iter().map(Into::into).collect(),
            unreadable: (!list.unreadable.is_empty()).then_some(list.unreadable),
        }
    }
}

/// A backup that was created or verified.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupReply {
    /// Always `OK`.
    status: &'static str,
    #[serde(flatten)]
    backup: CheckpointView,
    /// The number of files copied; the others are shared with the previous backup.
    copied_files: u64,
    /// The size of the files copied.
    copied_bytes: u64,
    /// Milliseconds that the work took.
    duration_ms: u64,
}

impl BackupReply {
    pub fn new(report: &BackupReport, duration_ms: u64) -> Self {
        Self {
            status: "OK",
            backup: (report.name.clone(), report.backup).into(),
            copied_files: report.copied_files,
            copied_bytes: report.copied_bytes,
            duration_ms,
        }
    }
}

/// The result of a restore.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RestoreReply {
    /// Always `OK`.
    status: &'static str,
    /// The sequence number of the commit in the restored namespace.
    seq: u64,
    /// The number of documents, including expired and soft-deleted ones.
    rows: u64,
    /// The size of the files copied; 0 for a snapshot.
    copied_bytes: u64,
    /// After a restore in place, the body of an undo that brings the replaced state back within `retention.history`.
    #[serde(skip_serializing_if = "Option::is_none")]
    undo: Option<serde_json::Value>,
    /// Milliseconds that the work took.
    duration_ms: u64,
}

impl RestoreReply {
    pub fn new(report: &CopyReport, duration_ms: u64) -> Self {
        Self {
            status: "OK",
            seq: report.seq.0,
            rows: report.rows,
            copied_bytes: report.copied_bytes,
            undo: (report.replaced_seq).map(|seq| serde_json::json!({"since": {"seq": seq.0}})),
            duration_ms,
        }
    }
}

#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct CommitsView {
    /// Always `OK`.
    status: &'static str,
    /// The sequence number of the namespace afterwards.
    seq: u64,
    /// Documents inserted or replaced, or that a dry run would.
    rows_upserted: u64,
    /// Documents deleted, or that a dry run would.
    rows_deleted: u64,
    /// The number of commits: one for about every 32 MiB of documents.
    commits: u64,
    /// Milliseconds that the work took.
    duration_ms: u64,
}

impl CommitsView {
    fn new(seq: u64, commits: &Commits, duration_ms: u64) -> Self {
        Self {
            status: "OK",
            seq,
            rows_upserted: commits.rows_upserted,
            rows_deleted: commits.rows_deleted,
            commits: commits.count,
            duration_ms,
        }
    }
}

/// The result of a merge.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MergeReply<'a> {
    #[serde(flatten)]
    commits: CommitsView,
    /// The number of documents that both sides changed in different ways.
    conflicts: u64,
    /// The first 1,000 of their ids, ascending.
    conflict_ids: Vec<IdView<'a>>,
}

impl<'a> MergeReply<'a> {
    pub fn new(report: &'a MergeReport, duration_ms: u64) -> Self {
        Self {
            commits: CommitsView::new(report.seq.0, &report.commits, duration_ms),
            conflicts: report.n_conflicts,
            conflict_ids: report.conflicts.iter().map(IdView).collect(),
        }
    }
}

/// The result of an undo.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UndoReply {
    #[serde(flatten)]
    commits: CommitsView,
    /// The sequence number after which writes were considered.
    since_seq: u64,
    /// Whether the request had no `since` and the log no longer has the writes before `since_seq`, which therefore stand.
    log_truncated: bool,
    /// The sequence number up to which writes were considered.
    until_seq: u64,
    /// Documents that the selected writes touched.
    rows_matched: u64,
    /// Matched documents with later writes, which were kept.
    rows_with_later_writes: u64,
}

impl UndoReply {
    pub fn new(report: &UndoReport, duration_ms: u64) -> Self {
        Self {
            commits: CommitsView::new(report.seq.0, &report.commits, duration_ms),
            since_seq: report.since.0,
            log_truncated: report.is_log_truncated,
            until_seq: report.until.0,
            rows_matched: report.rows_matched,
            rows_with_later_writes: report.rows_with_later_writes,
        }
    }
}

/// The recent writes of a document.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct VersionsReply<'a> {
    /// The writes, newest first.
    versions: Vec<VersionView<'a>>,
    /// The sequence number after which the list is complete.
    since_seq: u64,
    /// The document at `since_seq`, if it existed.
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<RowView<'a>>,
}

/// A write of a document.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Version")
)]
struct VersionView<'a> {
    /// The sequence number of the commit.
    seq: u64,
    /// The time of the commit in RFC 3339 format.
    timestamp: String,
    /// The name of the API key, if the server has keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    /// The kind of write: `added`, `changed`, `deleted`, `soft_deleted` or `restored`.
    change: &'static str,
    /// The attributes that differ from the previous version.
    attributes_changed: Vec<&'a str>,
    /// The document afterwards, unless it was deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    document: Option<RowView<'a>>,
}

/// Encodes the versions of a document.
pub fn encode_versions(history: &Versions) -> Result<Vec<u8>> {
    let is_shown = |name: &str| name != DELETED_AT && history.nesting.source_list(name).is_none();
    let to_row = |fields: &Fields| Row {
        id: history.id.clone(),
        dist: None,
        attributes: fields
            .clone()
            .into_iter()
            .filter(|(name, _)| is_shown(name))
            .collect(),
        computed: Vec::new(),
        explained: Vec::new(),
    };
    let states: Vec<Option<&Fields>> = [&history.before]
        .into_iter()
        .chain(history.versions.iter().map(|version| &version.fields))
        .map(Option::as_ref)
        .collect();
    let rows: Vec<Option<Row>> = states.iter().map(|fields| fields.map(to_row)).collect();
    let view = |state_index: usize| {
        rows[state_index].as_ref().map(|row| RowView {
            row,
            format: RowFormat::of(&history.nesting),
        })
    };
    let versions = history
        .versions
        .iter()
        .enumerate()
        .rev()
        .map(|(state_index, version)| {
            let (old_fields, new_fields) = (states[state_index], states[state_index + 1]);
            let names = old_fields
                .into_iter()
                .chain(new_fields)
                .flat_map(Fields::keys)
                .map(|name| &**name);
            let mut attributes_changed: Vec<&str> = names
                .filter(|name| {
                    is_shown(name)
                        && old_fields.and_then(|old_fields| old_fields.get(*name))
                            != new_fields.and_then(|new_fields| new_fields.get(*name))
                })
                .collect();
            attributes_changed.sort_unstable();
            attributes_changed.dedup();
            VersionView {
                seq: version.seq.0,
                timestamp: version.written_at.to_rfc3339(),
                key: version.key.as_deref(),
                change: change_kind(old_fields, new_fields),
                attributes_changed,
                document: view(state_index + 1),
            }
        });
    crate::wire::query::reply::encode(&VersionsReply {
        versions: versions.collect(),
        since_seq: history.since.0,
        before: view(0),
    })
}

fn change_kind(old_fields: Option<&Fields>, new_fields: Option<&Fields>) -> &'static str {
    let is_hidden = |fields: &Fields| fields.contains_key(DELETED_AT);
    match (old_fields.map(is_hidden), new_fields.map(is_hidden)) {
        (_, None) => "deleted",
        (None, Some(_)) => "added",
        (Some(false), Some(true)) => "soft_deleted",
        (Some(true), Some(false)) => "restored",
        (Some(_), Some(_)) => "changed",
    }
}
