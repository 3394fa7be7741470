//! The request for an erasure, its progress and its receipt.

use serde::Serialize;
use serde_json::{Value, json};

use super::requests::read;
use crate::engine::{Erase, ErasedNamespace, ErasureReport, ErasureStage, Holder, HolderKind};
use crate::error::{Error, Result};
use crate::filter;
use crate::runtime::Meter;
use crate::types::filter::Filter;
use crate::wire::json::common::FilterExpr;
use crate::wire::json::fields::{FromJson, object};
use crate::wire::json::reader::{invalid, wrong_type};

object! {
    /// The documents to erase, by `ids` or by `filters`.
    pub struct EraseRequest {
        /// The ids of the documents.
        ids: Option<IdList>,
        /// A filter, as in a query. Expired and soft-deleted documents match too.
        filters: Option<FilterExpr>,
        /// Whether to report without changing anything.
        dry_run: Option<bool>,
        /// Whether to erase them in the related namespaces too: those that branches, and restores of backups under their own name, link to it.
        erase_branches: Option<bool>,
        /// Whether to delete the snapshots that hold them.
        drop_snapshots: Option<bool>,
        /// Whether to delete the backups that hold them.
        drop_backups: Option<bool>,
        /// Whether to end the undelete period of related namespaces.
        drop_deleted_namespaces: Option<bool>,
        /// The bucket in which `drop_backups` deletes, if it is not the default one. All known buckets are searched.
        destination_url: Option<String>,
    }
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "Vec<crate::wire::query::views::IdView<'static>>")
)]
struct IdList(Filter);

impl FromJson<'_> for IdList {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let ids = value.as_array();
        let ids = ids.ok_or_else(|| wrong_type(path, value, "a list of ids"))?;
        if ids.is_empty() {
            return Err(invalid(path, "expected at least one id, found none"));
        }
        if let Some(other) = ids.iter().find(|id| !id.is_u64() && !id.is_string()) {
            return Err(wrong_type(path, other, "unsigned integers or strings"));
        }
        // A namespace may have both kinds of ids, but a list of a filter has one.
        let (numbers, strings): (Vec<_>, Vec<_>) = ids.iter().partition(|id| id.is_u64());
        let lists = [numbers, strings].into_iter().filter(|ids| !ids.is_empty());
        let filters = lists.map(|ids| filter::parse_at(path, &json!(["id", "In", ids])));
        Ok(Self(Filter::Or(filters.collect::<Result<_>>()?)))
    }
}

/// Parses an erasure. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_erasure(body: &[u8], meter: &Meter) -> Result<Erase> {
    let request: EraseRequest = read(body, meter)?;
    let filter = match (request.ids, request.filters) {
        (Some(IdList(filter)), None) | (None, Some(FilterExpr(filter))) => filter,
        (None, None) => return Err(Error::invalid("expected `ids` or `filters`, found neither")),
        (Some(_), Some(_)) => {
            return Err(Error::invalid("expected `ids` or `filters`, found both"));
        }
    };
    Ok(Erase {
        dry_run: request.dry_run.unwrap_or(false),
        erases_branches: request.erase_branches.unwrap_or(false),
        drops_snapshots: request.drop_snapshots.unwrap_or(false),
        drops_backups: request.drop_backups.unwrap_or(false),
        drops_deleted_namespaces: request.drop_deleted_namespaces.unwrap_or(false),
        backup_url: request.destination_url,
        ..Erase::new(filter)
    })
}

/// The step that an erasure has reached.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ErasureProgress {
    /// The step, such as `rewriting segments`.
    step: &'static str,
    /// The parts of it that are done.
    done: u64,
    /// All its parts.
    total: u64,
}

impl From<ErasureStage> for ErasureProgress {
    fn from(ErasureStage { step, done, total }: ErasureStage) -> Self {
        Self { step, done, total }
    }
}

/// The receipt of an erasure. It names no document.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ErasureReceipt<'a> {
    /// Always `OK`.
    status: &'static str,
    /// Whether nothing was changed, so that the receipt tells what would be.
    dry_run: bool,
    /// The documents that were deleted, in all namespaces.
    rows_erased: u64,
    /// The namespaces in which they were erased, the requested one first.
    namespaces: Vec<NamespaceErasure<'a>>,
    /// The places that held them, and that the options have removed.
    dropped: Vec<HolderView<'a>>,
    /// The places that still hold them, or may.
    remaining: Vec<HolderView<'a>>,
    /// The number of related namespaces that the key may not see, which may hold them too.
    hidden_namespaces: u64,
    /// Milliseconds that the work took.
    duration_ms: u64,
}

/// The work of an erasure in one namespace.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct NamespaceErasure<'a> {
    /// The name.
    name: &'a str,
    /// The documents that were deleted.
    rows_erased: u64,
    /// The keys of the segments that were rewritten.
    segments_rewritten: &'a [String],
    /// The keys of the vector indexes that were built again or dropped.
    vector_indexes_rewritten: &'a [String],
    /// The number of files of segments, indexes and Iceberg snapshots that were deleted.
    files_deleted: u64,
    /// The sequence number before which the log, the history and the Iceberg snapshots are gone.
    history_seq: u64,
}

/// A place that holds erased documents, or may.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "ErasureHolder")
)]
struct HolderView<'a> {
    /// `snapshot` (with its Iceberg tag), `backup`, `branch` or `deleted_namespace`.
    kind: &'static str,
    /// The namespace that it is, or belongs to.
    namespace: &'a str,
    /// The name of a snapshot or a backup. A `backup` without one stands for all copies in a bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<&'a str>,
    /// The rows found in it; null if that cannot be told.
    rows: Option<u64>,
    /// The reason for which it is unverified, and the way out.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    /// The URL of a backup's bucket, if that is not the one that the request means. Only operators get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    location: Option<&'a str>,
}

impl<'a> ErasureReceipt<'a> {
    pub fn new(report: &'a ErasureReport, duration_ms: u64) -> Self {
        Self {
            status: "OK",
            dry_run: report.dry_run,
            rows_erased: report
                .namespaces
                .iter()
                .map(|namespace| namespace.rows)
                .sum(),
            namespaces: report.namespaces.iter().map(Into::into).collect(),
            dropped: report.dropped.iter().map(Into::into).collect(),
            remaining: report.remaining.iter().map(Into::into).collect(),
            hidden_namespaces: report.n_hidden,
            duration_ms,
        }
    }
}

impl<'a> From<&'a ErasedNamespace> for NamespaceErasure<'a> {
    fn from(namespace: &'a ErasedNamespace) -> Self {
        let work = &namespace.rewritten;
        Self {
            name: namespace.name.as_str(),
            rows_erased: namespace.rows,
            segments_rewritten: &work.segments,
            vector_indexes_rewritten: &work.vector_indexes,
            files_deleted: work.deleted_files,
            history_seq: work.history_seq.0,
        }
    }
}

impl<'a> From<&'a Holder> for HolderView<'a> {
    fn from(holder: &'a Holder) -> Self {
        Self {
            kind: match holder.kind {
                HolderKind::Snapshot => "snapshot",
                HolderKind::Backup => "backup",
                HolderKind::Branch => "branch",
                HolderKind::DeletedNamespace => "deleted_namespace",
            },
            namespace: holder.namespace.as_str(),
            name: holder.name.as_deref(),
            rows: holder.rows,
            reason: holder.doubt.map(|doubt| doubt.to_string()),
            location: holder.location.as_deref(),
        }
    }
}
