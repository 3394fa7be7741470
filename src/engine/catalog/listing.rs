//! Lists the live names. The records of deleted names stay for good, so a listing passes over long runs of them by the live markers.

use crate::error::Result;
use crate::format::frame::UNRECORDED_LEVEL;
use crate::format::live::{self, LIVE};
use crate::format::path::{self, NameKey};
use crate::format::record::{self, StoreRecord};
use crate::store::{Bucket, read_decoded};
use crate::types::NamespaceName;

/// Keys per list request.
const KEYS_PER_REQUEST: usize = 1_000;

/// A page of namespace names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamespacePage {
    /// Names in order.
    pub names: Vec<NamespaceName>,
    /// The name after which the next page starts; `None` on the last page.
    pub next_after: Option<NamespaceName>,
}

/// The way in which a listing treats deleted names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeletedNames {
    /// Reads all their records, and so relies on no marker. For work that must miss no namespace, such as backups.
    Walk,
    /// Passes over them, if the store's format level allows that.
    Skip,
}

/// A page of live names, each with the number of the record that binds it.
#[derive(Debug, Default)]
pub(super) struct Bindings {
    pub(super) records: Vec<(NamespaceName, u64)>,
    /// The name after which the next page starts; `None` on the last page.
    pub(super) next_after: Option<NamespaceName>,
}

/// Lists names whose newest record is odd, in order. Errors: `Unavailable`; `Corrupted` for a malformed key.
pub(super) async fn list(
    bucket: &dyn Bucket,
    prefix: &str,
    start_after_name: Option<&NamespaceName>,
    limit: usize,
    deleted_names: DeletedNames,
) -> Result<Bindings> {
    let listed_prefix = format!("{}{prefix}", path::NAMES);
    // Sorts after every record and the hint of that name.
    let mut start_after = start_after_name.map(|name| format!("{}~~", path::name_prefix(name)));
    let mut page = Bindings::default();
    // The current name and its newest record so far. Its keys may span list requests.
    let mut current_name: Option<(NamespaceName, u64)> = None;
    // `None` until the store's level has been read.
    let mut may_skip = (deleted_names == DeletedNames::Walk).then_some(false);
    loop {
        let listing = bucket
            .list(
                &listed_prefix,
                start_after.as_deref(),
                Some(KEYS_PER_REQUEST),
            )
            .await?;
        let n_found_before = page.records.len();
        for object in &listing {
            let (name, key) = path::parse_name_key(&object.key)?;
            if current_name
                .as_ref()
                .is_none_or(|(last_name, _)| *last_name != name)
            {
                if page.push_if_live(current_name.take(), limit) {
                    return Ok(page);
                }
                current_name = Some((name, 0));
            }
            if let (NameKey::Record(record_number), Some((_, newest_record))) =
                (key, current_name.as_mut())
            {
                *newest_record = record_number;
            }
        }
        if listing.len() < KEYS_PER_REQUEST {
            page.push_if_live(current_name, limit);
            return Ok(page);
        }
        start_after = listing.last().map(|object| object.key.clone());
        if page.records.len() > n_found_before {
            continue;
        }
        if may_skip.is_none() {
            may_skip = Some(store_level(bucket).await? >= live::LEVEL);
        }
        if let (Some(true), Some((name, _))) = (may_skip, &current_name) {
            match next_marked_name(bucket, prefix, name).await? {
                None => return Ok(page),
                Some(marked_name) if marked_name == *name => {}
                Some(marked_name) => {
                    start_after = Some(path::name_prefix(&marked_name));
                    current_name = None;
                }
            }
        }
    }
}

/// Reads the format level of the store. Errors: `Unavailable`, `Corrupted`.
pub(crate) async fn store_level(bucket: &dyn Bucket) -> Result<u16> {
    let store: Option<StoreRecord> = read_decoded(bucket, path::STORE, record::decode).await?;
    Ok(store.map_or(UNRECORDED_LEVEL, |store| store.format_level()))
}

/// The first name with a prefix, from `name` on, that may be live. A key that is no marker counts as `name`, so nothing is skipped.
async fn next_marked_name(
    bucket: &dyn Bucket,
    prefix: &str,
    name: &NamespaceName,
) -> Result<Option<NamespaceName>> {
    let listed_prefix = format!("{LIVE}{prefix}");
    let start_after = live::prefix(name);
    let markers = bucket
        .list(&listed_prefix, Some(&start_after), Some(1))
        .await?;
    let marker = markers.first();
    Ok(marker.map(|marker| live::parse_name(&marker.key).unwrap_or_else(|| name.clone())))
}

impl Bindings {
    /// Adds a fully listed name if it is live. Returns `true` if the page is full and more names follow.
    fn push_if_live(&mut self, binding: Option<(NamespaceName, u64)>, limit: usize) -> bool {
        let Some(binding) = binding.filter(|(_, newest_record)| newest_record % 2 == 1) else {
            return false;
        };
        if self.records.len() >= limit {
            self.next_after = self.records.last().map(|(name, _)| name.clone());
            return true;
        }
        self.records.push(binding);
        false
    }
}

impl From<Bindings> for NamespacePage {
    fn from(bindings: Bindings) -> Self {
        Self {
            names: bindings.records.into_iter().map(|(name, _)| name).collect(),
            next_after: bindings.next_after,
        }
    }
}
