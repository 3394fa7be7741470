//! Opens the disk cache of a node. Without a usable folder, the node runs without one.

use std::path::Path;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use super::parts::Parts;
use crate::config::Settings;
use crate::error::{Error, Result};
use crate::format::frame::UNRECORDED_LEVEL;
use crate::format::path;
use crate::format::record::{self, StoreRecord};
use crate::runtime::memory::budgets;
use crate::store::cache::{CacheFolder, Disk};
use crate::store::{StoreKind, read_decoded};

/// The memory limit up to which the write buffers of a disk cache would take too much of it.
const SMALL_LIMIT_BYTES: u64 = 512 << 20;

/// Opens the cache at `cache.disk_path`, if that is set.
pub(super) async fn configured(settings: &Settings) -> Result<Option<Arc<dyn Disk>>> {
    let cache = &settings.cache;
    let (Some(path), 1..) = (&cache.disk_path, cache.disk_bytes) else {
        return Ok(None);
    };
    match CacheFolder::open(Path::new(path), cache.disk_bytes).await {
        Ok(folder) => Ok(Some(announce(folder))),
        Err(error) => {
            tracing::warn!(error = error.chain(), "serving without a cache on disk");
            Ok(None)
        }
    }
}

/// Opens a cache in the user's cache folder, if the store is remote and the process is never frozen.
pub(super) async fn by_default(settings: &Settings, node_parts: &Parts) -> Option<Arc<dyn Disk>> {
    if node_parts.bucket.kind() != StoreKind::Http
        || settings.cache.disk_bytes == 0
        || settings.server.scale_to_zero
    {
        return None;
    }
    match open_in_pool(settings, node_parts).await {
        Ok(folder) => Some(announce(folder)),
        Err(error) => {
            tracing::info!(
                reason = error.chain(),
                "serving without a cache on disk: set `cache.disk_path` to have one"
            );
            None
        }
    }
}

async fn open_in_pool(settings: &Settings, node_parts: &Parts) -> Result<CacheFolder> {
    let Some(pool) = &settings.cache.disk_pool else {
        return Err(Error::unavailable(
            "there is no default folder in Kubernetes, or without a home folder",
        ));
    };
    if budgets(settings).limit_bytes <= SMALL_LIMIT_BYTES {
        return Err(Error::unavailable(format!(
            "the default needs a memory limit above {} MiB",
            SMALL_LIMIT_BYTES >> 20
        )));
    }
    // A copy of a bucket has the same record, and a new bucket may have the same location. Each counts its erasures by itself.
    let store: Option<StoreRecord> =
        read_decoded(&*node_parts.bucket, path::STORE, record::decode).await?;
    // The folders of a store must stay its own when its format level rises, or an erasure would miss them.
    let record = store.map(|store| record::encode(&store.at_level(UNRECORDED_LEVEL)));
    let identity = [node_parts.location.as_bytes(), &record.unwrap_or_default()].concat();
    CacheFolder::open_in_pool(pool, xxh3_128(&identity), settings.cache.disk_bytes).await
}

fn announce(folder: CacheFolder) -> Arc<dyn Disk> {
    let size_mib = folder.capacity_bytes() >> 20;
    tracing::info!(folder = %folder.path().display(), size_mib, "caching on disk");
    Arc::new(folder)
}
