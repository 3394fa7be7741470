//! The search for versions in the decoded objects of the store and of the other places.

use std::collections::BTreeSet;

use elacsym_engine::store::StoreKind;
use harness::scan::Scan;
use harness::store::{Store, StoreDefect};

use super::Run;
use super::model::{Life, Model, VersionNumber};
use super::places::Place;
use super::step::{MERGE_BASE, mark_of};
use crate::Verdict;

impl Model {
    /// The versions that a read, an undelete or a restore must still be able to return.
    fn kept_versions(&self) -> BTreeSet<VersionNumber> {
        let mut kept = BTreeSet::new();
        for namespace in &self.incarnations {
            if matches!(namespace.life, Life::Live | Life::Deleted) {
                kept.extend(namespace.contents.documents.values());
                // Garbage collection may have deleted a base unseen.
                let snapshots = namespace
                    .snapshots
                    .iter()
                    .filter(|(label, _)| *label != MERGE_BASE);
                kept.extend(snapshots.flat_map(|(_, snapshot)| snapshot.documents.values()));
            }
        }
        let backups = self
            .backups
            .values()
            .filter(|backup| !backup.may_be_damaged);
        kept.extend(backups.flat_map(|backup| backup.contents.documents.values()));
        kept
    }
}

impl Run {
    fn scan_directories(&self) -> Scan {
        let files = Store::new(StoreKind::Memory, StoreDefect::None);
        for place in [Place::East, Place::West] {
            for key in self.places.keys(place, &self.store, "") {
                let bytes = self.places.read(place, &key).into();
                files.put(&format!("{place:?}/{key}"), bytes, self.world.wall(0), 0);
            }
        }
        Scan::of(&files)
    }

    /// Requires that no object has one of `gone_versions`, as `claim` says. The same search must find every version that is kept.
    pub(super) fn check_bytes(
        &self,
        claim: &str,
        gone_versions: &BTreeSet<VersionNumber>,
    ) -> Verdict {
        let scans = [Scan::of(&self.store), self.scan_directories()];
        let marks = Vec::from_iter(
            gone_versions
                .difference(&self.in_failed_copies)
                .copied()
                .map(mark_of),
        );
        let holders = Vec::from_iter(scans.iter().flat_map(|scan| scan.find(&marks)));
        if !holders.is_empty() {
            return Err(format!(
                "{claim}, but these objects have versions: {holders:?}"
            ));
        }
        for mark in self.model.kept_versions().into_iter().map(mark_of) {
            if scans.iter().all(|scan| scan.find(&[mark]).is_empty()) {
                return Err(format!("no object has {mark:?}, which a holder keeps"));
            }
        }
        Ok(())
    }
}
