//! The attributes that queries have searched lately, whose new rows are worth indexing before their commit and caching after a flush.

use std::collections::BTreeMap;

use crate::types::AttrId;
use crate::types::lock::Mutex;

/// Time after a search in which new rows are indexed and cached for the next one, milliseconds. A load that nobody searches pays for
/// neither.
pub(crate) const SEARCHED_WITHIN_MS: u64 = 30_000;

/// The last search of each attribute by text or by `ANN`, in monotonic milliseconds.
#[derive(Debug, Default)]
pub(crate) struct RecentSearches(Mutex<BTreeMap<AttrId, u64>>);

impl RecentSearches {
    pub(crate) fn note(&self, attrs: impl IntoIterator<Item = AttrId>, now_ms: u64) {
        for attr in attrs {
            self.0.lock().insert(attr, now_ms);
        }
    }

    /// The attributes that were searched at `since_ms` or later.
    pub(crate) fn since(&self, since_ms: u64) -> Vec<AttrId> {
        let searches = self.0.lock();
        let recent_searches = searches.iter().filter(|(_, at_ms)| **at_ms >= since_ms);
        recent_searches.map(|(attr, _)| *attr).collect()
    }
}
