//! Checks that the log of a dropped namespace ends with the drop. Its segments are not read.

use super::{Checker, Finding};
use crate::error::Result;
use crate::format::path;
use crate::lsm::state::Lifecycle;
use crate::types::{NamespaceId, WalSeq};

impl Checker<'_> {
    /// Checks that the log agrees with the drop record `referrer`. The log is authoritative.
    pub(super) async fn check_dropped(&mut self, id: NamespaceId, referrer: &str) -> Result<()> {
        self.summary.dropped += 1;
        let scan = self.stable_scan(id).await?;
        for finding in &scan.findings {
            self.report(finding.clone());
        }
        let reason = match &scan.newest_state {
            // Corruption, already reported, hides the end.
            None => "the end of its log cannot be read",
            Some(newest_state) if newest_state.seq == WalSeq(0) => "its log is gone",
            Some(newest_state) if newest_state.life == Lifecycle::Live => {
                self.report(Finding::Damaged {
                    object: referrer.to_owned(),
                    error: format!(
                        "record marks namespace {id} as dropped: expected a log that ends with the drop, found a live one at {}",
                        newest_state.seq
                    ),
                });
                "its log is still live"
            }
            Some(newest_state) if newest_state.life == Lifecycle::Reaped => {
                let tombstone = path::manifest(id, newest_state.seq);
                return self.report_leftovers(id, &tombstone).await;
            }
            Some(_) => "segments of dropped namespaces are not read",
        };
        self.report(Finding::Skipped {
            object: path::segment_prefix(id),
            why: reason.to_owned(),
        });
        Ok(())
    }

    /// Reports the leftovers of a reaped namespace as orphans.
    async fn report_leftovers(&mut self, id: NamespaceId, tombstone: &str) -> Result<()> {
        let genesis = path::genesis(id);
        let listing = self.bucket.list(&path::all_of(id), None, None).await?;
        let pinned_keys = self.read_pins(id).await?;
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
