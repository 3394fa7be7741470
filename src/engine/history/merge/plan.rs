//! Decides what one commit of a merge writes to the source. Pure.
//!
//! A hidden document compares as a missing one, since a purge on either side may have removed it or not. Vectors that
//! models have made are left out of the comparison, and then follow the texts of its result.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::OnConflict;
use crate::error::Result;
use crate::rows::Fields;
use crate::rows::derived::DerivedVectors;
use crate::rows::fields::is_hidden;
use crate::rows::lineage::Lineage;
use crate::rows::three_way::{self, Resolution};
use crate::types::{AttributeSchema, DocId, NamespaceSchema, Timestamp};
use crate::write::bind;

/// A document that the branch has changed, in each of the compared states: the base first, the merged state last.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) id: DocId,
    pub(super) versions: Vec<Option<Fields>>,
}

impl Change {
    /// Whether its versions differ only in vectors that models make.
    pub(super) fn is_derived(&self, derived: &DerivedVectors) -> bool {
        self.versions.windows(2).all(|pair| match pair {
            [Some(before), Some(after)] => derived.are_sole_difference(before, after),
            _ => false,
        })
    }
}

/// A commit of a merge.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) schema: Arc<NamespaceSchema>,
    /// The documents to write; `None` deletes one.
    pub(super) documents: Vec<(DocId, Option<Fields>)>,
    pub(super) conflicts: Vec<DocId>,
}

/// The inputs of a plan besides its documents.
#[derive(Debug)]
pub(super) struct Planner<'a> {
    /// The schemas of the compared states, at least two.
    pub(super) branch: &'a [&'a NamespaceSchema],
    pub(super) ours: &'a NamespaceSchema,
    pub(super) lineage: &'a Lineage,
    pub(super) derived: &'a DerivedVectors,
    pub(super) on_conflict: OnConflict,
    /// The time at which the base was taken.
    pub(super) base_time: Timestamp,
    pub(super) now: Timestamp,
}

impl Planner<'_> {
    /// Compares changes with the source's version of each.
    ///
    /// Errors: `InvalidRequest` if the schemas disagree, or a write to the source would refuse a document.
    pub(super) fn plan(&self, changes: &[Change], ours: Vec<Option<Fields>>) -> Result<Plan> {
        let (mut accepted, mut conflicts) = (Vec::new(), Vec::new());
        for (change, ours) in changes.iter().zip(ours) {
            let ours = ours.filter(|ours| !is_hidden(ours, self.now));
            let (resolution, theirs) = self.resolve(change, ours.as_ref());
            if resolution == Resolution::Conflict {
                conflicts.push(change.id.clone());
            }
            if let (Resolution::Apply, _) | (Resolution::Conflict, OnConflict::Theirs) =
                (resolution, self.on_conflict)
            {
                accepted.push((change, ours, theirs));
            }
        }
        let schema = self.schema(accepted.iter().filter_map(|(.., theirs)| theirs.as_ref()))?;
        let mut documents = Vec::with_capacity(accepted.len());
        for (change, ours, theirs) in accepted {
            let check = |fields: &Fields| {
                three_way::check_document(&schema, self.theirs(), &change.id, fields, ours.as_ref())
            };
            theirs.as_ref().map_or(Ok(()), check)?;
            // A hidden version arrives if it fits, so that it can be restored. It refuses no merge and adds no attribute.
            let fits_schema = |fields: &Fields| {
                fields.keys().all(|name| schema.get(name).is_some()) && check(fields).is_ok()
            };
            let theirs = theirs.or_else(|| {
                self.hidden_version(change, ours.as_ref())
                    .filter(fits_schema)
            });
            documents.push((change.id.clone(), theirs));
        }
        Ok(Plan {
            schema: Arc::new(schema),
            documents,
            conflicts,
        })
    }

    /// Whether a change would neither be written nor be a conflict.
    pub(super) fn is_idle(&self, change: &Change, ours: Option<&Fields>) -> bool {
        let ours = ours.filter(|ours| !is_hidden(ours, self.now));
        self.resolve(change, ours).0 == Resolution::Unchanged
    }

    /// Returns the effect of a change, and the version that taking it writes.
    fn resolve(&self, change: &Change, ours: Option<&Fields>) -> (Resolution, Option<Fields>) {
        let our_edits = ours.map(|ours| self.derived.strip(ours));
        let mut versions = self.without_vectors(change);
        for (position, version) in versions.iter_mut().enumerate() {
            // A base that has expired since still tells which values the branch has changed.
            let time = if position == 0 {
                self.base_time
            } else {
                self.now
            };
            version.take_if(|fields| is_hidden(fields, time));
        }
        self.lineage
            .align(self.branch, &mut versions, our_edits.as_ref());
        versions[0].take_if(|base| is_hidden(base, self.now));
        let mut theirs = versions.pop().flatten();
        // A version that an unfinished merge may have written is no change of the source.
        let received_position = versions.iter().position(|version| *version == our_edits);
        let shared_position = received_position.unwrap_or(0);
        let shared = versions[shared_position].as_ref();
        let mut resolution = three_way::resolve(shared, our_edits.as_ref(), theirs.as_ref());
        let their_vectors = theirs
            .as_ref()
            .and(change.versions[versions.len()].as_ref());
        let donors = [
            change.versions[shared_position].as_ref(),
            ours,
            their_vectors,
        ];
        let mut merged = match resolution {
            Resolution::Unchanged => our_edits,
            Resolution::Apply | Resolution::Conflict => theirs.clone(),
        };
        if (merged.as_mut()).is_some_and(|merged| self.derived.merge(merged, donors)) {
            resolution = Resolution::Conflict;
        }
        match resolution {
            Resolution::Unchanged if merged.as_ref() == ours => (resolution, merged),
            Resolution::Unchanged | Resolution::Apply => (Resolution::Apply, merged),
            Resolution::Conflict => {
                if let Some(theirs) = &mut theirs {
                    // Measured against the source's own, every vector of the branch is a change.
                    self.derived.merge(theirs, [ours, ours, their_vectors]);
                }
                (resolution, theirs)
            }
        }
    }

    fn without_vectors(&self, change: &Change) -> Vec<Option<Fields>> {
        let strip = |version: &Option<Fields>| Some(self.derived.strip(version.as_ref()?));
        change.versions.iter().map(strip).collect()
    }

    /// The branch's version of a document that it does not show, unless that is deleted.
    fn hidden_version(&self, change: &Change, ours: Option<&Fields>) -> Option<Fields> {
        let our_edits = ours.map(|ours| self.derived.strip(ours));
        let mut versions = self.without_vectors(change);
        self.lineage
            .align(self.branch, &mut versions, our_edits.as_ref());
        let mut hidden = versions.pop()??;
        self.derived
            .merge(&mut hidden, [ours, ours, change.versions.last()?.as_ref()]);
        Some(hidden)
    }

    /// The source's schema once it has `documents`.
    fn schema<'d>(&self, documents: impl Iterator<Item = &'d Fields>) -> Result<NamespaceSchema> {
        let mut shared = self.branch[0].clone();
        // Options that an unfinished merge may have set are no change of the source.
        for unfinished_schema in &self.branch[1..self.branch.len() - 1] {
            for (name, attribute) in &unfinished_schema.attributes {
                let has_same_options = |existing: &AttributeSchema| {
                    *existing
                        == AttributeSchema {
                            id: existing.id,
                            ..attribute.clone()
                        }
                };
                if self.ours.get(name).is_some_and(has_same_options) {
                    shared.attributes.insert(name.clone(), attribute.clone());
                }
            }
        }
        // An attribute that the source has lost is new again if a value arrives, as in a write.
        let names = documents.flat_map(Fields::keys);
        let missing_names: BTreeSet<_> =
            names.filter(|name| self.ours.get(name).is_none()).collect();
        for name in missing_names {
            shared.attributes.remove(&**name);
        }
        let merged_schema = three_way::merge_schemas(&shared, self.ours, self.theirs())?;
        bind::check_paths(&merged_schema).map_err(|error| error.within("cannot merge"))?;
        Ok(merged_schema)
    }

    fn theirs(&self) -> &NamespaceSchema {
        self.branch[self.branch.len() - 1]
    }
}
