//! Checks that the log of a dropped namespace ends with the drop. Its segments are not read.

use super::{Checker, Finding};
use crate::error::Result;
use crate::format::path;
use crate::format::record::{self, NameRecord};
use crate::lsm::state::Lifecycle;
use crate::store::Bucket;
use crate::types::{NamespaceId, NamespaceName, WalSeq};

impl Checker<'_> {
    /// Checks that the log agrees with a drop record. The log is authoritative.
    ///
    /// If the namespace has been undeleted, reports nothing and returns the key of the record that did it.
    pub(super) async fn check_dropped(
        &mut self,
        id: NamespaceId,
        name: &NamespaceName,
        record_number: u64,
    ) -> Result<Option<String>> {
        let scan = self.stable_scan(id).await?;
        let newest_state = scan.newest_state.as_ref();
        // An undelete writes its record before it revives the log.
        if newest_state.is_some_and(|state| state.life == Lifecycle::Live && state.seq > WalSeq(0))
            && let Some(key) = find_restore(&*self.bucket, name, record_number, id).await?
        {
            return Ok(Some(key));
        }
        self.summary.dropped += 1;
        for finding in &scan.findings {
            self.report(finding.clone());
        }
        let reason = match &scan.newest_state {
            // Corruption, already reported, hides the end.
            None => "the end of its log cannot be read",
            Some(newest_state) if newest_state.seq == WalSeq(0) => "its log is gone",
            Some(newest_state) if newest_state.life == Lifecycle::Live => {
                self.report(Finding::Damaged {
                    object: path::name_record(name, record_number),
                    error: format!(
                        "record marks namespace {id} as dropped: expected a log that ends with the drop, found a live one at {}",
                        newest_state.seq
                    ),
                });
                "its log is still live"
            }
            Some(newest_state) if newest_state.life == Lifecycle::Reaped => {
                let tombstone = path::manifest(id, newest_state.seq);
                self.report_leftovers(id, &tombstone).await?;
                return Ok(None);
            }
            Some(_) => "segments of dropped namespaces are not read",
        };
        self.report(Finding::Skipped {
            object: path::segment_prefix(id),
            why: reason.to_owned(),
        });
        Ok(None)
    }

    /// Reports the leftovers of a reaped namespace as orphans.
    async fn report_leftovers(&mut self, id: NamespaceId, tombstone: &str) -> Result<()> {
        let genesis = path::genesis(id);
        // Pins only shrink, so what they did not hold before the listing they did not hold during it.
        let pinned_keys = self.read_pins(id).await?;
        let listing = self.bucket.list(&path::all_of(id), None, None).await?;
        for object in listing {
            if object.key != genesis
                && object.key != tombstone
                && !pinned_keys.contains(&object.key)
            {
                let (object, bytes) = (object.key, object.size_bytes);
                self.report(Finding::Orphan { object, bytes });
            }
        }
        Ok(())
    }
}

/// Finds the key of a record after `drop_record` that may have undeleted a namespace. An unreadable one may.
async fn find_restore(
    bucket: &dyn Bucket,
    name: &NamespaceName,
    drop_record: u64,
    id: NamespaceId,
) -> Result<Option<String>> {
    for record_number in (drop_record.saturating_add(1)..u64::MAX).step_by(2) {
        let key = path::name_record(name, record_number);
        let Some(bytes) = bucket.get(&key).await?.into_bytes() else {
            break;
        };
        let may_restore = match record::decode(&key, &bytes) {
            Ok(NameRecord::Created { namespace } | NameRecord::Restored { namespace }) => {
                namespace == id
            }
            Ok(NameRecord::Dropped { .. }) => false,
            Err(_) => true,
        };
        if may_restore {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
