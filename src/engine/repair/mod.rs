//! Verification and repair of a store, at an operator's request.
//!
//! Owns: `fsck`, and the only code that overwrites slots and name records. Must not know: queries, write requests.
//! Read `fsck/mod.rs` first.

pub(crate) mod fsck;
mod name_repair;
mod salvage;

use self::name_repair::restore_name_record;
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::format::path::{self, KeyKind};
use crate::lsm::state::Lifecycle;
use crate::maintain;
use crate::manifest::{self, WriteStatus};
use crate::namespace::not_found;
use crate::query::request::Consistency;
use crate::types::NamespaceName;

pub(crate) use self::salvage::accept_loss;

/// Rebuilds an index file if it is corrupt and still referenced. Returns whether it did.
#[boxed]
pub(crate) async fn rebuild_index(
    catalog: &Catalog,
    name: &NamespaceName,
    index: &str,
) -> Result<bool> {
    let (namespace, index) = (catalog.require(name).await?, index.to_owned());
    let rebuild = async move { maintain::rebuild_if_corrupt(&namespace, &index).await };
    catalog.shared.run_detached(rebuild).await
}

/// Writes the newest state's manifest and its advisory copies.
pub(crate) async fn write_manifest(catalog: &Catalog, name: &NamespaceName) -> Result<()> {
    let namespace = catalog.require(name).await?;
    let view = namespace.view_at(Consistency::Strong).await?;
    if view.state.life != Lifecycle::Live {
        return Err(not_found(name));
    }
    let bucket = &*catalog.shared.bucket;
    let write_status =
        manifest::write(bucket, namespace.id(), &namespace.name, &view.state).await?;
    match write_status {
        WriteStatus::Done => Ok(()),
        WriteStatus::Diverged => Err(Error::corrupted(format!(
            "the manifest of namespace `{name}` at {} already exists with different contents",
            view.seq
        ))),
    }
}

/// Repairs a corrupt name record or log enough to delete the namespace. Errors: `error` if that is impossible.
pub(crate) async fn repair_for_delete(
    catalog: &Catalog,
    name: &NamespaceName,
    error: Error,
) -> Result<()> {
    let record = error.object();
    if let Some(record) = record.filter(|key| path::kind_of(key) == KeyKind::Name) {
        return restore_name_record(catalog, record, false).await;
    }
    match accept_loss(catalog, name).await {
        Ok(lost) if !lost.is_empty() => Ok(()),
        _ => Err(error),
    }
}
