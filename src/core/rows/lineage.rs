//! The attributes that a branch and its source share, and those that one of them has dropped.
//!
//! A drop writes no document, and its name can be used again, so only the numbers of attributes reveal it. The two sides number
//! new attributes independently: each merge records the source's numbers for the next.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::convert::{convert, is_conversion};
use super::fields::Fields;
use crate::error::{Error, Result};
use crate::types::{AttrId, AttributeSchema, NamespaceSchema, Value, WalSeq, system};

/// The relation between the attributes of a merge base and those of the source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lineage {
    /// The position of the source at which it was recorded.
    seq: WalSeq,
    /// The source's numbers of the attributes that the branch has or had.
    ids: BTreeMap<String, AttrId>,
    /// Names under which the branch may hold values that the source dropped.
    dropped_by_source: BTreeSet<String>,
    /// Names under which the source may hold values that the branch dropped.
    dropped_by_branch: BTreeSet<String>,
}

impl Lineage {
    /// The lineage of a branch that began with `schema`, at position `seq` of its source.
    pub fn of_fork(schema: &NamespaceSchema, seq: WalSeq) -> Self {
        Self::default().after_merge(&[schema], schema, seq)
    }

    /// The lineage of a merge base without a record. Attributes match by name.
    pub fn by_name(base: &NamespaceSchema, ours: &NamespaceSchema, seq: WalSeq) -> Self {
        let missing_names = droppable_names(base).filter(|name| ours.get(name).is_none());
        Self {
            dropped_by_source: missing_names.cloned().collect(),
            ..Self::default().after_merge(&[base], ours, seq)
        }
    }

    /// The position of the source at which it was recorded.
    pub fn seq(&self) -> WalSeq {
        self.seq
    }

    /// Whether either side has dropped an attribute of this name.
    pub fn is_dropped(&self, name: &str) -> bool {
        self.dropped_by_source.contains(name) || self.dropped_by_branch.contains(name)
    }

    /// Parses a record. Errors: `Corrupted`.
    pub fn parse(text: &str) -> Result<Self> {
        serde_json::from_str(text).map_err(|error| {
            Error::corrupted("the record of the branch's last merge is unreadable")
                .with_source(error)
        })
    }

    /// Encodes the record. Errors: `Internal`.
    pub fn to_json(&self) -> Result<String> {
        serde_json::to_string(self).map_err(|error| {
            Error::internal("cannot encode the record of a merge").with_source(error)
        })
    }

    /// Adds the drops since it was recorded. `branch` has the branch's schemas from the base to the merged state, and `lost` the
    /// source's attributes that restores have taken away since, without dropping them.
    #[must_use]
    pub fn with_drops(
        &self,
        branch: &[&NamespaceSchema],
        ours: &NamespaceSchema,
        lost: &BTreeSet<AttrId>,
    ) -> Self {
        let mut lineage = self.clone();
        lineage.dropped_by_branch.extend(dropped_names(branch));
        for (name, id) in self.ids.iter().filter(|(_, id)| !lost.contains(id)) {
            let base_attribute = branch.first().and_then(|base| base.get(name));
            let is_still_ours = ours.get(name).is_some_and(|our_attribute| {
                our_attribute.id == *id
                    || base_attribute
                        .is_some_and(|base| is_conversion(base.kind, our_attribute.kind))
            });
            if !is_still_ours {
                lineage.dropped_by_source.insert(name.clone());
                lineage.dropped_by_branch.remove(name);
            }
        }
        lineage
            .dropped_by_branch
            .retain(|name| ours.get(name).is_some());
        lineage
    }

    /// The record for the next merge, once this one has left the source with the schema `merged` at `seq`.
    #[must_use]
    pub fn after_merge(
        &self,
        branch: &[&NamespaceSchema],
        merged: &NamespaceSchema,
        seq: WalSeq,
    ) -> Self {
        let theirs = branch
            .last()
            .into_iter()
            .flat_map(|head| droppable_names(head));
        let ids = theirs
            .chain(&self.dropped_by_branch)
            .filter_map(|name| Some((name.clone(), merged.get(name)?.id)));
        Self {
            seq,
            ids: ids.collect(),
            dropped_by_source: &self.dropped_by_source - &dropped_names(branch),
            dropped_by_branch: self.dropped_by_branch.clone(),
        }
    }

    /// Makes the branch's versions of a document, one for each of its schemas, comparable with the source's: dropped values
    /// neither differ from the source nor reach it.
    pub fn align(
        &self,
        branch: &[&NamespaceSchema],
        versions: &mut [Option<Fields>],
        ours: Option<&Fields>,
    ) {
        let Some(head) = branch.last() else { return };
        for fields in versions.iter_mut().flatten() {
            convert(head, fields);
        }
        if self.dropped_by_source.is_empty() && self.dropped_by_branch.is_empty() {
            return;
        }
        let (originals, last) = (versions.to_vec(), branch.len() - 1);
        for name in self.dropped_by_source.union(&self.dropped_by_branch) {
            // Attributes derived from a list of objects change with it.
            let unit = head.nesting.source_list(name).unwrap_or(name);
            let (our_value, our_unit) = (value(ours, name), value(ours, unit));
            let value_in = |version_index: usize, name: &str| {
                value(originals.get(version_index)?.as_ref(), name)
            };
            // The value of one version, unless the schema of another has dropped it or reuses its name.
            let seen_from = |other: usize, version_index: usize| {
                value_in(version_index, unit)
                    .filter(|_| is_same_attribute(branch, version_index, other, unit))
            };
            let is_unset = (0..=last).all(|version_index| seen_from(last, version_index).is_none());
            let is_derived_alike = unit != name && value_in(last, unit) == our_unit;
            let is_left_out =
                self.dropped_by_branch.contains(name) && (is_unset || is_derived_alike);
            for (version_index, version) in versions.iter_mut().enumerate() {
                let is_unchanged = value_in(version_index, unit) == seen_from(version_index, 0);
                let is_stale = (self.dropped_by_source.contains(name) && is_unchanged)
                    || (version_index == 0 && !is_same_attribute(branch, 0, last, unit));
                if is_left_out {
                    set(version, name, our_value);
                } else if is_stale {
                    // A dropped value counts only where the source has it too.
                    set(
                        version,
                        name,
                        our_value.filter(|_| our_unit == value_in(0, unit)),
                    );
                }
            }
        }
    }
}

fn droppable_names(schema: &NamespaceSchema) -> impl Iterator<Item = &String> {
    let names = schema.attributes.keys();
    names.filter(|name| !system::is_attribute(name))
}

/// The attributes of earlier schemas of a branch that its last one has lost.
fn dropped_names(branch: &[&NamespaceSchema]) -> BTreeSet<String> {
    let last_index = branch.len().saturating_sub(1);
    let lost_names = branch
        .iter()
        .enumerate()
        .flat_map(|(version_index, schema)| {
            droppable_names(schema)
                .filter(move |name| !is_same_attribute(branch, version_index, last_index, name))
        });
    lost_names.cloned().collect()
}

/// Whether a name means one attribute in two schemas of a branch.
fn is_same_attribute(branch: &[&NamespaceSchema], first: usize, second: usize, name: &str) -> bool {
    let attribute =
        |version_index: usize| -> Option<&AttributeSchema> { branch.get(version_index)?.get(name) };
    let attribute_pair = attribute(first.min(second)).zip(attribute(first.max(second)));
    attribute_pair.is_some_and(|(old, new)| old.id == new.id || is_conversion(old.kind, new.kind))
}

fn value<'a>(fields: Option<&'a Fields>, name: &str) -> Option<&'a Value> {
    fields?.get(name)
}

fn set(version: &mut Option<Fields>, name: &str, value: Option<&Value>) {
    match (version, value) {
        (Some(fields), Some(value)) => drop(fields.insert(name.into(), value.clone())),
        (Some(fields), None) => drop(fields.remove(name)),
        (None, _) => {}
    }
}
