//! Repair of name records. A record is reconstructed byte for byte from its neighbours or from a live log.

use crate::catalog::{Catalog, NAME_ATTEMPTS_MAX, birth_name, name};
use crate::error::{Error, Fact, Result};
use crate::format::path::{self, NameKey};
use crate::format::record::{self, NameRecord};
use crate::lsm::state::Lifecycle;
use crate::types::{NamespaceId, NamespaceName};

/// Rewrites a corrupt name record. If that needs the live log, finds it through the name's hint, or with `search` by
/// scanning all namespaces at two requests each.
///
/// Errors: `Corrupted` if the record cannot be reconstructed; `Unavailable`. Cancel safe.
pub(super) async fn restore_name_record(catalog: &Catalog, key: &str, search: bool) -> Result<()> {
    let (name, NameKey::Record(record_number)) = path::parse_name_key(key)? else {
        return Err(Error::corrupted(format!(
            "object `{key}` is not a name record"
        )));
    };
    for _ in 0..NAME_ATTEMPTS_MAX {
        let previous_id = recorded_id(catalog, &name, record_number - 1).await?;
        let next_id = recorded_id(catalog, &name, record_number + 1).await?;
        let namespace = match (record_number.is_multiple_of(2), previous_id, next_id) {
            (true, Some(id), _) | (false, _, Some(id)) => Some(id),
            (true, None, _) => None,
            (false, _, None) => find_live_incarnation(catalog, &name, search).await?,
        };
        // Deleted meanwhile: retry with the new drop record.
        if namespace.is_none() && recorded_id(catalog, &name, record_number + 1).await? != next_id {
            continue;
        }
        let Some(namespace) = namespace else { break };
        let record = match record_number.is_multiple_of(2) {
            true => NameRecord::Dropped { namespace },
            false if was_dropped(catalog, &name, namespace, record_number).await? => {
                NameRecord::Restored { namespace }
            }
            false => NameRecord::Created { namespace },
        };
        name::overwrite_record(&*catalog.shared.bucket, key, &record).await?;
        tracing::warn!(namespace = %name, object_key = %key, "rewrote damaged name record");
        return Ok(());
    }
    Err(Error::corrupted(format!(
        "name record `{key}` is damaged and cannot be reconstructed: overwrite it from a copy of the bucket"
    ))
    .with_fact(Fact::Object(key.into())))
}

/// Whether an incarnation was dropped within the reach of an undelete that writes `record_number`.
async fn was_dropped(
    catalog: &Catalog,
    name: &NamespaceName,
    id: NamespaceId,
    record_number: u64,
) -> Result<bool> {
    for record in name::last_drop_records(1..record_number, name::UNDELETE_DEPTH) {
        if recorded_id(catalog, name, record).await? == Some(id) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the incarnation in record `record_number`, or `None` if the record is missing or unreadable.
async fn recorded_id(
    catalog: &Catalog,
    name: &NamespaceName,
    record_number: u64,
) -> Result<Option<NamespaceId>> {
    if record_number == 0 {
        return Ok(None);
    }
    let key = path::name_record(name, record_number);
    let bytes = catalog.shared.bucket.get(&key).await?.into_bytes();
    let name_record = bytes.and_then(|bytes| record::decode::<NameRecord>(&key, &bytes).ok());
    Ok(name_record.map(|record| match record {
        NameRecord::Created { namespace }
        | NameRecord::Dropped { namespace }
        | NameRecord::Restored { namespace } => namespace,
    }))
}

/// Finds the name's incarnation with a live log, which is the one its newest odd record binds.
async fn find_live_incarnation(
    catalog: &Catalog,
    name: &NamespaceName,
    search: bool,
) -> Result<Option<NamespaceId>> {
    let bucket = &*catalog.shared.bucket;
    let (_, hint) = name::find_newest_record(bucket, name).await?;
    if let Some(hint) = hint
        && is_live_under(catalog, name, hint.namespace).await?
    {
        return Ok(Some(hint.namespace));
    }
    if !search {
        return Ok(None);
    }
    let mut start_after: Option<String> = None;
    loop {
        let listing = bucket.list(path::NAMESPACES, start_after.as_deref(), Some(1));
        let Some(first_object) = listing.await?.pop() else {
            return Ok(None);
        };
        let id = path::namespace_of(&first_object.key);
        if is_live_under(catalog, name, id).await? {
            return Ok(Some(id));
        }
        start_after = Some(path::end_of(id));
    }
}

async fn is_live_under(catalog: &Catalog, name: &NamespaceName, id: NamespaceId) -> Result<bool> {
    if birth_name(&catalog.shared, id)
        .await
        .ok()
        .flatten()
        .as_ref()
        != Some(name)
    {
        return Ok(false);
    }
    let namespace = catalog.open_incarnation(name, id, 0).await?;
    Ok(namespace.view().state.life == Lifecycle::Live)
}
