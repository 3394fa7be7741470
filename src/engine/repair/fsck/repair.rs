//! Repair of the findings that can be reconstructed from intact data.
//!
//! A referenced object is never overwritten unless its loss is accepted (`salvage.rs`). Index files are rebuilt from the
//! documents under a claim and committed to the log. Advisory copies are rewritten with the newest manifest. Name records
//! are restored byte for byte (`name_repair.rs`). Markers of intact or unreferenced objects are removed. Everything else is
//! reported with a remedy.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{CheckReport, Finding, QuarantineStatus, check};
use crate::catalog::Catalog;
use crate::error::{Code, Result};
use crate::format::live::LIVE;
use crate::format::path::{self, KeyKind, NameKey};
use crate::format::record::{self, Genesis};
use crate::lsm::State;
use crate::manifest::pins;
use crate::repair::name_repair::restore_name_record;
use crate::repair::salvage::accept_loss;
use crate::repair::{rebuild_index, write_manifest};
use crate::store::Bucket;
use crate::types::NamespaceName;

/// The action taken for a finding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Repair {
    /// A corrupt or missing index file was rebuilt from the documents under a new key.
    Rebuilt {
        /// The replaced file.
        object: String,
    },
    /// An advisory copy, a name record or the marker of a live name was rewritten.
    Rewritten {
        /// The object.
        object: String,
    },
    /// A quarantine marker was removed because its object is intact or unreferenced.
    Unmarked {
        /// The object.
        object: String,
        /// The marker that was removed.
        marker: String,
    },
    /// A log slot and its documents were discarded with the operator's consent.
    Lost {
        /// The slot.
        object: String,
    },
    /// Nothing was done.
    Left {
        /// The object.
        object: String,
        /// The reason.
        why: String,
    },
}

/// Checks, repairs through `catalog`, and checks again if anything changed.
pub(crate) async fn check_and_repair(
    catalog: &Catalog,
    only_name: Option<&NamespaceName>,
    accept_loss: bool,
    on_finding: &mut (dyn FnMut(&Finding) + Send),
    on_repair: &mut (dyn FnMut(&Repair) + Send),
) -> Result<CheckReport> {
    let mut findings = Vec::new();
    let mut report = run_check(catalog, only_name, &mut |finding| {
        on_finding(finding);
        push_if_relevant(&mut findings, finding);
    })
    .await?;
    let mut repairer = Repairer {
        catalog,
        only_name,
        names: BTreeMap::new(),
        rewritten_names: BTreeSet::new(),
        unrepaired_objects: BTreeSet::new(),
        has_changes: false,
        has_restored_record: false,
        accept_loss,
        on_repair,
    };
    for finding in &findings {
        repairer.repair(finding).await?;
    }
    while std::mem::take(&mut repairer.has_changes) {
        let earlier_findings = std::mem::take(&mut findings);
        report = run_check(catalog, only_name, &mut |finding| {
            push_if_relevant(&mut findings, finding)
        })
        .await?;
        // A damaged name record has hidden the objects of its namespace from the earlier check.
        if std::mem::take(&mut repairer.has_restored_record) {
            for finding in findings
                .iter()
                .filter(|finding| is_revealed(finding, &earlier_findings))
            {
                on_finding(finding);
                repairer.repair(finding).await?;
            }
        }
    }
    for finding in &findings {
        repairer.conclude(finding, &mut report).await;
    }
    Ok(report)
}

async fn run_check(
    catalog: &Catalog,
    only_name: Option<&NamespaceName>,
    on_finding: &mut (dyn FnMut(&Finding) + Send),
) -> Result<CheckReport> {
    let shared = &catalog.shared;
    let bucket = Arc::clone(&shared.bucket);
    let (clock, entropy) = (Arc::clone(&shared.clock), Arc::clone(&shared.entropy));
    check(bucket, clock, entropy, only_name, on_finding).await
}

/// Keeps only findings relevant to repair, since orphans can be numerous.
fn push_if_relevant(findings: &mut Vec<Finding>, finding: &Finding) {
    match finding {
        Finding::Orphan { .. } | Finding::Skipped { .. } => {}
        finding => findings.push(finding.clone()),
    }
}

/// Whether a finding is damage that the earlier check has not seen. A rebuilt file that history still uses is no such damage.
fn is_revealed(finding: &Finding, earlier_findings: &[Finding]) -> bool {
    !matches!(finding, Finding::Past { .. }) && !earlier_findings.contains(finding)
}

/// A repair in progress.
struct Repairer<'a> {
    catalog: &'a Catalog,
    only_name: Option<&'a NamespaceName>,
    /// Namespace names by birth record key. `None` if the record is unreadable.
    names: BTreeMap<String, Option<NamespaceName>>,
    /// Names whose advisory copies have been written.
    rewritten_names: BTreeSet<NamespaceName>,
    /// Objects already reported as not repaired.
    unrepaired_objects: BTreeSet<String>,
    has_changes: bool,
    /// Whether a name record has been restored since the last check.
    has_restored_record: bool,
    accept_loss: bool,
    on_repair: &'a mut (dyn FnMut(&Repair) + Send),
}

impl Repairer<'_> {
    fn report_unrepaired(&mut self, object: &str, reason: &str) {
        if self.unrepaired_objects.insert(object.to_owned()) {
            let (object, reason) = (object.to_owned(), reason.to_owned());
            (self.on_repair)(&Repair::Left {
                object,
                why: reason,
            });
        }
    }

    async fn rewrite_live_marker(&mut self, key: &str) -> Result<()> {
        self.catalog.shared.bucket.put(key, Bytes::new()).await?;
        self.has_changes = true;
        let object = key.to_owned();
        (self.on_repair)(&Repair::Rewritten { object });
        Ok(())
    }

    async fn repair(&mut self, finding: &Finding) -> Result<()> {
        match finding {
            Finding::Damaged { object, .. } | Finding::Missing { object, .. } => {
                match path::kind_of(object) {
                    KeyKind::Index => self.rebuild(object).await,
                    KeyKind::Slot if self.accept_loss => self.discard_slot(object).await,
                    KeyKind::Name => self.rewrite_record(object).await,
                    KeyKind::Other if object.starts_with(LIVE) => {
                        self.rewrite_live_marker(object).await
                    }
                    KeyKind::Documents | KeyKind::Deletions => {
                        let advice = self.advise_on_documents(object).await?;
                        self.report_unrepaired(object, &advice);
                        Ok(())
                    }
                    kind => {
                        self.report_unrepaired(object, remedy(kind));
                        Ok(())
                    }
                }
            }
            Finding::Advisory { object, .. } => match path::kind_of(object) {
                KeyKind::Head | KeyKind::Hint => self.rewrite(object).await,
                _ => {
                    self.report_unrepaired(
                        object,
                        "servers ignore it, and will rewrite or delete it",
                    );
                    Ok(())
                }
            },
            Finding::Past { object, .. } => {
                self.report_unrepaired(
                    object,
                    "already replaced; it expires with the historical states that reference it",
                );
                Ok(())
            }
            Finding::Orphan { .. } | Finding::Quarantined { .. } | Finding::Skipped { .. } => {
                Ok(())
            }
        }
    }

    async fn rebuild(&mut self, object: &str) -> Result<()> {
        let names = self.referring_namespaces(object).await?;
        if names.is_empty() {
            self.report_unrepaired(
                object,
                "the birth record that names its namespace cannot be read",
            );
        }
        for name in names {
            match rebuild_index(self.catalog, &name, object).await {
                Ok(true) => {
                    self.has_changes = true;
                    let object = object.to_owned();
                    (self.on_repair)(&Repair::Rebuilt { object });
                }
                // A server or the operator repaired it meanwhile. The second check confirms that.
                Ok(false) => self.has_changes = true,
                // The namespace is deleted. The second check tells whether a branch still needs the file.
                Err(error) if error.code() == Code::NamespaceNotFound => self.has_changes = true,
                Err(error) => self.report_unrepaired(object, &error.chain()),
            }
        }
        Ok(())
    }

    /// The checked namespaces that may reference a file: its owner, and the branches that descend from it.
    async fn referring_namespaces(&mut self, object: &str) -> Result<Vec<NamespaceName>> {
        if let Some(only_name) = self.only_name {
            return Ok(vec![only_name.clone()]);
        }
        let (mut pending_ids, mut seen_ids) = (vec![path::namespace_of(object)], BTreeSet::new());
        let mut names = Vec::new();
        while let Some(id) = pending_ids.pop() {
            if seen_ids.insert(id) {
                names.extend(self.owner_name(&path::genesis(id)).await?);
                let bucket = &self.catalog.shared.bucket;
                let pins = bucket.list(&path::pin_prefix(id), None, None).await?;
                pending_ids.extend(pins.iter().filter_map(|pin| path::parse_pin(id, &pin.key)));
            }
        }
        Ok(names)
    }

    async fn discard_slot(&mut self, object: &str) -> Result<()> {
        let Some(name) = self.owner_name(object).await? else {
            self.report_unrepaired(
                object,
                "the birth record that names its namespace cannot be read",
            );
            return Ok(());
        };
        match accept_loss(self.catalog, &name).await {
            Ok(lost) => {
                self.has_changes = true;
                for object in lost {
                    (self.on_repair)(&Repair::Lost { object });
                }
            }
            Err(error) => self.report_unrepaired(object, &error.chain()),
        }
        Ok(())
    }

    async fn rewrite_record(&mut self, object: &str) -> Result<()> {
        match restore_name_record(self.catalog, object, true).await {
            Ok(()) => {
                self.has_changes = true;
                self.has_restored_record = true;
                let object = object.to_owned();
                (self.on_repair)(&Repair::Rewritten { object });
            }
            Err(error) => self.report_unrepaired(object, &error.chain()),
        }
        Ok(())
    }

    async fn rewrite(&mut self, object: &str) -> Result<()> {
        let name = match path::parse_name_key(object) {
            Ok((name, NameKey::Hint)) => Some(name),
            _ => self.owner_name(object).await?,
        };
        let Some(name) = name else {
            self.report_unrepaired(
                object,
                "the birth record that names its namespace cannot be read",
            );
            return Ok(());
        };
        if !self.rewritten_names.contains(&name) {
            if let Err(error) = write_manifest(self.catalog, &name).await {
                self.report_unrepaired(object, &error.chain());
                return Ok(());
            }
            self.rewritten_names.insert(name);
            self.has_changes = true;
        }
        let object = object.to_owned();
        (self.on_repair)(&Repair::Rewritten { object });
        Ok(())
    }

    /// Reports remaining corruption and removes obsolete markers.
    async fn conclude(&mut self, finding: &Finding, report: &mut CheckReport) {
        match finding {
            Finding::Damaged { object, .. } | Finding::Missing { object, .. } => {
                let reason = match path::kind_of(object) {
                    KeyKind::Slot if self.accept_loss => {
                        "the current documents do not depend on this log entry, only history does; the entry is deleted when the log is truncated"
                    }
                    kind => remedy(kind),
                };
                self.report_unrepaired(object, reason);
            }
            Finding::Quarantined {
                now: QuarantineStatus::Damaged,
                ..
            } => {}
            Finding::Quarantined { object, marker, .. } => {
                match self.catalog.shared.bucket.delete(marker).await {
                    Ok(()) => {
                        report.quarantined = report.quarantined.saturating_sub(1);
                        report.mended = report.mended.saturating_sub(1);
                        let (object, marker) = (object.clone(), marker.clone());
                        (self.on_repair)(&Repair::Unmarked { object, marker });
                    }
                    Err(error) => self.report_unrepaired(marker, &error.to_string()),
                }
            }
            _ => {}
        }
    }

    /// The remedy for a file of documents or deletions. A restore would discard the writes since its backup, and repairs no snapshot.
    async fn advise_on_documents(&mut self, object: &str) -> Result<String> {
        let remedy = remedy(KeyKind::Documents);
        let Some(name) = self.owner_name(object).await? else {
            return Ok(remedy.to_owned());
        };
        // Other damage may hide the snapshots.
        let snapshots = only_snapshots_of(self.catalog, &name, object)
            .await
            .unwrap_or_default();
        Ok(if snapshots.is_empty() {
            format!("namespace `{name}` wrote it, and {remedy}")
        } else {
            format!(
                "the documents of `{name}` are intact, and only its snapshot `{}` is damaged: overwrite the file from a copy of the \
                 bucket, or delete the snapshot",
                snapshots.join("`, `")
            )
        })
    }

    /// The name of the namespace that an object belongs to, by its birth record.
    async fn owner_name(&mut self, object: &str) -> Result<Option<NamespaceName>> {
        let genesis = path::genesis(path::namespace_of(object));
        if let Some(cached) = self.names.get(&genesis) {
            return Ok(cached.clone());
        }
        let bucket: &dyn Bucket = &*self.catalog.shared.bucket;
        let object_bytes = bucket.get(&genesis).await?.into_bytes();
        let birth = object_bytes.and_then(|bytes| record::decode::<Genesis>(&genesis, &bytes).ok());
        let name = birth.and_then(|birth| NamespaceName::parse(birth.name()).ok());
        self.names.insert(genesis, name.clone());
        Ok(name)
    }
}

/// The snapshots that need a file; none if the namespace's documents or a branch need it too.
async fn only_snapshots_of(
    catalog: &Catalog,
    name: &NamespaceName,
    object: &str,
) -> Result<Vec<String>> {
    let namespace = catalog.peek_live(name).await?;
    let state = Arc::clone(&namespace.view().state);
    let needs_file = |state: &State| state.objects().any(|file| file.path == object);
    let mut unpinned = BTreeMap::from([(object.to_owned(), ())]);
    pins::exclude(&*catalog.shared.bucket, namespace.id(), &mut unpinned).await?;
    let mut snapshots = Vec::new();
    if needs_file(&state) || unpinned.is_empty() {
        return Ok(snapshots);
    }
    for (label, snapshot) in state.snapshots.iter() {
        if needs_file(&namespace.snapshot_state(*snapshot).await?) {
            snapshots.push(label.clone());
        }
    }
    Ok(snapshots)
}

/// Advice to the operator for an object that cannot be reconstructed.
fn remedy(kind: KeyKind) -> &'static str {
    match kind {
        KeyKind::Documents | KeyKind::Deletions => {
            "it is the only copy of these documents or deletions: overwrite it from a copy of the bucket, or restore the namespace from a backup"
        }
        KeyKind::Slot => {
            "it is the only copy of a log entry: overwrite it from a copy of the bucket, or accept the loss of its documents with --accept-loss"
        }
        KeyKind::Manifest => {
            "older manifests and the log are read instead; it is deleted once two newer ones exist"
        }
        KeyKind::Index => "it could not be rebuilt from its documents: see above",
        _ => "overwrite it from a copy of the bucket",
    }
}
