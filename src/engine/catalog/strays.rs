//! Strays: namespaces with neither a name nor a marker for the reaper.
//!
//! A crash during a create or delete can leave one, as can a write that reaches a reaped log, or a pin that arrives after its branch is gone. Finding them costs a request
//! per namespace ever created, so only `elacsym gc` does it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Catalog;
use super::name::{self, NameBinding};
use super::reap::birth_name;
use crate::error::{Code, Result};
use crate::format::path::{self, KeyKind};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Rotation, State};
use crate::namespace::purge_marker_time;
use crate::store::ListEntry;
use crate::types::NamespaceId;

/// Time after which an unfinished create is presumed to have crashed, in milliseconds. If it resumes, it finds its log dropped.
const CREATION_MS_MAX: i64 = 60 * 60 * 1_000;

impl Catalog {
    /// Counts strays, and marks them for the reaper unless `dry_run` is set. Skips namespaces whose keys are revoked.
    pub(crate) async fn mark_strays(&self, dry_run: bool) -> Result<u64> {
        let bucket = &*self.shared.bucket;
        let marked_ids = self.dropped_ids().await?;
        let mut start_after: Option<String> = None;
        let mut n_strays = 0;
        loop {
            // The birth record, the final manifest, and one more object if there is any.
            let listing = bucket.list(path::NAMESPACES, start_after.as_deref(), Some(3));
            let mut listing = listing.await?;
            let Some(first_object) = listing.first() else {
                return Ok(n_strays);
            };
            let id = path::namespace_of(&first_object.key);
            start_after = Some(path::end_of(id));
            listing.retain(|object| path::namespace_of(&object.key) == id);
            let marking = async {
                let is_stray =
                    !marked_ids.contains(&id) && self.is_stray(id, &listing, dry_run).await?;
                let n_pins = self.mark_stray_pins(id, &marked_ids, dry_run).await;
                n_pins.map(|n_pins| n_pins + u64::from(is_stray))
            };
            match marking.await {
                // Not even its name can be read. Its branches have the same key.
                Err(error) if error.code() == Code::EncryptionKeyUnavailable => {}
                n_marked => n_strays += n_marked?,
            }
        }
    }

    /// Counts the old pins on `source` whose branches are neither named nor marked, and marks those.
    async fn mark_stray_pins(
        &self,
        source: NamespaceId,
        marked_ids: &BTreeSet<NamespaceId>,
        dry_run: bool,
    ) -> Result<u64> {
        let (bucket, mut n_strays) = (&*self.shared.bucket, 0);
        for pin in bucket.list(&path::pin_prefix(source), None, None).await? {
            let Some(branch) =
                path::parse_pin(source, &pin.key).filter(|branch| !marked_ids.contains(branch))
            else {
                continue;
            };
            let Some(name) = birth_name(&self.shared, branch).await? else {
                continue;
            };
            let is_bound_to_name = matches!(name::resolve(bucket, &name).await?, NameBinding::Live { id, .. } if id == branch);
            if is_bound_to_name {
                continue;
            }
            let now = self.shared.deletion_time(dry_run).await?;
            if now.0.saturating_sub(pin.last_modified.0) >= CREATION_MS_MAX {
                n_strays += 1;
                if !dry_run {
                    self.shared.mark_dropped(branch, None).await?;
                }
            }
        }
        Ok(n_strays)
    }

    /// Whether a namespace is a stray, judging by its first objects. If so, marks it.
    async fn is_stray(
        &self,
        id: NamespaceId,
        first_objects: &[ListEntry],
        dry_run: bool,
    ) -> Result<bool> {
        let mut kinds = first_objects
            .iter()
            .map(|object| path::kind_of(&object.key));
        let is_tombstone = kinds.all(|kind| matches!(kind, KeyKind::Genesis | KeyKind::Manifest));
        let (true, Some(birth)) = (
            !is_tombstone || first_objects.len() > 2,
            first_objects.first(),
        ) else {
            return Ok(false);
        };
        let Some(name) = birth_name(&self.shared, id).await? else {
            return Ok(false);
        };
        let binding = name::resolve(&*self.shared.bucket, &name).await?;
        if matches!(binding, NameBinding::Live { id: live, .. } if live == id) {
            return Ok(false);
        }
        let now = self.shared.deletion_time(dry_run).await?;
        let state = match self.open_incarnation(&name, id, 0).await {
            Err(_) if self.is_unborn(&name, id).await? => {
                Arc::new(State::initial(Rotation::default()))
            }
            opened => Arc::clone(&opened?.view().state),
        };
        let marker_time = match state.life {
            Lifecycle::Live if now.0.saturating_sub(birth.last_modified.0) < CREATION_MS_MAX => {
                return Ok(false);
            }
            Lifecycle::Live | Lifecycle::Dropped => None,
            Lifecycle::Reaped => Some(purge_marker_time(&state)),
        };
        if !dry_run {
            self.shared.mark_dropped(id, marker_time).await?;
        }
        Ok(true)
    }
}
