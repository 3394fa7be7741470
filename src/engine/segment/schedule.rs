//! Loads and caches the schedules of a segment's system attributes.

use std::sync::Arc;

use futures::stream::TryStreamExt;

use super::columns::SegmentBatch;
use super::reader::{SegmentReader, missing};
use crate::error::Result;
use crate::format::segment::Schedule;
use crate::rows;
use crate::store::cache::Purpose;
use crate::store::read_verified;
use crate::types::{AttrId, Timestamp};

impl SegmentReader {
    /// Loads the earliest rows of a system attribute with one read and no footer; `None` if none are stored.
    /// Errors: as `footer`. Cancel safe.
    pub async fn stored_schedule(&self, attr: AttrId) -> Result<Option<Arc<Schedule>>> {
        let Some(location) = self
            .segment()
            .stats
            .attribute(attr)
            .and_then(|stats| stats.schedule)
        else {
            return Ok(None);
        };
        let path = &**self.path();
        let load = async {
            let get = || {
                self.bucket().get_range(
                    path,
                    location.offset..location.offset.saturating_add(location.bytes),
                )
            };
            let read_result =
                read_verified(path, get, |bytes| Schedule::decode(path, &location, &bytes));
            read_result.await?.found().ok_or_else(|| missing(path))
        };
        self.cached_schedule(path, attr, load).await.map(Some)
    }

    /// Builds the complete schedule from the attribute's column. Errors: as `columns`. Cancel safe.
    pub async fn column_schedule(&self, attr: AttrId) -> Result<Arc<Schedule>> {
        let read_times = move |segment_batch: SegmentBatch| {
            let times = rows::times(&segment_batch.batch, attr);
            Ok(times
                .filter_map(|(index, time)| Some((time, segment_batch.rows.number(index)?)))
                .collect())
        };
        let load = async {
            let purpose = Purpose::load();
            let batches = self
                .columns(&[attr], false, None, &purpose, read_times)
                .await?;
            let rows: Vec<(Timestamp, u32)> = batches.try_concat().await?;
            self.run(move || Schedule::of_column(rows)).await
        };
        self.cached_schedule(&self.segment().parquet.path, attr, load)
            .await
    }

    async fn cached_schedule(
        &self,
        path: &str,
        attr: AttrId,
        load: impl Future<Output = Result<Schedule>> + Send,
    ) -> Result<Arc<Schedule>> {
        let key: Arc<str> = format!("{path}#{}/schedule", attr.0).into();
        if let Some(schedule) = self.cache().decoded(&key) {
            return Ok(schedule);
        }
        let schedule = Arc::new(load.await?);
        self.cache()
            .keep_decoded(&key, Arc::clone(&schedule), schedule.memory_bytes());
        Ok(schedule)
    }
}
