//! Raises the format level of the store. It never rises by itself, since programs without a heartbeat may share the bucket.

use futures::stream::{self, StreamExt, TryStreamExt};

use super::listing::{self, DeletedNames};
use super::{Catalog, name};
use crate::boxed;
use crate::error::{Error, Result};
use crate::fleet::records::{HEARTBEAT_LIFE_MS, Heartbeat, SERVERS};
use crate::format::frame::UNRECORDED_LEVEL;
use crate::format::path;
use crate::format::record::{self, StoreRecord};
use crate::store::read_decoded;

const NAMES_PER_PAGE: usize = 1_000;
const MARK_CONCURRENCY: usize = 32;

impl Catalog {
    /// Raises the store to this node's format level, and returns the store's level. Repeating it restores lost markers.
    ///
    /// Errors: `InvalidRequest` while an older server runs; `Unavailable`; `Corrupted`. Cancel safe.
    #[boxed]
    pub(crate) async fn raise_format_level(&self) -> Result<u16> {
        let bucket = &*self.shared.bucket;
        let store: Option<StoreRecord> = read_decoded(bucket, path::STORE, record::decode).await?;
        let store = store.ok_or_else(|| {
            Error::invalid("the bucket has no object `STORE`: start a server on it first")
        })?;
        let level = store.format_level().max(self.shared.options.format_level);
        let raised_store = store.clone().at_level(level);
        self.check_servers_read(level).await?;
        self.mark_live_names().await?;
        if raised_store != store {
            // An older server may have started meanwhile.
            self.check_servers_read(level).await?;
            let bytes = record::encode(&raised_store);
            bucket.put(path::STORE, bytes.into()).await?;
        }
        Ok(level)
    }

    async fn check_servers_read(&self, level: u16) -> Result<()> {
        let bucket = &*self.shared.bucket;
        let now = self.shared.confirmed_time().await?;
        for entry in bucket.list(SERVERS, None, None).await? {
            if now.0 - entry.last_modified.0 > HEARTBEAT_LIFE_MS {
                continue;
            }
            let bytes = bucket.get(&entry.key).await?.into_bytes();
            let heartbeat = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
            if let Some(Heartbeat {
                server,
                format_level,
            }) = heartbeat
                && let format_level = format_level.unwrap_or(UNRECORDED_LEVEL)
                && format_level < level
            {
                return Err(Error::invalid(format!(
                    "the server at {}:{} reads only format level {format_level}, not {level}: upgrade or stop it. A server that was \
                     killed counts as running for {} seconds",
                    server.host,
                    server.port_number(),
                    HEARTBEAT_LIFE_MS / 1_000
                )));
            }
        }
        Ok(())
    }

    async fn mark_live_names(&self) -> Result<()> {
        let bucket = &*self.shared.bucket;
        let mut last_name = None;
        loop {
            let page = listing::list(
                bucket,
                "",
                last_name.as_ref(),
                NAMES_PER_PAGE,
                DeletedNames::Walk,
            )
            .await?;
            let marks = stream::iter(page.records)
                .map(|(name, record)| async move { name::mark_live(bucket, &name, record).await });
            marks
                .buffer_unordered(MARK_CONCURRENCY)
                .try_collect::<()>()
                .await?;
            last_name = page.next_after;
            if last_name.is_none() {
                return Ok(());
            }
        }
    }
}
