//! The documents and schema of a namespace at one state, and the effect of an edit on them.

use std::collections::{BTreeMap, BTreeSet};

use super::Moment;
use crate::call::{DROPPED, EXPIRES_AT, Edit, Fields, Route};
use crate::embeddings::Embeddings;

/// The attribute that marks a soft-deleted document.
pub(super) const DELETED_AT: &str = "$deleted_at";

pub(crate) type Documents = BTreeMap<u64, Fields>;

/// The attribute that gets dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Attribute {
    /// Whether filters on it must work.
    pub(crate) is_filterable: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Contents {
    /// Hidden documents stay for ever: a purge must change no result, except that it ends the restoring of a soft delete.
    pub(super) documents: Documents,
    /// The soft-deleted documents that a purge may have removed.
    pub(super) purgeable: BTreeSet<u64>,
    pub(crate) dropped: Option<Attribute>,
    pub(super) is_widened: bool,
    pub(crate) embeddings: Embeddings,
    /// The attributes that may hold the vectors of an ended embedding.
    pub(crate) plain_vectors: BTreeSet<&'static str>,
    /// The documents that were written since an embedding ended. A write may have removed a vector and changed no other field.
    pub(super) rewritten: BTreeSet<u64>,
    /// Whether a backfill may be unfinished.
    pub(super) may_lack_vectors: bool,
}

pub(super) fn is_expired(fields: &Fields, moment: Moment) -> bool {
    fields.get(EXPIRES_AT).is_some_and(|at| *at <= moment.now)
}

pub(super) fn is_visible(fields: &Fields, moment: Moment) -> bool {
    !is_expired(fields, moment) && !fields.contains_key(DELETED_AT)
}

impl Contents {
    pub(crate) fn of(documents: Documents) -> Self {
        Self {
            documents,
            ..Self::default()
        }
    }

    pub(crate) fn visible(&self, moment: Moment) -> Documents {
        let mut documents = self.documents.clone();
        documents.retain(|_, fields| is_visible(fields, moment));
        documents
    }

    pub(super) fn set(&mut self, id: u64, version: Option<Fields>) {
        self.purgeable.remove(&id);
        if !self.plain_vectors.is_empty() {
            self.rewritten.insert(id);
        }
        match version {
            Some(fields) => self.documents.insert(id, fields),
            None => self.documents.remove(&id),
        };
    }

    /// Stores a version that was read from a state in which a purge may have removed it.
    pub(super) fn set_purgeable(&mut self, id: u64, version: Option<Fields>) {
        let is_soft_deleted = version
            .as_ref()
            .is_some_and(|fields| fields.contains_key(DELETED_AT));
        self.set(id, version);
        self.purgeable.extend(is_soft_deleted.then_some(id));
    }

    /// Whether a document that no purge can have removed has the attribute that gets dropped.
    pub(super) fn shows_attribute(&self) -> bool {
        let mut documents = self.documents.values();
        documents.any(|fields| {
            fields.contains_key(DROPPED)
                && !fields.contains_key(DELETED_AT)
                && !fields.contains_key(EXPIRES_AT)
        })
    }

    pub(super) fn allow_purge(&mut self) {
        let hidden = self.documents.iter();
        let hidden = hidden.filter(|(_, fields)| fields.contains_key(DELETED_AT));
        self.purgeable.extend(hidden.map(|(id, _)| *id));
    }

    pub(super) fn add_attribute(&mut self) -> &mut Attribute {
        self.dropped.get_or_insert(Attribute {
            is_filterable: true,
        })
    }

    pub(super) fn drop_attribute(&mut self) {
        self.dropped = None;
        for fields in self.documents.values_mut() {
            fields.remove(DROPPED);
        }
    }

    /// The possible effects of an edit: a new version, or `None` if the edit does nothing.
    pub(super) fn effects(
        &self,
        id: u64,
        edit: &Edit,
        route: Route,
        moment: Moment,
    ) -> Vec<Option<Option<Fields>>> {
        let stored = self.documents.get(&id);
        let stored = stored.filter(|fields| !is_expired(fields, moment)).cloned();
        let is_soft_deleted = stored
            .as_ref()
            .is_some_and(|fields| !is_visible(fields, moment));
        let version = match (edit, stored) {
            (Edit::Upsert(fields), _) => return vec![Some(Some(fields.clone()))],
            (Edit::Delete, _) if route == Route::Rows => return vec![Some(None)],
            (_, None) => return vec![None],
            (Edit::Patch(_) | Edit::SoftDelete, _) if is_soft_deleted => return vec![None],
            (Edit::Restore, _) if !is_soft_deleted => return vec![None],
            (Edit::Delete, _) => None,
            (Edit::Patch(patch), Some(mut fields)) => {
                for (name, value) in patch {
                    match value {
                        Some(value) => fields.insert(name, *value),
                        None => fields.remove(name),
                    };
                }
                Some(fields)
            }
            (Edit::SoftDelete, Some(mut fields)) => {
                fields.insert(DELETED_AT, moment.round as i64);
                Some(fields)
            }
            (Edit::Restore, Some(mut fields)) => {
                fields.remove(DELETED_AT);
                Some(fields)
            }
        };
        let mut effects = vec![Some(version)];
        effects.extend(self.purgeable.contains(&id).then_some(None));
        effects
    }
}
