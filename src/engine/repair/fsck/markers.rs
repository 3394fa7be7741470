//! Checks whether the objects named by quarantine markers are still corrupt.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checker, Finding, KEYS_PER_REQUEST};
use crate::error::{Error, Result};
use crate::format::path;
use crate::format::record::{self, Marker};
use crate::types::NamespaceId;

/// Maximum markers per check, to bound memory.
const MARKERS_MAX: usize = 10_000;

/// The current status of a quarantined object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuarantineStatus {
    /// Still corrupt or missing.
    Damaged,
    /// Verified as intact.
    Whole,
    /// No longer referenced by any checked state.
    Unreferenced,
}

/// Markers and the status of their objects.
#[derive(Debug, Default)]
pub(super) struct Markers {
    /// Keys of markers by the object they name.
    markers_by_object: BTreeMap<String, String>,
    read_objects: BTreeSet<String>,
    damaged_objects: BTreeSet<String>,
}

impl Markers {
    /// Records that an object was read.
    pub(super) fn record_read(&mut self, object: &str) {
        if self.markers_by_object.contains_key(object) {
            self.read_objects.insert(object.to_owned());
        }
    }

    /// Records that an object is corrupt or missing.
    pub(super) fn record_damage(&mut self, object: &str) {
        if self.markers_by_object.contains_key(object) {
            self.damaged_objects.insert(object.to_owned());
        }
    }

    /// Forgets the markers of a namespace that is skipped. Their objects are not read, so they would count as unreferenced.
    pub(super) fn forget_namespace(&mut self, id: NamespaceId) {
        self.markers_by_object
            .retain(|object, _| path::namespace_of(object) != id);
    }

    fn status(&self, object: &str) -> QuarantineStatus {
        match (
            self.damaged_objects.contains(object),
            self.read_objects.contains(object),
        ) {
            (true, _) => QuarantineStatus::Damaged,
            (false, true) => QuarantineStatus::Whole,
            (false, false) => QuarantineStatus::Unreferenced,
        }
    }
}

impl Checker<'_> {
    /// Reads the markers of one namespace or all, before anything else is read.
    pub(super) async fn load_markers(&mut self, only_namespace: Option<NamespaceId>) -> Result<()> {
        let prefix =
            only_namespace.map_or_else(|| path::QUARANTINE.to_owned(), path::quarantine_prefix);
        let mut start_after: Option<String> = None;
        loop {
            let listing = self
                .bucket
                .list(&prefix, start_after.as_deref(), Some(KEYS_PER_REQUEST))
                .await?;
            for object in &listing {
                if self.markers.markers_by_object.len() >= MARKERS_MAX {
                    let object = prefix;
                    let reason = format!("more than {MARKERS_MAX} quarantine markers");
                    self.report(Finding::Skipped {
                        object,
                        why: reason,
                    });
                    return Ok(());
                }
                self.load_marker(&object.key).await?;
            }
            match listing.last() {
                Some(last_marker) if listing.len() == KEYS_PER_REQUEST => {
                    start_after = Some(last_marker.key.clone());
                }
                _ => return Ok(()),
            }
        }
    }

    async fn load_marker(&mut self, key: &str) -> Result<()> {
        let decode = |key: &str, bytes: &[u8]| {
            let marker: Marker = record::decode(key, bytes)?;
            if path::quarantine(&marker.object) == key {
                Ok(marker)
            } else {
                Err(Error::corrupted(format!(
                    "object `{key}` is damaged: expected the marker of another object, found that of `{}`",
                    marker.object
                )))
            }
        };
        match self.read_decoded(key, decode).await? {
            // Removed since it was listed.
            None => {}
            Some(Ok(marker)) => {
                self.markers
                    .markers_by_object
                    .insert(marker.object, key.to_owned());
            }
            Some(Err(error)) => {
                let (object, error) = (key.to_owned(), error.chain());
                self.report(Finding::Advisory { object, error });
            }
        }
        Ok(())
    }

    /// Reports the status of each quarantined object at the end of the check.
    pub(super) fn report_markers(&mut self) {
        let markers = std::mem::take(&mut self.markers);
        for (object, marker) in &markers.markers_by_object {
            self.report(Finding::Quarantined {
                object: object.clone(),
                marker: marker.clone(),
                now: markers.status(object),
            });
        }
    }
}
