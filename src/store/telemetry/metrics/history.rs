//! Metrics of branches, snapshots, backups, merges, undos and change feeds.

use prometheus::{IntCounter, IntCounterVec};

use super::Registrar;
use crate::error::{Error, ErrorKind, Result};

/// The values of the label `result`: `refused` is the request's fault, `failed` the server's or a store's.
const RESULT_LABELS: [&str; 3] = ["ok", "refused", "failed"];

/// An operation on a namespace's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryOperation {
    /// A new branch.
    Branch,
    /// A new copy.
    Copy,
    /// A new snapshot.
    Snapshot,
    /// The restore of a snapshot.
    Restore,
    /// The merge of a branch.
    Merge,
    /// An undo.
    Undo,
}

/// An operation on a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupOperation {
    /// A new backup.
    Create,
    /// A restore.
    Restore,
    /// A check of its files.
    Verify,
    /// A deletion.
    Delete,
}

/// The labels, in the order of the variants.
const HISTORY_OPERATIONS: [&str; 6] = ["branch", "copy", "snapshot", "restore", "merge", "undo"];
const BACKUP_OPERATIONS: [&str; 4] = ["create", "restore", "verify", "delete"];

/// History counters.
#[derive(Debug, Clone)]
pub struct HistoryMetrics {
    operations: IntCounterVec,
    backups: IntCounterVec,
    /// Bytes of files copied by copies, backups and restores.
    pub copied_bytes_total: IntCounter,
    /// Rows returned by change feeds.
    pub changes_total: IntCounter,
}

impl HistoryMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        let mut counters = |name, help, operations: &[&str]| {
            let counters = registrar.counters(name, help, &["operation", "result"])?;
            // An alert on an increase needs the series before the first failure.
            for labels in operations
                .iter()
                .flat_map(|operation| RESULT_LABELS.map(|result| [*operation, result]))
            {
                counters.with_label_values(&labels);
            }
            Ok::<_, Error>(counters)
        };
        Ok(Self {
            operations: counters(
                "elacsym_history_operations_total",
                "Operations on branches, copies and snapshots. `operation` is `branch`, `copy`, `snapshot`, `restore` (of a snapshot), \
                 `merge` (of a branch) or `undo`. `result` is `ok`, `refused` (a 4xx error) or `failed` (a 5xx error).",
                &HISTORY_OPERATIONS,
            )?,
            backups: counters(
                "elacsym_backups_total",
                "Operations on backups, including scheduled backups. `operation` is `create`, `restore`, `verify` or `delete`. `result` \
                 is `ok`, `refused` (a 4xx error) or `failed` (a 5xx error).",
                &BACKUP_OPERATIONS,
            )?,
            copied_bytes_total: registrar.counter(
                "elacsym_copied_bytes_total",
                "Bytes of the files that were copied for copies of namespaces, backups and restores.",
            )?,
            changes_total: registrar.counter(
                "elacsym_feed_changes_total",
                "Rows returned by change feeds.",
            )?,
        })
    }

    /// Counts an operation, which failed if there is an `error`.
    pub fn count(&self, operation: HistoryOperation, error: Option<&Error>) {
        self.operations
            .with_label_values(&[HISTORY_OPERATIONS[operation as usize], result_label(error)])
            .inc();
    }

    /// Counts an operation on a backup, which failed if there is an `error`.
    pub fn count_backup(&self, operation: BackupOperation, error: Option<&Error>) {
        self.backups
            .with_label_values(&[BACKUP_OPERATIONS[operation as usize], result_label(error)])
            .inc();
    }
}

fn result_label(error: Option<&Error>) -> &'static str {
    let [ok, refused, failed] = RESULT_LABELS;
    match error.map(Error::kind) {
        None => ok,
        Some(
            ErrorKind::Unavailable
            | ErrorKind::OutcomeUnknown
            | ErrorKind::Corrupted
            | ErrorKind::Internal,
        ) => failed,
        Some(_) => refused,
    }
}
