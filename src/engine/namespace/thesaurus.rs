//! The synonyms of a namespace, analyzed once for all its searches and kept in the node's cache.

use std::hash::Hash;
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3Default;

use super::handle::Namespace;
use super::view::View;
use crate::error::Result;
use crate::lsm::settings::SYNONYMS;
use crate::query::search::synonyms::{self, Thesaurus};

impl Namespace {
    /// The thesaurus of a view; `None` without synonyms. Errors: as [`synonyms::decode`]. Cancel safe.
    pub(crate) async fn thesaurus(&self, view: &View) -> Result<Option<Arc<Thesaurus>>> {
        let Some(stored_rules) = view.state.config.get(SYNONYMS) else {
            return Ok(None);
        };
        let analyses = synonyms::served_analyses(stored_rules, &view.schema);
        let mut digest = Xxh3Default::new();
        (stored_rules, &analyses).hash(&mut digest);
        let key: Arc<str> = format!("synonyms/{}/{:x}", self.id(), digest.digest128()).into();
        let cache = &self.shared.cache;
        if let Some(thesaurus) = cache.decoded(&key) {
            return Ok(Some(thesaurus));
        }
        let mut latest = self.thesaurus.0.lock().await;
        if let Some(thesaurus) = latest.1.upgrade().filter(|_| latest.0 == key) {
            return Ok(Some(thesaurus));
        }
        let rules = stored_rules.clone();
        let analyze =
            move || synonyms::decode(&rules).map(|rules| Thesaurus::new(rules, &analyses));
        let thesaurus = Arc::new(self.shared.compute.run(analyze).await??);
        cache.keep_decoded(&key, Arc::clone(&thesaurus), thesaurus.memory_bytes());
        *latest = (key, Arc::downgrade(&thesaurus));
        Ok(Some(thesaurus))
    }
}
