//! Judges an attempt at an erasure by its contract: the changes that it has made, and its receipt.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::Run;
use super::contract::{Contract, Promise};
use super::model::{Contents, IncarnationNumber, Life, Model, VersionNumber};
use super::observe::{Fact, Facts, items, query_all, rows_of, snapshot_fact, text};
use super::step::{Erasure, MERGE_BASE, Subject, mark_of};
use crate::Verdict;
use crate::server::OPERATOR;

/// The event of a receipt without holders.
pub(super) const CLEAN_RECEIPT: &str = "clean receipt";
/// The event of any receipt but that of a dry run.
pub(super) const RECEIPT: &str = "receipt";

/// A holder in a receipt.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holder {
    pub(super) kind: String,
    pub(super) namespace: String,
    pub(super) label: String,
}

#[derive(Debug)]
pub(super) struct Receipt {
    pub(super) remaining: Vec<Holder>,
    dropped: BTreeSet<Holder>,
    n_hidden: u64,
}

impl Receipt {
    pub(super) fn parse(body: &Value) -> Verdict<Self> {
        let holder = |item: &Value| Holder {
            kind: text(item, "kind"),
            namespace: text(item, "namespace"),
            label: text(item, "name"),
        };
        Ok(Self {
            remaining: items(body, "remaining")?.iter().map(holder).collect(),
            dropped: items(body, "dropped")?.iter().map(holder).collect(),
            n_hidden: body["hidden_namespaces"]
                .as_u64()
                .ok_or("no `hidden_namespaces`")?,
        })
    }

    fn is_clean(&self) -> bool {
        self.remaining.is_empty() && self.n_hidden == 0
    }
}

impl Holder {
    fn of(fact: &Fact) -> Option<Self> {
        let (kind, namespace, label) = match fact {
            Fact::Snapshot { namespace, label } => ("snapshot", namespace.as_str(), label),
            Fact::Backup(path) => ("backup", path.name, &path.label),
            _ => return None,
        };
        Some(Self {
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            label: label.clone(),
        })
    }
}

impl Model {
    /// Makes those of the contract's changes that the facts show. With a receipt, the deletions of documents are due in any case.
    fn follow(
        &mut self,
        contract: &Contract<'_>,
        erasure: &Erasure,
        found: &Facts,
        has_receipt: bool,
    ) {
        if matches!(erasure.subject, Subject::Id(_)) {
            // Ids tell the engine that the sender has dealt with the holders that earlier filters found by id.
            self.erased
                .retain(|(_, subject), _| matches!(subject, Subject::Id(_)));
        }
        let erased = self
            .erased
            .entry((contract.named, erasure.subject))
            .or_default();
        for (number, versions) in &contract.deletions {
            let namespace = &mut self.incarnations[*number];
            let name = namespace.name;
            for version in versions {
                let is_shown = found.iter().any(|fact| {
                    matches!(fact, Fact::Document { namespace, id, .. } if namespace == name && *id == version.id)
                });
                if has_receipt || !is_shown {
                    namespace.contents.documents.remove(&version.id);
                    erased.insert(version.document);
                }
            }
            namespace.snapshots.retain(|label, snapshot| {
                found.contains(&snapshot_fact(name, label))
                    || !contract.may_drop_snapshot(*number, snapshot)
            });
            if has_receipt {
                namespace.contents.rewrite();
            }
        }
        self.backups.retain(|path, backup| {
            let may_drop = contract.may_drop_backup(backup);
            backup.may_be_damaged |= may_drop && !has_receipt;
            !may_drop || found.contains(&Fact::Backup(path.clone()))
        });
        for (number, namespace) in self.incarnations.iter_mut().enumerate() {
            if namespace.life == Life::Deleted && contract.may_end(number) {
                namespace.life = Life::InDoubt;
            }
        }
    }

    /// Describes the holders in a scope whose documents include one of `versions`.
    fn holders(
        &self,
        scope: &BTreeSet<IncarnationNumber>,
        versions: &BTreeSet<VersionNumber>,
    ) -> Vec<String> {
        let mut holders = Vec::new();
        let mut search = |holder: String, contents: &Contents| {
            let mut documents = contents.documents.clone();
            documents.retain(|_, version| versions.contains(version));
            if !documents.is_empty() {
                holders.push(format!("{holder} has {:?}", self.rows(&documents)));
            }
        };
        for namespace in scope.iter().map(|number| &self.incarnations[*number]) {
            if matches!(namespace.life, Life::Live | Life::Deleted) {
                let name = format!("{:?} namespace `{}`", namespace.life, namespace.name);
                for (label, snapshot) in &namespace.snapshots {
                    search(format!("snapshot `{label}` of the {name}"), snapshot);
                }
                search(name, &namespace.contents);
            }
        }
        for (path, backup) in &self.backups {
            if scope.contains(&backup.owner) {
                search(format!("{path:?}"), &backup.contents);
            }
        }
        holders
    }
}

impl Run {
    /// Checks both invariants after an attempt, which has a receipt if it has succeeded, and brings the model up to date.
    pub(super) async fn judge_erasure(
        &mut self,
        erasure: &Erasure,
        receipt: Option<&Receipt>,
    ) -> Verdict {
        let before = self.model.clone();
        let found = self.observe().await?;
        let contract = Contract::new(&before, erasure);
        if !erasure.is_dry_run {
            self.model
                .follow(&contract, erasure, &found, receipt.is_some());
        }
        self.model.forget_collected_bases(&found);
        self.model.compare(&found)?;
        let Some(receipt) = receipt else {
            for backup in before
                .backups
                .values()
                .filter(|backup| contract.may_drop_backup(backup))
            {
                self.in_failed_backups.extend(&backup.contents.stored);
            }
            return Ok(());
        };
        if erasure.is_dry_run {
            return Ok(());
        }
        self.count_meetings(&before, &contract, erasure, receipt);
        check_dropped(&before, &contract, receipt, &found)?;
        self.check_snapshots().await?;
        if receipt.is_clean() {
            self.check_clean_receipt(&contract, erasure).await?;
        }
        Ok(())
    }

    /// The model's documents are those that reads, `as_of` and the final restores return, so the model can name the holders.
    async fn check_clean_receipt(&self, contract: &Contract<'_>, erasure: &Erasure) -> Verdict {
        let erased_documents = &self.model.erased[&(contract.named, erasure.subject)];
        let mut promised_versions = BTreeSet::new();
        let mut gone_versions = BTreeSet::new();
        for Promise {
            scope,
            mut versions,
        } in contract.promises(erased_documents)
        {
            let holders = self.model.holders(scope, &versions);
            if !holders.is_empty() {
                return Err(format!("the receipt is clean, but {}", holders.join("; ")));
            }
            promised_versions.extend(&versions);
            // The bytes do not tell whose they are, and namespaces outside the scope may keep their own.
            for (number, namespace) in self.model.incarnations.iter().enumerate() {
                if !scope.contains(&number) {
                    versions.retain(|version| !namespace.ever_stored.contains(version));
                }
            }
            gone_versions.extend(versions);
        }
        self.check_history(contract.named, &promised_versions)
            .await?;
        self.world.count_many(
            "version sought after a clean receipt",
            gone_versions.len() as u64,
        );
        self.check_bytes("the receipt is clean", &gone_versions)
    }

    /// Requires that a few earlier states of a namespace are gone, or have none of `versions`.
    async fn check_history(
        &self,
        number: IncarnationNumber,
        versions: &BTreeSet<VersionNumber>,
    ) -> Verdict {
        let name = self.model.incarnations[number].name;
        for bound in [4, 16] {
            let seq = self.world.choose(|random| random.between(1, bound));
            let response = self
                .any_server()
                .send(OPERATOR, query_all(name, &json!({"seq": seq})))
                .await;
            if matches!(response.status, 400 | 410) {
                continue;
            }
            let rows = rows_of(&response.ok("read the history")?)?;
            let has_version = |version: &VersionNumber| {
                rows.values()
                    .any(|values| values.ends_with(&mark_of(*version).text()))
            };
            if versions.iter().any(has_version) {
                return Err(format!(
                    "the receipt is clean, but `{name}` as of {seq} has {rows:?}"
                ));
            }
        }
        Ok(())
    }

    /// Counts the histories that an erasure has met, so that a run can require each.
    fn count_meetings(
        &self,
        before: &Model,
        contract: &Contract<'_>,
        erasure: &Erasure,
        receipt: &Receipt,
    ) {
        let scope = || {
            contract
                .scope
                .iter()
                .map(|number| (*number, &before.incarnations[*number]))
        };
        let is_restored = scope().any(|(number, namespace)| {
            namespace
                .restored_from
                .iter()
                .any(|origin| *origin != number)
        });
        let is_elsewhere = before.backups.iter().any(|(path, backup)| {
            path.place != erasure.place && contract.scope.contains(&backup.owner)
        });
        let has_deletions = contract
            .deletions
            .values()
            .any(|versions| !versions.is_empty());
        for (event, has_occurred) in [
            (RECEIPT, true),
            (CLEAN_RECEIPT, receipt.is_clean()),
            (
                "clean receipt of deleted documents",
                receipt.is_clean() && has_deletions,
            ),
            ("holder dropped", !receipt.dropped.is_empty()),
            (
                "erasure in several namespaces",
                contract.deletions.len() > 1,
            ),
            (
                "erasure under a reused name",
                contract.scope != contract.lineage,
            ),
            ("erasure beside a restored namespace", is_restored),
            (
                "erasure through an alias",
                before.aliases.contains_key(erasure.name),
            ),
            ("erasure beside a backup in another place", is_elsewhere),
            (
                "erasure beside a revoked key",
                scope().any(|(number, _)| before.is_locked(number)),
            ),
        ] {
            self.world.count_many(event, has_occurred.into());
        }
    }
}

/// Requires that `dropped` has the snapshots and backups that are gone, none that is left, and no namespace out of reach.
fn check_dropped(
    before: &Model,
    contract: &Contract<'_>,
    receipt: &Receipt,
    found: &Facts,
) -> Verdict {
    for fact in before.facts() {
        let Some(holder) = Holder::of(&fact) else {
            continue;
        };
        let is_gone = !found.contains(&fact);
        let is_reported = receipt.dropped.contains(&holder);
        let may_be_collected = is_gone && holder.label == MERGE_BASE;
        if is_gone != is_reported && !may_be_collected {
            return Err(format!(
                "`dropped` is wrong about {fact:?}, which is gone: {is_gone}"
            ));
        }
    }
    for holder in receipt
        .dropped
        .iter()
        .filter(|holder| holder.kind == "deleted_namespace")
    {
        let mut namesakes = (0..before.incarnations.len())
            .filter(|number| before.incarnations[*number].name == holder.namespace);
        let is_unborn = before.failed_births.contains(holder.namespace.as_str());
        if !is_unborn && !namesakes.any(|number| contract.may_end(number)) {
            return Err(format!(
                "an erasure has ended a namespace that it does not name: {holder:?}"
            ));
        }
    }
    Ok(())
}
