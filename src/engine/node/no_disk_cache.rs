//! Takes the place of `disk_cache.rs` in a build without that feature.

use std::sync::Arc;

use super::parts::Parts;
use crate::config::Settings;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::store::cache::Disk;

pub(super) async fn configured(settings: &Settings) -> Result<Option<Arc<dyn Disk>>> {
    if settings.cache.disk_path.is_none() {
        return Ok(None);
    }
    let message = "`cache.disk_path` needs the `disk-cache` feature of elacsym-engine";
    Err(Error::new(
        ErrorKind::InvalidRequest,
        Code::InvalidConfig,
        message,
    ))
}

pub(super) async fn by_default(_: &Settings, _: &Parts) -> Option<Arc<dyn Disk>> {
    None
}
