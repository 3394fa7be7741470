//! Strays: namespaces with neither a name nor a marker for the reaper.
//!
//! A crash during a create or delete can leave one, as can a write that reaches a reaped log, or a pin that arrives after its branch is gone. Finding them costs a request
//! per namespace ever created, so only `elacsym gc` does it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Catalog;
use super::name::{self, NameBinding};
use super::reap::{born_as, marks};
use crate::error::Result;
use crate::format::path::{self, KeyKind};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Rotation, State};
use crate::namespace::purged;
use crate::store::ListEntry;
use crate::types::NamespaceId;

/// Time after which an unfinished create is presumed to have crashed, in milliseconds. If it resumes, it finds its log dropped.
const CREATION_MS_MAX: i64 = 60 * 60 * 1_000;

impl Catalog {
    /// Counts strays, and marks them for the reaper unless `dry_run` is set.
    pub(crate) async fn mark_strays(&self, dry_run: bool) -> Result<u64> {
        let bucket = &*self.shared.bucket;
        let marked = marks(&self.shared).await?.into_iter();
        let marked: BTreeSet<NamespaceId> = marked.map(|(_, id)| id).collect();
        let mut after: Option<String> = None;
        let mut found = 0;
        loop {
            // The birth record, the final manifest, and one more object if there is any.
            let listed = bucket.list(path::NAMESPACES, after.as_deref(), Some(3));
            let mut listed = listed.await?;
            let Some(first) = listed.first() else {
                return Ok(found);
            };
            let id = path::namespace_of(&first.key);
            after = Some(path::end_of(id));
            listed.retain(|object| path::namespace_of(&object.key) == id);
            if !marked.contains(&id) && self.is_stray(id, &listed, dry_run).await? {
                found += 1;
            }
            found += self.mark_stray_pins(id, &marked, dry_run).await?;
        }
    }

    /// Counts the old pins on `source` whose branches are neither named nor marked, and marks those.
    async fn mark_stray_pins(
        &self,
        source: NamespaceId,
        marked: &BTreeSet<NamespaceId>,
        dry_run: bool,
    ) -> Result<u64> {
        let (bucket, mut found) = (&*self.shared.bucket, 0);
        for pin in bucket.list(&path::pin_prefix(source), None, None).await? {
            let Some(branch) =
                path::parse_pin(source, &pin.key).filter(|branch| !marked.contains(branch))
            else {
                continue;
            };
            let Some(name) = born_as(&self.shared, branch).await? else {
                continue;
            };
            let is_named = matches!(name::resolve(bucket, &name).await?, NameBinding::Live { id, .. } if id == branch);
            if is_named {
                continue;
            }
            let now = self.shared.store_time_or_own().await?;
            if now.0.saturating_sub(pin.last_modified.0) >= CREATION_MS_MAX {
                found += 1;
                if !dry_run {
                    self.shared.mark_dropped(branch, Some(now)).await?;
                }
            }
        }
        Ok(found)
    }

    /// Whether a namespace is a stray, judging by its first objects. If so, marks it.
    async fn is_stray(&self, id: NamespaceId, first: &[ListEntry], dry_run: bool) -> Result<bool> {
        let mut kinds = first.iter().map(|object| path::kind_of(&object.key));
        let is_end = kinds.all(|kind| matches!(kind, KeyKind::Genesis | KeyKind::Manifest));
        let (true, Some(birth)) = (!is_end || first.len() > 2, first.first()) else {
            return Ok(false);
        };
        let Some(name) = born_as(&self.shared, id).await? else {
            return Ok(false);
        };
        let meaning = name::resolve(&*self.shared.bucket, &name).await?;
        if matches!(meaning, NameBinding::Live { id: live, .. } if live == id) {
            return Ok(false);
        }
        let now = self.shared.store_time_or_own().await?;
        let state = match self.open_incarnation(&name, id, 0).await {
            Err(_) if self.is_unborn(&name, id).await? => {
                Arc::new(State::initial(Rotation::default()))
            }
            opened => Arc::clone(&opened?.view().state),
        };
        let since = match state.life {
            Lifecycle::Live if now.0.saturating_sub(birth.last_modified.0) < CREATION_MS_MAX => {
                return Ok(false);
            }
            Lifecycle::Live | Lifecycle::Dropped => now,
            Lifecycle::Reaped => purged(&state),
        };
        if !dry_run {
            self.shared.mark_dropped(id, Some(since)).await?;
        }
        Ok(true)
    }
}
