//! Retirement: an operator's deletion ends a tenant, and hides its incarnations from the name's next one.
//!
//! A marker holds the number of the tenant's last name record. No clock is involved, and a backup belongs to the tenant of its
//! incarnation whenever it completes.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};

use super::Catalog;
use super::name::{self, NameBinding};
use crate::error::Result;
use crate::format::path;
use crate::store::create_once;
use crate::types::{NamespaceId, NamespaceName};

/// Name records read at once.
const READ_CONCURRENCY: usize = 16;

impl Catalog {
    /// Retires all dropped incarnations of a name, and ends their grace periods. Returns whether any was left.
    ///
    /// Errors: `Unavailable`, `OutcomeUnknown`, `Corrupted`.
    pub(crate) async fn retire(self: &Arc<Self>, name: &NamespaceName) -> Result<bool> {
        let bucket = &*self.shared.bucket;
        // Opening the name completes a drop whose record is missing.
        self.peek(name).await?;
        let (newest, _) = name::find_newest_record(bucket, name).await?;
        let last_drop = newest - newest % 2;
        let retired = self.last_retired_record(name).await?;
        if last_drop <= retired {
            return Ok(false);
        }
        // Before the marker, after which a repetition does nothing.
        let ids = self.incarnations_in(name, retired + 1..=last_drop).await?;
        self.mark_for_purge(name, BTreeSet::from_iter(ids), last_drop)
            .await?;
        self.reap_soon();
        create_once(bucket, &path::retired(name, last_drop), Bytes::new()).await?;
        Ok(true)
    }

    /// The number of the last name record of earlier tenants; 0 if there were none. Errors: `Unavailable`.
    pub(super) async fn last_retired_record(&self, name: &NamespaceName) -> Result<u64> {
        let prefix = path::retired_prefix(name);
        let listing = self.shared.bucket.list(&prefix, None, None).await?;
        let records = listing
            .iter()
            .filter_map(|marker| path::parse_retired(name, &marker.key));
        Ok(records.max().unwrap_or(0))
    }

    /// The incarnations of a name's present tenant; `None` if it is the first. Errors: `Unavailable`, `Corrupted`.
    pub(crate) async fn tenant_incarnations(
        &self,
        name: &NamespaceName,
    ) -> Result<Option<BTreeSet<NamespaceId>>> {
        let retired = self.last_retired_record(name).await?;
        if retired == 0 {
            return Ok(None);
        }
        let (newest, _) = name::find_newest_record(&*self.shared.bucket, name).await?;
        let records = retired.saturating_add(1)..=newest;
        let ids = self.incarnations_in(name, records).await?;
        Ok(Some(ids.into_iter().collect()))
    }

    /// The incarnations of a name's earlier tenants. Errors: `Unavailable`, `Corrupted`.
    pub(crate) async fn retired_incarnations(
        &self,
        name: &NamespaceName,
    ) -> Result<BTreeSet<NamespaceId>> {
        let retired = self.last_retired_record(name).await?;
        let ids = self.incarnations_in(name, 1..=retired).await?;
        Ok(ids.into_iter().collect())
    }

    /// All incarnations in the order in which they had a name, so an undeleted one may occur again. Errors: `Unavailable`, `Corrupted`.
    pub(crate) async fn incarnations(&self, name: &NamespaceName) -> Result<Vec<NamespaceId>> {
        let (newest, _) = name::find_newest_record(&*self.shared.bucket, name).await?;
        self.incarnations_in(name, 1..=newest).await
    }

    async fn incarnations_in(
        &self,
        name: &NamespaceName,
        records: RangeInclusive<u64>,
    ) -> Result<Vec<NamespaceId>> {
        let bucket = &*self.shared.bucket;
        let bindings: Vec<NameBinding> = stream::iter(records)
            .map(|record_number| name::read_binding(bucket, name, record_number, None))
            .buffered(READ_CONCURRENCY)
            .try_collect()
            .await?;
        let ids = bindings.into_iter().filter_map(|binding| match binding {
            NameBinding::Live { id, .. } => Some(id),
            NameBinding::Nothing { .. } => None,
        });
        let mut ids: Vec<NamespaceId> = ids.collect();
        // An undelete binds the same incarnation again.
        ids.dedup();
        Ok(ids)
    }
}
