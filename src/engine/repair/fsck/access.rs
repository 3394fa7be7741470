//! Checks the access log, its checkpoints, the creators' records and the usage counters.

use super::Checker;
use crate::error::Result;
use crate::format::access::{self, AccessCheckpoint, AccessEntry, CreatorRecord};
use crate::format::record;
use crate::format::usage::{self, UsageRecord};

impl Checker<'_> {
    /// Checks an entry of the access log, and returns whether it exists.
    async fn check_access_entry(&mut self, key: &str) -> Result<bool> {
        let entry = self
            .read_decoded(key, record::decode::<AccessEntry>)
            .await?;
        if let Some(Err(error)) = &entry {
            self.report_damaged(key, error);
        }
        Ok(entry.is_some())
    }

    pub(super) async fn check_access(&mut self) -> Result<()> {
        let mut next_number = 1;
        for object in self.bucket.list(access::ENTRIES, None, None).await? {
            let Some(seq) = access::parse_key(access::ENTRIES, &object.key) else {
                continue;
            };
            // A listing is no snapshot: it may lack a new key, and yet have a newer one.
            for unlisted in next_number..seq {
                let key = access::key(access::ENTRIES, unlisted);
                if !self.check_access_entry(&key).await? {
                    self.report_missing(&key, &object.key);
                    break;
                }
            }
            next_number = seq.saturating_add(1);
            self.check_access_entry(&object.key).await?;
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
