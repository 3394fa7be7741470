//! The synonyms of a namespace, analyzed once for all its searches.

use std::sync::Arc;

use tokio::sync::Mutex;

use super::{Namespace, View};
use crate::error::Result;
use crate::lsm::settings::SYNONYMS;
use crate::query::search::synonyms::{self, Thesaurus};

/// The thesaurus that was last used, with the stored rules that it was made of.
#[derive(Debug, Default)]
pub(super) struct CachedThesaurus(Mutex<Option<(String, Arc<Thesaurus>)>>);

impl Namespace {
    /// The thesaurus of a view; `None` without synonyms. Errors: as [`synonyms::decode`]. Cancel safe.
    pub(crate) async fn thesaurus(&self, view: &View) -> Result<Option<Arc<Thesaurus>>> {
        let Some(stored_rules) = view.state.config.get(SYNONYMS) else {
            return Ok(None);
        };
        let mut cached = self.thesaurus.0.lock().await;
        if let Some((cached_rules, thesaurus)) = &*cached
            && cached_rules == stored_rules
            && thesaurus.covers(&view.schema)
        {
            return Ok(Some(Arc::clone(thesaurus)));
        }
        let (rules, schema) = (stored_rules.clone(), Arc::clone(&view.schema));
        let analyze = move || synonyms::decode(&rules).map(|rules| Thesaurus::new(rules, &schema));
        let thesaurus = Arc::new(self.shared.compute.run(analyze).await??);
        *cached = Some((stored_rules.clone(), Arc::clone(&thesaurus)));
        Ok(Some(thesaurus))
    }
}
