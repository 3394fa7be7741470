//! The periods for which the bucket keeps history and deleted namespaces. Every process obeys the bucket's record of them, so none
//! deletes what another has promised to keep.

use bytes::Bytes;

use super::NodeState;
use crate::error::Result;
use crate::format::retention::{RETENTION, RetentionPeriod};
use crate::store::ListEntry;
use crate::types::Timestamp;
use crate::types::lock::Mutex;

/// The time for which a listing of the record is used, milliseconds.
const LISTING_LIFE_MS: u64 = 60_000;

/// The last listing of the record, and its time.
#[derive(Debug, Default)]
pub(super) struct RetentionRecord(Mutex<Option<(Vec<ListEntry>, Timestamp)>>);

fn lengths_ms(markers: &[ListEntry], period: RetentionPeriod) -> impl Iterator<Item = u64> {
    markers
        .iter()
        .filter_map(move |marker| period.parse_marker(&marker.key))
}

impl NodeState {
    /// The length of a period that this node obeys, milliseconds. Errors: `Unavailable`.
    pub(crate) async fn retention_ms(&self, period: RetentionPeriod) -> Result<u64> {
        let now = self.clock.now();
        let is_current = (self.retention.0.lock().as_ref())
            .is_some_and(|(_, listed_at)| listed_at.0.abs_diff(now.0) < LISTING_LIFE_MS);
        if self.options.obeys_retention_record && !is_current {
            self.list_retention().await?;
        }
        Ok(self.known_retention_ms(period))
    }

    /// Like [`Self::retention_ms`], by the last listing of the record. Nothing is deleted by it.
    pub(crate) fn known_retention_ms(&self, period: RetentionPeriod) -> u64 {
        let own_ms = self.options.retention_ms(period);
        let listing = self.retention.0.lock();
        let Some((markers, _)) = &*listing else {
            return own_ms;
        };
        let deadline_ms = self
            .options
            .erasure_deadline
            .map(|deadline| deadline.total_ms);
        period.effective_ms(own_ms, lengths_ms(markers, period).max(), deadline_ms)
    }

    /// The length of a period that the bucket records, if any. Errors: `Unavailable`.
    pub(crate) async fn recorded_retention_ms(
        &self,
        period: RetentionPeriod,
    ) -> Result<Option<u64>> {
        Ok(lengths_ms(&self.list_retention().await?, period).max())
    }

    /// Lengthens the recorded periods to this node's settings. Errors: `Unavailable`.
    pub(crate) async fn promise_retention(&self) -> Result<()> {
        // A starting server has listed the record beside its checks, which begin the record of a new store.
        let listing = self.retention.0.lock().clone();
        let markers = match listing {
            Some((markers, _)) if !markers.is_empty() => markers,
            _ => self.list_retention().await?,
        };
        for period in RetentionPeriod::ALL {
            let (setting, own_ms) = (period.setting(), self.options.retention_ms(period));
            match lengths_ms(&markers, period).max() {
                None if own_ms == period.default_ms() => tracing::warn!(
                    setting,
                    "the bucket does not record this period, so nothing is deleted by it: record it with `elacsym retention`"
                ),
                Some(recorded_ms) if recorded_ms > own_ms => tracing::warn!(
                    setting,
                    recorded_seconds = recorded_ms / 1_000,
                    "the bucket records a longer period than this setting: shorten it with `elacsym retention`"
                ),
                Some(recorded_ms) if recorded_ms == own_ms => {}
                _ => {
                    self.bucket
                        .put(&period.marker(own_ms), Bytes::new())
                        .await?
                }
            }
        }
        Ok(())
    }

    /// Records the length of a period, also if that shortens it. Errors: `Unavailable`.
    pub(crate) async fn set_retention(
        &self,
        period: RetentionPeriod,
        length_ms: u64,
    ) -> Result<()> {
        self.bucket
            .put(&period.marker(length_ms), Bytes::new())
            .await?;
        let markers = self.bucket.list(RETENTION, None, None).await?;
        for longer_ms in Vec::from_iter(lengths_ms(&markers, period).filter(|ms| *ms > length_ms)) {
            self.bucket.delete(&period.marker(longer_ms)).await?;
        }
        self.list_retention().await.map(drop)
    }

    async fn list_retention(&self) -> Result<Vec<ListEntry>> {
        let listed_at = self.clock.now();
        let markers = self.bucket.list(RETENTION, None, None).await?;
        *self.retention.0.lock() = Some((markers.clone(), listed_at));
        Ok(markers)
    }
}
