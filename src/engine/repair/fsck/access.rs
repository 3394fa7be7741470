//! Checks the access log, its checkpoints, the creators' records and the usage counters.

use super::Checker;
use crate::error::Result;
use crate::format::access::{self, AccessCheckpoint, AccessEntry, CreatorRecord};
use crate::format::record;
use crate::format::usage::{self, UsageRecord};

impl Checker<'_> {
    pub(super) async fn check_access(&mut self) -> Result<()> {
        let mut next_number = 1;
        for object in self.bucket.list(access::ENTRIES, None, None).await? {
            let Some(seq) = access::parse_key(access::ENTRIES, &object.key) else {
                continue;
            };
            if seq != next_number {
                self.report_missing(&access::key(access::ENTRIES, next_number), &object.key);
            }
            next_number = seq.saturating_add(1);
            if let Some(Err(error)) = self
                .read_decoded(&object.key, record::decode::<AccessEntry>)
                .await?
            {
                self.report_damaged(&object.key, &error);
            }
        }
        for object in self.bucket.list(access::CHECKPOINTS, None, None).await? {
            self.check_advisory(&object.key, |key, bytes| {
                record::decode::<AccessCheckpoint>(key, bytes).map(drop)
            })
            .await?;
        }
        for object in self.bucket.list(access::CREATORS, None, None).await? {
            if let Some(Err(error)) = self
                .read_decoded(&object.key, record::decode::<CreatorRecord>)
                .await?
            {
                self.report_damaged(&object.key, &error);
            }
        }
        for prefix in [usage::DELTAS, usage::TOTALS] {
            for object in self.bucket.list(prefix, None, None).await? {
                if let Some(Err(error)) = self
                    .read_decoded(&object.key, record::decode::<UsageRecord>)
                    .await?
                {
                    self.report_damaged(&object.key, &error);
                }
            }
        }
        Ok(())
    }
}
